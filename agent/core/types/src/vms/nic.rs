//! A network card of a VM.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::hardware::{CardModel, Sriov, Unfiltered};
use super::is_default;
use crate::names::{MacAddr, NetName};

/// A network card of a VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Nic {
    /// The name of a network of VMs; or `upstream`, where the VM is a neighbour of the nodes, and nothing filters it.
    pub network: String,
    /// Its security groups; empty: all connections pass.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub groups: BTreeSet<NetName>,
    /// The addresses that it must get, at most one of each family. In other subnets it gets the lowest free one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<IpAddr>,
    /// How it gets a virtual function of the trunk of its network; missing: it is a port of a bridge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sriov: Option<Sriov>,
    /// Its Ethernet address, which must be unicast; missing: it follows from the ID of the VM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub mac: Option<MacAddr>,
    /// Its model.
    #[serde(default, skip_serializing_if = "is_default")]
    pub model: CardModel,
    /// Makes it the port of a router. Only admins may give one, and only in a bridged network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfiltered: Option<Unfiltered>,
    /// Whether its cable is unplugged.
    #[serde(default, skip_serializing_if = "is_default")]
    pub down: bool,
    /// The most bytes per second in each direction, in a network of VMs; 0: no limit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rate: u64,
    /// Whether it gets no connections from the load balancers of its groups. A copy of a VM begins so.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_balancer: bool,
}

impl Nic {
    /// A card in a network, without groups and without given addresses.
    pub fn new(network: impl Into<String>) -> Self {
        Self {
            network: network.into(),
            groups: BTreeSet::new(),
            addresses: Vec::new(),
            sriov: None,
            mac: None,
            model: CardModel::default(),
            unfiltered: None,
            down: false,
            rate: 0,
            no_balancer: false,
        }
    }
}

/// The first byte of the Ethernet addresses that follow from the ID of a VM. Releases before format 12 know no others.
pub const CARD_PREFIX: u8 = 0x52;

/// The name by which a card is connected to the upstream network of the nodes.
pub const UPSTREAM: &str = "upstream";
