//! The entries that `trilith cluster replace-node` adds to node bundles.
//!
//! A running VM cannot get another key for Ceph, and a Ceph user has only one key. So each replacement creates a new user
//! for VMs, `client.vms-1` and so on. Its number is the *generation* of all of Ceph's keys.

use std::collections::BTreeSet;

use trilith_types::names::NodeId;

use super::services::Entry;
use super::{Ceph, NodeSecrets, Secret};

/// The beginning of the names of Ceph's users for VMs.
pub const VM_ENTITIES: &str = "client.vms-";

impl Ceph {
    /// How often the keys have been replaced in the running cluster.
    pub fn generation(&self) -> u32 {
        let numbers = self.keys.keys().filter_map(|it| it.strip_prefix(VM_ENTITIES)?.parse().ok());
        numbers.max().unwrap_or(0)
    }
}

impl NodeSecrets {
    /// The nodes whose servers are being replaced. They do not return, and their keys may be in other hands.
    pub fn lost(&self) -> BTreeSet<NodeId> {
        let words = self.further(Entry::Lost).into_iter().flat_map(|it| it.reveal().split(' '));
        words.filter_map(|id| NodeId::try_from(id.parse::<u16>().ok()?).ok()).collect()
    }

    /// The Ceph entity with which VMs start, such as `client.vms-1`; `None`: it is `client.libvirt`.
    pub fn vm_entity(&self) -> Option<&str> {
        self.further(Entry::VmEntity).map(Secret::reveal)
    }
}
