//! Drops the frames of VMs that have the address of a node as their source, or claim it by ARP or neighbour discovery.
//!
//! A tap is in a bridge, whose rules match it by its name. The frames of a macvtap pass no bridge, and a chain can be
//! attached to an interface only after libvirt has created it. That chain names the sender, and protects the other VMs on the
//! same link. Until it exists, a chain on the shared link drops the frames. There, frames of the node itself differ only by
//! the mark [`LOCAL`], which no VM can set.
//!
//! A router forwards the packets of nodes. So unfiltered ports, and all NICs of a router of the nodes, may send them to hosts
//! that are no nodes. Any guest can answer ARP, so the records decide which VM can be such a router. A confined VM cannot even
//! claim the address of one. It also cannot claim the address of an NFS server with backups, or send NFS to it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::IpAddr;

use ipnet::IpNet;
use trilith_types::names::MacAddr;

use super::{Offence, Protected, address_sets, set};
use crate::vm_networks::Scope;
use crate::vm_networks::filter::quoted;
use crate::vm_networks::names::{self, ALL, BRIDGED, LOCAL, TAGGED};
use crate::vm_networks::ruleset::FAMILIES;

/// The chain for each encapsulation, and the match for the protocol in it.
const ENCAPSULATIONS: [(&str, &str); 3] = [
    ("untagged", "ether type"),
    ("customer_tag", "ether type 8021q vlan type"),
    ("service_tag", "ether type 8021ad vlan type"),
];

/// The target of a neighbour solicitation or advertisement. nftables finds no ICMP header behind a tag in the frame.
const TARGET: &str = "@nh,384,128";

/// Matches NFS in a frame without a tag.
const NFS: &str = "meta l4proto { tcp, udp } th dport 2049";
/// The same behind a tag, for IPv4 and IPv6. There, nftables finds no transport header, so the first match reads the port at a
/// fixed offset. The second one is for the packets whose options or extension headers move the port.
const TAGGED_NFS: [[&str; 2]; 2] = [
    ["ip protocol { tcp, udp } @nh,176,16 2049", "ip protocol { tcp, udp } ip hdrlength != 5"],
    [
        "ip6 nexthdr { tcp, udp } @nh,336,16 2049",
        "ip6 daddr != ff00::/8 ip6 nexthdr { 0, 43, 44, 60 }",
    ],
];

/// Passes the packets that a router has forwarded from a node. Neighbour discovery needs the hop limit 255, which no
/// forwarded packet has.
const FORWARDED: &str = "chain forwarded {
ether type ip ip daddr != @nodes4 accept
ether type ip6 ip6 daddr != @nodes6 ip6 hoplimit != 255 accept
}
";
/// The rule for a frame of a router.
const FORWARD: &str = "ether saddr != @macs jump forwarded";

