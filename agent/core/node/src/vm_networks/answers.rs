//! The data from which `trilith-responder` answers the VMs of its node. There are no leases: each answer follows from this
//! data and the request.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use trilith_types::names::{MacAddr, SshKey, VmId, VmName};

/// The file with the [`Answers`] in JSON. `trilith-network` replaces it by renaming.
pub const FILE: &str = "/run/trilith-network/answers.json";
/// The socket of `trilith-api user-data`. It reads a line with the ID of a VM, and writes the user data in JSON: a text, or
/// null. After a failure it writes nothing.
pub const USER_DATA_SOCKET: &str = "/run/trilith-user-data.sock";
/// The address of the metadata service. Each VRF has it.
pub const METADATA: Ipv4Addr = Ipv4Addr::new(169, 254, 169, 254);
/// The DNS domain of all VMs, which is reserved for private use. A VM has the name `VM.NETWORK.internal`.
pub const DOMAIN: &str = "internal";

/// All data of the responder.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answers {
    /// The DNS servers to which other questions are forwarded, the preferred one first.
    pub resolvers: Vec<SocketAddr>,
    /// The tenants that have a VM on this node, by the name of their VRF.
    pub tenants: BTreeMap<String, Tenant>,
    /// The ports on this node that have addresses, by the name of their interface.
    pub ports: BTreeMap<String, Port>,
}

/// A tenant with managed networks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenant {
    /// The index of its VRF in the kernel. It changes if the VRF is created again.
    pub index: u32,
    /// The addresses of its VMs on all nodes, by their full names in lower case, without a final dot.
    pub names: BTreeMap<String, Vec<IpAddr>>,
    /// The domains `NETWORK.internal` of its networks. Questions for names in them are never forwarded.
    #[serde(default)]
    pub zones: BTreeSet<String>,
    /// The subnets of its networks. Questions for the names of their addresses are never forwarded.
    pub subnets: BTreeSet<IpNet>,
}

/// A network card of a VM on this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Port {
    /// The index of its interface in the kernel. It changes with each start of the VM.
    pub index: u32,
    /// The ID of the VM.
    pub vm: VmId,
    /// The host name of the VM.
    pub name: VmName,
    /// The public SSH keys for the VM's default user.
    pub keys: Vec<SshKey>,
    /// Whether the metadata service may serve the user data of the VM.
    #[serde(default)]
    pub user_data: bool,
    /// The number of the card in the VM, from 0.
    pub card: usize,
    /// The Ethernet address of the card.
    pub mac: MacAddr,
    /// The MTU of the network in bytes.
    pub mtu: u32,
    /// Its addresses: at most one of each family, IPv4 first.
    pub addresses: Vec<Address>,
    /// The DNS servers for the VM, of both families.
    pub dns: Vec<IpAddr>,
    /// The router of a managed network; `None`: the network is bridged, and the node answers only DHCP.
    pub router: Option<Router>,
}

impl Port {
    /// Whether the metadata service serves the user data of the VM at this port.
    pub fn gets_user_data(&self) -> bool {
        self.router.is_some() && self.user_data
    }
}

/// An address of a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    /// The address with the prefix length of its subnet.
    pub address: IpNet,
    /// The gateway of the subnet. In a managed network it also answers DNS and NTP.
    pub gateway: Option<IpAddr>,
    /// Whether the VM's default route uses this gateway. This holds for one card of a VM in each family.
    pub is_default: bool,
}

/// The router of a managed network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Router {
    /// Its Ethernet address, the same on every node. Its link-local address follows from it (EUI-64).
    pub mac: MacAddr,
    /// The name of the VRF, a key of [`Answers::tenants`].
    pub vrf: String,
    /// The DNS domain of the network, such as `front.internal`.
    pub domain: String,
}
