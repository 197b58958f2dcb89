//! Renders the rules of nftables: accepts the incoming packets that the node's services need, and drops all others.
//!
//! The rules are in a table of their own, which is replaced in one transaction; other tables are not changed. On each
//! core network, the ports that the node's role needs there are open to the addresses of the cluster's nodes; if
//! several networks share a subnet, the ports of all of them are open there. Packets with a source address in a core
//! subnet must arrive on the link of that subnet.
//!
//! A TCP segment from a node that belongs to no connection is accepted, so that the kernel answers with a reset. After
//! a power cut the other nodes still have connections from before the restart. Without a reset they would send into
//! them for minutes, and Ceph's monitors would elect again and again meanwhile. The firewall's own reset (`reject`) is
//! not enough: it lacks the signature (RFC 2385) without which a BGP session ignores it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::IpAddr;

use ipnet::IpNet;
use trilith_config::cluster_file::{Metrics, Network, NetworkName, Node, NodeNetwork};
use trilith_config::operators;

use super::{Facts, HEADER, frr, keeper, snmp};
use crate::ports;
use crate::services::owned::firewall::{CONFIG, UNIT};
use crate::services::{Checker, Desired, DesiredUnit, File};
use crate::vm_networks::names::{ALL, PERMITTED};

mod zookeeper_clients; // the users that may connect to ZooKeeper

/// The transport of an opened port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Transport {
    Tcp,
    Udp,
}

impl Transport {
    fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        }
    }
}

/// The hosts of a core network that a port is open to, by their addresses there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Peers {
    /// The cluster's coordinators.
    Coordinators,
    /// The cluster's nodes.
    Nodes,
    /// Every host of the subnet.
    Anyone,
}

impl Peers {
    /// The nftables set with the addresses of these hosts, by address family; `None` for every host.
    fn set(self, v6: bool) -> Option<String> {
        let name = match self {
            Self::Coordinators => "coordinators",
            Self::Nodes => "nodes",
            Self::Anyone => return None,
        };
        Some(format!("{name}_v{}", if v6 { 6 } else { 4 }))
    }
}

/// Open port ranges by transport and peers.
type Open = BTreeMap<(Transport, Peers), BTreeSet<(u16, u16)>>;

/// The firewall, on every node.
pub fn desired(facts: Facts<'_>) -> Desired {
    let mut desired = Desired::default();
    let rules = File::new(config(facts)).checked_by(Checker::Nft);
    desired.files.insert(CONFIG.into(), rules);
    desired.units.insert(UNIT, DesiredUnit::default().reloads_on(CONFIG));
    desired
}

