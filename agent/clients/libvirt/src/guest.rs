//! Requests to QEMU's guest agent. The owner of the VM controls it, so each request has a time limit, and any part of an
//! answer may be missing.

use std::ffi::{CStr, c_char, c_int};
use std::{ptr, slice};

use virt::domain::Domain;
use virt::error::Error;
use virt::sys;

use crate::done;

/// The time limit of a request in seconds. By default, libvirt waits for ever.
const LIMIT: c_int = 10;
/// The same for a freeze or a thaw, which run hooks and write caches. Windows alone may take a minute.
const FREEZE_LIMIT: c_int = 120;

fn limit(vm: &Domain, seconds: c_int) -> Result<(), Error> {
    // SAFETY: the VM's object is valid while it is borrowed.
    done(unsafe { sys::virDomainAgentSetResponseTimeout(vm.as_ptr(), seconds, 0) })
}

/// Makes the OS write all its data to the disks, and hold back further writes.
pub fn freeze(vm: &Domain) -> Result<(), Error> {
    limit(vm, FREEZE_LIMIT)?;
    // SAFETY: as above; an empty list stands for all file systems.
    done(unsafe { sys::virDomainFSFreeze(vm.as_ptr(), ptr::null_mut(), 0, 0) })
}

/// Lets the OS write again, and returns whether a file system was still frozen. Windows ends a freeze by itself after ten
/// seconds, and then reports an error.
pub fn thaw(vm: &Domain) -> Result<bool, Error> {
    limit(vm, FREEZE_LIMIT)?;
    // SAFETY: as above.
    let count = unsafe { sys::virDomainFSThaw(vm.as_ptr(), ptr::null_mut(), 0, 0) };
    done(count).map(|()| count > 0)
}

/// All IP addresses of the OS, each after the Ethernet address of its interface. [`Domain::interface_addresses`] would
/// crash for an interface without an Ethernet address.
pub fn addresses(vm: &Domain) -> Result<Vec<(String, String)>, Error> {
    limit(vm, LIMIT)?;
    let (mut list, source) = (ptr::null_mut(), sys::VIR_DOMAIN_INTERFACE_ADDRESSES_SRC_AGENT);
    // SAFETY: as above; `list` is a variable of this function.
    let count = unsafe { sys::virDomainInterfaceAddresses(vm.as_ptr(), &raw mut list, source, 0) };
    done(count)?;
    let mut found = Vec::new();
    // SAFETY: libvirt has returned this number of pointers, which are freed below.
    for pointer in unsafe { items(list, count.cast_unsigned()) } {
        // SAFETY: each one points to an interface.
        let interface = unsafe { &**pointer };
        // SAFETY: the interface has this number of addresses.
        let addresses = unsafe { items(interface.addrs, interface.naddrs) };
        found.extend(addresses.iter().map(|address| (text(interface.hwaddr), text(address.addr))));
        // SAFETY: the interface is freed once, and its texts were copied.
        unsafe { sys::virDomainInterfaceFree(*pointer) };
    }
    // SAFETY: the caller frees the list (virDomainInterfaceAddresses(3)), and nothing refers to it any more.
    unsafe { libc::free(list.cast()) };
    Ok(found)
}

/// A list of libvirt, which is null if it is empty.
///
/// # Safety
/// The list has `count` items, and outlives the result.
unsafe fn items<'a, T>(start: *const T, count: u32) -> &'a [T] {
    if start.is_null() {
        return &[];
    }
    // SAFETY: see above.
    unsafe { slice::from_raw_parts(start, count as usize) }
}

/// Copies a text of libvirt, which may be null.
fn text(start: *const c_char) -> String {
    if start.is_null() {
        return String::new();
    }
    // SAFETY: texts of libvirt end with a zero, and this one is freed only after this function.
    unsafe { CStr::from_ptr(start) }.to_string_lossy().into_owned()
}
