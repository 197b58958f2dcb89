//! Snapshots at regular times, and the removal of the oldest ones.
//!
//! A VM that is off gets none: they would all be equal, and replace the useful ones. A snapshot is deleted only after a
//! successful operation, so a VM keeps its snapshots while new ones fail.

use std::collections::BTreeSet;

use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_types::names::{SnapshotName, VmId};
use trilith_types::utc;
use trilith_types::vms::{Power, RunState, Schedule};

use super::{Action, Operation, attached, begun, refusal};
use crate::vms::Vm;
use crate::vms::decision::View;

/// The shortest time between two snapshots, in seconds.
pub const SHORTEST: u32 = 60;
/// The most snapshots that a schedule keeps. Ceph slows down with hundreds for one volume.
pub const MOST: u16 = 100;

/// The number of VMs whose snapshots are taken at the same time. Their file systems are frozen while they wait.
const AT_ONCE: usize = 4;
/// Seconds after which an unfinished snapshot no longer delays those of other VMs.
const STUCK: u64 = 60;

/// The new records of the VMs whose snapshot begins now, the longest waiting ones first. `idle`: the VMs without another
/// step.
pub(in crate::vms) fn begin(view: &View, idle: &BTreeSet<&VmId>) -> Vec<Vm> {
    let is_recent = |it: &Operation| {
        it.action == Action::Take
            && it.error.is_none()
            && view.now.abs_diff(it.snapshot.created) < STUCK
    };
    let running = view.vms.values().filter(|vm| vm.snapshot.as_ref().is_some_and(is_recent));
    let free = AT_ONCE.saturating_sub(running.count());
    let vms = view
        .vms
        .values()
        .filter(|vm| idle.contains(&vm.id) && !view.without_snapshots.contains(&vm.id));
    let mut due: Vec<(u64, &Vm)> = vms.filter_map(|vm| Some((due(vm, view)?, vm))).collect();
    due.sort_by_key(|(_, vm)| vm.scheduled);
    let begun = due.into_iter().take(free).filter_map(|(scheduled, vm)| {
        let snapshot = vm.new_snapshot(name(view.now)?, view.now);
        let snapshot = if attached::are_known(view) {
            snapshot.with_volumes(vm.staying_volumes())
        } else {
            snapshot
        };
        Some(Vm { scheduled, ..begun(vm, Action::Take, snapshot) })
    });
    begun.collect()
}

/// The time at which the snapshot of a VM became due; `None`: it is not, or cannot begin.
fn due(vm: &Vm, view: &View) -> Option<u64> {
    let every = u64::from(vm.spec.snapshots?.every.max(SHORTEST));
    // A time far in the future is from a clock that was wrong.
    let is_first = vm.scheduled == 0 || vm.scheduled > view.now + every;
    let late = if is_first { 0 } else { view.now.checked_sub(vm.scheduled + every)? % every };
    let report = view.nodes.get(&vm.place.node).filter(|node| node.alive)?.report.as_ref()?;
    let seen = report.vms.get(&vm.id)?;
    let runs = seen.state == RunState::Running && seen.start == vm.place.start.as_ref()?.number;
    let is_calm = vm.power == Power::On && vm.open_move().is_none();
    (runs && is_calm && refusal(vm, Action::Take).is_none()).then_some(view.now - late)
}

/// The record of a VM after an operation, with the next one if its schedule has too many snapshots. `all`: its snapshots,
/// the oldest first.
#[must_use]
pub fn pruned(vm: Vm, all: &[Snapshot]) -> Vm {
    let Some(Schedule { keep, every }) = vm.spec.snapshots else { return vm };
    // Snapshots from a clock that was ahead must not displace the newest ones.
    let end = vm.scheduled + u64::from(every.max(SHORTEST));
    let counts = |it: &&Snapshot| is_scheduled(it) && (vm.scheduled == 0 || it.created < end);
    let own: Vec<&Snapshot> = all.iter().filter(counts).collect();
    match own.first().filter(|_| own.len() > usize::from(keep)) {
        Some(oldest) => begun(&vm, Action::Delete, Snapshot::clone(oldest)),
        None => vm,
    }
}

/// Why the last operation of the schedule has failed, for people.
pub fn problem(vm: &Vm) -> Option<String> {
    let Operation { snapshot, error, .. } = vm.spec.snapshots.and(vm.snapshot.as_ref())?;
    let error = error.as_ref().filter(|_| is_scheduled(snapshot))?;
    Some(format!("its schedule of snapshots has failed, and continues at the next time: {error}"))
}

