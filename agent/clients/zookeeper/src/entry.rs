//! The content of an entry, as bytes and as a value.

use std::any::Any;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use serde::de::DeserializeOwned;
use tracing::warn;
use trilith_cluster::records::{self, Versioned};
use zookeeper_client::{Error, MultiReadResult, Stat};

use crate::{Part, Session, StoreError};

/// An entry as ZooKeeper stores it.
#[derive(Debug)]
pub(crate) struct Entry {
    data: Arc<[u8]>,
    version: i32,
    created: i64,
    /// The number of the last transaction that has changed it, or the list of entries below it.
    pub(crate) changed: i64,
    /// The number of entries directly below it.
    pub(crate) children: i32,
    /// The session with which it ends; 0: none.
    pub(crate) session: i64,
    /// Whether the log has a message that it cannot be parsed.
    logged: AtomicBool,
    /// The first result of [`Self::kept`]. The data never changes: a change makes a new entry.
    parsed: OnceLock<Box<dyn Any + Send + Sync>>,
}

impl Entry {
    pub(crate) fn new(data: Vec<u8>, stat: &Stat) -> Self {
        let Stat { version, czxid, mzxid, pzxid, num_children, ephemeral_owner, .. } = *stat;
        let logged = AtomicBool::new(false);
        Self {
            data: data.into(),
            version,
            created: czxid,
            changed: mzxid.max(pzxid),
            children: num_children,
            session: ephemeral_owner,
            logged,
            parsed: OnceLock::new(),
        }
    }

    /// The entry for a snapshot.
    pub(crate) fn stored(&self) -> records::Entry {
        let Self { version, created, changed, .. } = *self;
        records::Entry { data: Arc::clone(&self.data), version, created, changed }
    }

    /// The value of the entry.
    pub(crate) fn parse<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<Versioned<T>, StoreError> {
        let value = serde_json::from_slice(&self.data)
            .map_err(|source| StoreError::Form { path: path.to_owned(), source })?;
        Ok(Versioned { value, version: self.version, created: self.created })
    }

    /// The value of the entry; `None` if it cannot be parsed, with one message in the log.
    pub(crate) fn known<T: DeserializeOwned>(&self, path: &str) -> Option<Versioned<T>> {
        let parsed = self.parse(path);
        if let Err(error) = &parsed
            && !self.logged.swap(true, Ordering::Relaxed)
        {
            warn!("skipped: {error}");
        }
        parsed.ok()
    }

    /// The same, but repeated calls for one type parse the entry only once.
    pub(crate) fn kept<T>(&self, path: &str) -> Option<Versioned<T>>
    where
        T: DeserializeOwned + Clone + Send + Sync + 'static,
    {
        let first = self.parsed.get_or_init(|| Box::new(self.known::<T>(path)));
        first.downcast_ref::<Option<Versioned<T>>>().cloned().unwrap_or_else(|| self.known(path))
    }
}

/// The number of entries for which a session waits at a time: in one request, or for access lists in one request each. So 1000 nodes stay
/// below `globalOutstandingLimit`, at which a server stops reading from its clients, whose sessions can then expire.
pub(crate) const AT_ONCE: usize = 64;

/// Reads entries; `None` for each that does not exist.
pub(crate) async fn read(
    session: &dyn Session,
    paths: &[String],
) -> Result<Vec<Option<Entry>>, Error> {
    let answers = ask_all(session, paths, Part::Data).await?;
    let entry = |answer| match answer {
        MultiReadResult::Data { data, stat } => Some(Entry::new(data, &stat)),
        _ => None,
    };
    Ok(answers.into_iter().map(entry).collect())
}

/// Returns the paths of the entries directly below these folders.
pub(crate) async fn below(session: &dyn Session, folders: &[String]) -> Result<Vec<String>, Error> {
    let answers = ask_all(session, folders, Part::Names).await?;
    let mut paths = Vec::new();
    for (folder, answer) in folders.iter().zip(answers) {
        if let MultiReadResult::Children { children } = answer {
            paths.extend(children.iter().map(|name| format!("{folder}/{name}")));
        }
    }
    Ok(paths)
}

/// Returns an answer for each path. The only errors among them are for entries that do not exist.
async fn ask_all(
    session: &dyn Session,
    paths: &[String],
    part: Part,
) -> Result<Vec<MultiReadResult>, Error> {
    let mut answers = Vec::with_capacity(paths.len());
    for some in paths.chunks(AT_ONCE) {
        for answer in session.read(part, some).await? {
            match answer {
                MultiReadResult::Error { err } if err != Error::NoNode => return Err(err),
                answer => answers.push(answer),
            }
        }
    }
    Ok(answers)
}
