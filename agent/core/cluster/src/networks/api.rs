//! Requests and answers of the API for networks.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use trilith_types::names::{DomainName, LabelValue, MacAddr, NetName, NodeName, VmName};
use trilith_types::networks::acl::AclRule;
use trilith_types::networks::rules::Rule;
use trilith_types::networks::{Exit, Group, Network, Public, Reservation, Service, Subnet, Tenant};
use utoipa::ToSchema;

/// A request for a network. It is bridged if it has a trunk, and else managed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct NewNetwork {
    /// Its tenant; without one, it is `default`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub tenant: Option<NetName>,
    /// Its subnets, at most one of each family. In a managed network, the gateway is by default the first address.
    pub subnets: Vec<Subnet>,
    /// The way out of a managed network; by default NAT, if the cluster permits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit: Option<Exit>,
    /// The trunk of a bridged network.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub trunk: Option<NetName>,
    /// The VLAN ID of a bridged network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vlan: Option<u16>,
    /// The DNS servers of a bridged network.
    #[schema(value_type = Vec<String>)]
    pub dns: Vec<IpAddr>,
    /// The DNS domain of a managed network, beside `NETWORK.internal`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub domain: Option<DomainName>,
    /// The name of the file for `trilith vm apply` that manages it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub file: Option<LabelValue>,
}

/// A change of a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangeNetwork {
    /// The new way out of a managed network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit: Option<Exit>,
    /// Its new DNS domain. `NETWORK.internal` removes the one that it was given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub domain: Option<DomainName>,
    /// All of its reserved addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserved: Option<Vec<Reservation>>,
    /// All rules of its ACL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acl: Option<Vec<AclRule>>,
}

/// A request to add a rule to the ACL of a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NewAclRule {
    /// The rule.
    pub rule: AclRule,
    /// The rule before which it is inserted; without one, it is the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub before: Option<NetName>,
}

/// A request to create a security group or to replace its rules. A rule is written `PROTOCOL[:PORTS][@PEER]`, such as
/// `any`, `icmp`, `tcp:22@10.0.0.0/8` or `udp:5000-5010@GROUP`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct GroupRules {
    /// The tenant of a new group; without one, it is `default`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub tenant: Option<NetName>,
    /// The connections that others may open to its members.
    #[schema(value_type = Vec<String>)]
    pub inbound: Vec<Rule>,
    /// The connections that its members may open.
    #[schema(value_type = Vec<String>)]
    pub outbound: Vec<Rule>,
    /// The name of the file for `trilith vm apply` that manages it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub file: Option<LabelValue>,
}

/// A request for a public address. It has either `vm` or `group`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct NewPublic {
    /// The address; without one, it is the first free one of the routed prefixes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub address: Option<IpAddr>,
    /// The port that is forwarded; without one, the VM gets the whole address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<Service>,
    /// The VM. The address leads to its first card in a managed network with this address family.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub vm: Option<VmName>,
    /// The security group over whose healthy members the connections are spread.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub group: Option<NetName>,
}

/// A network with its present state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NetworkView {
    /// Its record.
    #[serde(flatten)]
    pub network: Network,
    /// Its MTU in bytes; missing if the cluster file no longer provides its trunk or its tunnels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u32>,
    /// The number of its ports.
    pub ports: usize,
}

/// A port with the state of its VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PortView {
    /// The VM.
    #[schema(value_type = String)]
    pub vm: VmName,
    /// The number of the card in the VM, from 0.
    pub card: usize,
    /// The Ethernet address of the card.
    #[schema(value_type = String)]
    pub mac: MacAddr,
    /// The network.
    #[schema(value_type = String)]
    pub network: NetName,
    /// Its addresses.
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<IpAddr>,
    /// Its security groups; empty: all connections pass.
    #[schema(value_type = Vec<String>)]
    pub groups: BTreeSet<NetName>,
    /// The node on which the VM runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub node: Option<NodeName>,
}

/// A public address with its VMs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PublicView {
    /// Its record.
    #[serde(flatten)]
    pub public: Public,
    /// The VMs that get its connections now.
    #[schema(value_type = Vec<String>)]
    pub vms: Vec<VmName>,
}

/// All networks, sorted by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NetworkList {
    /// The networks.
    pub networks: Vec<NetworkView>,
    /// What nodes could not set up, each with the name of the node.
    pub problems: Vec<String>,
    /// The zones of the site's DNS that may have records of VMs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub published_zones: Vec<String>,
}

/// All ports, sorted by VM and card.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PortList {
    /// The ports.
    pub ports: Vec<PortView>,
}

/// All tenants, sorted by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TenantList {
    /// The tenants.
    pub tenants: Vec<Tenant>,
}

/// All security groups, sorted by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupList {
    /// The groups.
    pub groups: Vec<Group>,
}

/// All public addresses, sorted by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PublicList {
    /// The public addresses.
    pub publics: Vec<PublicView>,
}

/// The way of the first packet of a connection, according to the records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Way {
    /// The steps, in their order.
    pub steps: Vec<String>,
    /// The largest packet in bytes that the networks of VMs on this way carry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u32>,
    /// Where and why the packet is dropped after the last step; missing if it arrives.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dropped: Option<String>,
}
