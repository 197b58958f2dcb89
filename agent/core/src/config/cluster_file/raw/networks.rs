//! Core networks as a person writes them.

use schemars::JsonSchema;
use serde::Deserialize;

use super::{AddressV4, AddressV6, SubnetV4, SubnetV6};
use crate::config::cluster_file::NetworkName;
use crate::config::cluster_file::given::Given;
use crate::types::names::{IfName, Mtu};

/// The three core networks. Each of them can be the same network as another one.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Networks", extend("required" = ["upstream", "cluster", "storage"]))]
pub(in crate::config::cluster_file) struct RawNetworks {
    /// Network for users and the internet. It alone has a gateway.
    pub(in crate::config::cluster_file) upstream: Given<RawNetwork>,
    /// Network between the nodes, for coordination and live migration of VMs.
    pub(in crate::config::cluster_file) cluster: Given<RawNetwork>,
    /// Network for Ceph.
    pub(in crate::config::cluster_file) storage: Given<RawNetwork>,
}

impl RawNetworks {
    /// The network of this name.
    pub(in crate::config::cluster_file) fn get(&self, name: NetworkName) -> &Given<RawNetwork> {
        match name {
            NetworkName::Upstream => &self.upstream,
            NetworkName::Cluster => &self.cluster,
            NetworkName::Storage => &self.storage,
        }
    }
}

/// A core network: either `same_as` alone, or a link with at least one subnet.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Network")]
pub(in crate::config::cluster_file) struct RawNetwork {
    /// Use another core network for this one too. No other key is allowed next to it.
    pub(in crate::config::cluster_file) same_as: Given<NetworkName>,
    /// Name of the link that carries the network. Required unless `same_as` is given.
    pub(in crate::config::cluster_file) link: Given<IfName>,
    /// Largest packet in bytes, at most the MTU of the link. Default: the MTU of the link.
    pub(in crate::config::cluster_file) mtu: Given<Mtu>,
    /// IPv4 addresses of the network. Default: none.
    pub(in crate::config::cluster_file) ipv4: Given<RawFamily<SubnetV4, AddressV4>>,
    /// IPv6 addresses of the network. Default: none.
    pub(in crate::config::cluster_file) ipv6: Given<RawFamily<SubnetV6, AddressV6>>,
}

/// Addresses of one family. A node gets the subnet address plus its ID.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, bound = "S: Deserialize<'de>, A: Deserialize<'de>")]
#[schemars(rename = "Addresses_{S}", extend("required" = ["subnet"]))]
pub(in crate::config::cluster_file) struct RawFamily<S, A> {
    /// Subnet: network address and prefix length.
    pub(in crate::config::cluster_file) subnet: Given<S>,
    /// Address of the router for the default route. Only for `upstream`. Default: none.
    pub(in crate::config::cluster_file) gateway: Given<A>,
    /// Address that the primary coordinator holds, and that no node has as its own. Default: none.
    pub(in crate::config::cluster_file) floating: Given<A>,
}

impl<S, A> Default for RawFamily<S, A> {
    fn default() -> Self {
        Self { subnet: Given::Absent, gateway: Given::Absent, floating: Given::Absent }
    }
}
