//! The adapter for Ceph's pools and the state of the whole Ceph cluster. Only the coordinator with the leading monitor
//! queries it.

use std::path::Path;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use tracing::warn;
use trilith_lifecycle::versions::{CEPH_VERSION, Major};
use trilith_node::ceph::groups::is_serving;
use trilith_node::ceph::osds::ACTIVE;
use trilith_node::ceph::pools::health::{AGES, Ages};
use trilith_node::ceph::pools::{
    Cluster, Desired, Observed, Pools, Replaced, Step, answer, down, manages, questions,
};
use trilith_types::status::NodeStatus;

use super::osds::{load, store};
use super::{files, rados};
use crate::error::chain;
use crate::reconcile::{Host, HostError, Spare};
use crate::wake;

/// The Ceph user with the right to change pools. Coordinators have its key.
pub(super) const USER: &str = "admin";

/// Interval between queries without an event: the monitors send events only to permanently connected clients.
const AGAIN: Duration = Duration::from_secs(30);

/// Interval while a pool of the cluster file is missing: it is created when the first OSD exists. It also applies
/// while data is unavailable, so that a second of peering is not reported as an outage of half a minute.
const SOON: Duration = Duration::from_secs(5);

/// The state of the Ceph cluster.
pub(crate) struct Storage {
    /// This node's status, which shows whether it manages Ceph.
    status: watch::Receiver<NodeStatus>,
    /// Whether this node managed Ceph at the last observation.
    manages: bool,
    /// The time of the next observation.
    again: Option<Instant>,
    /// The time of the last observation of the health checks.
    checked: Option<Instant>,
    requests: u64,
}

impl Storage {
    /// Creates the adapter without an observation.
    pub(crate) fn new(status: watch::Receiver<NodeStatus>) -> Self {
        Self { status, manages: false, again: None, checked: None, requests: 0 }
    }

    /// Gives the health checks their ages. A file that cannot be used only delays a finding.
    fn age_checks(&mut self, cluster: &mut Cluster) {
        let before: Ages = load(Path::new(AGES)).ok().flatten().unwrap_or_default();
        let elapsed = self.checked.replace(Instant::now()).map_or(0, |it| it.elapsed().as_secs());
        let ages = cluster.age_checks(&before, elapsed);
        if ages != before
            && let Err(error) = store(Path::new(AGES), &ages)
        {
            warn!("cannot store the ages of Ceph's health checks: {}", chain(&error));
        }
    }

    fn count(&mut self, requests: usize) {
        self.requests = self.requests.saturating_add(u64::try_from(requests).unwrap_or(u64::MAX));
    }
}

/// The version of Debian's own Ceph; 0 outside of an image.
fn libraries() -> Major {
    let text = std::fs::read_to_string(Path::new("/usr").join(CEPH_VERSION));
    text.ok().and_then(|it| it.trim().parse().ok()).unwrap_or(0)
}

/// Whether the data folder of an OSD is filled. The subject `ceph` reports a folder that cannot be read.
fn has_open_osd() -> bool {
    let folders = files::list(Path::new(ACTIVE)).unwrap_or_default();
    folders.iter().any(|(name, _)| Path::new(ACTIVE).join(name).join("ready").exists())
}

impl Host<Pools> for Storage {
    async fn observe(&mut self, desired: &Desired) -> Result<Observed, HostError> {
        self.manages = manages(&self.status.borrow_and_update());
        self.again = self.manages.then(|| Instant::now() + AGAIN);
        if !self.manages {
            if self.checked.take().is_some() {
                files::remove(Path::new(AGES))?;
            }
            return Ok(Observed::default());
        }
        let has_open_osd = has_open_osd();
        let spare = Spare::begin();
        let questions = questions(desired);
        self.count(questions.len());
        let replies = rados::ask(USER, &questions).await?;
        let mut cluster = answer::cluster(desired, replies)?;
        self.age_checks(&mut cluster);
        let missed = cluster.replaced.iter().filter(|(_, state)| **state == Replaced::Missed);
        let missed: Vec<u64> = missed.map(|(osd, _)| *osd).collect();
        self.count(missed.len());
        let spared = spare.ask(rados::spared(USER, &missed)).await.unwrap_or_default();
        cluster.replaced.extend(spared.into_iter().map(|osd| (osd, Replaced::Free)));
        if cluster.osds.of < cluster.osds.all {
            self.count(1);
            let tree = spare.ask(rados::ask(USER, &[down::question()])).await;
            let tree = tree.and_then(Result::ok).unwrap_or_default();
            cluster.down_osds = down::read(&cluster, tree.first());
        }
        let waits = cluster.placement.keys().any(|state| !is_serving(state));
        if waits || desired.pools.keys().any(|pool| !cluster.pools.contains_key(pool)) {
            self.again = Some(Instant::now() + SOON);
        }
        Ok(Observed { cluster: Some(cluster), has_open_osd, libraries: libraries() })
    }

    async fn apply(&mut self, step: &Step) -> Result<(), HostError> {
        self.count(1);
        Ok(rados::order(USER, &step.command()).await?)
    }

    async fn changed(&mut self) {
        let managed = self.manages;
        // Cancel-safe: both are documented as cancel-safe, and the deadline is an absolute time.
        tokio::select! {
            () = wake::becomes(&mut self.status, |status| manages(status) != managed) => {}
            () = wake::at(self.again) => {}
        }
    }

    fn requests(&self) -> u64 {
        self.requests
    }
}
