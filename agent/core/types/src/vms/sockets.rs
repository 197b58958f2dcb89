//! The sockets with the consoles and screens of the VMs on a node.

use crate::names::VmId;

/// The folder of the sockets with the serial consoles of this node's VMs. The API may open them.
pub const CONSOLES: &str = "/run/trilith-vms";

/// The socket with the serial console of a VM, on its node. All are in one folder, because libvirt creates the socket and
/// no folder on a node to which the VM moves.
pub fn console(vm: &VmId) -> String {
    format!("{CONSOLES}/{vm}.sock")
}

/// The socket with the screen of a VM (VNC), on its node.
pub fn screen(vm: &VmId) -> String {
    format!("{CONSOLES}/{vm}.vnc")
}
