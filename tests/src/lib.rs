//! Harness for whole-program tests: temporary networks and VMs on the real kernel.
//!
//! A test creates its [`network::Network`] first; all programs and threads that it starts afterwards run in that
//! network. Each guard ends what it started when it is dropped, and QEMU ends with its test.

pub mod accel; // detects whether KVM works
pub mod alone; // a cluster of one node
pub mod api; // a cluster for VMs, and its API
pub mod bmc; // simulated management controllers and PDUs
pub mod build; // a small build
pub mod cluster; // a cluster file under test, and its virtual cables
pub mod console; // the serial console of a VM
pub mod counter; // a disk whose boot sector counts on the serial console
pub mod download; // a published release, and a computer with only its static tool
pub mod failover; // failures of nodes, and the recovery of their VMs
pub mod floating; // watches a floating address
pub mod installed; // inspects an installed disk from outside
pub mod journal; // a disk whose boot sector writes to it, and the check of these writes
pub mod laid; // creates an installed disk without booting a VM
pub mod loops; // loop devices
pub mod machine; // a VM in QEMU
pub mod medium; // corrupts a boot medium
pub mod netboot; // nodes that boot from the network
pub mod node; // a node that boots the image with a bundle
pub mod oidc; // an identity provider
pub mod operator; // keys and releases
pub mod pair; // two clusters whose gateways are connected
pub mod program; // a program that runs during a test
pub mod qmp; // QEMU's control socket
pub mod receivers; // servers for mail, webhooks, traps and syslog
pub mod release; // a small release
pub mod routine; // `trilith upgrade --build` for a cluster in a network namespace
pub mod scenarios; // the results of scenarios that share a boot
pub mod server; // a web server with releases
mod simulator; // a server of this host on the lab's upstream network
pub mod slim; // builds of other versions, derived from the image
pub mod targets; // servers for S3 and NFS
pub mod trip; // upgrades a node and measures the cost
pub mod uki; // takes UKIs apart and rebuilds them
#[cfg(test)]
mod units; // rules for the systemd units of the image
pub mod upgrade; // upgrade requests to one node, and their results
pub mod workers; // watches the processes of `trilith-backup`

pub use trilith_lab::{artifact, clients, command, firmware, lab, network, quorums, rehearsal};