/// Renders `nftables.conf`.
fn config(facts: Facts<'_>) -> String {
    let mut input = String::new();
    for network in &facts.config.networks.distinct {
        let open = open_on(facts, network);
        for v6 in [false, true] {
            input.extend(subnets(network, v6).map(|all| from_subnet(&all, v6, &open)));
        }
    }
    input.push_str(&peers_inside(facts));
    input.extend(facts.rings().map(peers_in_ring));
    input.push_str(&peers_upstream(facts));
    input.push_str(&operators(facts));
    input.push_str(&snmp::rules(facts));
    format!(
        "#!/usr/sbin/nft -f
{HEADER}
destroy table inet trilith

table inet trilith {{
{sets}	chain input {{
		type filter hook input priority filter; policy drop;
		iifname \"{ALL}\" goto vms
{lost}{tunnels}
		ct state vmap {{ established : accept, related : accept, invalid : drop }}
		iif lo accept
{spoofed}{ICMP}
{input}{unknown}	}}

{zookeeper}
	# A node does not route between core networks.
	chain forward {{
		type filter hook forward priority filter; policy drop;
		iifname \"{ALL}\" goto vms
		oifname \"{ALL}\" goto vms
{transit}		ct state established,related accept
	}}

	# The table trilith-networks marks the packets of VMs that may pass.
	chain vms {{
		meta mark & {PERMITTED:#x} != 0 accept
		drop
	}}
}}
",
        sets = sets(facts),
        lost = lost(facts),
        tunnels = tunnels(facts),
        transit = transit(facts),
        spoofed = spoofed(facts),
        unknown = unknown(facts),
        zookeeper = zookeeper_clients::chain(facts),
    )
}

/// Drops all packets from the servers that are being replaced, also in existing connections.
fn lost(facts: Facts<'_>) -> String {
    let mut text = String::new();
    for node in facts.secrets.lost().into_iter().filter_map(|id| facts.config.node(id)) {
        for own in node.networks.iter().flat_map(|it| &it.addresses).map(|it| it.address.addr()) {
            let _ = writeln!(text, "\t\t{} saddr {own} drop", family(own.is_ipv6()));
        }
    }
    text
}

/// Accepts VXLAN from nodes. It is not tracked, so each packet would pass all rules before this one.
fn tunnels(facts: Facts<'_>) -> String {
    let network = facts.config.networks.get(NetworkName::Cluster);
    let Some(net) = network.and_then(|it| subnets(it, false)) else { return String::new() };
    let ring = facts.rings().find(|ring| ring.carries(NetworkName::Cluster));
    let link =
        ring.map_or("fib saddr . iif oif != 0".into(), |it| format!("iifname {}", links(it)));
    let from = format!("ip saddr {net} ip saddr @nodes_v4 ip daddr {net} {link}");
    format!("\t\tudp dport {} {from} accept\n", ports::VXLAN)
}

/// The subnets of one family of a network, as a value for a rule; `None` if it has none.
fn subnets(network: &Network, v6: bool) -> Option<String> {
    let all = network.subnets.iter().filter(|it| it.net.addr().is_ipv6() == v6);
    let mut all: Vec<String> = all.map(|it| it.net.to_string()).collect();
    if all.len() > 1 { Some(format!("{{ {} }}", all.join(", "))) } else { all.pop() }
}

/// The interfaces of a ring, as a set.
fn links(ring: &NodeNetwork) -> String {
    let names: Vec<String> = ring.ring.iter().map(|it| format!("\"{}\"", it.bridge)).collect();
    format!("{{ {} }}", names.join(", "))
}

/// Each subnet of a ring, with its family and the interfaces of the ring.
fn ring_subnets(facts: Facts<'_>) -> impl Iterator<Item = (&'static str, IpNet, String)> {
    facts.rings().flat_map(|ring| {
        let subnets = ring.addresses.iter().map(|it| it.address.trunc());
        subnets.map(|net| (family(net.addr().is_ipv6()), net, links(ring)))
    })
}

/// Forwards packets between the neighbours in a ring. Their connections may have begun on another path.
fn transit(facts: Facts<'_>) -> String {
    let mut text = String::new();
    for (ip, net, links) in ring_subnets(facts) {
        let _ = writeln!(
            text,
            "\t\tiifname {links} oifname {links} {ip} saddr {net} {ip} daddr {net} accept"
        );
    }
    text
}

/// Accepts the routing sessions of the neighbours in a ring, which FRR finds by their router advertisements.
fn peers_in_ring(ring: &NodeNetwork) -> String {
    let from = format!("iifname {} ip6 saddr fe80::/10", links(ring));
    format!("{}\t\t{from} icmpv6 type nd-router-advert accept\n", routing(&from, false))
}

/// The addresses of coordinators and of all nodes on every core network, as sets by address family.
fn sets(facts: Facts<'_>) -> String {
    let mut text = String::new();
    for peers in [Peers::Coordinators, Peers::Nodes] {
        for v6 in [false, true] {
            let addresses = addresses(facts, peers, v6);
            let (Some(name), false) = (peers.set(v6), addresses.is_empty()) else { continue };
            let list: Vec<String> = addresses.iter().map(IpAddr::to_string).collect();
            let _ = writeln!(
                text,
                "\tset {name} {{\n\t\ttype {}_addr\n\t\telements = {{ {} }}\n\t}}\n",
                if v6 { "ipv6" } else { "ipv4" },
                list.join(", ")
            );
        }
    }
    text
}

/// The addresses of one family that nodes have on core networks.
fn addresses(facts: Facts<'_>, peers: Peers, v6: bool) -> BTreeSet<IpAddr> {
    let counts = |node: &&Node| match peers {
        Peers::Coordinators => facts.config.coordinators.contains(&node.id),
        Peers::Nodes | Peers::Anyone => true,
    };
    let nodes = facts.config.nodes.values().filter(counts);
    let networks = nodes.flat_map(|node| &node.networks);
    let addresses = networks.flat_map(|network| &network.addresses);
    addresses.map(|own| own.address.addr()).filter(|own| own.is_ipv6() == v6).collect()
}

/// Matches segments that neither open a connection nor reset one.
const OPENS_NOTHING: &str = "tcp flags & (syn | rst) == 0";

/// Rules for packets from nodes that no earlier rule has accepted. Segments of unknown connections go to the kernel,
/// which answers with a reset; new connections to closed ports are refused at once. Packets from other hosts get no
/// answer.
fn unknown(facts: Facts<'_>) -> String {
    let mut text = String::new();
    for v6 in [false, true] {
        let set = Peers::Nodes.set(v6).filter(|_| !addresses(facts, Peers::Nodes, v6).is_empty());
        let Some(set) = set else { continue };
        let from = format!("\t\t{} saddr @{set}", family(v6));
        let _ = writeln!(text, "{from} {OPENS_NOTHING} accept");
        let _ = writeln!(text, "{from} meta l4proto tcp reject with tcp reset");
    }
    text
}

/// ICMP messages that every host needs: errors, pings, neighbour discovery, path MTUs (RFC 4890). Multicast listener
/// reports and router solicitations are meant for other hosts and are dropped.
const ICMP: &str = "
		icmp type { echo-request, destination-unreachable, time-exceeded, parameter-problem } accept
		icmpv6 type { echo-request, destination-unreachable, packet-too-big, time-exceeded, parameter-problem } accept
		icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, mld-listener-query } ip6 hoplimit { 1, 255 } accept
