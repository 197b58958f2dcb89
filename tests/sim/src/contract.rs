//! Contract tests: each is one function over the interface of a client, which a model and its real service both pass.

pub mod ceph; // volumes and the blocklist
pub mod libvirt; // the life of a VM
pub mod nftables; // the sets with which the kernel ends a lease
pub mod zookeeper; // versions, transactions, sessions, watches and access lists
