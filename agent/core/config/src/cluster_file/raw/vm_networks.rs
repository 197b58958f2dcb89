//! The section `vm_networks` as a person writes it.

use schemars::JsonSchema;
use serde::Deserialize;
use trilith_types::names::{IfName, NetName, Span};

use super::schemas::YesOrNo;
use super::{List, Prefix};
use crate::cluster_file::given::{Given, Table};

/// Links, numbers and addresses for the networks of VMs.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "VmNetworks")]
pub(in crate::cluster_file) struct RawVmNetworks {
    /// Links that carry bridged networks, by name. Default: none.
    pub(in crate::cluster_file) trunks: Given<Table<NetName, RawTrunk>>,
    /// VXLAN network identifiers for managed networks, up to 16777215. Managed networks need IPv4 on `cluster`. Default:
    /// 10000-19999.
    pub(in crate::cluster_file) vnis: Given<Span>,
    /// Prefixes for routed networks and public addresses. The coordinators announce them to the routers in `frr.peers`.
    /// Any other router needs a static route to the floating address of `upstream`. Default: none.
    pub(in crate::cluster_file) routed: List<Prefix>,
    /// Whether networks can use NAT, which gives a VM's connections the upstream address of its node. Default: true.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) nat: Given<bool>,
}

/// A link that carries bridged networks.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Trunk", extend("required" = ["link"]))]
pub(in crate::cluster_file) struct RawTrunk {
    /// Name of the link. Every node that runs VMs must have it.
    pub(in crate::cluster_file) link: Given<IfName>,
    /// VLAN IDs that networks can use. Without any, the link must be a bridge without a core network, and carries one
    /// network without a tag. Default: none.
    pub(in crate::cluster_file) vlans: List<Span>,
    /// Number of virtual functions (SR-IOV) that each node creates for VMs, up to 256. The link must be a NIC, and the trunk
    /// needs VLANs. Default: 0.
    pub(in crate::cluster_file) virtual_functions: Given<u16>,
}
