//! The links, numbers and addresses that the cluster file provides for the networks of VMs.

use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::Named;
use super::functions::Counts;
use crate::names::Span;
use crate::vms::is_default;

/// The part of the cluster file that is the same for the networks of VMs on all nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Site {
    /// The trunks.
    pub trunks: Named<SiteTrunk>,
    /// The tunnels between the nodes; `None`: the cluster network has no IPv4, so there are no managed networks.
    pub overlay: Option<Overlay>,
    /// The prefixes that the upstream routers send to the cluster.
    pub routed: Vec<IpNet>,
    /// Whether networks may use NAT.
    pub nat: bool,
    /// The gateways of the upstream network, at most one of each family.
    pub gateways: Vec<IpAddr>,
    /// The subnets of the core networks.
    pub core: Vec<IpNet>,
    /// The addresses that no VM may reach through a node: all core subnets but those of the upstream network, and the nodes,
    /// floating addresses, management controllers and PDUs. They do not overlap.
    pub closed: Vec<IpNet>,
    /// The NFS servers with backups; all addresses if one has a name. They trust the address of a node, so no VM may use them
    /// with that address, and no confined VM with its own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nfs: Vec<IpNet>,
}

/// A trunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SiteTrunk {
    /// The VLANs that networks may use; empty: it carries one network without a tag.
    pub vlans: Vec<Span>,
    /// The smallest MTU of its link on any node, in bytes.
    pub mtu: u32,
    /// The number of virtual functions of its card on each node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub functions: u16,
}

/// The tunnels between the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Overlay {
    /// The VXLAN network identifiers.
    pub vnis: Span,
    /// The MTU of managed networks in bytes.
    pub mtu: u32,
}

impl Site {
    /// The virtual functions of each node that runs VMs, for the trunks that have any.
    pub fn functions(&self) -> Counts {
        let trunks = self.trunks.iter().filter(|(_, trunk)| trunk.functions > 0);
        trunks.map(|(name, trunk)| (name.clone(), trunk.functions.into())).collect()
    }

    /// Whether the upstream network has a gateway in the family of this address.
    pub fn has_gateway(&self, like: IpAddr) -> bool {
        self.gateways.iter().any(|gateway| gateway.is_ipv4() == like.is_ipv4())
    }
}
