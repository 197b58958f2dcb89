//! Decisions about the cluster as a whole. Each node computes them by itself from the state that all share.

pub mod access; // who may do what in the API
pub mod alerts; // problems that last, and the messages about them
pub mod apply; // a changed cluster file comes to running nodes
pub mod backups; // backups of VMs and of the cluster's state
pub mod certificate; // the certificate for the name of the API
pub mod fencing; // shuts a failed node out, so that its VMs can start elsewhere
pub mod history; // past events, logs and graphs
pub mod keepers; // the keepers of the coordinators as a quorum
pub mod networks; // networks of VMs, their ports and their security groups
pub mod overview; // the whole cluster on one screen, from the answers of all nodes
pub mod problems; // problems that need a person
pub mod records; // the state of the cluster in ZooKeeper
pub mod replicas; // replication of VMs to a peer cluster
pub mod rollout; // a release going over the whole cluster, one node at a time
pub mod selftest; // the checks of `trilith cluster test`
pub mod shares; // storage for other hosts, by iSCSI and NFS
pub mod shutdown; // the orderly end of a node, or of all
pub mod upstream; // nodes that have lost only the upstream network
pub mod usage; // the space of each VM, and leftovers without a record
pub mod vms; // VMs as objects of the cluster
