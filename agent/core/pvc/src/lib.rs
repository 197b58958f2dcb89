//! Translates between PVC (Parallel Virtual Cluster) and Trilith, for `trilith-api` and `trilith pvc`. Nothing here does I/O.
//!
//! A definition from PVC is parsed into typed values. None of its text reaches libvirt.

pub mod acl; // parses PVC's rules for nftables
pub mod backup; // the description of a backup folder
pub mod domain; // parses a definition in libvirt's XML
pub mod imports; // VMs whose disks are arriving
pub mod labels; // tags and other state of PVC as labels
pub mod names; // names and numbers of VMs, networks, pools and volumes
pub mod objects; // named objects that exist only for its clients
pub mod sent; // a VM as PVC sends and saves it
pub mod shown; // a VM as PVC's clients expect it
#[cfg(test)]
mod stored; // tests of the stored records
#[cfg(test)]
mod tests;
#[cfg(test)]
mod transactions; // tests of the changes of records
