//! Core networks as a person writes them.

use schemars::JsonSchema;
use serde::Deserialize;
use trilith_types::names::{IfName, LabelValue, Mtu};

use super::schemas::{Number, YesOrNo};
use super::{AddressV4, AddressV6, List, SubnetV4, SubnetV6};
use crate::cluster_file::NetworkName;
use crate::cluster_file::given::{Given, Table};

/// The three core networks. Each of them can be the same network as another one.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Networks", extend("required" = ["upstream", "cluster", "storage"]))]
pub(in crate::cluster_file) struct RawNetworks {
    /// Network for users and the internet. It has the default route.
    pub(in crate::cluster_file) upstream: Given<RawNetwork>,
    /// Network between the nodes, for coordination and live migration of VMs.
    pub(in crate::cluster_file) cluster: Given<RawNetwork>,
    /// Network for Ceph.
    pub(in crate::cluster_file) storage: Given<RawNetwork>,
}

impl RawNetworks {
    /// The network of this name.
    pub(in crate::cluster_file) fn get(&self, name: NetworkName) -> &Given<RawNetwork> {
        match name {
            NetworkName::Upstream => &self.upstream,
            NetworkName::Cluster => &self.cluster,
            NetworkName::Storage => &self.storage,
        }
    }
}

/// A core network: either `same_as` alone, or a link or ring with at least one subnet.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Network")]
pub(in crate::cluster_file) struct RawNetwork {
    /// Use another core network for this one too. No other key is allowed next to it.
    pub(in crate::cluster_file) same_as: Given<NetworkName>,
    /// Name of the link that carries the network. Required unless `same_as` or `ring` is given.
    pub(in crate::cluster_file) link: Given<IfName>,
    /// Names of the NIC links whose cables lead directly to other nodes, instead of `link`. The nodes route the network
    /// among themselves. Not for `upstream`. Default: none.
    pub(in crate::cluster_file) ring: List<IfName>,
    /// Largest packet in bytes, at most the MTU of the link. Default: the MTU of the link.
    pub(in crate::cluster_file) mtu: Given<Mtu>,
    /// IPv4 addresses of the network. Default: none.
    pub(in crate::cluster_file) ipv4: Given<RawFamily<SubnetV4, AddressV4>>,
    /// IPv6 addresses of the network. Default: none.
    pub(in crate::cluster_file) ipv6: Given<RawFamily<SubnetV6, AddressV6>>,
}

/// Addresses of one family. A node gets the subnet address plus its ID.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, bound = "S: Deserialize<'de>, A: Deserialize<'de>")]
#[schemars(rename = "Addresses_{S}")]
pub(in crate::cluster_file) struct RawFamily<S, A> {
    /// Subnet: network address and prefix length. Required unless each node has the subnet of its rack, or its own.
    pub(in crate::cluster_file) subnet: Given<S>,
    /// Address of the router: for the default route on `upstream`, and to the other subnets of the network. Default: none.
    pub(in crate::cluster_file) gateway: Given<A>,
    /// Address that the primary coordinator holds, and that no node has as its own. Default: none.
    pub(in crate::cluster_file) floating: Given<A>,
    /// `true` if the router is on the link although its address is outside of the subnet. Default: false.
    #[schemars(with = "YesOrNo")]
    pub(in crate::cluster_file) on_link: Given<bool>,
    /// Number that is added to each node ID: with 30, node 1 has the host number 31. Default: 0.
    #[schemars(with = "Number")]
    pub(in crate::cluster_file) offset: Given<u32>,
    /// Static routes. Default: none.
    pub(in crate::cluster_file) routes: List<RawRoute<S, A>>,
    /// A routed subnet for each rack, by the label `rack` of the nodes. Default: none.
    pub(in crate::cluster_file) racks: Given<Table<LabelValue, RawRack<S, A>>>,
}

impl<S, A> Default for RawFamily<S, A> {
    fn default() -> Self {
        Self {
            subnet: Given::Absent,
            gateway: Given::Absent,
            floating: Given::Absent,
            on_link: Given::Absent,
            offset: Given::Absent,
            routes: Given::Absent,
            racks: Given::Absent,
        }
    }
}

/// A static route.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, bound = "S: Deserialize<'de>, A: Deserialize<'de>")]
#[schemars(rename = "Route_{S}", extend("required" = ["to"]))]
pub(in crate::cluster_file) struct RawRoute<S, A> {
    /// Destination: network address and prefix length.
    pub(in crate::cluster_file) to: Given<S>,
    /// Address of the router. If it is in the subnet of a rack, only that rack has the route. Default: the gateway of the node's subnet.
    pub(in crate::cluster_file) via: Given<A>,
}

impl<S, A> Default for RawRoute<S, A> {
    fn default() -> Self {
        Self { to: Given::Absent, via: Given::Absent }
    }
}

/// The subnet of the nodes in one rack.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, bound = "S: Deserialize<'de>, A: Deserialize<'de>")]
#[schemars(rename = "Rack_{S}", extend("required" = ["subnet"]))]
pub(in crate::cluster_file) struct RawRack<S, A> {
    /// Subnet: network address and prefix length.
    pub(in crate::cluster_file) subnet: Given<S>,
    /// Address of the rack's router. Required if the network has other subnets.
    pub(in crate::cluster_file) gateway: Given<A>,
}

impl<S, A> Default for RawRack<S, A> {
    fn default() -> Self {
        Self { subnet: Given::Absent, gateway: Given::Absent }
    }
}
