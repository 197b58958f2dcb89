//! Changes running VMs.

use tracing::warn;
use trilith_core::node::vms::live::{self, Action, Edit, NAMESPACE};
use trilith_core::types::vms::live::Done;
use trilith_libvirt::{guest, limits};
use virt::domain::Domain;
use virt::error::Error;
use virt::sys::{self, VIR_DOMAIN_AFFECT_LIVE as LIVE};

/// Carries out a change, and stores that it is done. A refusal of QEMU or of the VM's OS is no error of the node.
pub(super) fn change(vm: &Domain, action: &Action, done: Done) -> Result<(), Error> {
    let answered = match action {
        Action::Edit(edits) => {
            let errors = edits.iter().filter_map(|one| edit(vm, one).err());
            let errors: Vec<String> = errors.map(|error| error.message().to_owned()).collect();
            return store(vm, &Done { error: errors.into_iter().next(), ..done });
        }
        Action::Reset => return store(vm, &done).and_then(|()| vm.reset()).map(drop),
        Action::Suspend => return store(vm, &done).and_then(|()| vm.suspend()).map(drop),
        Action::Resume => {
            if vm.get_state()?.0 == sys::VIR_DOMAIN_PAUSED {
                vm.resume()?;
            }
            return store(vm, &done);
        }
        Action::Freeze => store(vm, &done).and_then(|()| guest::freeze(vm)),
        Action::Thaw => guest::thaw(vm).and_then(|()| store(vm, &done)),
    };
    if let Err(error) = answered {
        warn!("cannot {action} VM {}: {:?}", vm.get_name()?, error.message());
    }
    Ok(())
}

fn edit(vm: &Domain, edit: &Edit) -> Result<(), Error> {
    match edit {
        Edit::Attach(xml) => vm.attach_device_flags(xml, LIVE).map(drop),
        // The OS may have locked the tray.
        Edit::Medium(xml) => {
            vm.update_device_flags(xml, LIVE | sys::VIR_DOMAIN_DEVICE_MODIFY_FORCE).map(drop)
        }
        Edit::Disk { name, size, iops, bandwidth } => {
            // The same call would cut off a larger disk.
            if vm.get_block_info(name, 0)?.capacity < *size {
                vm.block_resize(name, *size, sys::VIR_DOMAIN_BLOCK_RESIZE_BYTES)?;
            }
            limits::disk(vm, name, *iops, *bandwidth)
        }
    }
}

fn store(vm: &Domain, done: &Done) -> Result<(), Error> {
    let kind = sys::VIR_DOMAIN_METADATA_ELEMENT.cast_signed();
    vm.set_metadata(kind, Some(&live::element(done)), Some("done"), Some(NAMESPACE), LIVE).map(drop)
}
