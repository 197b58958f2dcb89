//! Limits the tracked connections of each sender, to each VM, and of all together. A full table would drop the new connections
//! between the nodes.
//!
//! A limit has two parts: a number of open connections, and a rate of new ones. The kernel does not count a closed connection
//! as open, but keeps its entry for [`LINGER`] seconds. So a limit takes up to twice its number, and all limits together
//! leave a sixth of the table.
//!
//! The limit of a destination comes before each shared limit, so that a scan of one VM does not cut off its neighbours.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::{Offence, address_sets};
use crate::vm_networks::names::{self, ALL, GROUP, TAGGED};

/// The seconds for which a closed connection keeps its entry. `size-tables` sets this time.
const LINGER: u64 = 10;

/// The table is so many times the limit of one port.
const PORT: u64 = 16;
/// The same for all connections in the networks of VMs.
const ALL_PORTS: u64 = 4;
/// The same for those of them to one port or public address. It is above [`PORT`], so that one port cannot use it up.
const TARGET: u64 = 8;
/// The same for the connections from outside that the node routes to VMs.
const INBOUND: u64 = 8;
/// The same for those of them to one address.
const INBOUND_TARGET: u64 = 16;
/// The same for the connections to the node itself from one Ethernet address that is no node's, such as a VM's in `upstream`.
const HOST: u64 = 64;
/// The same for all of these. A sender can change its address.
const ALL_HOSTS: u64 = 32;

/// The kernel walks through the list of counted connections for each new one. So a limit is divided at random among up to
/// [`MOST_LISTS`] lists of this length.
const LIST: u64 = 128;
const MOST_LISTS: u64 = 1024;

/// Matches the packet that would create an entry. Each packet of a flow without answers has the state `new`.
const FIRST: &str = "ct state new ct status & confirmed == 0";

/// The tables with their bodies. `is_stateful`: the bridges of VMs track connections.
pub(super) fn tables(
    nodes: &BTreeSet<IpAddr>,
    capacity: u64,
    is_stateful: bool,
) -> [(&'static str, String); 2] {
    let bridges = if is_stateful { bridges(capacity) } else { String::new() };
    [("inet trilith-connections", node(nodes, capacity)), ("bridge trilith-connections", bridges)]
}

/// The rules follow the node's firewall, so that packets which it drops do not count.
fn node(nodes: &BTreeSet<IpAddr>, capacity: u64) -> String {
    let hooks = format!(
        "chain to_node {{
type filter hook input priority 10;
ct state established,untracked accept
iif lo accept
ip saddr @nodes4 accept
ip6 saddr @nodes6 accept
{FIRST} jump one_host
{FIRST} jump all_hosts
}}
chain to_vms {{
type filter hook forward priority 10;
{FIRST} iifname != \"{ALL}\" oifname \"{ALL}\" jump from_outside
}}
chain from_outside {{
meta nfproto ipv4 jump to_address4
meta nfproto ipv6 jump to_address6
jump inbound
}}
"
    );
    [
        address_sets(nodes),
        Offence::Flood.declaration("ether_addr"),
        Offence::Exhaustion.declaration("inet_proto"),
        limit("one_host", Some(("ether saddr", Offence::Flood)), capacity / HOST),
        limit("all_hosts", None, capacity / ALL_HOSTS),
        // Tenants can have the same addresses behind their public ones.
        addresses("ct original ", capacity / INBOUND_TARGET),
        limit("inbound", None, capacity / INBOUND),
        hooks,
    ]
    .concat()
}

/// The rules follow the security groups. Bridges of the node itself track no frames that they forward. A frame from
/// a tunnel that the node routes is for a public address.
fn bridges(capacity: u64) -> String {
    let ports = names::from_ports();
    let hooks = format!(
        "chain from_vms {{
type filter hook prerouting priority -90;
{FIRST} {ports} jump one_port
{FIRST} iifname \"{TAGGED}*\" jump one_port
}}
chain routed {{
type filter hook input priority 20;
{FIRST} iifname \"tr-vx*\" ether type ip jump to_address4
{FIRST} iifname \"tr-vx*\" ether type ip6 jump to_address6
{FIRST} iifname \"{ALL}\" jump all_ports
}}
chain bridged {{
type filter hook postrouting priority 20;
{FIRST} oifname \"{ALL}\" oifgroup != {GROUP} jump to_port
{FIRST} oifname \"{TAGGED}*\" jump to_port
{FIRST} jump all_ports
}}
"
    );
    [
        Offence::Flood.declaration("ifname"),
        Offence::Exhaustion.declaration("inet_proto"),
        Offence::FloodedPort.declaration("ifname"),
        limit("one_port", Some(("iifname", Offence::Flood)), capacity / PORT),
        limit("to_port", Some(("oifname", Offence::FloodedPort)), capacity / TARGET),
        addresses("", capacity / TARGET),
        limit("all_ports", None, capacity / ALL_PORTS),
        hooks,
    ]
    .concat()
}

/// The chains `to_address4` and `to_address6`, with a limit for each destination. `prefix` begins the expression for it.
fn addresses(prefix: &str, most: u64) -> String {
    let families = [(4, "ip", Offence::FloodedIpv4), (6, "ip6", Offence::FloodedIpv6)];
    let each = families.map(|(version, ip, offence)| {
        let (chain, key) = (format!("to_address{version}"), format!("{prefix}{ip} daddr"));
        let notes = offence.declaration(&format!("ipv{version}_addr"));
        [notes, limit(&chain, Some((key.as_str(), offence)), most)].concat()
    });
    each.concat()
}

/// A chain with its sets, which drops the connections above a limit. `apart`: the expression for which it counts apart, and
/// the set that notes its value.
fn limit(chain: &str, apart: Option<(&str, Offence)>, most: u64) -> String {
    let lists = (most / LIST).clamp(1, MOST_LISTS);
    let (length, rate) = (most / lists, (most / LINGER).max(1));
    let (list, excess) = (
        format!("numgen random mod {lists}"),
        format!("limit rate over {rate}/second burst {rate} packets"),
    );
    let (key, rates, excess, note) = match apart {
        Some((party, offence)) => (
            format!("{party} . {list}"),
            format!(
                "set {chain}_new {{ typeof {party}; size 4096; flags dynamic, timeout; timeout 1m; }}\n"
            ),
            format!("update @{chain}_new {{ {party} {excess} }}"),
            offence.note(party),
        ),
        None => (list, String::new(), excess, Offence::Exhaustion.note("meta l4proto")),
    };
    // A full set of notes ends its rule, so the verdict has a rule of its own.
    format!(
        "{rates}set {chain}_open {{ typeof {key}; size 262144; flags dynamic; }}
chain {chain}_excess {{\n{note}\ndrop\n}}
chain {chain} {{
{excess} goto {chain}_excess
add @{chain}_open {{ {key} ct count over {length} }} goto {chain}_excess
}}
"
    )
}
