//! The section `pvc` as a person writes it.

use schemars::JsonSchema;
use serde::Deserialize;
use trilith_types::names::NetName;

use super::{List, Prefix};
use crate::cluster_file::given::{Given, Table};

/// PVC's API, and PVC's names for networks and pools.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Pvc")]
pub(in crate::cluster_file) struct RawPvc {
    /// Prefixes from which clients and PVC clusters can reach PVC's API, on port 7370 of the coordinators. Default: none,
    /// this API is off.
    pub(in crate::cluster_file) clients: List<Prefix>,
    /// The number (VNI) that PVC has for each network of VMs, or for `upstream`. Default: the VLAN ID of a bridged network.
    pub(in crate::cluster_file) networks: Given<Table<NetName, u32>>,
    /// The names that PVC has for each pool. Default: `vms` for the pool `machines`.
    pub(in crate::cluster_file) pools: Given<Table<NetName, Vec<Given<String>>>>,
}
