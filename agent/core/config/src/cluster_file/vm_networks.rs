//! The links, numbers and addresses that the networks of VMs may use.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use serde::Serialize;
use trilith_types::backups::{Location, Target};
use trilith_types::names::{Host, IfName, NetName, Span};
use trilith_types::networks::{Overlay, Site, SiteTrunk};

use super::{Config, NetworkName};

/// The headers of Ethernet, IPv4, UDP and VXLAN around a packet, in bytes.
const TUNNEL: u32 = 50;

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
    /// The number of virtual functions of the link.
    pub virtual_functions: u16,
}

impl Config {
    /// What the cluster file provides for the networks of VMs.
    pub fn site(&self) -> Site {
        let given = &self.settings.vm_networks;
        let subnets = |name| self.networks.get(name).into_iter().flat_map(|it| &it.subnets);
        let trunk = |trunk: &Trunk| {
            let mtus =
                self.nodes.values().filter_map(|node| Some(node.links.get(&trunk.link)?.mtu));
            SiteTrunk {
                vlans: trunk.vlans.clone(),
                mtu: mtus.min().map_or(1500, u32::from),
                functions: trunk.virtual_functions,
            }
        };
        let mtus = self.nodes.values().filter_map(|it| Some(it.network(NetworkName::Cluster)?.mtu));
        let mtu =
            mtus.min().filter(|_| subnets(NetworkName::Cluster).any(|it| it.net.addr().is_ipv4()));
        Site {
            trunks: given.trunks.iter().map(|(name, it)| (name.clone(), trunk(it))).collect(),
            overlay: mtu.map(|mtu| Overlay { vnis: given.vnis, mtu: u32::from(mtu) - TUNNEL }),
            routed: given.routed.clone(),
            nat: given.nat,
            gateways: subnets(NetworkName::Upstream).filter_map(|it| it.gateway).collect(),
            core: self
                .networks
                .distinct
                .iter()
                .flat_map(|it| &it.subnets)
                .map(|it| it.net)
                .collect(),
            closed: closed(self),
            nfs: self.settings.backups.targets.values().flat_map(nfs_server).collect(),
        }
    }
}

/// The addresses that the server of a target on NFS can have.
fn nfs_server(target: &Target) -> Vec<IpNet> {
    let Location::Nfs(share) = &target.location else { return Vec::new() };
    let any = |_| vec![Ipv4Net::default().into(), Ipv6Net::default().into()];
    share.host().parse::<IpAddr>().map_or_else(any, |address| vec![address.into()])
}

fn closed(config: &Config) -> Vec<IpNet> {
    let mut all = BTreeSet::new();
    for network in &config.networks.distinct {
        let is_open = network.carries(NetworkName::Upstream);
        all.extend(network.subnets.iter().filter(|_| !is_open).map(|it| it.net));
        all.extend(network.subnets.iter().filter_map(|it| it.floating.map(IpNet::from)));
    }
    for node in config.nodes.values() {
        let own = node.networks.iter().flat_map(|it| &it.addresses).map(|it| it.address.addr());
        let devices =
            node.bmc.iter().map(|it| &it.address).chain(node.outlets.iter().map(|it| &it.address));
        let devices = devices.filter_map(|host| match host {
            Host::Address(address) => Some(*address),
            Host::Name(_) => None,
        });
        all.extend(own.chain(devices).map(IpNet::from));
    }
    IpNet::aggregate(&all.into_iter().collect())
}
