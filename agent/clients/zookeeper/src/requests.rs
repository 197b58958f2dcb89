//! The requests of one session. The client library sends them to ZooKeeper; the simulator answers them itself.

use std::fmt::Debug;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryFutureExt as _};
use zookeeper_client::{
    Acl, Acls, AddWatchMode, Client, CreateMode, Error, EventType, MultiReadResult,
    MultiWriteError, MultiWriter, PersistentWatcher, SessionState, Stat,
};

use crate::{Access, Change, Options, acl};

/// The version in a [`Change`] that matches every version.
pub const ANY: i32 = -1;

/// The answer to a request.
pub type Reply<'a, T, E = Error> = BoxFuture<'a, Result<T, E>>;

/// Whether a request has failed with its connection, while its session may continue. The client library (0.11.2) returns
/// [`Error::ConnectionLoss`] only after a clean close, and [`Error::Custom`] after a reset or a server's silence.
pub fn is_connection_lost(error: &Error) -> bool {
    matches!(error, Error::ConnectionLoss | Error::Custom(_))
}

/// The servers of the simulator.
pub trait Ensemble: Send + Sync {
    /// Opens a session, with the certificate in the files of this name.
    fn connect<'a>(&'a self, options: &'a Options, name: &'a str) -> Reply<'a, Arc<dyn Session>>;
}

/// One session, which ends when it is dropped. Requests are answered in their order. They wait while there is no
/// connection, and fail if theirs ends ([`is_connection_lost`]): a change may then still have been made.
pub trait Session: Debug + Send + Sync {
    /// Its ID, which ephemeral entries have as their owner.
    fn id(&self) -> i64;
    /// Reads an entry.
    fn get<'a>(&'a self, path: &'a str) -> Reply<'a, (Vec<u8>, Stat)>;
    /// Reads the names of the entries directly below an entry.
    fn names<'a>(&'a self, path: &'a str) -> Reply<'a, Vec<String>>;
    /// Reads the same part of several entries at one moment.
    fn read<'a>(&'a self, part: Part, paths: &'a [String]) -> Reply<'a, Vec<MultiReadResult>>;
    /// Makes one change.
    fn write(&self, change: Change) -> Reply<'_, ()>;
    /// Makes all changes or none.
    fn commit<'a>(&'a self, changes: &'a [Change]) -> Reply<'a, (), MultiWriteError>;
    /// Creates a folder with those above it, if they are missing.
    fn create_folder<'a>(&'a self, path: &'a str, access: &'a [Access]) -> Reply<'a, ()>;
    /// Waits until the session's server has all committed changes.
    fn sync<'a>(&'a self, path: &'a str) -> Reply<'a, ()>;
    /// Reads an access list. The request is sent before the answer is awaited.
    fn get_acl<'a>(&'a self, path: &'a str) -> Reply<'a, (Vec<Acl>, Stat)>;
    /// Replaces an access list. The request is sent before the answer is awaited.
    fn set_acl<'a>(&'a self, path: &'a str, acl: &'a [Acl]) -> Reply<'a, ()>;
    /// Watches an entry and all entries below it. After this connection, only events of the session arrive.
    fn watch<'a>(&'a self, path: &'a str) -> Reply<'a, Box<dyn Events>>;
}

/// A part of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// Its content and its version.
    Data,
    /// The names of the entries directly below it.
    Names,
}

/// The events of a watch.
pub trait Events: Debug + Send + Sync {
    /// Waits for the next event. It must not be called after the end of the session. Cancel-safe.
    fn next(&mut self) -> BoxFuture<'_, Event>;
}

/// An event of a watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// This entry was created, replaced or removed.
    Entry(String),
    /// The session has a new state.
    Session(SessionState),
}

impl Session for Client {
    fn id(&self) -> i64 {
        self.session_id().0
    }

    fn get<'a>(&'a self, path: &'a str) -> Reply<'a, (Vec<u8>, Stat)> {
        self.get_data(path).boxed()
    }

    fn names<'a>(&'a self, path: &'a str) -> Reply<'a, Vec<String>> {
        self.list_children(path).boxed()
    }

    fn read<'a>(&'a self, part: Part, paths: &'a [String]) -> Reply<'a, Vec<MultiReadResult>> {
        Box::pin(async move {
            let mut request = self.new_multi_reader();
            for path in paths {
                match part {
                    Part::Data => request.add_get_data(path)?,
                    Part::Names => request.add_get_children(path)?,
                }
            }
            request.commit().await
        })
    }

    fn write(&self, change: Change) -> Reply<'_, ()> {
        Box::pin(async move {
            match &change {
                Change::Create { path, data, access, ephemeral } => {
                    let acl = acl(access);
                    let options = mode(*ephemeral).with_acls(Acls::new(&acl));
                    self.create(path, data, &options).await.map(drop)
                }
                Change::Replace { path, data, version } => {
                    self.set_data(path, data, Some(*version)).await.map(drop)
                }
                Change::Delete { path, version } => self.delete(path, Some(*version)).await,
                Change::Check { .. } => {
                    self.commit(std::slice::from_ref(&change)).await.map_err(Error::from)
                }
            }
        })
    }

    fn commit<'a>(&'a self, changes: &'a [Change]) -> Reply<'a, (), MultiWriteError> {
        Box::pin(async move {
            let mut writer = self.new_multi_writer();
            for change in changes {
                add(&mut writer, change)?;
            }
            writer.commit().await.map(drop)
        })
    }

    fn create_folder<'a>(&'a self, path: &'a str, access: &'a [Access]) -> Reply<'a, ()> {
        Box::pin(async move {
            let acl = acl(access);
            self.mkdir(path, &CreateMode::Persistent.with_acls(Acls::new(&acl))).await
        })
    }

    fn sync<'a>(&'a self, path: &'a str) -> Reply<'a, ()> {
        Client::sync(self, path).boxed()
    }

    fn get_acl<'a>(&'a self, path: &'a str) -> Reply<'a, (Vec<Acl>, Stat)> {
        Client::get_acl(self, path).boxed()
    }

    fn set_acl<'a>(&'a self, path: &'a str, acl: &'a [Acl]) -> Reply<'a, ()> {
        Client::set_acl(self, path, acl, None).map_ok(drop).boxed()
    }

    fn watch<'a>(&'a self, path: &'a str) -> Reply<'a, Box<dyn Events>> {
        let watcher = Client::watch(self, path, AddWatchMode::PersistentRecursive);
        watcher.map_ok(|watcher| -> Box<dyn Events> { Box::new(watcher) }).boxed()
    }
}

impl Events for PersistentWatcher {
    fn next(&mut self) -> BoxFuture<'_, Event> {
        Box::pin(async move {
            let event = self.changed().await;
            if event.event_type == EventType::Session {
                Event::Session(event.session_state)
            } else {
                Event::Entry(event.path)
            }
        })
    }
}

fn mode(ephemeral: bool) -> CreateMode {
    if ephemeral { CreateMode::Ephemeral } else { CreateMode::Persistent }
}

fn add(writer: &mut MultiWriter<'_>, change: &Change) -> Result<(), Error> {
    match change {
        Change::Create { path, data, access, ephemeral } => {
            let acl = acl(access);
            writer.add_create(path, data, &mode(*ephemeral).with_acls(Acls::new(&acl)))
        }
        Change::Replace { path, data, version } => writer.add_set_data(path, data, Some(*version)),
        Change::Delete { path, version } => writer.add_delete(path, Some(*version)),
        Change::Check { path, version } => writer.add_check_version(path, *version),
    }
}
