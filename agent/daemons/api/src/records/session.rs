//! The session in ZooKeeper, and the check before each transaction that its server answers.
//!
//! Nobody knows the result of a transaction that is sent to a server which has just failed. And the client library would
//! take eight seconds to notice a server without power.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use trilith_cluster::records::TREE;
use trilith_host::net::connect_tcp;
use trilith_host::task::JoinSet;
use trilith_zookeeper::{Cache, Options, Store, StoreError};

/// The time after which a silent server is suspected.
const SUSPECT: Duration = Duration::from_secs(1);
/// The time in which the kernel of a server answers.
const CONNECT: Duration = Duration::from_millis(300);

/// A session with its copy of the records.
pub(super) struct Session {
    pub(super) cache: Cache,
    /// The servers among which it chooses.
    pub(super) servers: Vec<String>,
}

impl Session {
    pub(super) async fn open(options: Options) -> Result<Self, StoreError> {
        let cache = Store::connect(&options).await?.cache(TREE).await?;
        Ok(Self { cache, servers: options.servers })
    }

    /// Waits until a server in the quorum answers, for at most `patience`. If servers of the session cannot be reached, a new
    /// session with the others replaces it.
    pub(super) async fn answers(&mut self, all: &Options, patience: Duration) -> bool {
        let answer = async {
            loop {
                // The branch that loses has changed nothing.
                tokio::select! {
                    biased;
                    () = synced(self.cache.store()) => return,
                    new = replacement(self.servers.clone(), all) => *self = new,
                }
            }
        };
        timeout(patience, answer).await.is_ok()
    }
}

/// Waits until the server of a session has all changes.
async fn synced(store: Store) {
    // A session that is over fails at once.
    while store.sync(TREE).await.is_err() {
        sleep(SUSPECT).await;
    }
}

/// Waits until other servers than these can be reached, and opens a session with them if they are a majority.
async fn replacement(present: Vec<String>, all: &Options) -> Session {
    loop {
        sleep(SUSPECT).await;
        let servers = reachable(&all.servers).await;
        if servers.len() * 2 > all.servers.len()
            && servers != present
            && let Ok(new) = Session::open(Options { servers, ..all.clone() }).await
        {
            return new;
        }
    }
}

/// The servers that accept a connection, in the same order.
async fn reachable(servers: &[String]) -> Vec<String> {
    let check = |server: String| async move {
        let address: SocketAddr = server.parse().ok()?;
        matches!(timeout(CONNECT, connect_tcp(address)).await, Ok(Ok(_))).then_some(server)
    };
    let checks: JoinSet<_> = servers.iter().cloned().map(check).collect();
    let found: Vec<String> = checks.join_all().await.into_iter().flatten().collect();
    servers.iter().filter(|server| found.contains(server)).cloned().collect()
}
