//! The types that are stored in the records. The modules with their rules export them.

pub(crate) mod access; // people, tokens and operators
pub(crate) mod backups; // backups
pub(crate) mod certificate; // the certificate of the API
pub(crate) mod fencing; // fences
pub(crate) mod networks; // published names
pub(crate) mod replicas; // replicas and peers
pub(crate) mod shutdown; // shutdowns and UPSes
pub(crate) mod upstream; // the upstream network
pub(crate) mod vms; // VMs, images and volumes
