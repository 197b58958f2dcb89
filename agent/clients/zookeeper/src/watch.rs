//! Events and reads of a tree.

use std::collections::BTreeSet;

use futures_util::future::select_all;
use zookeeper_client::{Error, SessionState};

use crate::entry::{self, Entry};
use crate::follower::{Found, Source};
use crate::{Event, Events, Session, Store, is_connection_lost};

/// A watch of some entries and all entries below them. The events of all arrive before any answer that is newer.
#[derive(Debug)]
pub(crate) struct Watch {
    store: Store,
    /// At least one path. None is below another.
    paths: BTreeSet<String>,
    events: Vec<Box<dyn Events>>,
    /// Whether the session has a new connection without this watch. The client library (0.11.2) does not send persistent
    /// watches to the new server, so no event would ever arrive again.
    lost: bool,
    /// Whether the connection of this watch has ended.
    is_down: bool,
    /// The error that has ended the session. After it, the client library must not be asked again.
    ended: Option<Error>,
}

/// What has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Changed {
    /// This entry was created, replaced or removed.
    Entry(String),
    /// Any entry may have changed: the connection was interrupted, and events were lost.
    All,
}

impl Watch {
    /// Begins to watch these trees.
    ///
    /// # Errors
    /// The session has no connection.
    pub(crate) async fn new(store: &Store, paths: &BTreeSet<String>) -> Result<Self, Error> {
        if paths.is_empty() {
            return Err(Error::BadArguments(&"no path to watch"));
        }
        let mut events = Vec::new();
        for path in paths {
            events.push(store.session().watch(path).await?);
        }
        let (store, paths) = (store.clone(), paths.clone());
        Ok(Self { store, paths, events, lost: false, is_down: false, ended: None })
    }

    /// Sets the watch on a new connection. Returns false if that has ended as well: the next event is about the session.
    async fn renew(&mut self) -> Result<bool, Error> {
        match Self::new(&self.store, &self.paths).await {
            Ok(new) => *self = new,
            Err(error) if is_connection_lost(&error) => {}
            Err(error) => return Err(error),
        }
        Ok(!self.lost)
    }
}

impl Source<Entry> for Watch {
    fn is_interrupted(&self) -> bool {
        self.lost || self.is_down
    }

    fn read(
        &self,
        paths: Option<BTreeSet<String>>,
    ) -> impl Future<Output = Result<Found<Entry>, Error>> + Send + 'static {
        let (store, roots) = (self.store.clone(), self.paths.clone());
        async move {
            let Some(paths) = paths else { return tree(store.session(), &roots).await };
            let paths = with_folders(&paths, &roots);
            let entries = entry::read(store.session(), &paths).await?;
            Ok(paths.into_iter().zip(entries).collect())
        }
    }

    /// Cancel-safe: the library's queue holds the events.
    async fn next(&mut self) -> Result<Changed, Error> {
        loop {
            if let Some(error) = &self.ended {
                return Err(error.clone());
            }
            if self.lost && self.renew().await? {
                return Ok(Changed::All);
            }
            let all: Vec<_> = self.events.iter_mut().map(|it| it.next()).collect();
            let event = select_all(all).await.0;
            let state = match event {
                Event::Entry(path) => return Ok(Changed::Entry(path)),
                Event::Session(state) => state,
            };
            match state {
                SessionState::SyncConnected | SessionState::ConnectedReadOnly => self.lost = true,
                SessionState::Disconnected => self.is_down = true,
                SessionState::AuthFailed => self.ended = Some(Error::AuthFailed),
                SessionState::Expired => self.ended = Some(Error::SessionExpired),
                SessionState::Closed => self.ended = Some(Error::ClientClosed),
            }
        }
    }
}

/// Adds the folders of entries. Only its folder has the number of the transaction that has removed an entry.
fn with_folders(paths: &BTreeSet<String>, roots: &BTreeSet<String>) -> Vec<String> {
    let folders = paths.iter().filter_map(|path| Some(path.rsplit_once('/')?.0));
    let folders =
        folders.filter(|folder| roots.iter().any(|root| folder.starts_with(root.as_str())));
    paths.union(&folders.map(str::to_owned).collect()).cloned().collect()
}

/// Reads some entries and all entries below them, level by level.
async fn tree(session: &dyn Session, roots: &BTreeSet<String>) -> Result<Found<Entry>, Error> {
    let mut entries = Found::new();
    let mut level: Vec<String> = roots.iter().cloned().collect();
    while !level.is_empty() {
        let found = entry::read(session, &level).await?;
        let found: Vec<_> =
            level.drain(..).zip(found).filter_map(|(path, entry)| Some((path, entry?))).collect();
        let folders = found.iter().filter(|(_, entry)| entry.children > 0);
        let folders: Vec<String> = folders.map(|(path, _)| path.clone()).collect();
        level = entry::below(session, &folders).await?;
        entries.extend(found.into_iter().map(|(path, entry)| (path, Some(entry))));
    }
    Ok(entries)
}
