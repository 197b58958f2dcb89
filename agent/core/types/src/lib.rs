//! Types that all other modules of this crate use.

pub mod answers; // size limit for answers of services and agents
pub mod architecture; // amd64 and arm64
pub mod backoff; // pauses between tries that grow
pub mod backups; // targets and schedules of backups
pub mod dns; // records of DNS, and updates of them
pub mod machine_marks; // which properties of a machine distinguish it from all others
pub mod microsoft; // Microsoft's certificates for Secure Boot
pub mod names; // small validated values: `NodeId`, `IfName`, `VlanId`, `Mtu`, …
pub mod networks; // the records of the networks of VMs
pub mod patch; // JSON merge patches
pub mod problem; // why a part of the node differs from its desired state
pub mod pvc; // settings for clients and VMs of PVC
pub mod status; // status of a node, the source of all that is displayed
pub mod subject; // the trait of one thing that the agent keeps right
pub mod utc; // times in UTC as texts
pub mod version; // versions of releases and packages, and their order
pub mod vms; // a VM as people describe it, and as a node runs it
pub mod yaml; // the one place that names the library for YAML
