//! The adapter for ZooKeeper: the data directory, the permission to start, and the server on this node.
//!
//! The server is queried with `srvr` over TLS. A server without quorum accepts no clients: it closes new connections
//! before the TLS handshake, and the established ones when it loses its quorum (`NettyServerCnxnFactory`). So one idle
//! connection shows at once that the quorum is lost.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_rustls::client::TlsStream;
use trilith_node::ceph::MONITORS;
use trilith_node::quorum::rejoin::GRACE;
use trilith_node::quorum::{self, Others};
use trilith_node::services::owned::zookeeper::CONFIG;
use trilith_node::zookeeper::{
    DIRECTORY, Desired, Directory, Observed, PERMIT, Server, Step, ZooKeeper, answer,
};
use trilith_types::names::NodeId;
use trilith_types::status::ServiceRole;
use trilith_types::subject::Subject as _;

use super::files::{self, FileError, Ids, Watched};
use super::restart_lock::RestartLock;
use crate::peers::{Dialer, Views, ends, witnesses};
use crate::reconcile::{Host, HostError};
use crate::wake;

mod ask; // sends `srvr` to a server
#[cfg(test)]
mod tests;

/// The server's user and group.
const USER: &str = "zookeeper";

/// How long to wait for a server that has just accepted a leader: it serves some milliseconds later, without an event.
const SETTLES: Duration = Duration::from_secs(3);
/// The interval between two queries in that time.
const TRY: Duration = Duration::from_millis(50);

/// Interval between queries of a server that does not serve although it may run: it sends no event when it is in a
/// quorum again with the same epoch.
const AGAIN: Duration = Duration::from_secs(5);

/// The paths that the adapter uses; tests use others.
struct Places {
    directory: PathBuf,
    config: PathBuf,
    permit: PathBuf,
    lock: RestartLock,
}

/// A failed operation on ZooKeeper's files.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ZooKeeperError {
    #[error(transparent)]
    File(#[from] FileError),
}

/// This node's ZooKeeper.
pub(crate) struct Ensemble {
    places: Places,
    views: watch::Receiver<Views>,
    dialer: watch::Receiver<Option<Dialer>>,
    files: Watched,
    /// The epoch at the last observation.
    epoch: Option<i64>,
    /// An idle connection to the serving server, which closes when the quorum is lost.
    standing: Option<TlsStream<TcpStream>>,
    /// The time of the next observation; `None` while the server serves.
    again: Option<Instant>,
    /// The time of the first observation.
    began: Option<Instant>,
    requests: u64,
}

impl Ensemble {
    /// Creates the adapter without an observation. `dialer` connects to members.
    pub(crate) fn new(
        views: watch::Receiver<Views>,
        dialer: watch::Receiver<Option<Dialer>>,
    ) -> Self {
        let lock = RestartLock::of(ZooKeeper::NAME, Some("zookeeper."));
        let (directory, config, permit) = (DIRECTORY.into(), CONFIG.into(), PERMIT.into());
        let places = Places { directory, config, permit, lock };
        let files = Watched::default();
        Self {
            places,
            views,
            dialer,
            files,
            epoch: None,
            standing: None,
            again: None,
            began: None,
            requests: 0,
        }
    }

    /// The state of this node's server, and the leader's position.
    async fn server(&mut self, desired: &Desired, others: &Others, settles: bool) -> Server {
        let Some(dialer) = self.dialer.borrow_and_update().clone() else {
            return Server::Away("this node has no certificate yet".into());
        };
        let until = Instant::now() + SETTLES;
        let mut server = self.ask(&dialer, desired.node).await;
        while settles && !matches!(server, Server::Serving { .. }) && Instant::now() < until {
            sleep(TRY).await;
            server = self.ask(&dialer, desired.node).await;
        }
        if let Server::Serving { role, leader, .. } = &mut server {
            if self.standing.is_none() {
                self.standing = ask::connect(&dialer, desired.node).await.ok();
            }
            if *role == ServiceRole::Follower
                && let Some(node) = quorum::leader(others)
                && let Server::Serving { zxid, .. } = self.ask(&dialer, node).await
            {
                *leader = Some(zxid);
            }
        } else {
            self.standing = None;
        }
        server
    }

    async fn ask(&mut self, dialer: &Dialer, node: NodeId) -> Server {
        self.requests = self.requests.saturating_add(1);
        ask::server(dialer, node).await
    }

