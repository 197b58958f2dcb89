//! The content of an entry, as bytes and as a value.

use std::sync::atomic::{AtomicBool, Ordering};

use serde::de::DeserializeOwned;
use tracing::warn;
use zookeeper_client::{Client, Error, MultiReadResult, MultiReader, Stat};

use crate::StoreError;

/// A value with the version that a change of it must name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versioned<T> {
    /// The value.
    pub value: T,
    /// The number of changes since the entry was created.
    pub version: i32,
    /// The number of the transaction that created the entry (`czxid`). An entry that was removed and created again has
    /// a higher one.
    pub created: i64,
}

/// An entry as ZooKeeper stores it.
#[derive(Debug)]
pub(crate) struct Entry {
    data: Vec<u8>,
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
}

impl Entry {
    pub(crate) fn new(data: Vec<u8>, stat: &Stat) -> Self {
        let Stat { version, czxid, mzxid, pzxid, num_children, ephemeral_owner, .. } = *stat;
        let logged = AtomicBool::new(false);
        Self {
            data,
            version,
            created: czxid,
            changed: mzxid.max(pzxid),
            children: num_children,
            session: ephemeral_owner,
            logged,
        }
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
}

/// The number of entries in one request. A session sends one request at a time: with 1000 open ones (`globalOutstandingLimit`), a
/// server stops reading from its clients, whose sessions can then expire.
const AT_ONCE: usize = 64;

/// Reads entries; `None` for each that does not exist.
pub(crate) async fn read(client: &Client, paths: &[String]) -> Result<Vec<Option<Entry>>, Error> {
    let answers = ask_all(client, paths, MultiReader::add_get_data).await?;
    let entry = |answer| match answer {
        MultiReadResult::Data { data, stat } => Some(Entry::new(data, &stat)),
        _ => None,
    };
    Ok(answers.into_iter().map(entry).collect())
}

/// Returns the paths of the entries directly below these folders.
pub(crate) async fn below(client: &Client, folders: &[String]) -> Result<Vec<String>, Error> {
    let answers = ask_all(client, folders, MultiReader::add_get_children).await?;
    let mut paths = Vec::new();
    for (folder, answer) in folders.iter().zip(answers) {
        if let MultiReadResult::Children { children } = answer {
            paths.extend(children.iter().map(|name| format!("{folder}/{name}")));
        }
    }
    Ok(paths)
}

/// Returns an answer for each path. The only errors among them are for entries that do not exist.
async fn ask_all<'a>(
    client: &'a Client,
    paths: &[String],
    add: fn(&mut MultiReader<'a>, &str) -> Result<(), Error>,
) -> Result<Vec<MultiReadResult>, Error> {
    let mut answers = Vec::with_capacity(paths.len());
    for some in paths.chunks(AT_ONCE) {
        let mut request = client.new_multi_reader();
        some.iter().try_for_each(|path| add(&mut request, path))?;
        for answer in request.commit().await? {
            match answer {
                MultiReadResult::Error { err } if err != Error::NoNode => return Err(err),
                answer => answers.push(answer),
            }
        }
    }
    Ok(answers)
}
