//! Checks each link alone: a NIC, a bond, a VLAN or a bridge.

use trilith_types::names::{IfName, MacAddr, Mtu};

use super::{Check, given_or, items};
use crate::cluster_file::given::Given;
use crate::cluster_file::merge::{MergedLink, MergedNode};
use crate::cluster_file::problem::{Draft, error};
use crate::cluster_file::raw::{List, RawBond, RawBondMode, RawLink, RawNic, RawVlan};
use crate::cluster_file::spots::Spot;
use crate::cluster_file::{BalanceHash, Bond, BondMode, Card, LacpRate, LinkKind, NicChoice};

/// A link that is valid by itself, with positions. Its references to other links are not checked yet.
#[derive(Debug)]
pub(super) struct Shape {
    pub(super) spot: Spot,
    pub(super) kind: LinkKind,
    /// The ports or the parent, with the positions of their names.
    pub(super) lower: Vec<(IfName, Spot)>,
    pub(super) mtu: Given<Mtu>,
    pub(super) card: Card,
}

/// Checks one link. Returns `None` after reporting an error.
pub(super) fn shape(
    check: Check<'_>,
    node: &MergedNode,
    name: &IfName,
    link: &MergedLink,
) -> Option<Shape> {
    let raw = link.link.get()?;
    let checker = Checker { check, node };
    checker.name(name, link.spot);
    let (kind, lower) = checker.kind(name, raw, link.spot)?;
    Some(Shape { spot: link.spot, kind, lower, mtu: raw.mtu.clone(), card: checker.card(raw) })
}

/// The kind of a link, and the links that it refers to.
type Kind = (LinkKind, Vec<(IfName, Spot)>);

/// Names with a special meaning in the kernel: the loopback interface, and two folders of `/proc/sys/net/ipv4/conf`.
const RESERVED: [&str; 3] = ["lo", "all", "default"];

struct Checker<'a> {
    check: Check<'a>,
    node: &'a MergedNode,
}

