//! Frozen file systems: how long a snapshot waits for them, and the result.
//!
//! The controller writes the result into the [`Results`] before the snapshot is taken. A freeze is [`Freeze::Pending`] until the
//! node reports the thaw, because only then is it certain that it has lasted.

use trilith_protocol::volumes::snapshots::{Freeze, Snapshot};
use trilith_types::vms::live::Live;

use super::{Action, freeze};
pub use crate::records::stored::vms::snapshots::Results;
use crate::vms::decision::View;
use crate::vms::{NodeVms, Vm};

/// Seconds for which a snapshot waits until the node begins the freeze.
const BEGINS: u64 = 15;
/// Seconds for which it waits for a freeze that has begun. The node gives up after two minutes.
const ENDS: u64 = 180;
/// Maximum of results for a VM, which is more than a schedule keeps.
const MOST: usize = 120;

fn report<'a>(vm: &Vm, view: &'a View) -> Option<&'a NodeVms> {
    view.nodes.get(&vm.place.node)?.report.as_ref()
}

/// The details of a VM whose guest agent can answer.
fn with_agent<'a>(vm: &Vm, view: &'a View) -> Option<&'a Live> {
    let live = &report(vm, view)?.vms.get(&vm.id)?.live;
    (vm.place.start.is_some() && live.agent && !live.done.control.suspended).then_some(live)
}

/// Whether the snapshot in the record must still wait for the freeze.
pub(super) fn is_awaited(vm: &Vm, snapshot: &Snapshot, view: &View) -> bool {
    let (Some(Live { done, .. }), Some(wanted)) = (with_agent(vm, view), freeze(vm)) else {
        return false;
    };
    let limit = if done.frozen && done.freeze.is_none() { ENDS } else { BEGINS };
    done.freeze != Some(wanted) && view.now.abs_diff(snapshot.created) < limit
}

/// The record with the result for a snapshot that is taken now; `None`: it has one, or its node has never reported.
pub(super) fn noted(vm: &Vm, snapshot: &Snapshot, view: &View) -> Option<Vm> {
    if snapshot.freeze_in(&vm.freezes).is_some() || report(vm, view).is_none() {
        return None;
    }
    let result = match with_agent(vm, view).map(|live| &live.done) {
        _ if vm.place.start.is_none() => Freeze::Stopped,
        _ if !vm.spec.freeze => Freeze::Disabled,
        None => Freeze::NoAgent,
        Some(done) if done.freeze == freeze(vm) && done.held.is_none() => Freeze::Pending,
        Some(_) => Freeze::Failed,
    };
    let mut next = vm.clone();
    next.freezes.drain(..vm.freezes.len().saturating_sub(MOST - 1));
    next.freezes.push((snapshot.name.clone(), snapshot.created, result));
    Some(next)
}

/// The record without the result of a snapshot that is deleted or has failed; `None`: it has none.
pub(super) fn dropped(vm: &Vm) -> Option<Vm> {
    let gone =
        vm.snapshot.as_ref().filter(|it| it.action == Action::Delete || it.error.is_some())?;
    let mut next = vm.clone();
    next.freezes.retain(|(name, ..)| *name != gone.snapshot.name);
    (next.freezes != vm.freezes).then_some(next)
}

