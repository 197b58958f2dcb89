//! Renders FRR's configuration: BGP inside the cluster and with the upstream routers.
//!
//! The coordinators are route reflectors, and every node is a client of each of them, also the other coordinators. So
//! routes reach every node even if two coordinators cannot reach each other. The sessions use the cluster network, with
//! a password and BFD. They carry IPv4, IPv6 and EVPN. FRR finds the tunnels of managed networks in the kernel, so
//! nothing here changes when a network comes or goes.

mod ring; // routes among nodes without a switch

use std::fmt::Write as _;
use std::net::IpAddr;

use trilith_config::cluster_file::{Bfd, Config, FrrPeer, Network, NetworkName, Node};
use trilith_types::names::{Asn, NodeId};

use super::{Facts, HEADER, before_others};
use crate::frr;
use crate::network::desired::address;
use crate::services::owned::frr::{CONFIG, DAEMONS, UNIT};
use crate::services::{Checker, Desired, DesiredUnit, File, Owner};

/// AS number of a cluster without an `frr` section in its cluster file. Only the cluster's own nodes see it. It is the
/// last private one (RFC 6996), which is unlikely to be used elsewhere.
const OWN_ASN: u32 = 4_294_967_294;

/// The AS number of the cluster.
pub fn asn(config: &Config) -> u32 {
    config.settings.frr.as_ref().map_or(OWN_ASN, |frr| frr.asn.into())
}

/// FRR on every node.
pub fn desired(facts: Facts<'_>) -> Desired {
    let mut desired = Desired::default();
    let own = |text| File::new(text).mode(0o640).owned_by(Owner::new("frr", "frr"));
    desired.files.insert(CONFIG.into(), own(config(facts)).checked_by(Checker::Vtysh));
    desired.files.insert(DAEMONS.into(), own(daemons() + &ring::restart_mark(facts)));
    let unit = DesiredUnit::default().reloads_on(CONFIG).restarts_on(DAEMONS);
    desired.units.insert(UNIT, unit.limited(before_others()));
    desired
}

/// Renders `/etc/frr/daemons`: BGP and BFD, whose terminals are reachable only from this node.
fn daemons() -> String {
    format!(
        "{HEADER}\
bgpd=yes
bfdd=yes
vtysh_enable=yes
frr_profile=\"datacenter\"
zebra_options=\"-A 127.0.0.1 -s 90000000\"
mgmtd_options=\"-A 127.0.0.1\"
staticd_options=\"-A 127.0.0.1\"
bgpd_options=\"-A 127.0.0.1\"
bfdd_options=\"-A 127.0.0.1\"
"
    )
}

/// Renders `frr.conf`. It has each line that FRR shows for its settings, such as `bfd` beside `bfd profile`: a reload removes
/// all others, which can end the sessions.
fn config(facts: Facts<'_>) -> String {
    let frr = facts.config.settings.frr.as_ref();
    let asn = asn(facts.config);
    let peers = &upstream(facts);
    let (router_id, _) = facts.node.router_id();
    let mut text = format!(
        "!\n! Written by trilithd from the cluster file; changes here are undone.\n!\n\
frr defaults datacenter
hostname {name}
log syslog informational
service integrated-vtysh-config
!
{rings}{policy}{routed}{bfd}\
router bgp {asn}
 bgp router-id {router_id}
 no bgp default ipv4-unicast
 no bgp ebgp-requires-policy
 bgp bestpath as-path multipath-relax
 neighbor cluster peer-group
 neighbor cluster remote-as internal
 neighbor cluster password {password}
",
        rings = ring::general(facts),
        name = facts.node.name,
        policy = if peers.is_empty() { "" } else { POLICY },
        routed = if announces(facts) { ROUTED } else { "" },
        bfd = bfd(frr.map_or(Bfd::DEFAULT, |frr| frr.bfd)),
        password = facts.secrets.bgp.reveal(),
    );
    if is_one_segment(facts) {
        text.push_str(" neighbor cluster bfd\n neighbor cluster bfd profile cluster\n");
    }
    text.push_str(&ring::neighbors(facts));
    let inner: Vec<(&Node, IpAddr)> = neighbors(facts).collect();
    let own = facts.own(NetworkName::Cluster);
    // There is no `update-source`: with it, FRR 10.3 sometimes treats such a session as multihop for BFD on one side
    // only (its issue 19077), and the session never comes up. The kernel chooses the same source address.
    for (node, address) in &inner {
        let _ = writeln!(text, " neighbor {address} peer-group cluster");
        let _ = writeln!(text, " neighbor {address} description {}", node.name);
    }
    for peer in peers {
        text.push_str(&neighbor(facts, peer));
    }
    text.push_str(&families(facts, peers, own));
    text.push_str("exit\n!\n");
    text
}

/// The sessions of the rendered configuration, for the subject `frr`, which monitors them.
pub(crate) fn sessions(facts: Facts<'_>) -> frr::Desired {
    let bfd = is_one_segment(facts);
    let nodes = neighbors(facts)
        .map(|(node, address)| (address, frr::Neighbor { name: node.name.to_string(), bfd }));
    let routers = upstream(facts).into_iter().map(|peer| {
        (peer.address, frr::Neighbor { name: peer.address.to_string(), bfd: peer.bfd })
    });
    let numbered = nodes.chain(routers).map(|(address, it)| (frr::Remote::Address(address), it));
    frr::Desired {
        reflects: facts.coordinates(),
        neighbors: numbered.chain(ring::sessions(facts)).collect(),
    }
}

/// Whether no router is between the nodes on the cluster network. Only then do their sessions have BFD: it would end them
/// while the routers choose another path.
fn is_one_segment(facts: Facts<'_>) -> bool {
    !facts.config.networks.get(NetworkName::Cluster).is_some_and(Network::is_routed)
        && facts.node.network(NetworkName::Cluster).is_none_or(|it| it.ring.is_empty())
}

