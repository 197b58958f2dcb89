//! Tests whether VMs run under KVM, by starting one.
//!
//! The device `/dev/kvm` proves nothing: on some hosts that are VMs themselves it can be opened, but VMs stop with "KVM
//! internal error". So QEMU starts its firmware without any disk. The firmware prints its name on a debug port, finds
//! nothing to boot and resets the VM, which ends QEMU.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use tokio::time::Instant;
use trilith_core::node::libvirt::{Host, KVM, Kvm};
use trilith_core::types::architecture::Architecture;

use crate::error::chain;
use crate::system::exec::{self, ExecError};

/// The arguments of the test VM, and the output that it must give. It takes 0.2 s and 35 MiB if KVM works.
const GUEST: (&str, &str) = match Architecture::NATIVE {
    Architecture::Amd64 => (
        "-machine pc -chardev stdio,id=debug -device isa-debugcon,iobase=0x402,chardev=debug -boot reboot-timeout=0",
        "SeaBIOS",
    ),
    // Instead of a firmware, three instructions switch the VM off: `mov w0, 8`, `movk w0, 0x8400, lsl 16`, `hvc 0`.
    Architecture::Arm64 => (
        "-machine virt,gic-version=host -cpu host -device loader,addr=0x40200000,data=0x72b0800052800100,data-len=8 \
         -device loader,addr=0x40200008,data=0xd4000002,data-len=4 -device loader,addr=0x40200000,cpu-num=0",
        "",
    ),
};
const COMMON: &str = "-accel kvm -m 16 -nodefaults -no-user-config -display none -no-reboot";

/// A test that takes too long is repeated after this time, because a busy node is slow as well.
const AGAIN: Duration = Duration::from_mins(2);
/// The number of such tests after which KVM counts as broken.
const TRIES: usize = 5;

/// Caches the result for one device. A new device, or the same one after its module was loaded again, is tested again.
#[derive(Default)]
pub(in crate::system) struct Prober {
    found: Option<(Device, Kvm)>,
    /// The times at which tests took too long, since the last one that ended.
    late: Vec<Instant>,
}

/// The identity of a device: the inode and the permissions of its entry, and the inode of its folder in sysfs. The times of the
/// entry must not count: udev sets them whenever a VM starts or ends, so each test would cause the next one.
type Device = (u64, u32, Option<u64>);

impl Prober {
    /// The time at which the test is repeated.
    pub(super) fn again(&self) -> Option<Instant> {
        self.late.last().filter(|_| self.late.len() < TRIES).map(|last| *last + AGAIN)
    }

    pub(in crate::system) async fn look(&mut self) -> Kvm {
        let Ok(about) = fs::metadata(KVM) else {
            self.late.clear();
            return Kvm::Missing(flag("vmx").or_else(|| flag("svm")));
        };
        let driver = fs::metadata("/sys/class/misc/kvm").ok().map(|folder| folder.ino());
        let device = (about.ino(), about.mode(), driver);
        if let Some((known, kvm)) = &self.found
            && *known == device
            && self.again().is_none_or(|at| Instant::now() < at)
        {
            return kvm.clone();
        }
        let result = guest().await;
        match result {
            Err(ExecError::Late { .. }) => self.late.push(Instant::now()),
            _ => self.late.clear(),
        }
        let kvm = result.unwrap_or_else(|error| Kvm::Fails(chain(&error).to_string()));
        self.found = Some((device, kvm.clone()));
        kvm
    }
}

async fn guest() -> Result<Kvm, ExecError> {
    let (own, expected) = GUEST;
    let arguments: Vec<&str> = COMMON.split(' ').chain(own.split(' ')).collect();
    let said = exec::run(Architecture::NATIVE.emulator(), &arguments).await?;
    Ok(if said.contains(expected) {
        Kvm::Works
    } else {
        Kvm::Fails("the firmware of a test VM printed nothing".into())
    })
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
    fn a_slow_test_is_repeated_a_few_times() {
        let then = Instant::now();
        let again = |tests| Prober { found: None, late: vec![then; tests] }.again();
        assert_eq!([0, 1, TRIES].map(again), [None, Some(then + AGAIN), None]);
    }

    #[test]
    fn flags_are_whole_words_of_their_line() {
        let text = "model name\t: svm\nflags\t\t: fpu vmx_x hypervisor\nvmx flags\t: vnmi\n";
        assert!(has_flag(text, "hypervisor"));
        assert!(!has_flag(text, "vmx") && !has_flag(text, "svm"));
    }
}
