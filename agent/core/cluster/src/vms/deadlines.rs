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
