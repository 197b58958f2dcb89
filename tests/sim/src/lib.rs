//! The simulator: the real loops of keeper, controller and API for a whole cluster, on one thread with virtual time.
//!
//! Only outside services are models. A seed decides every random choice, so it repeats a run exactly.

pub mod api; // the real API on each node, and requests to it
pub mod backups; // the program that copies disks, and its targets
pub mod ceph; // monitors, OSDs, volumes, watches and the blocklist
pub mod cluster; // cluster files, secrets, and the start of a cluster
pub mod contract; // tests that a model and its real service both pass
pub mod keeper; // the real keeper on each node, with nftables, the freezer and the clock
pub mod node; // the real controller on each node, with agent, libvirt, drain and updater
pub mod power; // management controllers, and Patroni
pub mod world; // servers, processes, the network, time and randomness
pub mod zookeeper; // the ensemble and its sessions
