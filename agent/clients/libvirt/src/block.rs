//! Copies a disk of a running VM. Disks have libvirt's names, such as `sda`.

use std::ffi::CString;

use virt::domain::Domain;
use virt::error::Error;
use virt::sys;

use crate::done;
use crate::limits::parameter;

/// The unit of a copy in bytes: one of Ceph's objects. QEMU keeps a hole only if it begins and ends with an object. With a
/// smaller unit, one write of the VM shifts all later pieces, and the rest of the disk is filled with zeros.
const UNIT: u32 = 4 << 20;

/// Begins to copy a disk to a volume that exists. Each write of the VM waits for both, so the copy always catches up.
pub fn copy(vm: &Domain, disk: &str, definition: &str) -> Result<(), Error> {
    let flags = sys::VIR_DOMAIN_BLOCK_COPY_REUSE_EXT
        | sys::VIR_DOMAIN_BLOCK_COPY_TRANSIENT_JOB
        | sys::VIR_DOMAIN_BLOCK_COPY_SYNCHRONOUS_WRITES;
    let (disk, xml) = (text(disk), text(definition));
    let mut unit = sys::virTypedParameter {
        type_: sys::VIR_TYPED_PARAM_UINT.cast_signed(),
        value: sys::_virTypedParameterValue { ui: UNIT },
        ..parameter(("granularity", 0))
    };
    // SAFETY: the VM's object is valid while it is borrowed, both texts end with a zero, and there is one parameter.
    done(unsafe {
        sys::virDomainBlockCopy(vm.as_ptr(), disk.as_ptr(), xml.as_ptr(), &raw mut unit, 1, flags)
    })
}

/// Completes the copy, and waits until the VM uses it instead of the former volume.
pub fn pivot(vm: &Domain, disk: &str) -> Result<(), Error> {
    end(vm, disk, sys::VIR_DOMAIN_BLOCK_JOB_ABORT_PIVOT)
}

/// Tells QEMU to give the copy up, and does not wait for that.
pub fn abort(vm: &Domain, disk: &str) -> Result<(), Error> {
    end(vm, disk, sys::VIR_DOMAIN_BLOCK_JOB_ABORT_ASYNC)
}

fn end(vm: &Domain, disk: &str, flags: u32) -> Result<(), Error> {
    let disk = text(disk);
    // SAFETY: the VM's object is valid while it is borrowed, and the name ends with a zero.
    done(unsafe { sys::virDomainBlockJobAbort(vm.as_ptr(), disk.as_ptr(), flags) })
}

/// Asks QEMU for the copied part in per cent; 0 if there is no copy.
pub fn percent(vm: &Domain, disk: &str) -> Result<u8, Error> {
    let disk = text(disk);
    let mut info = sys::virDomainBlockJobInfo { type_: 0, bandwidth: 0, cur: 0, end: 0 };
    // SAFETY: as above; the result is written only during the call.
    done(unsafe { sys::virDomainGetBlockJobInfo(vm.as_ptr(), disk.as_ptr(), &raw mut info, 0) })?;
    let percent = info.cur.saturating_mul(100).checked_div(info.end);
    Ok(percent.and_then(|it| u8::try_from(it).ok()).unwrap_or_default())
}

/// A text with a zero in it becomes empty, which libvirt refuses.
fn text(text: &str) -> CString {
    CString::new(text).unwrap_or_default()
}

/// The number of write requests to all disks of a running VM.
///
/// # Errors
/// The VM does not run, or QEMU does not answer.
pub fn writes(vm: &Domain) -> Result<u64, Error> {
    // The empty name selects the sum.
    Ok(vm.get_block_stats("")?.wr_req.cast_unsigned())
}
