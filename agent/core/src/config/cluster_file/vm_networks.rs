//! The links, numbers and addresses that the networks of VMs may use.

use std::collections::BTreeMap;

use ipnet::IpNet;
use serde::Serialize;

use crate::types::names::{IfName, NetName, Span};

/// The section `vm_networks`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct VmNetworks {
    /// The trunks for bridged networks, by name.
    pub trunks: BTreeMap<NetName, Trunk>,
    /// The VXLAN network identifiers (VNIs) of managed networks.
    pub vnis: Span,
    /// The prefixes that the upstream routers send to the cluster.
    pub routed: Vec<IpNet>,
    /// Whether VMs may use the upstream address of their node.
    pub nat: bool,
}

impl VmNetworks {
    /// The values for keys that the cluster file does not have.
    pub const DEFAULT: Self = Self {
        trunks: BTreeMap::new(),
        vnis: Span::new(10_000, 19_999),
        routed: Vec::new(),
        nat: true,
    };
}

/// A link that carries bridged networks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Trunk {
    /// The link, which every node with VMs has.
    pub link: IfName,
    /// The VLANs that networks may use. Empty: the link is a bridge, and carries one network without a tag.
    pub vlans: Vec<Span>,
}
