//! Derives the desired state of each subject of one node from the cluster file.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use trilith_config::cluster_file::{
    BalanceHash, Bond, BondMode, Config, LacpRate, Link, LinkKind, NetworkName, Node, NodeAddress,
    NodeNetwork, StaticRoute, Subnet, device_classes,
};
use trilith_config::secrets::needs::{CEPH_EVERYWHERE, Needs};
use trilith_config::secrets::{NodeSecrets, Secret};
use trilith_types::architecture::Architecture;
use trilith_types::names::{IfName, NodeId};

use crate::ceph::keys::{self, ENTITY};
use crate::ceph::{self, keyrings, osds, pools};
use crate::network;
use crate::network::desired::{self, selector, smaller_mtu};
use crate::vms::login::{Login, StorageSecret};
use crate::vms::orders;
use crate::{frr, libvirt, patroni, render, services, var_space, zookeeper};

#[cfg(test)]
mod tests;

/// Kernel parameters of the whole host. A node routes packets for its VMs; the firewall decides which packets pass.
///
/// For `rp_filter` and `send_redirects` the kernel uses the larger value of `all` and the link, so `all` must be 0 for
/// the link's value to apply. With `promote_secondaries`, a secondary address survives the removal of the primary
/// address of its subnet.
const HOST_SYSCTLS: [(&str, &str); 11] = [
    ("net/ipv4/ip_forward", "1"),
    ("net/ipv6/conf/all/forwarding", "1"),
    ("net/ipv4/conf/all/rp_filter", "0"),
    ("net/ipv4/conf/all/send_redirects", "0"),
    ("net/ipv4/conf/all/accept_redirects", "0"),
    ("net/ipv4/conf/all/accept_source_route", "0"),
    ("net/ipv4/conf/all/promote_secondaries", "1"),
    // A connection without any answer ends after 102 s, the minimum that RFC 1122 (4.2.3.5) recommends, instead of 15
    // minutes: the other end may have lost its power, and the pauses between retries grow to two minutes.
    ("net/ipv4/tcp_retries2", "8"),
    // The ports for incoming VMs are among those that the kernel gives to outgoing connections, of IPv6 too. One of these
    // could take the port that libvirt has chosen, before QEMU listens on it.
    ("net/ipv4/ip_local_reserved_ports", "49152-49215"),
    // New links start with these values, before the agent can set the link's own.
    ("net/ipv6/conf/default/accept_ra", "0"),
    ("net/ipv6/conf/default/router_solicitation_delay", "0"),
];

/// Kernel parameters of every link that can carry addresses.
const LINK_SYSCTLS: [(&str, &str); 9] = [
    ("ipv4/forwarding", "1"),
    ("ipv6/forwarding", "1"),
    // Loose mode: a packet may arrive on a link that the return route does not use, such as from a peer on two
    // networks.
    ("ipv4/rp_filter", "2"),
    ("ipv4/send_redirects", "0"),
    // A link answers ARP only for its own addresses, so that two NICs on one switch do not answer for each other.
    ("ipv4/arp_ignore", "1"),
    ("ipv4/arp_announce", "2"),
    // Every address and route comes from the cluster file.
    ("ipv6/accept_ra", "0"),
    ("ipv6/accept_redirects", "0"),
    // Disables the random delay of several seconds before duplicate address detection (RFC 4862, 5.4.2). The delay
    // prevents that very many hosts send at once after a power cut; a cluster has few nodes.
    ("ipv6/router_solicitation_delay", "0"),
];

/// The up delay of active-backup in milliseconds: a switch that boots, or a port with STP, has carrier long before it
/// forwards. LACP notices that itself. With balance-xor, the switch sends to the port whatever the bond does.
const UP_DELAY: u32 = 60_000;

/// Desired network of the node; `None` if the cluster has no such node.
pub fn network(config: &Config, id: NodeId) -> Option<network::Desired> {
    let node = config.node(id)?;
    let links =
        node.links.iter().map(|(name, link)| (name.clone(), desired_link(node, name, link)));
    let cards = node.links.iter().filter(|(_, link)| !link.card.is_empty());
    Some(network::Desired {
        links: links.chain(ring_bridges(node)).collect(),
        routes: subnet_routes(node).chain(router_routes(config, node)).collect(),
        cards: cards.map(|(name, link)| (name.clone(), link.card)).collect(),
        sysctls: texts(&HOST_SYSCTLS),
        link_sysctls: texts(&LINK_SYSCTLS),
    })
}

