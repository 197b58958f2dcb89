//! The section `pvc` of the cluster file: who may use PVC's API, and PVC's names for networks and pools.

use std::collections::BTreeMap;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::names::NetName;

/// The port of PVC's API, HTTPS, on the upstream network of coordinators.
pub const PORT: u16 = 7370;
/// The highest number of a network in PVC, which is a VXLAN network identifier (RFC 7348).
pub const LAST_VNI: u32 = (1 << 24) - 1;

/// The settings for clients and VMs of PVC.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Pvc {
    /// The prefixes from which PVC's API can be reached; empty: it is off.
    pub clients: Vec<IpNet>,
    /// PVC's number for each network.
    pub networks: BTreeMap<NetName, u32>,
    /// PVC's names for each pool.
    pub pools: BTreeMap<NetName, Vec<String>>,
}
