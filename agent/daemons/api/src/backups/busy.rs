//! Follows the VMs that a backup has postponed, because they roll back or move.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;
use trilith_core::cluster::vms::Volumes;
use trilith_core::types::names::VmId;

use crate::records::{Handle, Records};

/// The longest time without progress. The controller begins a rollback again after the same time.
const STALLED: Duration = Duration::from_hours(1);

/// Whether a VM rolls back, moves, or has its disks prepared, as after a rollback.
pub(super) fn is_busy(records: &Records, id: &VmId) -> bool {
    records.vms.get(id).map(|it| &it.value).is_some_and(|vm| {
        let is_prepared = vm.volumes == Volumes::Wanted && vm.problem.is_none();
        is_prepared || vm.rolls_back() || vm.open_move().is_some()
    })
}

/// The percentages of the rollback and of the move of a VM.
fn progress(records: &Records, id: &VmId) -> (Option<u8>, Option<u64>) {
    let node = records.vms.get(id).and_then(|vm| records.nodes.get(&vm.value.place.node));
    let moved = node.and_then(|node| node.moving.get(id)).map(|it| it.percent);
    (records.rollbacks.get(id).copied(), moved)
}

/// Waits until one of these VMs is no longer busy, or `goes_on` is false. Returns false if none of them makes progress.
/// Work that begins again and again does not count as progress.
pub(super) async fn wait(
    records: &Handle,
    ids: &[VmId],
    goes_on: impl Fn(&Records) -> bool + Sync,
) -> bool {
    let is_over = |it: &Records| !goes_on(it) || !ids.iter().all(|id| is_busy(it, id));
    let signs = |it: &Records| -> BTreeSet<_> {
        ids.iter().map(|id| (id.clone(), progress(it, id))).collect()
    };
    let (mut seen, mut end) = (BTreeSet::new(), Instant::now() + STALLED);
    while Instant::now() < end {
        let has_news = |it: &Records| is_over(it) || !signs(it).is_subset(&seen);
        records.wait(end - Instant::now(), |state| state.as_deref().is_ok_and(has_news)).await;
        let Ok(now) = records.state() else { continue };
        if is_over(&now) {
            return true;
        }
        if !signs(&now).is_subset(&seen) {
            seen.extend(signs(&now));
            end = Instant::now() + STALLED;
        }
    }
    false
}
