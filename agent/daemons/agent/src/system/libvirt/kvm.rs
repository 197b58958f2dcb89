//! Tests whether VMs run under KVM, by starting one.
//!
//! The device `/dev/kvm` proves nothing: on some hosts that are VMs themselves it can be opened, but VMs stop with "KVM
//! internal error". So QEMU starts its firmware without any disk. The firmware prints its name on a debug port, finds
//! nothing to boot and resets the VM, which ends QEMU.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use tokio::sync::{Mutex, OnceCell};
use tokio::time::Instant;
use trilith_node::libvirt::{Host, KVM, Kvm};
use trilith_types::architecture::Architecture;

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

/// A test that fails or takes too long is repeated, because the node may only be busy or short of memory. Each pause is longer
/// by this time.
const AGAIN: Duration = Duration::from_mins(1);
/// The longest pause.
const LONGEST: Duration = Duration::from_hours(1);

/// The result of a test.
#[derive(Clone)]
pub(in crate::system) struct Probe {
    /// What the status reports.
    pub(super) kvm: Kvm,
    /// The time of the next test, unless this one succeeded.
    pub(super) again: Option<Instant>,
    /// The number of tests in a row without success.
    failures: u32,
}

impl Probe {
    fn ended(kvm: Kvm) -> Self {
        Self { kvm, again: None, failures: 0 }
    }

    /// The result of a test that follows this number of `failures`.
    fn of(result: Result<Kvm, ExecError>, failures: u32, now: Instant) -> Self {
        let kvm = match result {
            Ok(Kvm::Works) => return Self::ended(Kvm::Works),
            Ok(kvm) => kvm,
            Err(error @ ExecError::Late { .. }) => Kvm::Slow(chain(&error).to_string()),
            Err(error) => Kvm::Fails(chain(&error).to_string()),
        };
        let failures = failures.saturating_add(1);
        Self { kvm, again: Some(now + AGAIN.saturating_mul(failures).min(LONGEST)), failures }
    }

    /// Whether VMs start under KVM.
    pub(in crate::system) fn uses_kvm(&self, host: Host) -> bool {
        self.kvm.is_used(host)
    }
}

/// The identity of a device: the inode and the permissions of its entry, and the inode of its folder in sysfs. The times of the
/// entry must not count: udev sets them whenever a VM starts or ends, so each test would cause the next one.
type Device = (u64, u32, Option<u64>);

/// The last test, for both the status and the start of VMs.
static LAST: Mutex<Option<(Device, Probe)>> = Mutex::const_new(None);

fn device() -> Option<Device> {
    let about = fs::metadata(KVM).ok()?;
    let driver = fs::metadata("/sys/class/misc/kvm").ok().map(|folder| folder.ino());
    Some((about.ino(), about.mode(), driver))
}

/// The last result, unless the device is new or its module was loaded again.
async fn known() -> Option<Probe> {
    let (tested, probe) = LAST.lock().await.clone()?;
    (device()? == tested).then_some(probe)
}

/// Like [`probe`], but neither repeats a test nor waits for its repetition.
pub(in crate::system) async fn probe_once() -> Probe {
    match known().await {
        Some(probe) => probe,
        None => probe().await,
    }
}

/// Tests KVM if that is due, and returns the last result.
pub(super) async fn probe() -> Probe {
    static TURN: Mutex<()> = Mutex::const_new(());
    let _turn = TURN.lock().await;
    let Some(device) = device() else {
        return Probe::ended(Kvm::Missing(flag("vmx").or_else(|| flag("svm"))));
    };
    let known = known().await;
    let failures = known.as_ref().map_or(0, |it| it.failures);
    if let Some(probe) = known.filter(|it| it.again.is_none_or(|at| Instant::now() < at)) {
        return probe;
    }
    let probe = Probe::of(guest().await, failures, Instant::now());
    *LAST.lock().await = Some((device, probe.clone()));
    probe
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

/// Whether this node is a container, a VM or a physical server. It counts as a server until that is known.
pub(in crate::system) async fn host() -> Host {
    static HOST: OnceCell<Host> = OnceCell::const_new();
    HOST.get_or_try_init(detect_host).await.copied().unwrap_or(Host::Hardware)
}

async fn detect_host() -> Result<Host, ExecError> {
    // Written by systemd in every container (systemd's "Container Interface").
    if Path::new("/run/systemd/container").exists() {
        return Ok(Host::Container);
    }
    let is_vm = match Architecture::NATIVE {
        Architecture::Amd64 => flag("hypervisor").is_some(),
        // Its processors have no such flag; systemd reads the tables of the firmware.
        Architecture::Arm64 => match exec::run("systemd-detect-virt", &["--vm"]).await {
            Ok(_) => true,
            Err(ExecError::Failed { .. }) => false,
            Err(error) => return Err(error),
        },
    };
    Ok(if is_vm { Host::Machine } else { Host::Hardware })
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

    fn slow(before: u32, now: Instant) -> Probe {
        Probe::of(Err(ExecError::Late { program: "qemu".into(), said: Vec::new() }), before, now)
    }

    #[test]
    fn a_test_is_repeated_until_one_succeeds() {
        let now = Instant::now();
        let minutes = |before| (slow(before, now).again.unwrap() - now).as_secs() / 60;
        assert_eq!([0, 1, 5, u32::MAX].map(minutes), [1, 2, 6, 60]);
        assert_eq!(Probe::of(Ok(Kvm::Fails("silent".into())), 0, now).again, Some(now + AGAIN));
        assert_eq!(Probe::of(Ok(Kvm::Works), 5, now).again, None);
    }

    #[test]
    fn a_busy_server_does_not_emulate_its_vms() {
        let busy = slow(0, Instant::now());
        assert!(busy.uses_kvm(Host::Hardware));
        assert!(!busy.uses_kvm(Host::Machine), "nested KVM can hang");
        assert!(!Probe::ended(Kvm::Missing(None)).uses_kvm(Host::Hardware));
    }

    #[test]
    fn flags_are_whole_words_of_their_line() {
        let text = "model name\t: svm\nflags\t\t: fpu vmx_x hypervisor\nvmx flags\t: vnmi\n";
        assert!(has_flag(text, "hypervisor"));
        assert!(!has_flag(text, "vmx") && !has_flag(text, "svm"));
    }
}
