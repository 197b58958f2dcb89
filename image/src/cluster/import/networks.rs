//! Converts the variable `networks` to links and core networks.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;

use super::convert::quoted;
use super::variables::Variable;

/// The links and core networks of a cluster.
#[derive(Default)]
pub(super) struct Networks {
    links: Vec<Link>,
    pub(super) cores: Vec<Core>,
}

struct Link {
    /// The name of the interface under PVC.
    device: String,
    kind: Kind,
    mtu: Option<u32>,
}

#[derive(PartialEq)]
enum Kind {
    Nic,
    Bond { mode: String, ports: Vec<String>, rate: Option<String> },
    Vlan { parent: String, id: u16 },
}

/// A core network.
pub(super) struct Core {
    pub(super) name: &'static str,
    pub(super) subnet: Ipv4Net,
    /// An earlier core network with the same device and subnet.
    pub(super) same_as: Option<&'static str>,
    device: String,
    gateway: Option<Ipv4Addr>,
    floating: Option<Ipv4Addr>,
}

impl Networks {
    /// Reads all links and core networks.
    pub(super) fn read(root: &Variable<'_>) -> Self {
        let (mut all, networks) = (Self::default(), root.get("networks").required());
        for entry in networks.entries() {
            all.add_link(&entry);
        }
        let lower: Vec<String> = all.links.iter().flat_map(Link::lower).cloned().collect();
        for device in lower {
            if !all.links.iter().any(|link| link.device == device) {
                all.links.push(Link { device, kind: Kind::Nic, mtu: None });
            }
        }
        for name in ["upstream", "cluster", "storage"] {
            let entry = networks.get(name).required();
            all.cores.extend(all.core(name, &entry));
            compare_copies(root, &entry);
        }
        for entry in networks.entries() {
            let device = entry.get("device").text().unwrap_or_default();
            let mtu = entry.get("mtu");
            if all.bond_of(&device).is_some_and(|bond| bond.mtu != mtu.number()) {
                mtu.reject("The ports of a bond get the MTU of the bond.");
            }
        }
        all
    }

    fn add_link(&mut self, entry: &Variable<'_>) {
        entry
            .get("custom_options")
            .skip("Links run no shell commands: check whether you need these.");
        entry.get("domain").skip("The cluster has one domain, which is that of local_domain.");
        entry.get("mode").skip("Nodes have only static addresses, on the core networks.");
        let Some(device) = entry.get("device").required().text() else { return };
        let Some(kind) = kind(entry, &device) else { return };
        let mtu = entry.get("mtu").number();
        let Some(link) = self.links.iter_mut().find(|link| link.device == device) else {
            return self.links.push(Link { device, kind, mtu });
        };
        // Several entries can name one device, and only one of them needs to define it.
        link.mtu = link.mtu.or(mtu);
        if link.mtu != mtu {
            entry.get("mtu").reject("An earlier entry sets another MTU for the same device.");
        }
        if link.kind == Kind::Nic {
            link.kind = kind;
        } else if kind != Kind::Nic && kind != link.kind {
            entry.fail("differs from an earlier entry with the same device: make them equal");
        }
    }

    fn core(&self, name: &'static str, entry: &Variable<'_>) -> Option<Core> {
        let (subnet, device) = (subnet(entry)?, entry.get("device").text()?);
        let same = self.cores.iter().find(|it| it.device == device && it.subnet == subnet);
        let [gateway, floating] = [
            ("gateway_ip", name == "upstream", "Only upstream has a gateway."),
            (
                "floating_ip",
                name != "storage" && same.is_none(),
                "The storage network and networks with `same_as` need no floating address.",
            ),
        ]
        .map(|(key, is_used, reason)| {
            let address = is_used.then(|| address(&entry.get(key))).flatten();
            entry.get(key).skip(reason);
            address
        });
        Some(Core { name, subnet, same_as: same.map(|it| it.name), device, gateway, floating })
    }

    /// Whether an address is in the subnet of `upstream`.
    pub(super) fn is_upstream(&self, address: IpAddr) -> bool {
        let IpAddr::V4(address) = address else { return false };
        self.cores.first().is_some_and(|core| core.subnet.contains(&address))
    }

    fn bond_of(&self, port: &str) -> Option<&Link> {
        let mut bonds = self.links.iter().filter(|link| matches!(link.kind, Kind::Bond { .. }));
        bonds.find(|bond| bond.lower().iter().any(|it| it == port))
    }

    /// Returns the name of a device's link. NICs are numbered, because their names may change.
    fn name(&self, device: &str) -> String {
        let mut nics = self.links.iter().filter(|link| link.kind == Kind::Nic);
        let index = nics.position(|link| link.device == device);
        index.map_or_else(|| quoted(device), |index| format!("port{index}"))
    }

    /// Returns the sections `links` and `networks`.
    pub(super) fn text(&self) -> String {
        let head =
            "# CHANGE: check the names of the NICs, which may differ under Debian 13\nlinks:";
        let mut lines = vec![head.to_owned()];
        lines.extend(self.links.iter().map(|link| self.line(link)));
        lines.push(
            "\n# A node's address is the subnet plus its ID, unless it has one below.".into(),
        );
        lines.push("networks:".into());
        for Core { name, subnet, same_as, device, gateway, floating } in &self.cores {
            if let Some(other) = same_as {
                lines.push(format!("  {name}: {{same_as: {other}}}"));
                continue;
            }
            let link = self.name(device);
            lines.push(format!("  {name}:\n    link: {link}\n    ipv4:\n      subnet: {subnet}"));
            lines.extend(gateway.map(|it| format!("      gateway: {it}")));
            lines.extend(floating.map(|it| format!("      floating: {it}")));
        }
        lines.join("\n")
    }

