//! Takes the virtual functions from a VM for the time of its move. Its standby cards take over.

use std::time::{Duration, Instant};

use trilith_node::vms::functions::plugged;
use virt::domain::Domain;
use virt::error::Error;
use virt::sys::VIR_DOMAIN_AFFECT_LIVE as LIVE;

/// The longest wait until the OS in a VM has released a device.
const PATIENCE: Duration = Duration::from_secs(30);

/// The definitions of the functions that a VM has.
pub(crate) fn of(vm: &Domain) -> Result<Vec<String>, Error> {
    Ok(plugged(&vm.get_xml_desc(0)?))
}

/// Removes the functions, and returns whether the OS has released all of them. `pause` waits between two looks.
pub(crate) fn remove(vm: &Domain, functions: &[String], pause: impl Fn()) -> Result<bool, Error> {
    for function in functions {
        vm.detach_device_flags(function, LIVE)?;
    }
    // libvirt waits a few seconds for the OS, and then reports a success in any case.
    let end = Instant::now() + PATIENCE;
    while !functions.is_empty() && !of(vm)?.is_empty() {
        if Instant::now() >= end {
            return Ok(false);
        }
        pause();
    }
    Ok(true)
}

/// Gives a VM that has stayed on this node the functions that it has released.
pub(crate) fn restore(vm: &Domain, functions: &[String]) {
    let Ok(present) = of(vm) else { return };
    for function in functions.iter().filter(|it| !present.contains(it)) {
        if let Err(error) = vm.attach_device_flags(function, LIVE) {
            eprintln!("cannot give the VM its virtual function again: {}", error.message());
        }
    }
}
