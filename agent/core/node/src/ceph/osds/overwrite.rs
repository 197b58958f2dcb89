//! Lets each name in `overwrite` work once. It is used up when its disk has an OSD or the metadata of one, and not before,
//! so that a creation that was interrupted can erase the disk again.

use trilith_lifecycle::disks::Block;
use trilith_lifecycle::disks::erasure::{AGAIN, used_up};
use trilith_types::subject::Plan;

use super::choose::Disk;
use super::{Desired, Observed, Request, Step};

/// Returns the rules without the names that are used up, and plans to record these.
pub(super) fn unused(desired: &Desired, observed: &Observed, plan: &mut Plan<Step>) -> Desired {
    let disks = Disk::all(observed);
    let in_use: Vec<&Block> =
        disks.iter().map(|it| &it.block).filter(|it| is_recorded(observed, it)).collect();
    let names = desired.rules.iter().flat_map(|rule| &rule.overwrite);
    let used = used_up(names, &observed.used_up, &in_use);
    let mut permitted = desired.clone();
    for rule in &mut permitted.rules {
        rule.overwrite.retain(|name| !used.contains(name));
    }
    if used != observed.used_up {
        plan.steps.push(Step::UseUp(used));
    }
    permitted
}

/// The end of the message about a disk that is not changed. Empty, unless a name that is used up may be the reason.
pub(super) fn advice(observed: &Observed, name: &str, request: &Request) -> String {
    let is_meant = |disk: &Block| disk.is_among(&observed.used_up) && !is_recorded(observed, disk);
    if request.make && !request.overwrite && observed.disks.get(name).is_some_and(is_meant) {
        format!("; {AGAIN}")
    } else {
        String::new()
    }
}

/// Whether the node has a record of an OSD on the disk, or of its metadata.
fn is_recorded(observed: &Observed, disk: &Block) -> bool {
    let removed = observed.removals.values().map(|(_, removal)| &removal.record);
    let records = observed.records.values().chain(removed).filter(|it| !it.uuids.is_empty());
    records.flat_map(|it| it.db.iter().chain([&it.disk])).any(|it| disk.ids.contains(&it.id))
}
