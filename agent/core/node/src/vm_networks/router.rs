//! The rules for packets that the node routes for VMs, or gets from them, in the family `inet`. The node's firewall drops all
//! of them unless these rules mark them as permitted.
//!
//! A packet from outside gets the mark of its tenant. For a public address, the mark also names the port, which every node
//! chooses by the same hash. A coordinator passes the packet on unchanged; only the VM's own node tracks the connection and
//! translates the address. So the answer leaves that node directly, and a coordinator keeps no state.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;
use trilith_types::networks::{Exit, Kind, LAST_NUMBER, Public, Service, Tenant};

use super::answers::METADATA;
use super::filter::quoted;
use super::names::{self, ALL, LOCAL, PERMITTED};
use super::ruleset::{FAMILIES, Family, Table, listed};
use super::scope::Scope;
use crate::ports::VXLAN;

/// The number of parts into which a load balancer divides its clients.
const SLOTS: u32 = 256;

/// The base chains.
const HOOKS: [(&str, &str); 8] = [
    ("arrive", "filter hook prerouting priority -300"),
    ("steer", "filter hook prerouting priority -150"),
    ("translate", "nat hook prerouting priority -100"),
    ("serve", "filter hook input priority -10"),
    ("pass", "filter hook forward priority -10"),
    ("send", "filter hook output priority -300"),
    ("leave", "nat hook postrouting priority 100"),
    ("finish", "filter hook postrouting priority 200"),
];

impl<'a> Scope<'a> {
    /// The table of the family `inet`.
    pub(super) fn router(&self) -> Table {
        let mut table = Table::default();
        for (chain, hook) in HOOKS {
            table.hook(chain, hook);
        }
        table.declare("remote", "type mark");
        table.declare("exits", "type mark : verdict");
        table.declare("sources", "type mark : verdict");
        for Family { v, .. } in FAMILIES {
            for set in ["gateways", "here"] {
                table.declare(format!("{set}{v}"), format!("type ipv{v}_addr"));
            }
            table.declare(format!("closed{v}"), format!("type ipv{v}_addr; flags interval"));
            table.declare(
                format!("routed{v}"),
                format!("type ipv{v}_addr : verdict; flags interval"),
            );
            for map in ["publics", "translations"] {
                table.declare(format!("{map}{v}"), format!("type ipv{v}_addr : verdict"));
            }
            table.declare(format!("targets{v}"), format!("type mark : ipv{v}_addr"));
        }
        for net in &self.settings.site.closed {
            table.insert(format!("closed{}", Family::of(net.addr()).v), net);
        }
        self.own_packets(&mut table);
        self.routed_packets(&mut table);
        for tenant in self.tenants.values() {
            self.enter(tenant, &mut table);
            self.leave(tenant, &mut table);
        }
        table
    }

    /// The link of the upstream network in a rule. Without one, the rule matches nothing.
    fn outside(&self) -> String {
        quoted(self.upstream.unwrap_or("tr-none"))
    }