impl Checker<'_> {
    fn tell(&self, draft: Draft) {
        self.check.tell_on(self.node, draft);
    }

    fn name(&self, name: &IfName, spot: Spot) {
        if RESERVED.contains(&name.as_str()) {
            let reason = format!("the kernel reserves the name `{name}`");
            self.tell(error(spot, reason).on_key().help("choose another name"));
        }
    }

    fn kind(&self, name: &IfName, link: &RawLink, spot: Spot) -> Option<Kind> {
        let RawLink { nic, bond, vlan, bridge, mtu: _, card: _, absent: _ } = link;
        let kinds = [!nic.is_absent(), !bond.is_absent(), !vlan.is_absent(), !bridge.is_absent()];
        match kinds.iter().filter(|given| **given).count() {
            0 => self.nothing_said(name, spot),
            1 => {}
            _ => {
                let reason = format!("link `{name}` has several kinds at once");
                self.tell(error(spot, reason).help("keep one of nic, bond, vlan and bridge"));
                return None;
            }
        }
        if let Some((nic, spot)) = nic.at() {
            return Some((LinkKind::Nic(self.nic(nic, spot)?), Vec::new()));
        }
        if let Some((bond, spot)) = bond.at() {
            return self.bond(bond, spot);
        }
        if let Some((vlan, spot)) = vlan.at() {
            return self.vlan(vlan, spot);
        }
        let lower = ports(&bridge.get()?.ports);
        let stp = given_or(&bridge.get()?.stp, false);
        Some((LinkKind::Bridge { ports: names(&lower), stp }, lower))
    }

    fn card(&self, link: &RawLink) -> Card {
        let Some((card, spot)) = link.card.at() else { return Card::default() };
        if link.nic.is_absent() {
            let help = "move it to the links with `nic` below this one";
            self.tell(error(spot, "`card` has an effect only on a NIC").on_key().help(help));
        }
        Card {
            tso: card.tso.get().copied(),
            gro: card.gro.get().copied(),
            fec: card.fec.get().copied(),
            firmware_lldp: card.firmware_lldp.get().copied(),
        }
    }

    fn nothing_said(&self, name: &IfName, spot: Spot) {
        let reason = format!("link `{name}` has no kind");
        let help = format!(
            "give it one of nic, bond, vlan, bridge here or below the node, such as \
             `links: {{{name}: {{nic: {{mac: 52:54:00:12:34:56}}}}}}`"
        );
        self.tell(error(spot, reason).help(help));
    }

    fn nic(&self, nic: &RawNic, spot: Spot) -> Option<NicChoice> {
        let RawNic { name, mac, path, driver } = nic;
        let given = [!name.is_absent(), !mac.is_absent(), !path.is_absent(), !driver.is_absent()];
        match given.iter().filter(|given| **given).count() {
            0 => {
                let help = "give one of `mac: 52:54:00:12:34:56`, `name: enp3s0`, \
                            `path: 0000:03:00.0`, `driver: ixgbe`";
                self.tell(error(spot, "this NIC has no criterion").help(help));
                return None;
            }
            1 => {}
            _ => {
                let help = "keep one of mac, name, path and driver";
                self.tell(error(spot, "this NIC has several criteria").help(help));
                return None;
            }
        }
        if let Some((mac, spot)) = mac.at() {
            self.one_nic(*mac, spot);
        }
        let name = name.get().cloned().map(NicChoice::Name);
        let mac = mac.get().copied().map(NicChoice::Mac);
        let path = path.get().cloned().map(NicChoice::Path);
        let driver = driver.get().cloned().map(NicChoice::Driver);
        name.or(mac).or(path).or(driver)
    }

    /// Refuses addresses that cannot belong to a NIC. The lowest bit of the first byte marks a group address (IEEE 802,
    /// 8.2.2).
    fn one_nic(&self, mac: MacAddr, spot: Spot) {
        if mac.0[0] & 1 == 1 || mac.0 == [0; 6] {
            let reason = format!("{mac} cannot be the address of a NIC");
            let help = "write the NIC's permanent address; its first byte is even";
            self.tell(error(spot, reason).help(help));
        }
    }

    fn vlan(&self, vlan: &RawVlan, spot: Spot) -> Option<Kind> {
        let help = "write `parent: bond0`: the link that carries the tag";
        let parent = self.check.need(&vlan.parent, spot, "parent", help);
        let id = self.check.need(&vlan.id, spot, "id", "write `id: 100`: the tag, 1 to 4094");
        let lower = vlan.parent.at().map(|(parent, spot)| (parent.clone(), spot));
        Some((LinkKind::Vlan { parent: parent?, id: id? }, lower.into_iter().collect()))
    }

    fn bond(&self, bond: &RawBond, spot: Spot) -> Option<Kind> {
        let help = "write `mode: 802.3ad`, or active-backup if the switch knows no LACP";
        let mode = self.check.need(&bond.mode, spot, "mode", help);
        let help = "write `ports: [p0, p1]`: the names of NIC links";
        self.check.need(&bond.ports, spot, "ports", help);
        let (listed, at) = bond.ports.at()?;
        if listed.is_empty() {
            self.tell(error(at, "a bond needs at least one port").help(help));
            return None;
        }
        let lower = ports(&bond.ports);
        // Without a valid mode, the ports are still checked. The file is refused anyway.
        let mode = match mode {
            Some(mode) => self.mode(mode, bond, &lower),
            None => BondMode::BalanceXor { hash: BalanceHash::Layer2 },
        };
        Some((LinkKind::Bond(Bond { mode, ports: names(&lower) }), lower))
    }

    fn mode(&self, mode: RawBondMode, bond: &RawBond, ports: &[(IfName, Spot)]) -> BondMode {
        let RawBond { mode: _, ports: _, lacp_rate, hash_policy, primary } = bond;
        let hash = hash_policy.get().copied().unwrap_or(BalanceHash::Layer2);
        let rate = lacp_rate.get().copied().unwrap_or(LacpRate::Fast);
        let mode = match mode {
            RawBondMode::Lacp => BondMode::Lacp { rate, hash },
            RawBondMode::ActiveBackup => BondMode::ActiveBackup { primary: primary.get().cloned() },
            RawBondMode::BalanceXor => BondMode::BalanceXor { hash },
        };
        let (lacp, backup) = match mode {
            BondMode::Lacp { .. } => (true, false),
            BondMode::ActiveBackup { .. } => (false, true),
            BondMode::BalanceXor { .. } => (false, false),
        };
        if !lacp {
            self.not_in(&mode, "lacp_rate", lacp_rate, "802.3ad");
        }
        if backup {
            self.not_in(&mode, "hash_policy", hash_policy, "802.3ad or balance-xor");
            self.primary(primary, ports);
        } else {
            self.not_in(&mode, "primary", primary, "active-backup");
        }
        mode
    }

    /// Reports a key that has an effect only in another mode.
    fn not_in<T>(&self, mode: &BondMode, key: &str, given: &Given<T>, works: &str) {
        let Some((_, spot)) = given.at() else { return };
        let reason = format!("`{key}` has no effect in mode {}", mode.name());
        self.tell(error(spot, reason).on_key().help(format!("remove it, or use mode {works}")));
    }

    fn primary(&self, primary: &Given<IfName>, ports: &[(IfName, Spot)]) {
        let Some((primary, spot)) = primary.at() else { return };
        if !ports.iter().any(|(port, _)| port == primary) {
            let reason = format!("primary `{primary}` is not a port of this bond");
            let ports = super::some(ports.iter().map(|(port, _)| port));
            self.tell(error(spot, reason).help(format!("write one of {ports}")));
        }
    }
}

fn ports(list: &List<IfName>) -> Vec<(IfName, Spot)> {
    items(list).map(|(name, spot)| (name.clone(), spot)).collect()
}

fn names(lower: &[(IfName, Spot)]) -> Vec<IfName> {
    lower.iter().map(|(name, _)| name.clone()).collect()
}
