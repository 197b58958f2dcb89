//! Follows the space in Ceph, and carries out the measures against full pools ([`trilith_cluster::vms::space`]).

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;
use tracing::{info, warn};
use trilith_cluster::records::{Snapshot, Transaction};
use trilith_cluster::vms::space::{Finding, Measures};
use trilith_host::task::JoinSet;
use trilith_node::ceph::space::{Space, questions};
use trilith_types::names::VmId;

use crate::ceph::{CephError, accepted, ask};

/// The pause between two looks at Ceph.
const PAUSE: Duration = Duration::from_secs(20);
/// The same while a pool is nearly full, or a flag is missing.
const SHORT_PAUSE: Duration = Duration::from_secs(2);

/// The running look at Ceph, which ends with this value, and the result of the last one.
#[derive(Default)]
pub(super) struct Guard {
    task: JoinSet<Result<Finding, CephError>>,
    /// The end of the last look.
    ended: Option<Instant>,
    /// Its result; `None`: it has failed, and nothing changes until Ceph answers.
    finding: Option<Finding>,
}

impl Guard {
    /// Begins a look if one is due. Returns the change of the records that follows from the last one.
    pub(super) fn round(&mut self, records: &Snapshot) -> Option<Transaction> {
        if let Some(Ok(result)) = self.task.try_join_next() {
            if let Some(error) = result.as_ref().err().filter(|_| self.finding.is_some()) {
                warn!("cannot watch the space in Ceph: {error}");
            }
            self.finding = result.ok();
            self.ended = Some(Instant::now());
        }
        let is_urgent = self.finding.as_ref().is_some_and(|it| it.is_urgent(&records.space));
        let pause = if is_urgent { SHORT_PAUSE } else { PAUSE };
        if self.task.is_empty() && self.ended.is_none_or(|ended| ended.elapsed() >= pause) {
            self.task.spawn(look(records.space.clone()));
        }
        self.finding.as_ref()?.next(records)
    }

    /// The VMs whose schedules must take no snapshot now.
    pub(super) fn without_snapshots(&self, records: &Snapshot) -> BTreeSet<VmId> {
        self.finding.as_ref().map_or_default(|finding| finding.without_snapshots(records))
    }
}

/// Reads the state of Ceph, and changes the flags of the recorded OSDs.
async fn look(measures: Measures) -> Result<Finding, CephError> {
    let space = Space::read(ask(&questions()).await?);
    let finding = Finding::of(&space.map_err(|error| CephError::Failed(error.to_string()))?);
    for command in finding.commands(&measures) {
        info!("for an OSD whose data did not fit on the others: {command}");
        accepted(ask(&[command]).await?)?;
    }
    Ok(finding)
}
