//! A hypervisor of a large cluster follows the records only while it has clients.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{Handle, State};

/// The reason why a node without clients has no records.
pub(super) const UNREAD: &str =
    "the node has not read the records in ZooKeeper yet: try again in a moment";
/// The time after the last request in which the node keeps following the records.
const LASTS: Duration = Duration::from_mins(5);
/// The time for which a request waits for the first read.
const PATIENCE: Duration = Duration::from_secs(20);

/// The use of the records. The value is whether a request has arrived; each receiver is a client that waits for a change.
#[derive(Clone, Default)]
pub(super) struct Demand(watch::Sender<bool>);

impl Demand {
    /// Keeps the records up to date until the result is dropped.
    pub(super) fn hold(&self) -> watch::Receiver<bool> {
        self.0.subscribe()
    }

    /// Waits for a request.
    pub(super) async fn begins(&self) {
        let mut is_asked = self.0.subscribe();
        drop(is_asked.wait_for(|is_asked| *is_asked).await);
    }

    /// Waits until no client has needed the records for some time.
    pub(super) async fn ends(&self) {
        while self.0.send_replace(false) || !self.0.is_closed() {
            sleep(LASTS).await;
        }
    }
}

impl Handle {
    /// Whether this node follows the records only while it has clients.
    pub(crate) fn is_on_demand(&self) -> bool {
        self.demand.is_some()
    }

    /// Notes a request, and waits for the records if this node has not followed them.
    pub(crate) async fn wake(&self) {
        let Some(demand) = &self.demand else { return };
        demand.0.send_replace(true);
        let is_read = |it: &State| !matches!(it, Err(reason) if reason == UNREAD);
        let mut state = self.state.clone();
        // After the time limit, the request gets this reason as its answer.
        drop(timeout(PATIENCE, state.wait_for(is_read)).await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_demand_lasts_while_a_client_waits_for_changes() {
        let demand = Demand::default();
        assert!(timeout(LASTS, demand.begins()).await.is_err());
        demand.0.send_replace(true);
        demand.begins().await;
        let client = demand.hold();
        assert!(timeout(LASTS * 5, demand.ends()).await.is_err());
        drop(client);
        assert!(timeout(LASTS * 2, demand.ends()).await.is_ok());
    }
}
