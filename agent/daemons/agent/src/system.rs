//! The adapters: the only code that reads or changes the host. Adapters make no decisions.

mod admin_socket; // commands to a Ceph daemon over its admin socket
pub(crate) mod bundle; // the places of the node bundle
pub(crate) mod capacity; // memory and processors of the host
pub(crate) mod ceph; // the monitor's store and the permissions to start
mod credentials; // encrypts files by systemd-creds
pub(crate) mod exec; // runs programs
pub(crate) mod files; // reads, writes and watches files
pub(crate) mod firmware; // serial number and other data from SMBIOS
pub(crate) mod frr; // the routing sessions, through vtysh
pub(crate) mod keys; // the keys in Ceph's monitors
pub(crate) mod libvirt; // libvirt's daemon, and KVM
pub(crate) mod memory; // the agent's state on the disk
pub(crate) mod netlink; // network links, addresses, routes and kernel parameters
pub(crate) mod osds; // disks, and requests for OSDs on them
pub(crate) mod patroni; // Patroni, through its REST API
pub(crate) mod pending; // the pending bundles of other nodes
pub(crate) mod pools; // the state of the Ceph cluster, and its pools
mod rados; // commands to Ceph's monitors
pub(crate) mod reach; // which other machines answer on the core networks
pub(crate) mod releases; // the files of releases that operators have sent
mod restart_lock; // the files of the restart lock
pub(crate) mod selftest; // hardware and disks, for `trilith cluster test`
pub(crate) mod support; // the parts of a support bundle
pub(crate) mod systemd; // units over D-Bus, and the files that they read
pub(crate) mod var; // free space in `/var`
pub(crate) mod vms; // the VMs that the controller has ordered
pub(crate) mod zookeeper; // ZooKeeper's data directory and server