impl Scope<'_> {
    /// The tables with their bodies. An empty body removes a table.
    pub(super) fn source_tables(&self) -> [(&'static str, String); 5] {
        let (nodes, shared) = (self.protected(), self.shared_link());
        let marking = |hook: &str, links: &str| {
            let rule = format!("{links}meta mark set meta mark | {LOCAL:#x}");
            let chain =
                |_| format!("chain own {{\ntype filter hook {hook} priority 300;\n{rule}\n}}\n");
            shared.map_or_default(chain)
        };
        // A tunnel would route its own packet by the mark of the inner one.
        let bridged = self.bridges(&nodes) + &marking("postrouting", "oifname != \"tr-vx*\" ");
        let routed = marking("postrouting", &format!("oifname != \"{ALL}\" oif != lo "));
        [
            ("bridge trilith-sources", bridged),
            ("inet trilith-sources", routed),
            ("arp trilith-sources", marking("output", "")),
            ("netdev trilith-sources", shared.map_or_default(|link| self.uplink(link, &nodes))),
            ("netdev trilith-macvtaps", self.macvtaps(&nodes)),
        ]
    }

    /// The addresses of the nodes, with the Ethernet addresses that this node has seen, and their link-local addresses.
    fn protected(&self) -> Protected {
        let (mut all, observed) = (self.settings.protected.clone(), self.observed);
        let own = all.addresses.iter().filter_map(|it| observed.addresses.get(it));
        all.macs.extend(own.filter_map(|link| observed.macs.get(link)));
        // A router answers for the nodes behind it (proxy ARP), and may be a VM on this node.
        let is_local = |mac: &[u8]| observed.macs.values().any(|it| it.0[1..] == mac[1..]);
        let others = all.addresses.iter().filter_map(|it| observed.neighbours.get(it));
        all.macs.extend(others.filter(|mac| !is_local(&mac.0)));
        all.addresses.extend(all.macs.iter().map(|mac| IpAddr::from(names::link_local(*mac))));
        all
    }

    /// The link that VMs share with this node by macvtap; `None`: the upstream network has a bridge, or no link yet.
    fn shared_link(&self) -> Option<&str> {
        self.upstream.filter(|_| !self.settings.upstream_is_bridge)
    }

    /// The NICs of the VMs that an admin has made routers, and of the candidates that this node uses as routers.
    fn routers(&self) -> BTreeSet<MacAddr> {
        let (addresses, routing) = (self.settings.protected.routers.iter(), &self.catalog.routing);
        let seen: BTreeSet<MacAddr> =
            addresses.filter_map(|it| self.observed.neighbours.get(it)).copied().collect();
        let used = routing.candidates.iter().filter(|it| it.iter().any(|mac| seen.contains(mac)));
        used.flatten().chain(&routing.routers).copied().collect()
    }

    /// The taps of these NICs in a bridge of the node. libvirt gives a tap the address of its NIC, with another first byte.
    fn taps(&self, nics: &BTreeSet<MacAddr>) -> Vec<&String> {
        let is_listed = |tap: &MacAddr| nics.iter().any(|mac| mac.0[1..] == tap.0[1..]);
        let taps = self.observed.macs.iter().filter(|(link, _)| link.starts_with(BRIDGED));
        taps.filter(|(_, mac)| is_listed(mac)).map(|(link, _)| link).collect()
    }

    /// The macvtaps of routers, with their Ethernet addresses.
    fn routing_macvtaps(&self) -> BTreeMap<&String, MacAddr> {
        let (routers, observed) = (self.routers(), self.observed);
        let all =
            observed.macvtaps.iter().filter_map(|link| Some((link, *observed.macs.get(link)?)));
        all.filter(|(_, mac)| routers.contains(mac)).collect()
    }

    /// The taps of routers, and the links of their tagged VLANs.
    fn routing_taps(&self) -> Vec<&String> {
        let routers = self.routers();
        let ports =
            self.ports.iter().filter(|(mac, port)| port.is_unfiltered() || routers.contains(*mac));
        ports.flat_map(|(_, port)| port.links()).chain(self.taps(&routers)).collect()
    }

    /// The rules for taps.
    fn bridges(&self, nodes: &Protected) -> String {
        let routers = self.routing_taps().into_iter().map(|link| quoted(link));
        let (routers, ports) = (set("routers", "type ifname", routers), names::from_ports());
        let confined = self.taps(&self.catalog.routing.confined);
        let confined = set("confined", "type ifname", confined.into_iter().map(|it| quoted(it)));
        format!(
            "{}{routers}{confined}chain ports {{
type filter hook prerouting priority -400;
iifname @confined jump gateways
iifname @routers {FORWARD}
iifname \"{BRIDGED}*\" goto check
iifname \"{TAGGED}*\" goto check
{ports} goto check
}}
",
            checks(nodes, &self.settings.site.nfs, Some("iifname"))
        )
    }

    /// The rules for the shared link. They name no sender: its Ethernet address may be forged as well.
    fn uplink(&self, link: &str, nodes: &Protected) -> String {
        let routers = set("routers", "type ether_addr", self.routing_macvtaps().into_values());
        let first = format!("meta mark & {LOCAL:#x} != 0 accept\nether saddr @routers {FORWARD}\n");
        [checks(nodes, &self.settings.site.nfs, None), routers, self.egress(link, &first)].concat()
    }

    fn macvtaps(&self, nodes: &Protected) -> String {
        let (routers, forward) = (self.routing_macvtaps(), format!("{FORWARD}\n"));
        let confined = &self.catalog.routing.confined;
        let chain = |link: &String| {
            let first = if routers.contains_key(link) {
                forward.as_str()
            } else if self.observed.macs.get(link).is_some_and(|mac| confined.contains(mac)) {
                "jump gateways\n"
            } else {
                ""
            };
            self.egress(link, first)
        };
        let chains: String = self.observed.macvtaps.iter().map(chain).collect();
        if chains.is_empty() {
            return chains;
        }
        checks(nodes, &self.settings.site.nfs, Some("oifname")) + &chains
    }

    /// A chain for the frames that leave an interface, with these first rules. It comes before those of the keeper, which
    /// replace the mark. Its name has the index, so that a new interface with the same name changes the table.
    fn egress(&self, link: &str, first: &str) -> String {
        let index = self.observed.links.get(link).map_or(0, |seen| seen.index);
        let hook = format!("type filter hook egress device {} priority -100;", quoted(link));
        format!("chain link{index} {{\n{hook}\n{first}goto check\n}}\n")
    }
}

