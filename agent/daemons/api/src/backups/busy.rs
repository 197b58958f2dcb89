//! Follows the VMs that a backup has postponed, because they roll back or move.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;
use trilith_cluster::vms::Volumes;
use trilith_cluster::vms::changes::restores::permits;
use trilith_cluster::vms::changes::snapshot::answers;
use trilith_cluster::vms::snapshots::Witnesses;
use trilith_protocol::keeper::watches::LONGEST;
use trilith_types::names::VmId;
use trilith_zookeeper::{is_large, longest_pause, size};

use crate::records::{Handle, Records};

/// The longest time without progress. The controller begins a rollback again after the same time.
const STALLED: Duration = Duration::from_hours(1);

/// Whether a VM rolls back, moves, or has its disks replaced or prepared, as after a rollback.
pub(super) fn is_busy(records: &Records, id: &VmId) -> bool {
    records.vms.get(id).map(|it| &it.value).is_some_and(|vm| {
        let is_prepared = vm.volumes == Volumes::Wanted && vm.problem.is_none();
        let moves = vm.open_move().is_some() || vm.open_disk_work().is_some();
        is_prepared || vm.rolls_back() || moves || permits(records, vm).is_err()
    })
}

/// Whether a VM should move, and its node is copying it or a VM before it. The per cents of a busy VM repeat in each
/// round, so they cannot show progress. The node itself ends a move that makes none.
fn move_advances(records: &Records, id: &VmId) -> bool {
    let vm = records.vms.get(id).map(|it| &it.value).filter(|vm| vm.open_move().is_some());
    let node = vm.map(|vm| vm.place.node).filter(|node| records.alive.contains(node));
    let report = node.and_then(|node| records.nodes.get(&node));
    report.is_some_and(|report| report.moving.values().any(|it| it.failed.is_none()))
}

/// Waits until one of these VMs is no longer busy, or `goes_on` is false. Returns false if none of them makes progress.
/// A rollback that begins again and again does not count as progress.
pub(super) async fn wait(
    records: &Handle,
    ids: &[VmId],
    goes_on: impl Fn(&Records) -> bool + Sync,
) -> bool {
    let is_over = |it: &Records| !goes_on(it) || !ids.iter().all(|id| is_busy(it, id));
    let signs = |it: &Records| -> BTreeSet<_> {
        let disk = |id: &VmId| Some(it.vms.get(id)?.value.open_disk_work()?.percent);
        ids.iter().map(|id| (id.clone(), it.rollbacks.get(id).copied(), disk(id))).collect()
    };
    let moves = |it: &Records| ids.iter().any(|id| move_advances(it, id));
    let (mut seen, mut was_moving, mut end) = (BTreeSet::new(), false, Instant::now() + STALLED);
    while Instant::now() < end {
        let has_news =
            |it: &Records| is_over(it) || moves(it) != was_moving || !signs(it).is_subset(&seen);
        records.wait(end - Instant::now(), |state| state.as_deref().is_ok_and(has_news)).await;
        let Ok(now) = records.state() else { continue };
        if is_over(&now) {
            return true;
        }
        if was_moving || moves(&now) || !signs(&now).is_subset(&seen) {
            seen.extend(signs(&now));
            end = Instant::now() + STALLED;
        }
        was_moving = moves(&now);
    }
    false
}

/// Waits for those of these VMs whose nodes report again after a fault, until Ceph has their watches back or `goes_on` is false.
pub(super) async fn recover(
    records: &Handle,
    witnesses: Witnesses,
    ids: &[VmId],
    goes_on: impl Fn(&Records) -> bool + Sync,
) {
    // The hypervisors of a large cluster open their sessions one after the other.
    let nodes = size(records.state().map_or(0, |it| it.nodes.len()));
    let queue = is_large(nodes).then(|| longest_pause(nodes));
    let is_over = |it: &Records| {
        let mut vms = ids.iter().filter_map(|id| it.vms.get(id)).map(|vm| &vm.value);
        let returns = |node| it.alive.contains(node) || queue.is_some();
        !goes_on(it)
            || !vms.any(|vm| returns(&vm.place.node) && answers(it, vm, witnesses).is_err())
    };
    // The keepers need a moment for their reports.
    let patience =
        Duration::from_millis(LONGEST) + Duration::from_secs(5) + queue.unwrap_or_default();
    records.wait(patience, |state| state.as_deref().is_ok_and(is_over)).await;
}
