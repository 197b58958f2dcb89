//! Runs the contract tests of the simulator against the real services.

mod ceph; // volumes and the blocklist
mod zookeeper; // versions, transactions, sessions, watches and access lists