    async fn look(&mut self, desired: &Desired) -> Result<Observed, ZooKeeperError> {
        let name = desired.members.get(&desired.node);
        let monitor = name.map(|name| Path::new(MONITORS).join(format!("ceph-{name}")));
        self.files.on(self.places.watched().chain(monitor.clone()))?;
        let lacks_monitor = monitor.is_some_and(|store| !store.exists());
        let is_early = self.began.get_or_insert_with(Instant::now).elapsed() < GRACE;
        let members = desired.members.keys().filter(|id| **id != desired.node);
        let others = witnesses(&self.views.borrow_and_update(), members, ZooKeeper::NAME);
        let directory = self.places.look()?;
        let permit = self.places.permit.exists();
        // Read before the mark, which is written before the file: without a mark, the server has restarted with it.
        let ensemble = self.places.ensemble()?;
        // Read before the server is queried: if the mark is gone, the restarted server answers.
        let lock = self.places.lock.look()?;
        let ensemble = if lock.due { BTreeSet::new() } else { ensemble };
        let elected =
            directory.epoch != self.epoch && directory.epoch.is_some_and(|epoch| epoch > 0);
        self.epoch = directory.epoch;
        let server = if desired.members.contains_key(&desired.node) {
            self.server(desired, &others, elected && permit).await
        } else {
            Server::Away("this node is not a coordinator".into())
        };
        let waits = (permit || is_early) && !matches!(server, Server::Serving { .. });
        self.again = waits.then(|| Instant::now() + AGAIN);
        Ok(Observed {
            directory,
            permit,
            lacks_monitor,
            server,
            ensemble,
            restart_lock: lock,
            others,
            is_early,
        })
    }
}

impl Places {
    /// The paths to watch.
    fn watched(&self) -> impl Iterator<Item = PathBuf> {
        let names =
            ["cluster", "myid", "initialize", "former", "version-2", "version-2/currentEpoch"];
        let paths = names.into_iter().map(|name| self.directory.join(name));
        paths.chain(self.lock.paths()).chain([self.permit.clone(), self.config.clone()])
    }

    /// Reads the ensemble in zoo.cfg.
    fn ensemble(&self) -> Result<BTreeSet<NodeId>, FileError> {
        let config = files::read(&self.config)?;
        Ok(config.map_or_default(|config| answer::ensemble(&config.text)))
    }

    /// Reads the data directory.
    fn look(&self) -> Result<Directory, ZooKeeperError> {
        let text = |name: &str| {
            let found = files::read(&self.directory.join(name))?;
            Ok::<_, FileError>(found.map(|found| found.text.trim().to_owned()))
        };
        let epoch = text("version-2/currentEpoch")?;
        Ok(Directory {
            cluster: text("cluster")?,
            myid: text("myid")?,
            initialize: self.directory.join("initialize").exists(),
            former: self.directory.join("former").exists(),
            epoch: epoch.and_then(|epoch| epoch.parse().ok()),
            files: database(&self.directory.join("version-2"))?,
        })
    }

    fn carry_out(&self, step: &Step) -> Result<(), ZooKeeperError> {
        let own = |name: &str| self.directory.join(name);
        match step {
            Step::Forbid => files::remove(&self.permit)?,
            Step::Clear | Step::Discard => files::discard(&own("version-2"))?,
            Step::Retire => files::publish(&own("former"), "")?,
            Step::Reinstate => files::remove(&own("former"))?,
            Step::Uninitialize => files::remove(&own("initialize"))?,
            Step::Mark(cluster) => {
                // The server must be able to write there, and to remove `initialize`.
                if !self.directory.exists() {
                    files::make_folder(&self.directory, 0o750, Ids::named(USER, USER)?)?;
                }
                files::publish(&own("cluster"), &format!("{cluster}\n"))?;
            }
            Step::Initialize => files::publish(&own("initialize"), "")?,
            Step::Number(id) => files::publish(&own("myid"), &format!("{id}\n"))?,
            Step::Permit => {
                files::publish(&self.permit, "")?;
            }
            Step::RestartLock(step) => self.lock.carry_out(step)?,
        }
        Ok(())
    }
}

/// The snapshots and logs in a folder; none if the folder is missing.
fn database(path: &Path) -> Result<BTreeSet<String>, FileError> {
    let names = files::list(path)?.into_iter().map(|(name, _)| name);
    Ok(names.filter(|name| name.starts_with("snapshot.") || name.starts_with("log.")).collect())
}

impl Host<ZooKeeper> for Ensemble {
    async fn observe(&mut self, desired: &Desired) -> Result<Observed, HostError> {
        Ok(self.look(desired).await?)
    }

    async fn apply(&mut self, step: &Step) -> Result<(), HostError> {
        Ok(self.places.carry_out(step)?)
    }

    async fn changed(&mut self) {
        // Cancel-safe: all are documented as cancel-safe; a closed connection stays closed, and the deadline is an
        // absolute time.
        tokio::select! {
            () = self.files.changed() => {}
            () = wake::changed(&mut self.views) => {}
            () = wake::changed(&mut self.dialer) => {}
            () = ends(&mut self.standing) => self.standing = None,
            () = wake::at(self.again) => {}
        }
    }

    fn requests(&self) -> u64 {
        self.requests
    }
}
