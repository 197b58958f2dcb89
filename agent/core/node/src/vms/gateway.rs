//! The system of the VMs that serve shares. QEMU loads it from files of the node, so each start runs the release of that node.

use trilith_types::architecture::Architecture;

/// The folder with `kernel` and `initrd`, which libvirt's hook `qemu.d/gateway` creates when a VM needs it.
pub const FOLDER: &str = "/run/trilith-gateway/";

/// The command line of the kernel. Each failure ends in a reboot.
pub fn arguments(architecture: Architecture) -> String {
    let console = match architecture {
        Architecture::Amd64 => "ttyS0,115200",
        Architecture::Arm64 => "ttyAMA0",
    };
    // The check of the timer fails on a busy node without KVM.
    format!("console={console} quiet panic=1 oops=panic no_timer_check cryptomgr.notests")
}

/// The children of `<os>` in the definition of a gateway.
pub fn boot(architecture: Architecture) -> String {
    format!(
        "
    <kernel>{FOLDER}kernel</kernel>
    <initrd>{FOLDER}initrd</initrd>
    <cmdline>{}</cmdline>",
        arguments(architecture)
    )
}
