//! Installation of a node on a disk, its mirror, and its boot entries.

pub mod boot_entries; // the node's boot entries in the firmware
pub mod encryption; // observes a /var that is being encrypted
pub mod install; // the installation
pub mod mirror; // the second system disk