/// Desired units and files of the node with the given hardware size; `None` if the cluster has no such node.
pub fn services(
    config: &Config,
    id: NodeId,
    secrets: &NodeSecrets,
    size: render::Size,
) -> Option<services::Desired> {
    let facts = render::Facts::new(config, id, secrets)?;
    Some(render::services(render::Facts { size, ..facts }))
}

/// Same units and paths as [`services()`], with empty secrets in the files, to explain a cluster file. `None` if the
/// cluster has no such node.
pub fn services_outline(config: &Config, id: NodeId) -> Option<services::Desired> {
    let needs = Needs::of(config, config.node(id)?);
    services(config, id, &NodeSecrets::blank(&needs), render::Size::default())
}

/// The ZooKeeper ensemble. Only coordinators are members of it.
pub fn zookeeper(config: &Config, id: NodeId, secrets: &NodeSecrets) -> zookeeper::Desired {
    zookeeper::Desired {
        node: id,
        lost: secrets.lost(),
        members: config.coordinator_nodes().map(|node| (node.id, node.name.clone())).collect(),
        cluster: secrets.ceph.fsid.clone(),
    }
}

/// The Ceph monitors. Only coordinators run one.
pub fn ceph(config: &Config, id: NodeId, secrets: &NodeSecrets) -> ceph::Desired {
    let network = config.settings.ceph.public_network;
    // `ceph.conf` has the same address: the first one on the network.
    let address = |node: &Node| Some(node.network(network)?.addresses.first()?.address.addr());
    let nodes = || config.coordinator_nodes();
    ceph::Desired {
        node: id,
        members: nodes().map(|node| (node.id, node.name.clone())).collect(),
        addresses: nodes().filter_map(|node| Some((node.id, address(node)?))).collect(),
        is_alone: nodes().all(|node| node.id == id)
            && config.nodes.values().all(|node| node.id == id || node.osds.is_empty()),
        cluster: secrets.ceph.fsid.clone(),
    }
}

/// The disks that carry OSDs on the node.
pub fn osds(config: &Config, id: NodeId, secrets: &NodeSecrets) -> osds::Desired {
    let rules = config.node(id).map_or_default(osds::Desired::of);
    osds::Desired { cluster: secrets.ceph.fsid.clone(), node: id.into(), ..rules }
}

/// Ceph's pools, monitors and the capabilities of its clients, the same for every node: one pool for the disks of VMs,
/// with the pool settings of the cluster file.
pub fn pools(config: &Config, secrets: &NodeSecrets) -> pools::Desired {
    let ceph = &config.settings.ceph;
    let domain = render::ceph::failure_domain(&ceph.failure_domain).to_owned();
    let pool = pools::DesiredPool {
        size: ceph.pool.size,
        min_size: ceph.pool.min_size,
        domain,
        classes: device_classes::division(config).own,
        chosen: ceph.pool.class.is_some(),
        erasure: ceph.erasure,
        declines_reserve: !ceph.rebuild_reserve,
    };
    let clients =
        CEPH_EVERYWHERE.into_iter().chain(["client.bootstrap-osd"]).chain(secrets.vm_entity());
    pools::Desired {
        pools: [(pools::MACHINES.to_owned(), pool)].into(),
        clients: clients.map(|client| (client.to_owned(), keyrings::allowed(client))).collect(),
        monitors: config.coordinator_nodes().map(|node| node.name.to_string()).collect(),
    }
}

/// The keys that Ceph's monitors should store. Only the bundle of a coordinator has them all, so other nodes get none.
pub fn keys(config: &Config, secrets: &NodeSecrets) -> keys::Desired {
    let mut keys = secrets.ceph.keys.clone();
    if keys.remove("mon.").is_none() {
        return keys::Desired::default();
    }
    let lost = secrets.lost().into_iter().filter_map(|id| Some(config.node(id)?.name.to_string()));
    keys::Desired { generation: secrets.ceph.generation(), keys, lost: lost.collect() }
}

/// The Postgres cluster of Patroni. Its members are the coordinators without the witness.
pub fn patroni(config: &Config, id: NodeId, secrets: &NodeSecrets) -> patroni::Desired {
    let postgres = &config.settings.postgres;
    patroni::Desired {
        node: id,
        members: config.full_coordinators().map(|node| (node.id, node.name.clone())).collect(),
        synchronous: postgres.patroni.synchronous,
        shared: render::patroni::dynamic(postgres),
        port: postgres.port,
        accounts: secrets.postgres.iter().flat_map(render::patroni::accounts).collect(),
    }
}

