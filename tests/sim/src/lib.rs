//! The simulator: the real loops of keeper, controller and API for a whole cluster, on one thread with virtual time.
//!
//! Only outside services are models. A seed decides every random choice, so it repeats a run exactly.

pub mod api; // the real API on each node, and requests to it
pub mod backups; // the program that copies disks, and its targets
pub mod ceph; // monitors, OSDs, volumes, watches and the blocklist
mod checks; // the promises of the product, on the true state
pub mod cluster; // cluster files, secrets, and the start of a cluster
pub mod contract; // tests that a model and its real service both pass
mod faults; // begins and ends the faults of a plan
pub mod keeper; // the real keeper on each node, with nftables, the freezer and the clock
pub mod node; // the real controller on each node, with agent, libvirt, drain and updater
mod operator; // sends the actions of a plan to the API
pub mod plan; // a run as data: its generation from a seed, and its shrinking
pub mod power; // management controllers, and Patroni
pub mod run; // runs a plan under all checks
mod settle; // the quiet end of a run
mod truth; // the true state of the cluster
pub mod week; // days of normal work
pub mod world; // servers, processes, the network, time and randomness
pub mod zookeeper; // the ensemble and its sessions
