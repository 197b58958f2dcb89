//! A copy of a tree in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::de::DeserializeOwned;
use tracing::warn;
use trilith_cluster::records::{Key, Location, Snapshot, TREE, Versioned};

use crate::entry::Entry;
use crate::follower::Follower;
use crate::watch::Watch;
use crate::{Store, StoreError};

/// A copy of an entry and all entries below it, which follows their changes and reads each changed entry once. It
/// has the state of one moment, also after a cancelled call; [`Self::catch_up`] is the exception.
#[derive(Debug)]
pub struct Cache {
    store: Store,
    root: String,
    /// The root itself, or the parts below it that are followed.
    paths: BTreeSet<String>,
    copy: Follower<Watch, Entry>,
    snapshot: Box<Snapshot>,
}

impl Cache {
    /// Reads an entry and all entries below it.
    ///
    /// # Errors
    /// The session is over, or ZooKeeper refuses to read an entry.
    pub async fn read(session: impl Into<Store>, root: String) -> Result<Self, StoreError> {
        let paths = BTreeSet::from([root.clone()]);
        Self::read_part(session.into(), root, paths, Duration::MAX).await
    }

    /// Reads only these paths of a tree, each with all entries below it. None may be below another. `patience`: see
    /// [`Self::catch_up`].
    ///
    /// # Errors
    /// The session has no connection, or ZooKeeper refuses to read an entry.
    pub async fn read_part(
        store: Store,
        root: String,
        paths: BTreeSet<String>,
        patience: Duration,
    ) -> Result<Self, StoreError> {
        let copy = Follower::new(Watch::new(&store, &paths).await?);
        let snapshot =
            Box::new(Snapshot { is_part: !paths.contains(&root), ..Snapshot::default() });
        let mut cache = Self { store, root, paths, copy, snapshot };
        cache.catch_up(patience).await?;
        Ok(cache)
    }

    /// Replaces the copy by a newer one of other paths, and returns true; false: it has these paths.
    ///
    /// # Errors
    /// As for [`Self::read_part`].
    pub async fn follow(
        &mut self,
        paths: BTreeSet<String>,
        patience: Duration,
    ) -> Result<bool, StoreError> {
        if self.paths == paths {
            return Ok(false);
        }
        *self = Self::read_part(self.store(), self.root.clone(), paths, patience).await?;
        // The client library answers a late event of a former watch by removing all watches of its path, also a new one.
        self.store.sync(&self.root).await?;
        Ok(true)
    }

    /// Waits until any entry has changed since the last call, and updates the copy to the state of one moment. After a
    /// transaction of the same session, it has its changes at the next call. Cancel-safe.
    ///
    /// # Errors
    /// The session is over, or ZooKeeper refuses to read an entry.
    pub async fn changed(&mut self) -> Result<(), StoreError> {
        self.copy.changed().await?;
        self.parse_touched();
        Ok(())
    }

    /// Waits until the copy lacks a change, and reads nothing. Cancel-safe.
    ///
    /// # Errors
    /// The session is over.
    pub async fn outdated(&mut self) -> Result<(), StoreError> {
        Ok(self.copy.outdated().await?)
    }

    /// Updates the copy with all changes of which this session has been notified. Without a connection, it waits for the
    /// next one. Cancel-safe.
    ///
    /// # Errors
    /// The session is over, or ZooKeeper refuses to read an entry.
    async fn update(&mut self) -> Result<(), StoreError> {
        self.copy.update().await?;
        self.parse_touched();
        Ok(())
    }

    /// Updates the copy with all changes of which this session has been notified, also if the tree never rests. After
    /// `patience`, it takes the state at the beginning of its last read: entries that [are changing](Self::is_changing) may
    /// be newer than the others, or lack their part of the last transaction. Waits for a connection. Cancel-safe.
    ///
    /// # Errors
    /// The session is over, or ZooKeeper refuses to read an entry.
    pub async fn catch_up(&mut self, patience: Duration) -> Result<(), StoreError> {
        self.copy.catch_up(patience).await?;
        self.parse_touched();
        Ok(())
    }

