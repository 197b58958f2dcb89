//! Files of disks between clients and Ceph. The data goes directly to Ceph and back, because a node has no room for it.

pub(crate) mod digest; // the SHA-256 of a disk with holes
pub(crate) mod download; // a volume as the body of an answer
pub(crate) mod moment; // a disk at a snapshot
pub(crate) mod patient; // bodies that are read to their end
pub(crate) mod sparse; // uploads without holes, which can continue
pub(crate) mod upload; // the body of a request as a volume
