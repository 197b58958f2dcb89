//! Changes of entries that ZooKeeper makes together or not at all.

use serde::Serialize;
use trilith_types::names::NodeId;

use super::{Entry, Key, Location, Record, Refusal, Snapshot};

/// Maximum [`Transaction::size`]. ZooKeeper closes the connection after a request of more than 1 MiB.
pub const LARGEST: usize = 1_000_000;
/// The version that matches any other.
pub const ANY: i32 = -1;
/// The size of an operation without its data, in bytes: the path and the access list.
const ENVELOPE: usize = 256;

/// Operations in their order. Small transactions are joined to larger ones.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use]
pub struct Transaction(Vec<Operation>);

/// One part of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// The entry.
    pub at: Location,
    /// Its change.
    pub action: Action,
}

/// The change of one entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Creates the entry, which must not exist.
    Create {
        /// Its content.
        data: Vec<u8>,
        /// Whether ZooKeeper removes it at the end of the session.
        ephemeral: bool,
    },
    /// Replaces the content.
    Replace {
        /// The new content.
        data: Vec<u8>,
        /// The version that the entry must have.
        version: i32,
    },
    /// Removes the entry, which must have this version.
    Delete(i32),
    /// Changes nothing, but requires this version.
    Check(i32),
}

/// Serializes a plain value, which cannot fail.
pub(super) fn data(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}

impl Transaction {
    /// Creates a record. This fails if its entry exists.
    pub fn create(record: &impl Record) -> Self {
        Key::of(record).put(record, None)
    }

    /// Replaces this version of a record.
    pub fn replace(record: &impl Record, version: i32) -> Self {
        Key::of(record).put(record, Some(version))
    }

    /// Marks a node as online for as long as the session lasts.
    pub fn mark_alive(node: NodeId) -> Self {
        Key::alive(node).with(Action::Create { data: Vec::new(), ephemeral: true })
    }

    /// Appends the operations of another transaction.
    pub fn push(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// The operations of both transactions.
    pub fn and(mut self, other: Self) -> Self {
        self.push(other);
        self
    }

    /// The operations.
    pub fn operations(&self) -> &[Operation] {
        &self.0
    }

    /// The number of operations.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is no operation.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The size in bytes.
    pub fn size(&self) -> usize {
        let size = |operation: &Operation| match &operation.action {
            Action::Create { data, .. } | Action::Replace { data, .. } => ENVELOPE + data.len(),
            Action::Delete(_) | Action::Check(_) => ENVELOPE,
        };
        self.0.iter().map(size).sum()
    }

    /// Refuses a transaction that is too large for ZooKeeper.
    pub fn check_size(&self) -> Result<(), Refusal> {
        if self.size() <= LARGEST {
            return Ok(());
        }
        Err(Refusal::conflict(
            "one change can write 1 MB of records: do this for fewer VMs at a time",
        ))
    }
}

impl Extend<Self> for Transaction {
    fn extend<I: IntoIterator<Item = Self>>(&mut self, others: I) {
        self.0.extend(others.into_iter().flat_map(|other| other.0));
    }
}

impl FromIterator<Self> for Transaction {
    fn from_iter<I: IntoIterator<Item = Self>>(all: I) -> Self {
        Self(all.into_iter().flat_map(|one| one.0).collect())
    }
}

impl Location {
    /// Removes this version of the entry.
    pub fn delete(&self, version: i32) -> Transaction {
        self.with(Action::Delete(version))
    }

    /// Requires this version of the entry.
    pub fn check(&self, version: i32) -> Transaction {
        self.with(Action::Check(version))
    }

    pub(super) fn write(&self, data: Vec<u8>, version: Option<i32>) -> Transaction {
        self.with(match version {
            Some(version) => Action::Replace { data, version },
            None => Action::Create { data, ephemeral: false },
        })
    }

    fn with(&self, action: Action) -> Transaction {
        Transaction(vec![Operation { at: self.clone(), action }])
    }
}

impl<T: Serialize> Key<T> {
    /// Replaces this version of the entry. Without a version, it creates the entry, which must not exist.
    pub fn put(&self, value: &T, version: Option<i32>) -> Transaction {
        self.write(data(value), version)
    }

    /// Creates the entry for as long as the session lasts.
    pub fn create_ephemeral(&self, value: &T) -> Transaction {
        self.with(Action::Create { data: data(value), ephemeral: true })
    }
}

impl Snapshot {
    /// Creates a record, or replaces the present one. See [`Self::put_at`].
    pub fn put(&self, record: &impl Record) -> Transaction {
        self.put_at(&Key::of(record), record)
    }

    /// Creates an entry, or replaces the present one. The transaction fails if the entry cannot be parsed, because a newer
    /// release may have written it.
    pub fn put_at<T: Serialize>(&self, key: &Key<T>, value: &T) -> Transaction {
        key.put(value, self.version(key).filter(|_| self.readable(key).is_ok()))
    }

    /// Removes the present entry, also one that cannot be parsed. Without an entry, the transaction is empty.
    pub fn delete(&self, at: &Location) -> Transaction {
        self.version(at).map_or_default(|version| at.delete(version))
    }

    /// The records after a transaction, as ZooKeeper would leave them; `None`: it would refuse the transaction, because an
    /// entry has another version, or does or does not exist.
    pub fn after(&self, transaction: &Transaction) -> Option<Self> {
        let (mut next, changed) = (self.clone(), self.transaction + 1);
        for Operation { at, action } in transaction.operations() {
            let fits = |it: &Entry, version: i32| version == ANY || version == it.version;
            let entry = match (action, next.entry(at)) {
                (Action::Create { data, .. }, None) => {
                    Some(Entry { data: data[..].into(), version: 0, created: changed, changed })
                }
                (Action::Replace { data, version }, Some(old)) if fits(old, *version) => {
                    let (version, created) = (old.version + 1, old.created);
                    Some(Entry { data: data[..].into(), version, created, changed })
                }
                (Action::Delete(version), Some(old)) if fits(old, *version) => None,
                (Action::Check(version), Some(old)) if fits(old, *version) => continue,
                _ => return None,
            };
            next.transaction = changed;
            next.store(at, entry);
        }
        Some(next)
    }
}