/// The chain `check` with all that it needs. `nfs`: the servers with backups. `sender`: the expression for the interface of
/// the VM, if it is known.
fn checks(
    Protected { addresses, macs, routers }: &Protected,
    nfs: &[IpNet],
    sender: Option<&str>,
) -> String {
    let mut text = [
        address_sets(addresses),
        set("macs", "type ether_addr", macs),
        targets("targets", addresses),
        Offence::Forgery.declaration("ifname"),
        FORWARDED.to_owned(),
    ]
    .concat();
    let note = sender.map_or_default(|sender| Offence::Forgery.note(sender));
    let _ = write!(
        text,
        "chain forged {{\n{note}\ndrop\n}}
chain check {{
ether saddr @macs goto forged
ether type != {{ 8021q, 8021ad }} goto untagged
@ll,128,16 {{ 0x8100, 0x88a8 }} drop
ether type vmap {{ 8021q : goto customer_tag, 8021ad : goto service_tag }}
}}
"
    );
    text.extend(ENCAPSULATIONS.map(|(chain, protocol)| claims(chain, protocol)));
    text + &gateways(routers, nfs)
}

/// Declares a set of the IPv6 addresses among these, as targets of neighbour discovery.
fn targets(name: &str, addresses: &BTreeSet<IpAddr>) -> String {
    let all = addresses.iter().filter_map(|address| match address {
        IpAddr::V4(_) => None,
        IpAddr::V6(address) => Some(format!("{:#034x}", address.to_bits())),
    });
    set(name, &format!("typeof {TARGET}"), all)
}

/// The chain `gateways` with its sets, for confined VMs. It drops the claims to the addresses of routers and NFS servers, and
/// NFS to these servers. A solicitation claims its source.
fn gateways(routers: &BTreeSet<IpAddr>, nfs: &[IpNet]) -> String {
    // A server that has a name stands for all addresses.
    let servers = nfs.iter().filter(|it| it.prefix_len() > 0).map(IpNet::addr);
    let addresses: BTreeSet<IpAddr> = routers.iter().copied().chain(servers).collect();
    let rules = ENCAPSULATIONS.map(|(_, protocol)| {
        format!(
            "{protocol} arp arp saddr ip @gateways4 goto forged
{protocol} ip6 ip6 saddr @gateways6 goto forged
{protocol} ip6 ip6 nexthdr icmpv6 @nh,320,8 136 {TARGET} @gateway_targets goto forged
"
        )
    });
    [
        set("gateways4", "type ipv4_addr", addresses.iter().filter(|it| it.is_ipv4())),
        set("gateways6", "type ipv6_addr", addresses.iter().filter(|it| it.is_ipv6())),
        targets("gateway_targets", &addresses),
        format!("chain gateways {{\n{}{}}}\n", rules.concat(), no_nfs(nfs)),
    ]
    .concat()
}

/// The rules that drop NFS to these servers.
fn no_nfs(servers: &[IpNet]) -> String {
    let [(_, untagged), tagged @ ..] = ENCAPSULATIONS;
    let mut text = String::new();
    for (family, matches) in FAMILIES.into_iter().zip(TAGGED_NFS) {
        let Some(servers) = family.among(servers) else { continue };
        let destination = format!("{ip} {ip} daddr {servers}", ip = family.ip);
        let _ = writeln!(text, "{untagged} {destination} {NFS} drop");
        for (_, protocol) in tagged {
            for packet in matches {
                let _ = writeln!(text, "{protocol} {destination} {packet} drop");
            }
        }
    }
    text
}

/// The chain for one encapsulation. A probe for an address counts as a claim, because a booting node would give it up. An
/// extension header would hide a message of neighbour discovery.
fn claims(chain: &str, protocol: &str) -> String {
    let discovery = "ip6 nexthdr icmpv6 @nh,320,8";
    format!(
        "chain {chain} {{
{protocol} ip ip saddr @nodes4 goto forged
{protocol} ip accept
{protocol} arp arp saddr ip @nodes4 goto forged
{protocol} arp arp saddr ip 0.0.0.0 arp daddr ip @nodes4 goto forged
{protocol} ip6 ip6 saddr @nodes6 goto forged
{protocol} ip6 {discovery} 136 {TARGET} @targets goto forged
{protocol} ip6 ip6 saddr :: {discovery} 135 {TARGET} @targets goto forged
{protocol} ip6 ip6 hoplimit 255 ip6 nexthdr {{ 0, 43, 44, 60 }} drop
}}
"
    )
}
