//! Changes the limits of a running VM.

use std::ffi::{CString, c_char};

use virt::domain::Domain;
use virt::error::Error;
use virt::sys::{self, _virTypedParameterValue as Value, VIR_DOMAIN_AFFECT_LIVE as LIVE};

use crate::done;

/// Sets the operations and the bytes per second of a disk; 0 is no limit.
pub fn disk(vm: &Domain, name: &str, iops: u64, bandwidth: u64) -> Result<(), Error> {
    // libvirt refuses the empty name.
    let name = CString::new(name).unwrap_or_default();
    let mut limits = [("total_iops_sec", iops), ("total_bytes_sec", bandwidth)].map(parameter);
    // SAFETY: the VM's object is valid while it is borrowed, the name ends with a zero, and there are two parameters.
    done(unsafe {
        sys::virDomainSetBlockIoTune(vm.as_ptr(), name.as_ptr(), limits.as_mut_ptr(), 2, LIVE)
    })
}

pub(crate) fn parameter((name, ul): (&str, u64)) -> sys::virTypedParameter {
    let mut field = [0; 80];
    field.iter_mut().zip(name.bytes()).for_each(|(to, from)| *to = c_char::from_ne_bytes([from]));
    sys::virTypedParameter {
        field,
        type_: sys::VIR_TYPED_PARAM_ULLONG.cast_signed(),
        value: Value { ul },
    }
}
