//! The owner of a target. A second installation of a cluster, as for a drill, has the same name, keys and IDs of VMs. If both
//! wrote, each would delete the backups of the other one.

use std::collections::BTreeSet;

use trilith_types::names::BackupName;
use trilith_types::problem::Urgency;

use super::{Backup, FILES, Header};
use crate::problems::{Cause, Difference};
pub use crate::records::stored::backups::Installation;
use crate::records::{Key, Snapshot, Transaction};

/// The reason why a target is only read.
pub const FOREIGN: &str = "another installation of this cluster owns the target: if that one is gone for good, run `trilith backup take-over`";

/// The ID of this installation, once it has one.
pub fn id(records: &Snapshot) -> Option<&str> {
    records.installation.as_ref().map(|it| it.value.id.as_str())
}

/// Gives this installation an ID, unless it has one.
pub fn identify(records: &Snapshot, id: &str) -> Transaction {
    let new = Installation { id: id.into(), foreign: BTreeSet::new() };
    records
        .installation
        .is_none()
        .then(|| Key::installation().put(&new, None))
        .into_iter()
        .collect()
}

/// Whether a target had another owner at the last look.
pub fn is_foreign(records: &Snapshot, target: &BackupName) -> bool {
    records.installation.as_ref().is_some_and(|it| it.value.foreign.contains(target))
}

/// Notes whether a target has another owner.
pub fn note(records: &Snapshot, target: &BackupName, is_foreign: bool) -> Transaction {
    let change = |mut it: Installation| {
        let differs =
            if is_foreign { it.foreign.insert(target.clone()) } else { it.foreign.remove(target) };
        differs.then(|| records.put_at(&Key::installation(), &it))
    };
    records.installation.iter().filter_map(|it| change(it.value.clone())).collect()
}

/// Whether the newest backups on a target without an owner show that it is new, or that this installation writes there.
pub fn may_adopt(records: &Snapshot, newest: &[Backup]) -> bool {
    newest.iter().all(|it| it.id.series == FILES)
        || newest.iter().any(|it| records.jobs.contains_key(&it.id.job))
}

/// Whether this installation has made a backup whose job has expired. A restore gives a VM a new time of creation.
pub fn has_made(records: &Snapshot, header: &Header) -> bool {
    let mut saved = header.vm.iter().map(|it| &it.record);
    saved.any(|vm| records.vm(&vm.id).is_some_and(|it| it.value.created == vm.created))
}

/// The problem of a target with another owner.
pub fn difference(name: &BackupName) -> Difference {
    let (text, command) =
        (format!("backups on {name}: {FOREIGN}"), format!("backup list --target {name}"));
    Difference::new(&format!("target {name}"), Cause::Backups, &text, &command)
        .so(Urgency::Risk, "this cluster makes no backups there")
}
