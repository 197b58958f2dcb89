//! Adds Microsoft's certificates of 2023 to the UEFI variables of a VM. Debian's firmware has only those of 2011.
//!
//! A new VM gets them with its variables. An existing one gets them only on request, because its TPM measures db and KEK.

use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::variables::{StoreError, enrolled};
use trilith_types::vms::{Spec, volumes};

use super::changes::Cluster;
use super::changes::edit::resting;
use super::{Vm, Volumes};
use crate::records::Refusal;

/// The record of a VM with the request for the certificates. It does not start until the controller has tried to add them.
pub fn requested(cluster: Cluster<'_>, vm: &Vm) -> Result<Vm, Refusal> {
    let name = vm.name.as_str();
    if !vm.spec.secure_boot {
        let reason = format!("{name} has no Secure Boot, so it needs no certificates");
        return Err(Refusal::Conflict(reason));
    }
    resting(cluster.records, name)?;
    let mut next = Vm { enrolls: true, volumes: Volumes::Wanted, ..vm.clone() };
    next.history.failures = 0;
    Ok(next)
}

/// The command for an open request, to be run after the volumes were created.
pub fn command(vm: &Vm) -> Option<Command> {
    let is_due = vm.enrolls && vm.spec.secure_boot && vm.place.start.is_none();
    is_due.then(|| Command::Enroll { volume: volumes::firmware(&vm.id) })
}

/// The first variables of a VM, from the file of its firmware.
pub fn initial(spec: &Spec, file: Vec<u8>) -> Result<Vec<u8>, StoreError> {
    if spec.secure_boot { enrolled(&file) } else { Ok(file) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vms::decision::tests::vm;
    use crate::vms::decision::{created, failed};
    use trilith_types::vms::Power;

    #[test]
    fn a_failing_request_is_repeated_until_the_vm_should_run() {
        let mut asking = Vm { enrolls: true, ..vm(Power::Off) };
        (asking.spec.secure_boot, asking.place.start) = (true, None);
        assert!(command(&failed(&asking, "full", 1)).is_some());
        assert_eq!(command(&created(&asking)), None);
        asking.power = Power::On;
        assert_eq!(command(&failed(&asking, "full", 1)), None);
    }
}
