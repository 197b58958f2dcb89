//! Records in ZooKeeper, as JSON: typed reads, transactions that check versions, and access lists.
//!
//! A [`Store`] is one session, over TLS with the node's certificate. A [`Cache`] is a copy of a whole tree in memory that
//! follows all changes.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use trilith_cluster::records::part::SMALL;
use trilith_cluster::records::{Action, Operation, Transaction, Unreadable};
use zookeeper_client::{
    Acl, Client, Error, MultiWriteError, Stat, TlsCa, TlsCerts, TlsIdentity, TlsOptions,
};

mod access; // access lists
mod cache; // a copy of a tree
mod entry; // the content of an entry, with its version
mod follower; // updates of a copy
mod requests; // the requests of a session
mod root; // the entries that ZooKeeper itself creates
mod watch; // events and reads of a tree

pub use access::{Access, acl};
pub use cache::Cache;
pub use requests::{ANY, Ensemble, Event, Events, Part, Reply, Session, is_connection_lost};
pub use root::RootAccounts;
pub use trilith_cluster::records::Versioned;

/// The time limit for opening a session.
const CONNECT: Duration = Duration::from_secs(30);
/// The time that ZooKeeper gets to open the two sessions of a node.
const MILLIS_FOR_A_NODE: u64 = 100;
/// The name of the files with the certificate of a node.
const NODE: &str = "node";

/// Settings of a session.
#[derive(Clone)]
pub struct Options {
    /// ZooKeeper's servers, `ADDRESS:PORT`.
    pub servers: Vec<String>,
    /// The folder with the certificates: `authority.pem`, `node.pem` and `node.key`.
    pub certificates: PathBuf,
    /// The accounts that the session uses: names and passwords.
    pub accounts: Vec<(String, String)>,
    /// The session timeout. After it, ZooKeeper removes the ephemeral entries of a silent client.
    pub session: Duration,
}

/// Why ZooKeeper could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// ZooKeeper refused the request, or the session is over.
    #[error("ZooKeeper: {0}")]
    Client(#[from] Error),
    /// No server accepted a session.
    #[error("ZooKeeper does not open a session within {} s", CONNECT.as_secs())]
    Late,
    /// The certificates cannot be read.
    #[error("cannot read the certificates in {}: {source}", folder.display())]
    Certificate {
        /// Their folder.
        folder: PathBuf,
        /// The error.
        source: io::Error,
    },
    /// The content of an entry is not what this release expects.
    #[error("cannot parse {path} in ZooKeeper, perhaps because a newer release wrote it: {source}")]
    Form {
        /// The entry.
        path: String,
        /// The error.
        source: serde_json::Error,
    },
    /// A record that is needed cannot be parsed.
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// An entry has another version than the change names, or does or does not exist. Nothing was changed.
    #[error("the records in ZooKeeper were changed at the same time: try again")]
    Changed,
    /// The folder of a new entry does not exist. Nothing was changed.
    #[error(
        "the folder of {0} does not exist in ZooKeeper: the controller of a coordinator creates it"
    )]
    Folder(String),
}

/// A session. All clones use the same one, which ends with the last of them.
#[derive(Debug, Clone)]
pub struct Store {
    session: Arc<dyn Session>,
}

/// One part of a transaction, with a path in any tree. Records use a [`Transaction`].
#[derive(Clone)]
pub enum Change {
    /// Creates an entry, which must not exist.
    Create {
        /// Its path. The folder must exist.
        path: String,
        /// Its content.
        data: Vec<u8>,
        /// Its access list.
        access: Vec<Access>,
        /// Whether ZooKeeper removes it at the end of the session.
        ephemeral: bool,
    },
    /// Replaces the content of an entry.
    Replace {
        /// Its path.
        path: String,
        /// The new content.
        data: Vec<u8>,
        /// The version that it must have.
        version: i32,
    },
    /// Removes an entry that has no others below it.
    Delete {
        /// Its path.
        path: String,
        /// The version that it must have.
        version: i32,
    },
    /// Changes nothing, but requires this version of an entry.
    Check {
        /// Its path.
        path: String,
        /// The version that it must have.
        version: i32,
    },
}

impl Store {
    /// Opens a session.
    ///
    /// # Errors
    /// The certificates cannot be read, or no server accepts the session.
    pub async fn connect(options: &Options) -> Result<Self, StoreError> {
        Self::connect_as(options, NODE).await
    }

