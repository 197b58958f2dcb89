//! What a VM may not do while a backup replaces it.

use trilith_types::vms::Power;

use crate::records::stored::backups::jobs::{Job, Purpose};
use crate::records::{Refusal, Snapshot};
use crate::vms::Vm;

/// Refuses the start of a VM that is being restored in place, and any use of it while its volumes are renamed.
pub fn permits(records: &Snapshot, vm: &Vm) -> Result<(), Refusal> {
    let holds = |job: &Job| {
        let (Purpose::Replacement(swap), Some(new)) = (&job.purpose, job.restores()) else {
            return false;
        };
        match swap {
            Some(swap) => [&new.id, &swap.former].contains(&&vm.id),
            None => new.id == vm.id && vm.power == Power::On,
        }
    };
    if records.jobs.values().any(|it| holds(&it.value)) {
        let name = &vm.name;
        return Err(Refusal::conflict(format!(
            "{name} is being restored: see `trilith backup jobs`"
        )));
    }
    Ok(())
}