    /// Tunnels, and the services at the gateways. Neither is tracked.
    fn own_packets(&self, table: &mut Table) {
        let end = self.tunnel_end();
        table.rules("arrive", format!("ip daddr {end} udp dport {VXLAN} notrack accept"));
        let send = format!(
            "ip saddr {end} udp dport {VXLAN} notrack accept
            icmpv6 type nd-redirect drop
            oifname \"{ALL}\" notrack meta mark set {LOCAL}"
        );
        table.rules("send", send);
        table.rules("permit", format!("meta mark set {PERMITTED}"));
        // A TCP segment that opens no connection can be the answer to a health check.
        let serve = format!(
            "iifname != \"{ALL}\" accept
            icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} goto permit
            ip daddr != @gateways4 drop
            ip6 daddr != @gateways6 drop
            udp dport {{ 53, 123 }} goto permit
            tcp dport {{ 53, 80 }} goto permit
            tcp flags & (syn | ack) != syn goto permit
            icmp type echo-request goto permit
            icmpv6 type echo-request goto permit"
        );
        table.rules("serve", serve);
        table.insert("gateways4", METADATA);
        for network in self.networks.values().map(|placed| placed.network) {
            let Kind::Managed { vni, .. } = network.kind else { continue };
            let local = names::link_local(names::gateway(vni)).into();
            for address in network.subnets.iter().filter_map(|it| it.gateway).chain([local]) {
                table.insert(format!("gateways{}", Family::of(address).v), address);
            }
        }
    }

    fn routed_packets(&self, table: &mut Table) {
        let outside = self.outside();
        for Family { ip, v } in FAMILIES {
            let arrive = format!(
                "iifname \"tr-net*\" {ip} daddr vmap @publics{v}
                iifname {outside} {ip} daddr vmap @publics{v}
                iifname {outside} {ip} daddr vmap @routed{v}"
            );
            table.rules("arrive", arrive);
            table.rules("translate", format!("meta mark != 0 {ip} daddr vmap @translations{v}"));
        }
        // TCP then needs no ICMP errors to find the MTU, also in a VM that ignores the one from DHCP.
        let mtu = self.settings.site.overlay.map_or(1280, |overlay| overlay.mtu);
        for (family, headers) in [("ipv4", 40), ("ipv6", 60)] {
            let clamp = format!(
                "tcp flags & syn != 0 meta nfproto {family} tcp option maxseg size set {}",
                mtu - headers
            );
            table.rules("pass", clamp);
        }
        let steer = format!(
            "ct state untracked accept
            ct state new meta mark != 0 ct mark set meta mark & {LAST_NUMBER} accept
            ct status dnat ct mark != 0 meta mark set ct mark accept
            iifname {outside} ct mark != 0 meta mark set ct mark"
        );
        table.rules("steer", steer);
        let pass = format!(
            "iifname \"tr-vrf*\" oifname \"tr-net*\" goto permit
            iifname {outside} oifname \"tr-net*\" goto permit
            iifname \"{ALL}\" ip daddr @closed4 drop
            iifname \"{ALL}\" ip6 daddr @closed6 drop
            iifname \"tr-vrf*\" oifname {outside} ct mark vmap @exits
            meta mark != 0 drop"
        );
        table.rules("pass", pass);
        table.rules("leave", "ct mark vmap @sources");
        // A tunnel would route its own packet by the mark of the inner one.
        table.rules("finish", format!("meta mark & {PERMITTED} != 0 meta mark set 0"));
    }

    /// The ways into a tenant: its routed subnets and its public addresses.
    fn enter(&self, tenant: &'a Tenant, table: &mut Table) {
        let (zone, outside, inside) = (tenant.number, self.outside(), self.subnets(tenant, None));
        let forged = |family: Family| {
            family
                .among(&inside)
                .map(|all| format!("iifname {outside} {} saddr {all} drop\n", family.ip))
        };
        let begin = FAMILIES.into_iter().filter_map(forged).collect::<String>()
            + &format!("meta mark set {zone}");
        let routed = self.subnets(tenant, Some(Exit::Routed));
        for net in &routed {
            table.map(
                format!("routed{}", Family::of(net.addr()).v),
                net,
                format!("goto routed-{zone}"),
            );
        }
        if !routed.is_empty() {
            let transit = "ip daddr != @here4 notrack accept\nip6 daddr != @here6 notrack accept";
            table.rules(
                format!("routed-{zone}"),
                format!("{begin}\n{transit}\nct original zone set {zone}"),
            );
            let ports = self
                .ports
                .values()
                .filter(|it| it.is_active && it.member.network.tenant == tenant.name);
            let ports = ports.filter(|it| it.member.network.exit() == Some(Exit::Routed));
            for address in ports.flat_map(|it| &it.member.port.addresses) {
                table.insert(format!("here{}", Family::of(*address).v), address);
            }
        }
        let mut addresses: BTreeMap<IpAddr, Vec<&Public>> = BTreeMap::new();
        self.publics(tenant)
            .for_each(|public| addresses.entry(public.address).or_default().push(public));
        for (address, publics) in addresses {
            let (name, v) = (address.to_string().replace(':', "_"), Family::of(address).v);
            table.map(format!("publics{v}"), address, format!("goto public-{name}"));
            table.map(format!("translations{v}"), address, format!("goto translate-{name}"));
            // Other tenants reach the address by the upstream router, like everybody else.
            let own = format!(
                "iifname \"tr-net*\" ct state invalid,untracked drop\niifname \"tr-net*\" ct mark != {zone} accept"
            );
            table.rules(format!("public-{name}"), format!("{own}\n{begin}"));
            for public in publics {
                self.public(public, zone, &name, table);
            }
            table.rules(
                format!("public-{name}"),
                format!("meta mark @remote notrack accept\nct original zone set {zone}"),
            );
        }
    }

    /// Chooses the port for a packet to a public address, and translates the address if the port is here.
    fn public(&self, public: &Public, zone: u16, name: &str, table: &mut Table) {
        let Family { ip, v } = Family::of(public.address);
        let mut marks = Vec::new();
        for (member, address) in self.catalog.targets(public) {
            let mark = names::mark(zone, member.port.number);
            if self.is_active(member.port.mac) {
                table.map(format!("targets{v}"), mark, address);
            } else {
                table.insert("remote", mark);
            }
            marks.push(mark);
        }
        let (only, port) = match public.service {
            Some(Service { transport, port, to }) => {
                (format!("{transport} dport {port} "), format!(" : {to}"))
            }
            None => Default::default(),
        };
        let choice = match marks[..] {
            [one] => Some(one.to_string()),
            _ => listed(
                (0..SLOTS).filter_map(|slot| Some(format!("{slot} : {}", owner(slot, &marks)?))),
            )
            .map(|slots| format!("jhash {ip} saddr . th sport mod {SLOTS} seed 1 map {slots}")),
        };
        table.rules(
            format!("public-{name}"),
            choice.map_or_default(|it| format!("{only}meta mark set {it}")),
        );
        table.rules(
            format!("translate-{name}"),
            format!("{only}dnat {ip} to meta mark map @targets{v}{port}"),
        );
    }

    /// The rule that keeps VMs from the backups on NFS while they have the address of this node. `public`: VMs with their own.
    fn no_nfs(&self, family: Family, nat: &[IpNet], public: &[IpNet]) -> Option<String> {
        let (ip, nat, servers) =
            (family.ip, family.among(nat)?, family.among(&self.settings.site.nfs)?);
        let except = family.among(public).map_or_default(|all| format!("{ip} saddr != {all} "));
        Some(format!(
            "{ip} saddr {nat} {except}{ip} daddr {servers} meta l4proto {{ tcp, udp }} th dport 2049 drop"
        ))
    }

    /// The ways out of a tenant, and the source addresses on them.
    fn leave(&self, tenant: &'a Tenant, table: &mut Table) {
        let (zone, outside) = (tenant.number, self.outside());
        let (exit, source) = (format!("exit-{zone}"), format!("source-{zone}"));
        table.map("exits", zone, format!("jump {exit}"));
        table.map("sources", zone, format!("goto {source}"));
        table.rules(&exit, format!("ct status dnat meta mark set {PERMITTED} accept"));
        // After a move, NAT must not take the segment of a forwarded connection before its state has arrived.
        let forwarded: BTreeSet<u16> =
            self.publics(tenant).filter_map(Public::checked_port).collect();
        let early = listed(forwarded)
            .map(|all| format!("ct state new tcp sport {all} tcp flags & syn == 0 drop"));
        table.rules(&exit, early.unwrap_or_default());
        let whole = self.publics(tenant).filter(|public| public.service.is_none());
        let whole = whole.flat_map(|it| {
            self.catalog.targets(it).into_iter().map(|(member, own)| (member, own, it.address))
        });
        let whole: Vec<_> =
            whole.filter(|(member, ..)| self.ports.contains_key(&member.port.mac)).collect();
        let [inside, nat, mut allowed] =
            [None, Some(Exit::Nat), Some(Exit::Routed)].map(|it| self.subnets(tenant, it));
        let public: Vec<IpNet> = whole.iter().map(|(_, own, _)| (*own).into()).collect();
        allowed.extend(nat.iter().chain(&public));
        for family @ Family { ip, .. } in FAMILIES {
            table.rules(&exit, self.no_nfs(family, &nat, &public).unwrap_or_default());
            let permit = family
                .among(&allowed)
                .map(|all| format!("{ip} saddr {all} meta mark set {PERMITTED} accept"));
            table.rules(&exit, permit.unwrap_or_default());
            // The answer to a client in the tenant must pass this node's translation as well.
            let back = family.among(&inside).map(|all| {
                format!("ct status dnat {ip} saddr {all} snat {ip} to ct original {ip} daddr")
            });
            let pairs = whole.iter().filter(|(_, own, _)| Family::of(*own) == family);
            let pairs = listed(pairs.map(|(_, own, public)| format!("{own} : {public}")));
            let pairs =
                pairs.map(|all| format!("oifname {outside} snat {ip} to {ip} saddr map {all}"));
            let own = self.settings.upstream.iter().find(|own| Family::of(own.addr()) == family);
            let shared = family.among(&nat).zip(own).map(|(all, own)| {
                format!("oifname {outside} {ip} saddr {all} snat {ip} to {}", own.addr())
            });
            table.rules(&source, [back, pairs, shared].map(Option::unwrap_or_default).join("\n"));
        }
    }
}

/// The member that gets a slot of a load balancer (rendezvous hashing): a member that comes or goes changes only its own
/// slots. All releases must agree on it.
pub(super) fn owner(slot: u32, marks: &[u32]) -> Option<u32> {
    // The finaliser of SplitMix64.
    let weight = |mark: &u32| {
        let value = u64::from(*mark) << 32 | u64::from(slot);
        let value = (value ^ value >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let value = (value ^ value >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        value ^ value >> 31
    };
    marks.iter().copied().max_by_key(weight)
}
