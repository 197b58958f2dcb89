//! Tests the image in VMs. Needs root, the tools tree and an image; `ci/test` builds them and runs the tests.
//!
//! Most of the time is spent on booting, so each test boots once and checks everything that can be checked in this
//! boot.

mod arm64; // the image for arm64
mod bonds; // bonds and VLANs, NICs unplugged and plugged in
mod bundles; // bundles of other nodes, or changed ones, on a medium
mod checkers; // checks every generated file with the service that reads it
mod clock; // a step of the clock
mod cuts; // power cuts during an installation
mod disc; // an installation disc that stays in its drive
mod discover; // new servers become a cluster
mod download; // a server is installed and upgraded from downloads
mod drivers; // installations with other disks, cards and consoles
mod encrypted; // encrypted OSDs, one of them on the system disk
mod encrypted_var; // /var with LUKS and a TPM
mod faults; // the fault matrix of upgrades
mod gateway; // the VM of a share, with clients for iSCSI and NFS
mod hardware; // alerts for a failing disk and an event of the BMC, and a panic in the support bundle
mod harness; // the harness of the VM tests
mod homelab; // one node of the example cluster
mod install; // installation from a USB stick
mod kept; // /var on a disk of its own, on loop devices
mod kernel; // unit tests on the image's kernel
mod life; // one server is installed, is upgraded, and falls back
mod loops; // an installation on loop devices, step by step
mod majors; // from Debian 13 to 14 and back
mod medium; // `trilith usb` on a real disk
mod mini_pc; // no serial port, a failing NVMe disk, the sizes of the kernel's tables
mod mirror; // a mirrored system disk
mod nested; // VMs on a node with its own kernel: AppArmor, limits of CPU time, PCI devices
mod netboot; // nodes that boot from the network
mod networks; // the networks of VMs, on the image's kernel
mod nfs; // backups on an NFS share
mod reinstall; // installation of another release on an installed node
mod releases; // signing keys and releases, with the real tools
mod routine; // the first upgrade of a new site, with one command
mod samples; // the other sample files
mod screen; // the status screen on the serial console
mod site; // an image with an operator's own additions
mod sriov; // VMs with virtual functions, which move between two nodes
mod trial; // the health check of a new release
mod trio; // a whole cluster installed from one stick
mod unknown; // a server without a bundle
mod updates; // staging a release in the free slot, on loop devices
mod upgrade; // upgrades between releases, and refused ones
mod usb; // nodes that boot from a medium without installation
mod used; // a server with used disks is refused, and installed by a second `apply`
mod vlans; // a network that moves to another VLAN
mod watchdog; // VMs with PCI devices end without a lease, whatever hangs