    fn line(&self, Link { device, kind, mtu }: &Link) -> String {
        let kind = match kind {
            Kind::Nic => format!("nic: {{name: {}}}", quoted(device)),
            Kind::Vlan { parent, id } => {
                format!("vlan: {{parent: {}, id: {id}}}", self.name(parent))
            }
            Kind::Bond { mode, ports, rate } => {
                let ports = ports.iter().map(|it| self.name(it)).collect::<Vec<_>>().join(", ");
                let rate = rate.as_ref().map(|it| format!(", lacp_rate: {}", quoted(it)));
                let (mode, rate) = (quoted(mode), rate.unwrap_or_default());
                format!("bond: {{mode: {mode}, ports: [{ports}]{rate}}}")
            }
        };
        let mtu = mtu.filter(|_| self.bond_of(device).is_none()).map(|it| format!(", mtu: {it}"));
        format!("  {}: {{{kind}{}}}", self.name(device), mtu.unwrap_or_default())
    }

    /// Returns a commented example of a trunk on the device of PVC's bridged networks.
    pub(super) fn trunk(&self, root: &Variable<'_>) -> String {
        let device = root.get("pvc_bridge_device").peek().filter(|it| !it.is_empty());
        let Some(device) = device else { return String::new() };
        format!(
            "# CHANGE: if VMs use bridged networks, enter their VLAN IDs\n\
             # vm_networks: {{trunks: {{lan: {{link: {}, vlans: [100-199]}}}}}}",
            self.name(&device)
        )
    }
}

impl Link {
    /// Returns the devices that the link is built on.
    fn lower(&self) -> &[String] {
        match &self.kind {
            Kind::Nic => &[],
            Kind::Bond { ports, .. } => ports,
            Kind::Vlan { parent, .. } => std::slice::from_ref(parent),
        }
    }
}

fn kind(entry: &Variable<'_>, device: &str) -> Option<Kind> {
    match entry.get("type").required().text()?.as_str() {
        "nic" => Some(Kind::Nic),
        "bond" => bond(entry),
        "vlan" => {
            let id = device.rsplit_once('.').map(|(_, id)| id).or(device.strip_prefix("vlan"));
            let id = id.and_then(|id| id.parse().ok());
            if id.is_none() {
                entry.get("device").fail("has no VLAN ID: write a name like vlan30 or bond0.30");
            }
            Some(Kind::Vlan { parent: entry.get("raw_device").required().text()?, id: id? })
        }
        _ => {
            entry.get("type").fail("must be nic, bond or vlan");
            None
        }
    }
}

fn bond(entry: &Variable<'_>) -> Option<Kind> {
    // The kernel also accepts numbers for modes and rates.
    let named = |text: String, names: &[&str]| {
        let name = text.parse().ok().and_then(|index: usize| names.get(index));
        name.map_or(text, |name| (*name).to_owned())
    };
    let ports = entry.get("bond_devices").required().items();
    let modes = ["balance-rr", "active-backup", "balance-xor", "broadcast", "802.3ad"];
    let mode = named(entry.get("bond_mode").required().text()?, &modes);
    let rate = if mode == "802.3ad" { entry.get("bond_rate").text() } else { None };
    entry.get("bond_rate").skip("Only bonds with 802.3ad have an LACP rate.");
    let rate = rate.map(|rate| named(rate, &["slow", "fast"]));
    Some(Kind::Bond { mode, ports: ports.iter().filter_map(Variable::text).collect(), rate })
}

fn subnet(entry: &Variable<'_>) -> Option<Ipv4Net> {
    let (subnet, netmask) = (entry.get("subnet").required(), entry.get("netmask"));
    if let Ok(whole) = subnet.text()?.parse() {
        netmask.skip("The subnet has a prefix length of its own.");
        return Some(whole);
    }
    let (address, mask) = (address(&subnet)?, netmask.clone().required().text()?);
    let length = mask.parse().ok().or_else(|| ipnet::ipv4_mask_to_prefix(mask.parse().ok()?).ok());
    let net = length.and_then(|length| Ipv4Net::new(address, length).ok());
    if net.is_none() {
        netmask.fail("must be a prefix length such as 24");
    }
    net
}

/// Reads an IPv4 address, and ignores a prefix length after it.
pub(super) fn address(variable: &Variable<'_>) -> Option<Ipv4Addr> {
    let with_length = variable.text()?.parse().ok().map(|net: Ipv4Net| net.addr());
    with_length.or_else(|| variable.parsed("an IPv4 address"))
}

/// Compares the keys of a core network with their copies, such as `pvc_upstream_mtu`. An equal copy
/// counts as converted.
fn compare_copies(root: &Variable<'_>, entry: &Variable<'_>) {
    for key in ["device", "mtu", "domain", "netmask", "subnet", "floating_ip", "gateway_ip"] {
        let copy = root.get(&format!("pvc_{}_{}", entry.key(), key.replace('_', "")));
        if copy.peek().is_some() && copy.peek() == entry.get(key).peek() {
            copy.text();
        } else {
            copy.reject("The values in `networks` were used instead: compare them.");
        }
    }
}
