//! The OS on one machine: boot, installation, slots, upgrades and health check.

pub mod boot; // the disk that a machine was booted from
pub mod disks; // disks, and the one that a rule of the cluster file selects
pub mod efi; // boot entries and signature databases of the firmware
pub mod health_check; // whether a new release is kept after its first boot
pub mod install; // installation from a medium onto a disk
pub mod mirror; // a second system disk
pub mod netboot; // protocol between a netboot server and its nodes
pub mod packages; // changes between the packages of two releases
pub mod release; // manifest of a release, and its downloads
pub mod slots; // partitions of an installed disk
pub mod update; // upgrade of one node to another release
pub mod var_disk; // /var of a node that is not installed
pub mod var_encryption; // the steps that encrypt an existing /var
pub mod versions; // the major versions of Ceph and Postgres that a node runs