/// The record after a pending freeze has ended; `None`: none has.
pub(super) fn ended(vm: &Vm, view: &View) -> Option<Vm> {
    let (at, (name, ..)) = vm.freezes.iter().enumerate().find(|(_, it)| it.2 == Freeze::Pending)?;
    let is_own =
        |label: Option<&str>| label.and_then(Snapshot::parse).is_some_and(|it| it.name == *name);
    let done =
        with_agent(vm, view).map(|live| &live.done).filter(|it| is_own(it.freeze.as_deref()));
    let result = match done.map(|done| (done.held, done.frozen)) {
        Some((None, true)) => return None,
        // `freeze: false` also ends the order, but before the snapshot.
        Some((Some(true), _)) if vm.spec.freeze => Freeze::Frozen,
        Some((Some(_), _)) => Freeze::Failed,
        Some((None, false)) | None => Freeze::Unknown,
    };
    let mut next = vm.clone();
    next.freezes.get_mut(at)?.2 = result;
    Some(next)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::{begun, done, failed, next};
    use super::*;
    use crate::vms::decision::Step;
    use crate::vms::decision::tests::{node, started, view, vm};
    use trilith_types::vms::{Power, RunState};

    const LABEL: &str = "monday:1000:disk0";

    fn with(action: Action, vm: &Vm) -> Vm {
        begun(vm, action, Snapshot::parse(LABEL).unwrap())
    }

    /// The step at a time. `done` is from the node; null: the VM has no guest agent.
    fn step(vm: &Vm, done: &Value, now: u64) -> Option<Step> {
        let (id, mut node) = node(1, "boot1", Some(RunState::Running));
        let report = node.report.as_mut().unwrap();
        report.vms.get_mut(&vm.id).unwrap().live =
            serde_json::from_value(json!({"agent": true, "done": done})).unwrap_or_default();
        next(vm, &View { now, ..view(vm, [(id, node)]) })
    }

    fn written(vm: &Vm, done: &Value, now: u64) -> (Vm, Freeze) {
        let Some(Step::Write(vm)) = step(vm, done, now) else { panic!("no result: {done}") };
        let result = vm.freezes.last().unwrap().2;
        (*vm, result)
    }

    #[test]
    fn a_slow_freeze_is_awaited_and_counts_only_if_it_has_lasted() {
        let vm = with(Action::Take, &started(Power::On));
        assert_eq!(step(&vm, &json!({"frozen": true}), 1100), None);
        let frozen = json!({"frozen": true, "freeze": LABEL});
        let (vm, result) = written(&vm, &frozen, 1100);
        assert_eq!(
            (result, step(&vm, &frozen, 1100)),
            (Freeze::Pending, Some(Step::Snapshot(vm.id.clone())))
        );
        assert_eq!(step(&done(&vm), &frozen, 1101), None);
        let result = |held| written(&done(&vm), &json!({"freeze": LABEL, "held": held}), 1102).1;
        assert_eq!([true, false].map(result), [Freeze::Frozen, Freeze::Failed]);
    }

    #[test]
    fn a_snapshot_without_a_freeze_is_taken_and_has_the_reason() {
        let (running, mut never) = (started(Power::On), started(Power::On));
        never.spec.freeze = false;
        assert_eq!(freeze(&with(Action::Take, &never)), None);
        for (vm, done, now, expected) in [
            (&vm(Power::Off), Value::Null, 1000, Freeze::Stopped),
            (&never, json!({}), 1000, Freeze::Disabled),
            (&running, Value::Null, 1000, Freeze::NoAgent),
            (&running, json!({"freeze": LABEL, "held": false}), 1000, Freeze::Failed),
            (&running, json!({}), 1000 + BEGINS, Freeze::Failed),
            (&running, json!({"frozen": true}), 1000 + ENDS, Freeze::Failed),
        ] {
            let (vm, result) = written(&with(Action::Take, vm), &done, now);
            assert_eq!((result, step(&vm, &done, now)), (expected, Some(Step::Snapshot(vm.id))));
        }
    }

    #[test]
    fn results_are_limited_and_end_with_their_snapshots() {
        let freezes = (0..MOST).map(|it| (format!("s{it}").try_into().unwrap(), 1, Freeze::Frozen));
        let full = Vm { freezes: freezes.collect(), ..vm(Power::Off) };
        let (vm, _) = written(&with(Action::Take, &full), &Value::Null, 1000);
        assert_eq!(vm.freezes.len(), MOST);
        for gone in [failed(&vm, "full", 1000), with(Action::Delete, &vm)] {
            assert_eq!(written(&gone, &Value::Null, 1000).0.freezes.len(), MOST - 1);
        }
    }

    #[test]
    fn a_result_is_not_in_the_record_and_fits_no_later_snapshot_of_its_name() {
        let before = with(Action::Take, &vm(Power::Off));
        let (after, _) = written(&before, &Value::Null, 1000);
        assert_eq!(json!(after), json!(before));
        let result = |label| Snapshot::parse(label).unwrap().freeze_in(&after.freezes);
        assert_eq!([LABEL, "monday:2000:disk0"].map(result), [Some(Freeze::Stopped), None]);
    }
}
