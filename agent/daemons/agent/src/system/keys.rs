//! The adapter for Ceph's keys. Only the coordinator with the leading monitor queries them, and only if they were ever
//! replaced.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use trilith_node::ceph::keys::{Cluster, Desired, Keys, Step, answer};
use trilith_node::ceph::pools::{Replaced, manages};
use trilith_types::status::NodeStatus;

use super::pools::USER;
use super::rados;
use crate::reconcile::{Host, HostError, Spare};
use crate::wake;

/// Interval between queries: the monitors send no event when an OSD returns, or when its copies are recreated.
const AGAIN: Duration = Duration::from_secs(30);
/// Interval while a server is being replaced, and after a failure: the monitors refuse a new key of the administrator at first.
const SOON: Duration = Duration::from_secs(3);

/// The keys in the monitors' store.
pub(crate) struct KeyStore {
    /// This node's status, which shows whether it manages Ceph.
    status: watch::Receiver<NodeStatus>,
    /// Whether this node managed Ceph at the last observation.
    manages: bool,
    /// The time of the next observation.
    again: Option<Instant>,
}

impl KeyStore {
    /// Creates the adapter without an observation.
    pub(crate) fn new(status: watch::Receiver<NodeStatus>) -> Self {
        Self { status, manages: false, again: None }
    }
}

impl Host<Keys> for KeyStore {
    async fn observe(&mut self, desired: &Desired) -> Result<Option<Cluster>, HostError> {
        (self.manages, self.again) = (manages(&self.status.borrow_and_update()), None);
        if !self.manages || desired.generation == 0 {
            return Ok(None);
        }
        let spare = Spare::begin();
        let is_over = desired.lost.is_empty();
        self.again = Some(Instant::now() + SOON);
        let mut cluster = answer::cluster(rados::ask(USER, &answer::questions()).await?)?;
        if is_over {
            self.again = Some(Instant::now() + AGAIN);
        }
        // This question needs a manager, and the managers restart during a replacement.
        let missed = cluster.keyless().filter(|(_, state)| is_over && *state == Replaced::Missed);
        let missed: Vec<u64> = missed.map(|(osd, _)| osd).collect();
        for osd in spare.ask(rados::spared(USER, &missed)).await.unwrap_or_default() {
            cluster.osds.entry(osd).or_default().down = Some(Replaced::Free);
        }
        Ok(Some(cluster))
    }

    async fn apply(&mut self, step: &Step) -> Result<(), HostError> {
        Ok(match step.command() {
            (command, None) => rados::order(USER, &command).await,
            (command, Some(input)) => rados::order_with(USER, &command, input.reveal()).await,
        }?)
    }

    async fn changed(&mut self) {
        let managed = self.manages;
        // Cancel-safe: both are documented as cancel-safe, and the deadline is an absolute time.
        tokio::select! {
            () = wake::becomes(&mut self.status, |status| manages(status) != managed) => {}
            () = wake::at(self.again) => {}
        }
    }
}
