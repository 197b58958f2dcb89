//! The next step for a VM whose record permits a start: while the VM runs, and when it has ended.

use trilith_protocol::shutdown;
use trilith_types::names::NodeId;
use trilith_types::vms::live::Control;
use trilith_types::vms::{Ended, Power};

use super::history::{FAILURES_EXPIRE_SECONDS, PATIENCE, failed, is_backing_off, with_failure};
use super::search::Over;
use super::steps::write_if_changed;
use super::{Step, View};
use crate::vms::{Vm, Volumes, disks, moves, snapshots, stops, targets, volume};

/// Number of crashes in a row from which people see them as a problem.
const CRASHES_UNTIL_PROBLEM: u32 = 3;

/// The next step for a VM that runs or is about to.
pub(super) fn next_step(vm: &Vm, view: &View, twins: &[NodeId]) -> Option<Step> {
    let needs_volumes = vm.volumes == Volumes::Wanted && !is_backing_off(vm, view.now);
    let may_create_volumes = needs_volumes && snapshots::is_safe(vm, view);
    let mut next = moves::followed(with_timers_applied(vm, view), view);
    if !disks::is_mirrored(vm, view) {
        next = targets::followed(next, view, twins);
    }
    let write = write_if_changed(vm, volume::released(next, view));
    write.or_else(|| may_create_volumes.then(|| Step::Create(vm.id.clone())))
}

/// The record of a running VM after the time limit of its shutdown and the expiry of its failures
/// are applied.
fn with_timers_applied(vm: &Vm, view: &View) -> Vm {
    let now = view.now;
    let mut next = vm.clone();
    if vm.volumes == Volumes::Deleted {
        next.power = Power::Cut;
    }
    if next.power == Power::Off {
        next.history.stop.get_or_insert_with(|| stops::new(vm, None));
    }
    if let Some(stop) = next.history.stop.as_mut().filter(|_| stops::is_counting(vm, view)) {
        // After a step back of the clock, the time begins again.
        let since = stop.since.map_or(now, |since| since.min(now));
        stop.since = Some(since);
        let waited = now.saturating_sub(since);
        let limit = stop.limit.map(|limit| shutdown::allowance(limit, stops::is_writing(vm, view)));
        // A short limit of the request does not make the OS faster.
        let longest_shutdown = limit.unwrap_or(PATIENCE).max(vm.spec.shutdown_seconds());
        match next.power {
            Power::Off if limit.is_some_and(|limit| waited >= limit) => next.power = Power::Cut,
            // The VM should run again, and its OS has not reacted to the earlier request.
            Power::On if waited >= longest_shutdown => next.history.stop = None,
            _ => {}
        }
    }
    if next.history.failures > 0 && now.abs_diff(next.history.failed) >= FAILURES_EXPIRE_SECONDS {
        next.history = next.history.without_failures();
    }
    next
}

/// The record after a start is over.
pub(super) fn ended(vm: &Vm, over: &Over<'_>, now: u64) -> Vm {
    let mut next = match over {
        _ if vm.power != Power::On => vm.clone(),
        Over::Failed(error) => failed(vm, &format!("QEMU could not start: {error}"), now),
        Over::Ended(why @ (Ended::Crashed | Ended::Unknown)) => {
            let crashes = vm.history.failures.saturating_add(1);
            let reason = (crashes >= CRASHES_UNTIL_PROBLEM).then(|| {
                format!(
                    "{why} {crashes} times in a row; it starts again after a pause, which grows"
                )
            });
            with_failure(vm, reason, now)
        }
        _ => vm.clone(),
    };
    // Without a request from outside, the VM itself has decided to be off.
    if *over == Over::Ended(Ended::Shutdown) && vm.history.stop.is_none() && vm.power == Power::On {
        next.power = Power::Off;
    }
    next.place.start = None;
    next.control = Control { generation: vm.control.generation, ..Control::default() };
    next.attached.retain(|volume| !volume.leaving);
    next
}
