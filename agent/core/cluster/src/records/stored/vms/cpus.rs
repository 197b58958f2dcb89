//! The CPU features that all nodes have.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_types::status::hosting::Hosting;
use trilith_types::vms::features::Features;

use super::NodeVms;

/// The CPU features that VMs get.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Common {
    /// The features for each vendor. No VM moves between vendors while it runs.
    pub vendors: BTreeMap<String, Features>,
}

impl Common {
    /// The features that all of these nodes have.
    pub(crate) fn of<'a>(nodes: impl Iterator<Item = &'a NodeVms>) -> Self {
        let mut vendors: BTreeMap<String, Features> = BTreeMap::new();
        for NodeVms { features, .. } in nodes {
            let Some(vendor) = features.vendor() else { continue };
            let shared = vendors.entry(vendor.to_owned()).or_insert_with(|| features.clone());
            *shared = shared.without(&shared.without(features));
        }
        Self { vendors }
    }

    fn for_node(&self, own: &Features) -> Option<&Features> {
        self.vendors.get(own.vendor()?)
    }

    /// The features of a node that its VMs do not get; `None`: none are stored for its vendor.
    pub fn hidden(&self, own: &Features) -> Option<Features> {
        self.for_node(own).map(|common| own.without(common))
    }

    /// Completes the report of a node, and returns the features that it offers: none, if they are those of an emulator that
    /// may run no VM. `has_older`: whether any node runs a release without `vms.emulation`. Such a node refuses a cluster
    /// file with that key, so emulation is allowed until the end of the rollout.
    pub fn assess(&self, hosting: &mut Hosting, has_older: impl FnOnce() -> bool) -> Features {
        hosting.without_kvm.take_if(|_| has_older());
        let is_offered = hosting.without_kvm.is_none();
        let offered = if is_offered { hosting.features.clone() } else { Features::default() };
        hosting.missing_features = self.missing(&offered);
        offered
    }

    pub(crate) fn missing(&self, own: &Features) -> Features {
        self.for_node(own).map_or_default(|common| common.without(own))
    }
}