/// Whether a schedule has taken the snapshot.
fn is_scheduled(snapshot: &Snapshot) -> bool {
    name(snapshot.created).is_some_and(|name| name == snapshot.name)
}

/// The name of a scheduled snapshot from this time, such as `auto-2026-11-21-020000`.
fn name(created: u64) -> Option<SnapshotName> {
    let time = utc::format(created);
    format!("auto-{}", time.replace('T', "-").replace([':', 'Z'], "")).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::super::{done, failed};
    use super::*;
    use crate::vms::decision::tests::{node, started, view};
    use crate::vms::decision::{Step, next};

    const HOUR: u64 = 3600;
    const START: u64 = 1_795_219_200;

    fn hourly() -> Vm {
        let mut vm = Vm { format: 2, ..started(Power::On) };
        vm.spec.snapshots = Some(Schedule { every: 3600, keep: 2 });
        vm
    }

    /// The record with the snapshot that begins at this time.
    fn at(vm: &Vm, now: u64) -> Option<Vm> {
        let view = View { now, ..view(vm, [node(1, "boot1", Some(RunState::Running))]) };
        next(&view).into_iter().find_map(|step| match step {
            Step::Write(new) if new.snapshot.is_some() && new.snapshot != vm.snapshot => Some(*new),
            _ => None,
        })
    }

    #[test]
    fn snapshots_keep_their_rhythm_and_missed_ones_are_left_out() {
        let first = at(&hourly(), START).unwrap();
        let name = first.snapshot.as_ref().map(|it| it.snapshot.name.as_str());
        assert_eq!(name, Some("auto-2026-11-21-000000"));
        assert_eq!(at(&first, START + HOUR), None, "the first one is not complete");
        let vm = done(&first);
        let scheduled = |after| at(&vm, START + after).map(|vm| (vm.scheduled - START) / 60);
        assert_eq!(
            [HOUR - 1, HOUR + 90, 5 * HOUR + 90].map(scheduled),
            [None, Some(60), Some(300)]
        );
        assert_eq!(at(&Vm { power: Power::Off, ..vm.clone() }, START + HOUR), None);
        assert!(at(&vm, START - 2 * HOUR).is_some(), "the clock was wrong");
    }

    #[test]
    fn only_the_oldest_scheduled_snapshots_are_deleted() {
        let vm = hourly();
        let auto = |time| vm.new_snapshot(name(time).unwrap(), time);
        let own = vm.new_snapshot(name(1).unwrap(), 2);
        let deleted =
            |all: &[Snapshot]| pruned(vm.clone(), all).snapshot.map(|it| it.snapshot.created);
        assert_eq!(deleted(&[own.clone(), auto(3), auto(4)]), None);
        assert_eq!(deleted(&[own, auto(3), auto(4), auto(5)]), Some(3));
    }

    #[test]
    fn snapshots_from_the_future_do_not_displace_a_new_one() {
        let vm = Vm { scheduled: START, ..hourly() };
        let times = [START, START + 48 * HOUR, START + 49 * HOUR];
        let all = times.map(|time| vm.new_snapshot(name(time).unwrap(), time));
        assert_eq!(pruned(vm, &all).snapshot, None);
    }

    #[test]
    fn a_failure_is_shown_until_the_next_snapshot() {
        let vm = failed(&at(&hourly(), START).unwrap(), "the pool is full", START);
        assert!(problem(&vm).unwrap().ends_with("the pool is full"));
        assert_eq!(problem(&at(&vm, START + HOUR).unwrap()), None);
    }

    #[test]
    fn few_vms_are_frozen_at_a_time() {
        let mut view = view(&hourly(), [node(1, "boot1", Some(RunState::Running))]);
        let report = view.nodes.values_mut().find_map(|node| node.report.as_mut()).unwrap();
        let seen = report.vms.values().next().unwrap().clone();
        for number in 2..9 {
            let id: VmId = format!("00000000-0000-4000-8000-{number:012}").try_into().unwrap();
            report.vms.insert(id.clone(), seen.clone());
            view.vms.insert(id.clone(), Vm { id, ..hourly() });
        }
        let short = View { without_snapshots: view.vms.keys().cloned().collect(), ..view.clone() };
        assert_eq!(begin(&short, &view.vms.keys().collect()), []);
        let begun = begin(&view, &view.vms.keys().collect());
        assert_eq!(begun.len(), AT_ONCE);
        view.vms.extend(begun.into_iter().map(|vm| (vm.id.clone(), vm)));
        assert_eq!(begin(&view, &view.vms.keys().collect()), []);
    }
}