";

/// Drops packets with a source address in a core subnet that arrive on another link, since the address is forged.
fn spoofed(facts: Facts<'_>) -> String {
    let subnets: Vec<IpNet> = facts
        .config
        .networks
        .distinct
        .iter()
        .filter(|network| facts.rings().all(|ring| ring.name != network.name))
        .flat_map(|network| &network.subnets)
        .map(|subnet| subnet.net)
        .collect();
    let mut text = String::new();
    for v6 in [false, true] {
        let set: Vec<String> = subnets
            .iter()
            .filter(|net| net.addr().is_ipv6() == v6)
            .map(ToString::to_string)
            .collect();
        if !set.is_empty() {
            let (family, set) = (family(v6), set.join(", "));
            let _ = writeln!(text, "\t\t{family} saddr {{ {set} }} fib saddr . iif oif 0 drop");
        }
    }
    // In a ring, a packet and its answer may take different paths.
    for (ip, net, links) in ring_subnets(facts) {
        let _ = writeln!(text, "\t\t{ip} saddr {net} iifname != {links} drop");
    }
    text
}

fn family(v6: bool) -> &'static str {
    if v6 { "ip6" } else { "ip" }
}

/// Ports that are open to the hosts of a network, for all core networks that it carries.
fn open_on(facts: Facts<'_>, network: &Network) -> Open {
    let mut open = Open::new();
    let mut add = |transport, peers, (low, high)| {
        open.entry((transport, peers)).or_default().insert((low, high));
    };
    let nodes = Peers::Nodes;
    if network.carries(NetworkName::Cluster) {
        add(Transport::Tcp, nodes, (ports::PEERS, ports::PEERS));
        add(Transport::Tcp, nodes, (ports::LIBVIRT, ports::LIBVIRT));
        add(Transport::Tcp, nodes, ports::MIGRATION);
        add(Transport::Tcp, nodes, (ports::CONNECTIONS, ports::CONNECTIONS));
        add(Transport::Tcp, nodes, (ports::MONITOR, ports::MONITOR));
    }
    if network.carries(NetworkName::Cluster) && facts.coordinates() {
        for port in [ports::ZOOKEEPER, facts.config.settings.postgres.port] {
            add(Transport::Tcp, nodes, (port, port));
        }
        // ZooKeeper accepts every holder of a cluster certificate as a member, and Patroni's API can change Postgres,
        // so only coordinators may connect.
        for port in [ports::ZOOKEEPER_QUORUM, ports::ZOOKEEPER_ELECTION, ports::PATRONI] {
            add(Transport::Tcp, Peers::Coordinators, (port, port));
        }
        add(Transport::Udp, nodes, (ports::NTP, ports::NTP));
    }
    if keeper::NETWORKS.iter().any(|name| network.carries(*name)) && facts.coordinates() {
        add(Transport::Tcp, nodes, (ports::KEEPER, ports::KEEPER));
    }
    let ceph = &facts.config.settings.ceph;
    if network.carries(ceph.public_network) && facts.coordinates() {
        add(Transport::Tcp, nodes, (ports::CEPH_MONITOR, ports::CEPH_MONITOR));
    }
    let carries_ceph =
        network.carries(ceph.public_network) || network.carries(ceph.cluster_network);
    if carries_ceph && (facts.coordinates() || !facts.node.osds.is_empty()) {
        add(Transport::Tcp, nodes, ports::CEPH);
    }
    // The metrics collector is not a node. On the upstream network, [`operators`] opens the port.
    let Metrics { network: name, port } = facts.config.settings.metrics;
    if name.is_some_and(|name| name != NetworkName::Upstream && network.carries(name)) {
        add(Transport::Tcp, Peers::Anyone, (port, port));
    }
    open
}

