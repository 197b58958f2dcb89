//! The times in which a hypervisor of a large cluster follows all records (a rollout, a shutdown, the questions of operators),
//! and those at which it connects to ZooKeeper.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use trilith_host::fs;
use trilith_node::render::rollout::settings::Settings;

use crate::host::COUNTED;

/// The time for which a demand lasts. Operators and the program that ends VMs ask repeatedly.
const LASTS: Duration = Duration::from_mins(1);
/// The longest wait for the records of all VMs. Without them, a rollout goes by the reports.
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Demand {
    until: watch::Sender<Option<Instant>>,
    /// Wakes the part for VMs.
    raised: Notify,
    /// Whether the part for VMs has passed on only a part of the records.
    is_part: watch::Sender<bool>,
}

fn demand() -> Arc<Demand> {
    trilith_host::local(Demand::default)
}

/// Whether the cluster is large.
pub(crate) fn is_large(settings: &Settings) -> bool {
    trilith_zookeeper::is_large(settings.nodes.len())
}

/// Whether this node follows only a part of the records while there is no demand.
pub(crate) fn is_sparing(settings: &Settings) -> bool {
    is_large(settings) && settings.nodes.get(&settings.node).is_some_and(|it| !it.coordinator)
}

/// The times for the next session in ZooKeeper: if somebody waits for it, and otherwise. Coordinators do not queue with the
/// hypervisors, which need their decisions.
pub(crate) fn next_session(settings: &Settings) -> (Instant, Instant) {
    let after = |nodes| Instant::now() + trilith_zookeeper::pause(nodes);
    let urgent = after(1);
    let nodes = trilith_zookeeper::size(settings.nodes.len());
    (urgent, if is_sparing(settings) { after(nodes).max(urgent) } else { urgent })
}

/// The same for the first session: after a power cut, all hypervisors start together. The one node that a rollout has
/// restarted does not wait.
pub(crate) fn first_session(settings: &Settings) -> (Instant, Instant) {
    let (now, waits) = (Instant::now(), is_sparing(settings) && !fs::exists(COUNTED));
    (now, if waits { next_session(settings).1 } else { now })
}

/// Begins or renews the demand.
pub(crate) fn raise() {
    if !exists() {
        demand().raised.notify_one();
    }
    demand().until.send_replace(Some(Instant::now() + LASTS));
}

/// Whether there is a demand.
pub(crate) fn exists() -> bool {
    let until = *demand().until.borrow();
    until.is_some_and(|until| Instant::now() < until)
}

/// Waits for the beginning of a demand. Cancel-safe.
pub(crate) async fn raised() {
    demand().raised.notified().await;
}

/// Notes which records the part for VMs has passed on to the rollout.
pub(crate) fn note(is_part: bool) {
    demand().is_part.send_replace(is_part);
}

/// Raises the demand, and waits until the rollout has the records of all VMs.
pub(crate) async fn fulfil() {
    raise();
    let mut is_part = demand().is_part.subscribe();
    drop(timeout(PATIENCE, is_part.wait_for(|is_part| !*is_part)).await);
}
