//! Reads the progress of libvirt's job on a VM. [`Domain::get_job_stats`] makes a vector from a null pointer if there is no
//! job.

use std::ffi::CStr;
use std::ptr;

use virt::domain::Domain;
use virt::error::Error;
use virt::sys;

use crate::done;

/// The counters of a job. Those that it does not have are 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Job {
    /// Whether it migrates the VM to another node.
    pub is_departure: bool,
    /// The size of its data in bytes.
    pub total: u64,
    /// The bytes that were sent, with repetitions.
    pub sent: u64,
    /// The bytes that are known to be left.
    pub remaining: u64,
    /// How often QEMU has looked for changed memory; 1 during the first copy.
    pub iteration: u64,
    /// The part of their time that QEMU takes from the CPUs, in percent.
    pub throttle: u32,
}

/// Returns the job of a running VM, if it has one.
pub fn of(vm: &Domain) -> Result<Option<Job>, Error> {
    let (mut kind, mut list, mut count) = (0, ptr::null_mut(), 0);
    // SAFETY: the VM's object is valid while it is borrowed, and the three results are written only during the call.
    done(unsafe {
        sys::virDomainGetJobStats(vm.as_ptr(), &raw mut kind, &raw mut list, &raw mut count, 0)
    })?;
    let long = |name: &CStr| {
        let mut value = 0;
        // SAFETY: the list has `count` entries, or is null. Without such an entry, the value stays.
        unsafe { sys::virTypedParamsGetULLong(list, count, name.as_ptr(), &raw mut value) };
        value
    };
    let short = |name: &CStr| {
        let mut value = 0;
        // SAFETY: as above.
        unsafe { sys::virTypedParamsGetInt(list, count, name.as_ptr(), &raw mut value) };
        value.cast_unsigned()
    };
    let job = Job {
        is_departure: short(c"operation") == sys::VIR_DOMAIN_JOB_OPERATION_MIGRATION_OUT,
        total: long(c"data_total"),
        sent: long(c"data_processed"),
        remaining: long(c"data_remaining"),
        iteration: long(c"memory_iteration"),
        throttle: short(c"auto_converge_throttle"),
    };
    // SAFETY: the caller of virDomainGetJobStats frees the list; nothing refers to it any more.
    unsafe { sys::virTypedParamsFree(list, count) };
    Ok((kind.cast_unsigned() != sys::VIR_DOMAIN_JOB_NONE).then_some(job))
}

/// Whether libvirt is in the middle of a call for a running VM, of any client. A question about its job would wait for that
/// call, for up to half a minute. This question does not wait.
pub fn is_occupied(vm: &Domain) -> bool {
    let mut info = sys::virDomainControlInfo { state: 0, details: 0, stateTime: 0 };
    // SAFETY: the VM's object is valid while it is borrowed, and the result is written only during the call.
    let code = unsafe { sys::virDomainGetControlInfo(vm.as_ptr(), &raw mut info, 0) };
    code == 0 && has_call(info.state, info.details)
}

fn has_call(state: u32, details: u32) -> bool {
    match state {
        sys::VIR_DOMAIN_CONTROL_JOB | sys::VIR_DOMAIN_CONTROL_OCCUPIED => true,
        // This is how libvirt shows a call that waits for something else than QEMU's monitor.
        sys::VIR_DOMAIN_CONTROL_ERROR => details == sys::VIR_DOMAIN_CONTROL_ERROR_REASON_INTERNAL,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_monitor_is_no_call_but_a_wait_beside_it_is() {
        let error = |reason| has_call(sys::VIR_DOMAIN_CONTROL_ERROR, reason);
        assert!(error(sys::VIR_DOMAIN_CONTROL_ERROR_REASON_INTERNAL));
        assert!(!error(sys::VIR_DOMAIN_CONTROL_ERROR_REASON_MONITOR));
        assert!(has_call(sys::VIR_DOMAIN_CONTROL_OCCUPIED, 0));
        assert!(!has_call(sys::VIR_DOMAIN_CONTROL_OK, 0));
    }
}
