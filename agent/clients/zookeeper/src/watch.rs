//! Events of a tree.

use zookeeper_client::{AddWatchMode, Client, Error, EventType, PersistentWatcher, SessionState};

/// A watch of an entry and all entries below it.
#[derive(Debug)]
pub(crate) struct Watch {
    client: Client,
    path: String,
    watcher: PersistentWatcher,
    /// Whether the session has a new connection without this watch. The client library (0.11.2) does not send persistent
    /// watches to the new server, so no event would ever arrive again.
    pub(crate) lost: bool,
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
    /// Begins to watch a tree.
    ///
    /// # Errors
    /// The session has no connection.
    pub(crate) async fn new(client: &Client, path: &str) -> Result<Self, Error> {
        let watcher = client.watch(path, AddWatchMode::PersistentRecursive).await?;
        let (client, path) = (client.clone(), path.to_owned());
        Ok(Self { client, path, watcher, lost: false, ended: None })
    }

    /// Sets the watch on a new connection. Returns false if that has ended as well: the next event is about the session.
    async fn renew(&mut self) -> Result<bool, Error> {
        match Self::new(&self.client, &self.path).await {
            Ok(new) => *self = new,
            Err(Error::ConnectionLoss) => {}
            Err(error) => return Err(error),
        }
        Ok(!self.lost)
    }

    /// Waits for the next change. Cancel-safe: the library's queue holds the events.
    pub(crate) async fn next(&mut self) -> Result<Changed, Error> {
        loop {
            if let Some(error) = &self.ended {
                return Err(error.clone());
            }
            if self.lost && self.renew().await? {
                return Ok(Changed::All);
            }
            let event = self.watcher.changed().await;
            if event.event_type != EventType::Session {
                return Ok(Changed::Entry(event.path));
            }
            match event.session_state {
                SessionState::SyncConnected | SessionState::ConnectedReadOnly => self.lost = true,
                SessionState::Disconnected => {}
                SessionState::AuthFailed => self.ended = Some(Error::AuthFailed),
                SessionState::Expired => self.ended = Some(Error::SessionExpired),
                SessionState::Closed => self.ended = Some(Error::ClientClosed),
            }
        }
    }
}