    /// Like [`Self::connect`], with the certificate and the key in the files of this name, before `.pem` and `.key`.
    ///
    /// # Errors
    /// The certificates cannot be read, or no server accepts the session.
    pub async fn connect_as(options: &Options, name: &str) -> Result<Self, StoreError> {
        let Some(ensemble) = trilith_host::model::<dyn Ensemble>() else {
            return Ok(session_as(options, name).await?.into());
        };
        let opened = timeout(CONNECT, ensemble.connect(options, name)).await;
        Ok(Self { session: opened.map_err(|_| StoreError::Late)?? })
    }

    /// The single requests of the session, with the errors of the client library.
    pub fn session(&self) -> &dyn Session {
        &*self.session
    }

    /// Reads an entry and all entries below it, and follows their changes.
    pub async fn cache(&self, path: &str) -> Result<Cache, StoreError> {
        Cache::read(self.clone(), path.to_owned()).await
    }

    /// Waits until this session's server has all changes that others have committed.
    pub async fn sync(&self, path: &str) -> Result<(), StoreError> {
        Ok(self.session.sync(path).await?)
    }

    /// Reads an entry; `None`: it does not exist.
    pub async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<Option<Versioned<T>>, StoreError> {
        match self.session.get(path).await {
            Ok((data, stat)) => entry::Entry::new(data, &stat).parse(path).map(Some),
            Err(Error::NoNode) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Carries out a transaction of records: all changes or none. New entries get this access list.
    ///
    /// # Errors
    /// [`StoreError::Changed`] if an entry has another version, or does or does not exist.
    pub async fn commit(
        &self,
        transaction: &Transaction,
        access: &[Access],
    ) -> Result<(), StoreError> {
        let changes = transaction.operations().iter().map(|it| Change::of(it, access)).collect();
        self.change(changes).await
    }

    /// Carries out a transaction in any tree: all changes or none.
    ///
    /// # Errors
    /// [`StoreError::Changed`] if an entry has another version, or does or does not exist.
    pub async fn change(&self, changes: Vec<Change>) -> Result<(), StoreError> {
        match self.session.commit(&changes).await {
            Ok(()) => Ok(()),
            Err(MultiWriteError::RequestFailed { source }) => Err(source.into()),
            Err(MultiWriteError::OperationFailed { index, source }) => {
                Err(refusal(changes.get(index), source))
            }
        }
    }

    /// Creates a folder with those above it, if they are missing, and sets its access list.
    pub async fn folder(&self, path: &str, access: &[Access]) -> Result<(), StoreError> {
        let acl = acl(access);
        self.session.create_folder(path, access).await?;
        let (now, _) = self.session.get_acl(path).await?;
        if now != acl {
            self.session.set_acl(path, &acl).await?;
        }
        Ok(())
    }

    /// Reads the access lists of many entries, with several open requests; `None` for each that does not exist.
    pub async fn access_lists(
        &self,
        paths: &[String],
    ) -> Result<Vec<Option<(Vec<Acl>, Stat)>>, StoreError> {
        let mut lists = Vec::with_capacity(paths.len());
        for some in paths.chunks(entry::AT_ONCE) {
            let requests: Vec<_> = some.iter().map(|path| self.session.get_acl(path)).collect();
            for request in requests {
                lists.push(match request.await {
                    Err(Error::NoNode) => None,
                    list => Some(list?),
                });
            }
        }
        Ok(lists)
    }

    /// In the access lists of a whole tree, replaces each client in `old` by the one at the same position in `new`.
    pub async fn replace_access(
        &self,
        tree: &str,
        old: &[Access],
        new: &[Access],
    ) -> Result<(), StoreError> {
        let pairs: Vec<_> = acl(old).into_iter().zip(acl(new)).collect();
        let mut level = vec![tree.to_owned()];
        while !level.is_empty() {
            for some in std::mem::take(&mut level).chunks(entry::AT_ONCE) {
                level.extend(access::replace(self.session(), some, &pairs).await?);
            }
        }
        Ok(())
    }
}

impl Change {
    fn of(Operation { at, action }: &Operation, access: &[Access]) -> Self {
        let path = at.path();
        match action.clone() {
            Action::Create { data, ephemeral } => {
                Self::Create { path, data, access: access.to_vec(), ephemeral }
            }
            Action::Replace { data, version } => Self::Replace { path, data, version },
            Action::Delete(version) => Self::Delete { path, version },
            Action::Check(version) => Self::Check { path, version },
        }
    }
}

impl From<Client> for Store {
    fn from(client: Client) -> Self {
        Self { session: Arc::new(client) }
    }
}

/// The error of a transaction in which this change failed.
fn refusal(change: Option<&Change>, error: Error) -> StoreError {
    match (change, error) {
        (Some(Change::Create { path, .. }), Error::NoNode) => StoreError::Folder(path.clone()),
        (_, Error::BadVersion | Error::NodeExists | Error::NoNode | Error::RuntimeInconsistent) => {
            StoreError::Changed
        }
        (_, error) => error.into(),
    }
}

/// The size of a cluster in the simulator, which lets a few nodes behave like many.
pub trait Size: Send + Sync {
    /// The number of nodes that they behave like, if the cluster file has fewer.
    fn nodes(&self) -> usize;
}

/// The size of a cluster with this number of nodes. It differs only in the simulator.
pub fn size(nodes: usize) -> usize {
    trilith_host::model::<dyn Size>().map_or(nodes, |it| it.nodes().max(nodes))
}

/// Whether hypervisors in a cluster with this number of nodes follow only a part of the records.
pub fn is_large(nodes: usize) -> bool {
    size(nodes) > SMALL
}

/// The pause before a new session, for one of so many nodes that may all need one: a second, and a random share of
/// the time in which ZooKeeper can accept them all.
///
/// A server also completes the TLS handshakes of clients that have given up. If they came faster than that, its queue would
/// grow, and no client would ever get an answer in time.
pub fn pause(nodes: usize) -> Duration {
    Duration::from_millis(1000 + trilith_host::uuid().as_u64_pair().1 % window(nodes))
}

/// The upper limit of [`pause`].
pub fn longest_pause(nodes: usize) -> Duration {
    Duration::from_millis(1000 + window(nodes))
}

/// The milliseconds over which the pauses are spread.
fn window(nodes: usize) -> u64 {
    (nodes as u64 * MILLIS_FOR_A_NODE).max(2000)
}

/// Serializes a plain value, which cannot fail.
pub fn data(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}

/// Opens a session for a program that uses the client itself.
///
/// # Errors
/// The certificates cannot be read, or no server accepts the session.
pub async fn session(options: &Options) -> Result<Client, StoreError> {
    session_as(options, NODE).await
}

/// Like [`session`], with the certificate and the key in the files of this name, before `.pem` and `.key`.
///
/// # Errors
/// The certificates cannot be read, or no server accepts the session.
pub async fn session_as(options: &Options, name: &str) -> Result<Client, StoreError> {
    let tls = tls(&options.certificates, name)?;
    let connector = Client::connector().with_session_timeout(options.session).with_tls(tls);
    let connector = options.accounts.iter().fold(connector, |connector, (name, password)| {
        connector.with_auth("digest", format!("{name}:{password}").as_bytes())
    });
    let servers = options.servers.join(",");
    Ok(timeout(CONNECT, connector.secure_connect(&servers))
        .await
        .map_err(|_| StoreError::Late)??)
}

fn tls(folder: &Path, own: &str) -> Result<TlsOptions, StoreError> {
    let read = |name: &str| {
        let text = std::fs::read_to_string(folder.join(name));
        text.map_err(|source| StoreError::Certificate { folder: folder.to_owned(), source })
    };
    let identity =
        TlsIdentity::from_pem(&read(&format!("{own}.pem"))?, &read(&format!("{own}.key"))?)?;
    let authority = TlsCa::from_pem(&read("authority.pem")?)?;
    let certificates = TlsCerts::builder().with_ca(authority).with_identity(identity).build()?;
    Ok(TlsOptions::new().with_certs(certificates))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_thousand_nodes_connect_no_faster_than_a_few() {
        let pauses = |nodes| (0..1000).map(move |_| pause(nodes).as_secs());
        assert!(pauses(3).all(|it| (1..3).contains(&it)));
        assert!(pauses(1000).all(|it| (1..=100).contains(&it)));
        // The average is 50.
        assert!(pauses(1000).filter(|it| *it <= 5).count() < 120);
    }

    #[test]
    fn refused_change_is_told_apart_from_a_missing_folder() {
        let path = "/trilith/vms/records/1".to_owned();
        let create =
            Change::Create { path, data: Vec::new(), access: Vec::new(), ephemeral: false };
        let check = Change::Check { path: "/trilith/vms/places".into(), version: 3 };
        let changed = |change, error| matches!(refusal(Some(change), error), StoreError::Changed);
        assert!(changed(&create, Error::NodeExists));
        assert!(changed(&check, Error::BadVersion));
        assert!(changed(&check, Error::NoNode));
        assert_matches!(refusal(Some(&create), Error::NoNode), StoreError::Folder(_));
        assert_matches!(refusal(Some(&create), Error::NoAuth), StoreError::Client(_));
    }
}