    /// Catches up until the summary is as new as the lock. One transaction writes both, and a hypervisor that saw only the
    /// lock would read all records. Cancel-safe.
    ///
    /// # Errors
    /// The session is over, or ZooKeeper refuses to read an entry.
    pub async fn settle_summary(&mut self, patience: Duration) -> Result<(), StoreError> {
        self.copy.settle(&Key::summary().path(), patience).await?;
        self.parse_touched();
        Ok(())
    }

    /// Updates the snapshot with the entries that have changed. Each state of an entry is parsed, and logged, only once.
    fn parse_touched(&mut self) {
        let touched = std::mem::take(&mut self.copy.touched);
        if self.root != TREE {
            return;
        }
        for path in touched {
            let entry = self.copy.entries.get(&path).map(Entry::stored);
            // After an interrupted connection, all entries are read again.
            if Location::of(&path).is_some_and(|at| self.snapshot.entry(&at) == entry.as_ref()) {
                continue;
            }
            if let Err(error) = self.snapshot.apply(&path, entry) {
                warn!("skipped: {error}");
            }
        }
    }

    /// The records in a copy of [`TREE`]. Copies of other trees have none.
    pub fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// Whether an entry is known to have changed since the last read began.
    pub fn is_changing(&self, path: &str) -> bool {
        self.copy.is_changing(path)
    }

    /// Whether the connection was interrupted since the last update, so that the copy may be far behind.
    ///
    /// # Errors
    /// The session is over.
    pub fn has_gap(&mut self) -> Result<bool, StoreError> {
        Ok(self.copy.has_gap()?)
    }

    /// Updates the copy with all changes that any session has committed so far. Cancel-safe.
    ///
    /// # Errors
    /// The session has no connection, or ZooKeeper refuses to read an entry.
    pub async fn sync(&mut self) -> Result<(), StoreError> {
        self.store.sync(&self.root).await?;
        self.update().await
    }

    /// Returns an entry; `None`: it does not exist.
    ///
    /// # Errors
    /// It cannot be parsed.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<Versioned<T>>, StoreError> {
        self.copy.entries.get(path).map(|entry| entry.parse(path)).transpose()
    }

    /// Returns all entries of a folder, by their names. One that cannot be parsed is skipped and logged.
    pub fn all<T>(&self, folder: &str) -> BTreeMap<String, Versioned<T>>
    where
        T: DeserializeOwned + Clone + Send + Sync + 'static,
    {
        self.below(folder)
            .filter_map(|(path, name, entry)| Some((name.to_owned(), entry.kept(path)?)))
            .collect()
    }

    /// The names of all entries of a folder.
    pub fn names(&self, folder: &str) -> impl Iterator<Item = &str> {
        self.below(folder).map(|(_, name, _)| name)
    }

    /// The entries of a folder, with their paths and names.
    fn below(&self, folder: &str) -> impl Iterator<Item = (&String, &str, &Entry)> {
        let folder = format!("{folder}/");
        let below = self.copy.entries.range(folder.clone()..);
        let below =
            below.map_while(move |(path, entry)| Some((path, path.strip_prefix(&folder)?, entry)));
        below.filter(|(_, name, _)| !name.contains('/'))
    }

    /// Whether an entry exists.
    pub fn contains(&self, path: &str) -> bool {
        self.copy.entries.contains_key(path)
    }

    /// Whether an entry exists, and ends with this session.
    pub fn is_own(&self, path: &str) -> bool {
        self.copy.entries.get(path).is_some_and(|entry| entry.session == self.store.session().id())
    }

    /// The number of the last transaction that has changed the tree. Copies with the same number are equal.
    pub fn transaction(&self) -> i64 {
        self.copy.entries.values().map(|entry| entry.changed).max().unwrap_or_default()
    }

    /// The session of this copy.
    pub fn store(&self) -> Store {
        self.store.clone()
    }
}