/// The routing sessions of the node; `None` if the cluster has no such node.
pub fn frr(config: &Config, id: NodeId, secrets: &NodeSecrets) -> Option<frr::Desired> {
    Some(render::frr::sessions(render::Facts::new(config, id, secrets)?))
}

/// The services that the node's own routes depend on: FRR, in a ring or with upstream routers. `None` if the cluster has no
/// such node.
pub fn routing(config: &Config, id: NodeId, secrets: &NodeSecrets) -> Option<services::Desired> {
    let facts = render::Facts::new(config, id, secrets)?;
    let has_ring = config.node(id)?.networks.iter().any(NodeNetwork::is_ring);
    let has_routers = config.settings.frr.as_ref().is_some_and(|frr| !frr.peers.is_empty());
    Some(if has_ring || has_routers {
        render::frr::desired(facts)
    } else {
        services::Desired::default()
    })
}

/// Desired state of libvirt. Without Ceph's key for VMs, libvirt gets no storage secret.
pub fn libvirt(config: &Config, id: NodeId, secrets: &NodeSecrets) -> libvirt::Desired {
    let key = secrets.ceph.keys.get(ENTITY);
    let uuid = &secrets.ceph.libvirt_uuid;
    let secret = |key: &Secret| StorageSecret { uuid: uuid.clone(), key: key.clone() };
    let reserve = config.node(id).map_or_default(|node| node.reserve);
    let without_vms = config.node(id).is_some_and(|node| !node.runs_vms);
    let functions = config.site().functions().into_iter().filter(|_| !without_vms).collect();
    let login = Login::of(secrets)
        .zip(secrets.vm_entity().and_then(|it| secrets.ceph.keys.get(it).cloned()));
    let emulation = config.settings.emulation;
    libvirt::Desired { secret: key.map(secret), login, reserve, without_vms, emulation, functions }
}

/// Properties of the node that are part of the definitions of its VMs.
pub fn vms(config: &Config, id: NodeId, secrets: &NodeSecrets) -> orders::Desired {
    let upstream = config.node(id).and_then(|node| {
        let link = &node.network(NetworkName::Upstream)?.link;
        let bridge = matches!(node.links.get(link)?.kind, LinkKind::Bridge { .. });
        let address = desired::address(node, NetworkName::Upstream);
        Some(orders::Upstream { link: link.clone(), bridge, address })
    });
    let devices = config.node(id).map_or_default(|node| node.vm_devices.clone());
    let user = Login::of(secrets).map(|login| login.user);
    orders::Desired {
        architecture: Architecture::NATIVE,
        secret: secrets.ceph.libvirt_uuid.clone(),
        user,
        key: libvirt(config, id, secrets).secrets().pop(),
        upstream,
        devices,
    }
}

/// Whether a full /var on the node affects a coordinator's services.
pub fn var(config: &Config, id: NodeId) -> var_space::Desired {
    var_space::Desired { coordinator: config.coordinators.contains(&id) }
}

fn texts(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
}

fn desired_link(node: &Node, name: &IfName, link: &Link) -> network::Link {
    let Link { kind, mtu, card: _, mtu_from: _ /* for people */ } = link;
    let ring = node.networks.iter().flat_map(|net| &net.ring).find(|it| it.nic == *name);
    network::Link {
        kind: match kind {
            LinkKind::Nic(choice) => network::Kind::Nic(selector(choice)),
            LinkKind::Bond(bond) => network::Kind::Bond(desired_bond(bond)),
            LinkKind::Vlan { parent, id } => {
                network::Kind::Vlan { parent: parent.clone(), id: *id }
            }
            LinkKind::Bridge { ports: _ /* each port names its master */, stp: _ } => {
                network::Kind::Bridge
            }
        },
        mtu: *mtu,
        stp: matches!(kind, LinkKind::Bridge { stp: true, .. }),
        master: node.master_of(name).or(ring.map(|it| &it.bridge)).cloned(),
        addresses: addresses_on(node, name).map(|address| address.address).collect::<BTreeSet<_>>(),
    }
}

