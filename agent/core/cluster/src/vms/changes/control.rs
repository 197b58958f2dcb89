//! Resets, suspends and resumes running VMs.

use trilith_types::vms::Power;

use crate::records::Refusal;
use crate::vms::Vm;

/// A request to a running VM.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// Like the reset button of a server.
    Reset,
    /// Stops its CPUs.
    Suspend,
    /// Lets its CPUs continue.
    Resume,
}

/// The record of a VM with this request.
pub fn signalled(vm: &Vm, signal: Signal) -> Result<Vm, Refusal> {
    if vm.place.start.is_none() || vm.power != Power::On {
        let name = &vm.name;
        let reason = format!("{name} does not run: `trilith vm start {name}` starts it");
        return Err(Refusal::Conflict(reason));
    }
    let mut next = vm.clone();
    match signal {
        Signal::Reset => next.control.resets += 1,
        Signal::Suspend => next.control.suspended = true,
        Signal::Resume => next.control.suspended = false,
    }
    Ok(next)
}
