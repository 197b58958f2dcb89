//! Tests whether VMs run under KVM, by starting one.
//!
//! The device `/dev/kvm` proves nothing: on some hosts that are VMs themselves it can be opened, but VMs stop with "KVM
//! internal error". So QEMU starts its firmware without any disk. The firmware prints its name on a debug port, finds
//! nothing to boot and resets the VM, which ends QEMU.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use trilith_core::node::libvirt::{Host, KVM, Kvm};

use crate::error::chain;
use crate::system::exec;

/// The arguments of the test VM. It takes 0.2 s and 35 MiB if KVM works.
const GUEST: &[&str] = &[
    "-accel",
    "kvm",
    "-machine",
    "pc",
    "-m",
    "16",
    "-nodefaults",
    "-no-user-config",
    "-display",
    "none",
    "-chardev",
    "stdio,id=debug",
    "-device",
    "isa-debugcon,iobase=0x402,chardev=debug",
    // Without a boot device, reset at once, which ends QEMU.
    "-boot",
    "reboot-timeout=0",
    "-no-reboot",
];

/// The firmware's first output.
const SPEAKS: &str = "SeaBIOS";

/// Caches the result for one device. A new device, or the same one after its module was loaded again, is tested again.
#[derive(Default)]
pub(in crate::system) struct Prober {
    found: Option<(Device, Kvm)>,
}

/// The identity of a device: the inode and the permissions of its entry, and the inode of its folder in sysfs. The times of the
/// entry must not count: udev sets them whenever a VM starts or ends, so each test would cause the next one.
type Device = (u64, u32, Option<u64>);

impl Prober {
    pub(in crate::system) async fn look(&mut self) -> Kvm {
        let Ok(about) = fs::metadata(KVM) else {
            return Kvm::Missing(flag("vmx").or_else(|| flag("svm")));
        };
        let driver = fs::metadata("/sys/class/misc/kvm").ok().map(|folder| folder.ino());
        let device = (about.ino(), about.mode(), driver);
        if let Some((known, kvm)) = &self.found
            && *known == device
        {
            return kvm.clone();
        }
        let kvm = guest().await;
        self.found = Some((device, kvm.clone()));
        kvm
    }
}

async fn guest() -> Kvm {
    match exec::run("qemu-system-x86_64", GUEST).await {
        Ok(said) if said.contains(SPEAKS) => Kvm::Works,
        Ok(_) => Kvm::Fails("the firmware of a test VM printed nothing".into()),
        Err(error) => Kvm::Fails(chain(&error).to_string()),
    }
}

/// Whether this node is a container, a VM or a physical server.
pub(super) fn host() -> Host {
    // Written by systemd in every container (systemd's "Container Interface").
    if Path::new("/run/systemd/container").exists() {
        Host::Container
    } else if flag("hypervisor").is_some() {
        Host::Machine
    } else {
        Host::Hardware
    }
}

/// The name of the flag, if the first processor has it.
fn flag(name: &str) -> Option<String> {
    let text = fs::read_to_string("/proc/cpuinfo").ok()?;
    has_flag(&text, name).then(|| name.to_owned())
}

fn has_flag(cpuinfo: &str, name: &str) -> bool {
    let flags = cpuinfo.lines().find(|line| line.starts_with("flags"));
    flags.is_some_and(|flags| flags.split_whitespace().any(|flag| flag == name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_whole_words_of_their_line() {
        let text = "model name\t: svm\nflags\t\t: fpu vmx_x hypervisor\nvmx flags\t: vnmi\n";
        assert!(has_flag(text, "hypervisor"));
        assert!(!has_flag(text, "vmx") && !has_flag(text, "svm"));
    }
}