/// The bridges of each ring: one on each NIC, and one with the node's addresses. FRR adds a route to each other node.
/// Without it, the route of the subnet keeps the packets for that node away from the default gateway.
///
/// The bridges on the NICs repeat the IPv4 address, or the kernel would send from the address of another network. For IPv6
/// it chooses the address with the longest common prefix.
fn ring_bridges(node: &Node) -> impl Iterator<Item = (IfName, network::Link)> {
    node.networks.iter().flat_map(|net| {
        let bridge = move |addresses| network::Link {
            kind: network::Kind::Bridge,
            mtu: net.mtu,
            stp: false,
            master: None,
            addresses,
        };
        let own = net.addresses.iter().map(|it| it.address).collect();
        let ipv4 = net.addresses.iter().map(|it| it.address.addr()).filter(IpAddr::is_ipv4);
        let source: BTreeSet<IpNet> = ipv4.map(IpNet::from).collect();
        let ends = net.ring.iter().map(move |link| (link.bridge.clone(), bridge(source.clone())));
        ends.chain(net.ring_holder().map(|name| (name, bridge(own))))
    })
}

fn desired_bond(bond: &Bond) -> network::Bond {
    let plain = network::Bond::new(network::BondMode::ActiveBackup);
    match &bond.mode {
        BondMode::Lacp { rate, hash } => network::Bond {
            mode: network::BondMode::Lacp,
            lacp_rate: match rate {
                LacpRate::Slow => network::LacpRate::Slow,
                LacpRate::Fast => network::LacpRate::Fast,
            },
            xmit_hash_policy: policy(*hash),
            ..plain
        },
        BondMode::ActiveBackup { primary } => {
            network::Bond { primary: primary.clone(), up_delay: UP_DELAY, ..plain }
        }
        BondMode::BalanceXor { hash } => network::Bond {
            mode: network::BondMode::BalanceXor,
            xmit_hash_policy: policy(*hash),
            ..plain
        },
    }
}

fn policy(hash: BalanceHash) -> network::XmitHashPolicy {
    match hash {
        BalanceHash::Layer2 => network::XmitHashPolicy::Layer2,
        BalanceHash::Layer2And3 => network::XmitHashPolicy::Layer23,
        BalanceHash::Layer3And4 => network::XmitHashPolicy::Layer34,
    }
}

fn addresses_on<'a>(node: &'a Node, link: &'a IfName) -> impl Iterator<Item = &'a NodeAddress> {
    node.networks
        .iter()
        .filter(move |net| net.link == *link && !net.is_ring())
        .flat_map(|net| &net.addresses)
}

/// Metric of a route that takes precedence over the kernel's own route to the same subnet (256).
const BEFORE_THE_KERNELS: u32 = 128;

/// Routes with a smaller MTU, for each network whose packets must be smaller than its link allows, such as an upstream
/// network with 1500 bytes on the link of a storage network with 9000.
fn subnet_routes(node: &Node) -> impl Iterator<Item = network::Route> {
    let smaller = node.networks.iter().filter(|net| smaller_mtu(node, net).is_some());
    smaller.flat_map(|net| {
        net.addresses.iter().map(|address| network::Route {
            destination: address.address.trunc(),
            gateway: None,
            link: net.link.clone(),
            metric: Some(BEFORE_THE_KERNELS),
            mtu: Some(net.mtu),
        })
    })
}

/// The routes through routers. A router outside of the subnet first gets a route of its own on the link.
fn router_routes(config: &Config, node: &Node) -> Vec<network::Route> {
    let mut routes = Vec::new();
    for (net, own) in
        node.networks.iter().flat_map(|net| net.addresses.iter().map(move |it| (net, it)))
    {
        let route = |destination, gateway| network::Route {
            destination,
            gateway,
            link: net.link.clone(),
            metric: None,
            mtu: smaller_mtu(node, net),
        };
        let to = match own.address {
            IpNet::V4(_) => Ipv4Net::default().into(),
            IpNet::V6(_) => Ipv6Net::default().into(),
        };
        let default = own.gateway.filter(|_| net.carries(NetworkName::Upstream));
        let mut all = Vec::from_iter(default.map(|via| StaticRoute { to, via }));
        all.extend(config.networks.get(net.name).into_iter().flat_map(|it| it.routes(own)));
        let hops: BTreeSet<_> = all.iter().map(|it| it.via).collect();
        let outside = hops.into_iter().filter(|via| Subnet::is_outside(own.address, *via));
        routes.extend(outside.map(|via| route(via.into(), None)));
        routes.extend(all.iter().map(|it| route(it.to, Some(it.via))));
    }
    routes
}
