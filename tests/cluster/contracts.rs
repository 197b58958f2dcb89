//! Runs the contract tests of the simulator against the real services.

mod ceph; // volumes and the blocklist
mod libvirt; // the life of a VM
mod zookeeper; // versions, transactions, sessions, watches and access lists
