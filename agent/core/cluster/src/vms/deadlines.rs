//! Holds back the steps that cannot be taken back, while the clock may be ahead.

use trilith_protocol::clock::Time;
use trilith_types::vms::Power;

use super::decision::{Step, View};
use super::{PURGED, Volumes};

/// Removes the steps that purge a VM or cut its shutdown short before their time has certainly passed.
pub fn permitted(time: Time, mut steps: Vec<Step>, view: &View) -> Vec<Step> {
    steps.retain(|step| {
        let Step::Write(new) = step else { return true };
        let Some(old) = view.vms.get(&new.id) else { return true };
        let purges = new.kept_until == Some(PURGED) && old.kept_until > Some(time.passed);
        let cuts = (old.power, new.power) == (Power::Off, Power::Cut)
            && old.volumes != Volumes::Deleted
            && old.history.stop.as_ref().is_some_and(|it| it.limit > Some(time.steady));
        !purges && !cuts
    });
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vms::Vm;
    use crate::vms::decision::tests::{node, node_after_delivery, started, view, vm};
    use crate::vms::decision::{Stop, next};

    #[test]
    fn a_clock_that_is_ahead_purges_no_vm_and_cuts_no_shutdown() {
        let deleted = Vm { volumes: Volumes::Deleted, kept_until: Some(1100), ..vm(Power::Off) };
        let mut stopping = started(Power::Off);
        stopping.history.stop =
            Some(Stop { since: Some(1000), limit: Some(100), ..Stop::default() });
        for (vm, own) in [(deleted, node(1, "boot1", None)), (stopping, node_after_delivery())] {
            let view = View { now: 9000, ..view(&vm, [own]) };
            let steps = |steady| {
                let time = Time { now: 9000, passed: 1000 + steady, confirmed: 9000, steady };
                permitted(time, next(&view), &view).len()
            };
            assert_eq!((next(&view).len(), steps(99), steps(100)), (1, 0, 1));
        }
    }
}
