//! The session in ZooKeeper, and the check before each transaction that its server answers.
//!
//! Nobody knows the result of a transaction that is sent to a server which has just failed. And the client library would
//! take eight seconds to notice a server without power.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use trilith_core::cluster::records::TREE;
use trilith_host::net::connect_tcp;
use trilith_host::task::JoinSet;
use trilith_zookeeper::{Cache, Options, Store, StoreError};

/// The time after which a silent server is suspected.
const SUSPECT: Duration = Duration::from_secs(1);
/// The time between two checks that a session without changes still has a server in the quorum.
const PROBE: Duration = Duration::from_secs(5);
/// The time in which the kernel of a server answers.
const CONNECT: Duration = Duration::from_millis(300);

/// A session with its copy of the records.
pub(super) struct Session {
    pub(super) cache: Cache,
    /// The servers among which it chooses.
    servers: Vec<String>,
}

impl Session {
    pub(super) async fn open(options: Options) -> Result<Self, StoreError> {
        let cache = Store::connect(&options).await?.cache(TREE).await?;
        Ok(Self { cache, servers: options.servers })
    }

    /// Waits until a server in the quorum answers, or until `end`. If servers of the session cannot be reached, a new session
    /// with the others replaces it.
    pub(super) async fn answers(&mut self, all: &Options, end: Instant) -> bool {
        loop {
            let next = Instant::now() + SUSPECT;
            if matches!(timeout_at(next, self.cache.store().sync(TREE)).await, Ok(Ok(()))) {
                return true;
            }
            if Instant::now() >= end {
                return false;
            }
            let servers = reachable(&all.servers).await;
            let is_usable = servers.len() * 2 > all.servers.len();
            if !is_usable || servers == self.servers {
                // A session that is over fails at once.
                sleep_until(next).await;
            } else if let Ok(Ok(new)) =
                timeout_at(end, Self::open(Options { servers, ..all.clone() })).await
            {
                *self = new;
            }
        }
    }
}

/// Returns once no server in the quorum has answered for this time.
pub(super) async fn silence(store: &Store, patience: Duration) {
    loop {
        sleep(PROBE).await;
        let answer = async {
            while store.sync(TREE).await.is_err() {
                sleep(SUSPECT).await;
            }
        };
        if timeout(patience, answer).await.is_err() {
            return;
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