/// The upstream routers. Only coordinators have sessions with them: other nodes learn their routes from the
/// coordinators. The router of another subnet is for the coordinators there, unless it has `multihop`.
pub(super) fn upstream(facts: Facts<'_>) -> Vec<&FrrPeer> {
    let own = || facts.node.network(NetworkName::Upstream).into_iter().flat_map(|it| &it.addresses);
    let frr = facts.config.settings.frr.iter().filter(|_| facts.node.is_full_coordinator());
    let is_near =
        |peer: &&FrrPeer| peer.multihop || own().any(|it| it.address.contains(&peer.address));
    frr.flat_map(|frr| &frr.peers).filter(is_near).collect()
}

/// The neighbours inside the cluster: all other nodes for a coordinator, the coordinators for another node.
pub(super) fn neighbors(facts: Facts<'_>) -> impl Iterator<Item = (&Node, IpAddr)> {
    let v6 = facts.own(NetworkName::Cluster).is_ipv6();
    let own: NodeId = facts.node.id;
    let wanted =
        move |node: &&Node| facts.coordinates() || facts.config.coordinators.contains(&node.id);
    let others = facts.config.nodes.values().filter(move |node| node.id != own);
    others
        .filter(wanted)
        .filter_map(|node| Some((node, address(node, NetworkName::Cluster)?)))
        .filter(move |(_, address)| address.is_ipv6() == v6)
}

fn bfd(bfd: Bfd) -> String {
    let Bfd { multiplier, receive, transmit } = bfd;
    format!(
        "bfd
 profile cluster
  detect-multiplier {multiplier}
  receive-interval {}
  transmit-interval {}
 exit
 !
exit
!
",
        receive.as_duration().as_millis(),
        transmit.as_duration().as_millis()
    )
}

/// Renders the session with an upstream router.
fn neighbor(facts: Facts<'_>, peer: &FrrPeer) -> String {
    let FrrPeer { address, asn, secret, bfd, multihop } = peer;
    let mut text = format!(" neighbor {address} remote-as {asn}\n");
    if *multihop && external(facts, *asn) {
        let _ = writeln!(text, " neighbor {address} ebgp-multihop");
    }
    if let Some(password) = secret.as_ref().and_then(|name| facts.secrets.named.get(name)) {
        let _ = writeln!(text, " neighbor {address} password {}", password.reveal());
    }
    if *bfd {
        let _ = writeln!(text, " neighbor {address} bfd\n neighbor {address} bfd profile cluster");
    }
    text
}

fn external(facts: Facts<'_>, asn: Asn) -> bool {
    facts.config.settings.frr.as_ref().is_some_and(|frr| frr.asn != asn)
}

/// Renders the address families of the sessions.
fn families(facts: Facts<'_>, peers: &[&FrrPeer], own: IpAddr) -> String {
    let mut text = String::new();
    let reflects = facts.coordinates();
    for family in ["ipv4 unicast", "ipv6 unicast"] {
        let _ = writeln!(text, " !\n address-family {family}");
        activate(&mut text, reflects);
        let routed = facts.config.settings.vm_networks.routed.iter().filter(|_| !peers.is_empty());
        for prefix in routed.filter(|it| it.addr().is_ipv6() == (family == "ipv6 unicast")) {
            let _ = writeln!(text, "  network {prefix} route-map routed");
        }
        if announces(facts) {
            text.push_str("  neighbor cluster route-map cluster-out out\n");
        }
        for peer in peers.iter().filter(|peer| peer.address.is_ipv6() == (family == "ipv6 unicast"))
        {
            let address = peer.address;
            let _ = writeln!(text, "  neighbor {address} activate");
            // The cluster does not route traffic between the routers, so it announces only its own routes to them.
            let _ = writeln!(text, "  neighbor {address} route-map upstream-out out");
            let _ = writeln!(text, "  neighbor {address} soft-reconfiguration inbound");
        }
        text.push_str(&ring::family(facts, family == "ipv6 unicast", peers));
        text.push_str(" exit-address-family\n");
    }
    text.push_str(" !\n address-family l2vpn evpn\n");
    activate(&mut text, reflects);
    // The records decide who has an address, and a VM may move many times in a minute.
    text.push_str("  advertise-all-vni\n  no dup-addr-detection\n exit-address-family\n");
    if announces(facts) {
        text.insert_str(0, " bgp network import-check\n");
    }
    // Permits IPv4 routes over a cluster network with IPv6 only (RFC 8950).
    if own.is_ipv6() {
        text.insert_str(0, " neighbor cluster capability extended-nexthop\n");
    }
    text
}

fn activate(text: &mut String, reflects: bool) {
    text.push_str("  neighbor cluster activate\n");
    if reflects {
        text.push_str("  neighbor cluster route-reflector-client\n");
    }
}

/// Route map for the upstream routers: announces only routes that originate in the cluster.
const POLICY: &str = "\
bgp as-path access-list own seq 5 permit ^$
!
route-map upstream-out permit 10
 match as-path own
exit
!
";

/// Whether this node announces prefixes for VMs to upstream routers.
fn announces(facts: Facts<'_>) -> bool {
    let settings = &facts.config.settings;
    !upstream(facts).is_empty() && !settings.vm_networks.routed.is_empty()
}

/// Route maps that keep the prefixes for VMs from the other nodes. Each coordinator announces them only while
/// `trilith-network` has added a route for them there.
const ROUTED: &str = "\
route-map routed permit 10
 set tag 117
exit
!
route-map cluster-out deny 10
 match tag 117
exit
!
route-map cluster-out permit 20
exit
!
";