fn from_subnet(subnet: &str, v6: bool, open: &Open) -> String {
    let family = family(v6);
    let rule = |((transport, peers), ports): (&(Transport, Peers), &BTreeSet<(u16, u16)>)| {
        let ports: Vec<String> = ports.iter().map(|range| written(*range)).collect();
        let (transport, ports) = (transport.name(), ports.join(", "));
        // The source must also be in this subnet, so that a node cannot connect with its address on another core
        // network.
        let from = peers.set(v6).map_or_default(|set| format!(" {family} saddr @{set}"));
        format!(
            "\t\t{family} saddr {subnet}{from} {family} daddr {subnet} {transport} dport {{ {ports} }} accept\n"
        )
    };
    open.iter().map(rule).collect()
}

fn written((low, high): (u16, u16)) -> String {
    if low == high { low.to_string() } else { format!("{low}-{high}") }
}

/// Accepts routing sessions from the nodes that are this node's neighbours, by their addresses: TCP's MD5 signature
/// alone is not enough protection.
fn peers_inside(facts: Facts<'_>) -> String {
    let nodes: BTreeSet<IpAddr> = frr::neighbors(facts).map(|(_, address)| address).collect();
    // All addresses are of one family, as [`frr::neighbors`] selects them.
    let Some(first) = nodes.first() else { return String::new() };
    let list: Vec<String> = nodes.iter().map(IpAddr::to_string).collect();
    routing(&format!("{} saddr {{ {} }}", family(first.is_ipv6()), list.join(", ")), true)
}

/// Accepts routing sessions from the routers in the cluster file. Only coordinators have sessions with them.
fn peers_upstream(facts: Facts<'_>) -> String {
    let rules = frr::upstream(facts).into_iter().map(|peer| {
        let from = format!("{} saddr {}", family(peer.address.is_ipv6()), peer.address);
        // A router may also still have a session from before this node's restart.
        let old = format!("\t\t{from} tcp sport {} {OPENS_NOTHING} accept\n", ports::BGP);
        routing(&from, peer.bfd) + &old
    });
    rules.collect()
}

/// Accepts BGP from a peer, and BFD if the session uses it.
fn routing(from: &str, bfd: bool) -> String {
    let mut text = format!("\t\t{from} tcp dport {} accept\n", ports::BGP);
    if bfd {
        let ports = ports::BFD.map(|port| port.to_string()).join(", ");
        let _ = writeln!(text, "\t\t{from} udp dport {{ {ports} }} accept");
    }
    text
}

/// Accepts operators and metrics collectors from any address, also from beyond the gateway: a certificate or an SSH key
/// authenticates them. The agent is reachable on the node's own upstream addresses, the API and SSH also on the
/// floating ones.
fn operators(facts: Facts<'_>) -> String {
    let own: BTreeSet<IpAddr> = operators::addresses(facts.node).into_iter().collect();
    let mut text = to(&own, ports::OPERATORS);
    let all = own.iter().copied().chain(facts.floating(NetworkName::Upstream)).collect();
    text.push_str(&to(&all, ports::API));
    if facts.coordinates() {
        text.push_str(&to(&all, ports::REPLICATION));
    }
    let Metrics { network, port } = facts.config.settings.metrics;
    if network == Some(NetworkName::Upstream) {
        text.push_str(&to(&own, port));
    }
    if !facts.config.ssh_keys.is_empty() {
        text.push_str(&to(&all, ports::SSH));
    }
    for from in facts.config.settings.pvc.clients.iter().filter(|_| facts.coordinates()) {
        for own in all.iter().filter(|own| own.is_ipv6() == from.addr().is_ipv6()) {
            let (ip, port) = (family(own.is_ipv6()), ports::PVC);
            let _ =
                writeln!(text, "\t\t{ip} saddr {from} {ip} daddr {own} tcp dport {port} accept");
        }
    }
    text
}

fn to(addresses: &BTreeSet<IpAddr>, port: u16) -> String {
    let rule = |address: &IpAddr| {
        format!("\t\t{} daddr {address} tcp dport {port} accept\n", family(address.is_ipv6()))
    };
    addresses.iter().map(rule).collect()
}
