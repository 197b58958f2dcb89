//! The networks of VMs on one node: pure functions from the records and the kernel's state to steps, rules and the data
//! of the responder. `trilith-network` carries them out.
//!
//! A managed network is a bridge with a VXLAN link in the VRF of its tenant. FRR finds these links in the kernel, and
//! announces their entries by EVPN. A node has all networks of a tenant while it has one of its VMs, so the sender's node
//! routes a packet, and the tunnel takes it straight to the receiver's node.
//!
//! No record says where a port is. It is *active* on the node that has its static forwarding entry. An interface that
//! appears for an incoming migration *waits* until its first frame, which QEMU sends when the VM continues.
//!
//! An unfiltered port has a VLAN link on its interface for each tagged VLAN, which is a port of that VLAN's bridge.

mod acl; // the ACLs of networks at their ports
pub mod announcements; // verifies that FRR announces the active ports
pub mod answers; // the data from which the responder answers VMs
mod filter; // rules at the ports: against forgery, and for security groups
pub mod functions; // virtual functions of network cards (SR-IOV)
pub mod guard; // rules that protect the nodes from VMs
pub mod kernel; // links, routes and entries, and the steps that change them
mod layout; // the desired state of the kernel
pub mod names; // names of links, and numbers of tables and marks
pub mod notices; // redirects the other nodes when a VM arrives
mod rates; // rate limits of ports
mod router; // rules for routed packets: exits and public addresses
pub mod ruleset; // tables of nftables, and the commands that change them
mod scope; // the tenants, networks and ports on this node
mod services; // the data for the responder and for health checks
pub mod settings; // the part of the cluster file that these networks need
mod shortcuts; // short ways through the rules at the ports
#[cfg(test)]
mod tests;

pub use scope::{Arrival, Scope};
pub use services::Check;
