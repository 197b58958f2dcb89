//! Adds Microsoft's certificates of 2023 to the UEFI variables of a VM. Debian's firmware has only those of 2011.
//!
//! A new VM gets them with its variables. An existing one gets them only on request, because its TPM measures db and KEK.
//! The format is that of EDK II on all architectures (`MdeModulePkg/Include/Guid/VariableFormat.h`). A guest can write any
//! bytes there.

use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::variables::{
    ADDED, FIRST_AT, GLOBAL, IN_TRANSITION, MARK, NAME_AT, SIZES_AT, STORE, STORE_AT, StoreError,
    Variable, WANTED, X509, enrolled, key, parse, replaced,
};
use trilith_types::microsoft::{KEK_2023, OPTION_ROM_2023, UEFI_2023, WINDOWS_2023};
use trilith_types::vms::{Spec, volumes};
use x509_parser::pem::parse_x509_pem;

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

/// A small flash memory whose db and KEK are empty, for tests and the simulator.
pub fn sample() -> Vec<u8> {
    const SIZE: u16 = 8192;
    let end = STORE_AT + usize::from(SIZE);
    let mut flash = vec![0; STORE_AT];
    flash.extend(STORE.into_iter().chain(SIZE.to_le_bytes()));
    flash.resize(end, 0);
    let mut head = vec![MARK[0], MARK[1], ADDED];
    head.resize(SIZES_AT, 0);
    let variables = WANTED.map(|(vendor, name, _)| Variable {
        head: head.clone(),
        key: key(vendor, name),
        data: Vec::new(),
    });
    replaced(&flash, &variables, end).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vms::decision::tests::vm;
    use crate::vms::decision::{created, failed};
    use trilith_types::vms::Power;

    /// The sample with a boot entry of this state and size before db and KEK.
    fn with_entry(state: u8, size: usize) -> Vec<u8> {
        let (mut variables, end) = parse(&sample()).unwrap();
        let mut head = variables[0].head.clone();
        head[2] = state;
        variables.insert(0, Variable { head, key: key(GLOBAL, "Boot0007"), data: vec![7; size] });
        [replaced(&sample(), &variables, end).unwrap(), b"spare".to_vec()].concat()
    }

    #[test]
    fn certificates_are_added_once_and_everything_else_stays() {
        for state in [ADDED, IN_TRANSITION] {
            let old = with_entry(state, 13);
            let new = enrolled(&old).unwrap();
            assert!(new.len() == old.len() && new.ends_with(b"spare"));
            let variables = parse(&new).unwrap().0;
            assert_eq!(variables[0], parse(&old).unwrap().0[0]);
            let lists = |it: &Variable| it.data.windows(16).filter(|part| *part == X509).count();
            assert_eq!(variables.iter().map(lists).collect::<Vec<_>>(), [0, 1, 3]);
            assert_eq!(enrolled(&new).unwrap(), new);
        }
    }

    #[test]
    fn only_deleted_variables_make_room() {
        assert_eq!(enrolled(&with_entry(ADDED, 7000)), Err(StoreError::Full));
        assert_eq!(parse(&enrolled(&with_entry(0x3c, 7000)).unwrap()).unwrap().0.len(), 2);
    }

    #[test]
    fn damaged_variables_are_refused() {
        let changed = |at: usize| {
            let mut flash = sample();
            flash[at] = 0xf0;
            enrolled(&flash)
        };
        for at in [STORE_AT, STORE_AT + 19, FIRST_AT + SIZES_AT + 3, FIRST_AT + SIZES_AT + 7] {
            assert_eq!(changed(at), Err(StoreError::Damaged), "{at}");
        }
        assert_eq!(changed(FIRST_AT + NAME_AT), Err(StoreError::Missing("KEK")));
        assert_eq!(enrolled(&[]), Err(StoreError::Damaged));
    }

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
