//! A copy of a tree in memory.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::FutureExt as _;
use serde::de::DeserializeOwned;
use zookeeper_client::{Client, Error};

use crate::entry::{self, Entry, Versioned};
use crate::watch::{Changed, Watch};
use crate::{Store, StoreError};

/// A copy of an entry and all entries below it, which follows their changes and reads each changed entry once.
#[derive(Debug)]
pub struct Cache {
    client: Client,
    root: String,
    watch: Watch,
    entries: BTreeMap<String, Entry>,
    /// The entries that have changed since they were read.
    outdated: BTreeSet<String>,
    /// Whether the whole copy is outdated.
    all_outdated: bool,
}

impl Cache {
    /// Reads an entry and all entries below it.
    ///
    /// # Errors
    /// The session is over, or ZooKeeper refuses to read an entry.
    pub async fn read(client: Client, root: String) -> Result<Self, StoreError> {
        let watch = Watch::new(&client, &root).await?;
        let (entries, outdated) = (BTreeMap::new(), BTreeSet::new());
        let mut cache = Self { client, root, watch, entries, outdated, all_outdated: true };
        cache.update().await?;
        Ok(cache)
    }

    /// Waits until any entry has changed since the last call, and updates the copy to the state of one moment. After a
    /// transaction of the same session, it has its changes at the next call. Cancel-safe.
    ///
    /// # Errors
    /// The session is over, or ZooKeeper refuses to read an entry.
    pub async fn changed(&mut self) -> Result<(), StoreError> {
        if !self.is_outdated() {
            let next = self.watch.next().await?;
            self.note(next);
        }
        self.update().await
    }

    /// Updates the copy with all changes that any session has committed so far. Cancel-safe.
    ///
    /// # Errors
    /// The session has no connection, or ZooKeeper refuses to read an entry.
    pub async fn sync(&mut self) -> Result<(), StoreError> {
        self.client.sync(&self.root).await?;
        self.update().await
    }

    /// Returns an entry; `None`: it does not exist.
    ///
    /// # Errors
    /// It cannot be parsed.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<Versioned<T>>, StoreError> {
        self.entries.get(path).map(|entry| entry.parse(path)).transpose()
    }

    /// Returns all entries of a folder, by their names. One that cannot be parsed is skipped and logged.
    pub fn all<T: DeserializeOwned>(&self, folder: &str) -> BTreeMap<String, Versioned<T>> {
        self.below(folder)
            .filter_map(|(path, name, entry)| Some((name.to_owned(), entry.known(path)?)))
            .collect()
    }

    /// The names of all entries of a folder.
    pub fn names(&self, folder: &str) -> impl Iterator<Item = &str> {
        self.below(folder).map(|(_, name, _)| name)
    }

    /// The entries of a folder, with their paths and names.
    fn below(&self, folder: &str) -> impl Iterator<Item = (&String, &str, &Entry)> {
        let folder = format!("{folder}/");
        let below = self.entries.range(folder.clone()..);
        let below =
            below.map_while(move |(path, entry)| Some((path, path.strip_prefix(&folder)?, entry)));
        below.filter(|(_, name, _)| !name.contains('/'))
    }

    /// Whether an entry exists.
    pub fn contains(&self, path: &str) -> bool {
        self.entries.contains_key(path)
    }

    /// Whether an entry exists, and ends with this session.
    pub fn is_own(&self, path: &str) -> bool {
        self.entries.get(path).is_some_and(|entry| entry.session == self.client.session_id().0)
    }

    /// The number of the last transaction that has changed the tree. Copies with the same number are equal.
    pub fn transaction(&self) -> i64 {
        self.entries.values().map(|entry| entry.changed).max().unwrap_or_default()
    }

    /// The session of this copy.
    pub fn store(&self) -> Store {
        Store { client: self.client.clone() }
    }

    fn note(&mut self, changed: Changed) {
        match changed {
            Changed::Entry(path) => _ = self.outdated.insert(path),
            Changed::All => self.all_outdated = true,
        }
    }

    fn is_outdated(&self) -> bool {
        self.all_outdated || !self.outdated.is_empty()
    }

    /// Reads what is outdated, until nothing has changed in the meantime. ZooKeeper sends an event before any answer that
    /// is newer than the change.
    async fn update(&mut self) -> Result<(), StoreError> {
        loop {
            while let Some(next) = self.watch.next().now_or_never() {
                self.note(next?);
            }
            if self.watch.lost {
                let next = self.watch.next().await?;
                self.note(next);
            }
            if !self.is_outdated() {
                return Ok(());
            }
            match self.read_outdated().await {
                // The session lasts longer than one connection. The next event shows whether it continues.
                Err(Error::ConnectionLoss) => {
                    let next = self.watch.next().await?;
                    self.note(next);
                }
                done => done?,
            }
        }
    }

    /// Reads what is outdated. It stays marked as outdated until it is read, so that a cancelled call loses nothing.
    async fn read_outdated(&mut self) -> Result<(), Error> {
        if self.all_outdated {
            self.entries = tree(&self.client, &self.root).await?;
        } else {
            // Only its folder has the number of the transaction that has removed an entry.
            let folders = self.outdated.iter().filter_map(|path| Some(path.rsplit_once('/')?.0));
            let folders = folders.filter(|folder| folder.starts_with(&self.root));
            let folders: BTreeSet<String> = folders.map(str::to_owned).collect();
            let paths: Vec<_> = self.outdated.union(&folders).cloned().collect();
            let entries = entry::read(&self.client, &paths).await?;
            for (path, entry) in paths.into_iter().zip(entries) {
                match entry {
                    Some(entry) => self.entries.insert(path, entry),
                    None => self.entries.remove(&path),
                };
            }
        }
        self.all_outdated = false;
        self.outdated.clear();
        Ok(())
    }
}

/// Reads an entry and all entries below it, level by level.
async fn tree(client: &Client, root: &str) -> Result<BTreeMap<String, Entry>, Error> {
    let mut entries = BTreeMap::new();
    let mut level = vec![root.to_owned()];
    while !level.is_empty() {
        let found = entry::read(client, &level).await?;
        let found: Vec<_> =
            level.drain(..).zip(found).filter_map(|(path, entry)| Some((path, entry?))).collect();
        let folders = found.iter().filter(|(_, entry)| entry.children > 0);
        let folders: Vec<String> = folders.map(|(path, _)| path.clone()).collect();
        level = entry::below(client, &folders).await?;
        entries.extend(found);
    }
    Ok(entries)
}
