//! The description of a lab. It is written when the lab is created, and read by every later command.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::{Config, LinkKind, NetworkName, NicChoice, Node, NodeNetwork};
use trilith_types::backups::Location;
use trilith_types::names::IfName;

use crate::cluster::peer_addresses;

/// The description of a whole lab.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Plan {
    /// The root file system of the image.
    pub root: PathBuf,
    /// The root file systems of releases that have their own, by version.
    pub releases: BTreeMap<String, PathBuf>,
    /// The Debian tree that contains `systemd-nspawn`.
    pub tools: PathBuf,
    /// An agent in place of the image's own.
    pub agent: Option<PathBuf>,
    /// A folder that is mounted over the root.
    pub overlay: Option<PathBuf>,
    /// The switches.
    pub switches: Vec<Switch>,
    /// Whether the lab is the router between the subnets of a network.
    #[serde(default)]
    pub routes: bool,
    /// The nodes, one container each.
    pub nodes: Vec<NodePlan>,
}

/// A switch of the lab.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Switch {
    /// The bridge's name.
    pub name: String,
    /// The core networks that the switch carries.
    pub networks: Vec<String>,
    /// The lab's own addresses on the switch, with prefix lengths: the gateway, and a neighbour from which tests
    /// connect to ports.
    pub addresses: Vec<String>,
}

/// A node of the lab.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodePlan {
    /// The node's ID.
    pub id: u16,
    /// The node's name, which is also the container's.
    pub name: String,
    /// The NICs.
    pub nics: Vec<NicPlan>,
    /// The disks for OSDs and backups.
    pub disks: Vec<DiskPlan>,
    /// The clock's offset in libfaketime's format: `+600s`.
    pub clock: Option<String>,
}

/// A NIC and its cable.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NicPlan {
    /// The interface name on the node.
    pub name: String,
    /// The MAC address.
    pub mac: String,
    /// The interface at the other end of the cable, on the switch.
    pub port: String,
    /// The switch.
    pub switch: String,
}

/// A disk: a sparse file attached to a loop device.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DiskPlan {
    /// The link below /dev/disk that matches the cluster file's disk selector: `by-id/lab-osd0`.
    pub link: PathBuf,
    /// The file, in the node's folder.
    pub file: PathBuf,
    /// The loop device; `None` before the lab is up.
    pub device: Option<PathBuf>,
}

impl Plan {
    /// Reads the description from a lab's folder.
    pub fn read(folder: &Path) -> Result<Self> {
        let path = folder.join(FILE);
        let text = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        serde_json::from_slice(&text).with_context(|| format!("cannot read {}", path.display()))
    }

    /// Writes the description into a lab's folder.
    pub fn write(&self, folder: &Path) -> Result<()> {
        fs::write(folder.join(FILE), serde_json::to_vec_pretty(self)?)
            .with_context(|| format!("cannot write into {}", folder.display()))
    }

    /// Checks that the lab can cable these nodes.
    pub fn wires(config: &Config) -> Result<()> {
        wire(config, &config.nodes.values().collect::<Vec<_>>()).map(drop)
    }

    /// A node by its name.
    pub fn node(&self, name: &str) -> Result<&NodePlan> {
        self.nodes.iter().find(|node| node.name == name).with_context(|| {
            let all: Vec<_> = self.nodes.iter().map(|node| node.name.as_str()).collect();
            format!("no node {name} in this lab; there are {}", all.join(", "))
        })
    }
}

const FILE: &str = "lab.json";

/// All addresses of nodes, and the floating addresses of the primary.
fn taken(config: &Config) -> BTreeSet<IpAddr> {
    let networks = config.nodes.values().flat_map(|node| &node.networks);
    let own = networks.flat_map(|network| &network.addresses).map(|own| own.address.addr());
    let subnets = config.networks.distinct.iter().flat_map(|network| &network.subnets);
    own.chain(subnets.filter_map(|subnet| subnet.floating)).collect()
}

/// Connects these nodes: links that carry the same core network end in the same switch.
pub(super) fn wire(config: &Config, nodes: &[&Node]) -> Result<(Vec<Switch>, Vec<NodePlan>)> {
    let (mut switches, taken) = (Vec::new(), taken(config));
    let nodes = nodes.iter().map(|node| plug(config, node, &mut switches, &taken));
    let nodes = nodes.collect::<Result<_>>()?;
    Ok((switches, nodes))
}

/// Plans the NICs and disks of one node.
fn plug(
    config: &Config,
    node: &Node,
    switches: &mut Vec<Switch>,
    taken: &BTreeSet<IpAddr>,
) -> Result<NodePlan> {
    let mut nics: BTreeMap<&IfName, NicPlan> = BTreeMap::new();
    for attached in &node.networks {
        let mut ends = cables(config, node, attached, switches)?;
        if ends.is_empty() {
            let ports = ports(node, &attached.link);
            let plugged = ports.first().and_then(|port| nics.get(port));
            let switch = switch(switches, attached, plugged.map(|nic| &*nic.switch))?;
            switch.take(attached, taken);
            ends.extend(ports.iter().map(|port| (port, switch.name.clone())));
        }
        for (link, switch) in ends {
            let plan = nic(node, link, nics.len(), &switch)?;
            nics.entry(link).or_insert(plan);
        }
    }
    Ok(NodePlan {
        id: node.id.into(),
        name: node.name.to_string(),
        nics: nics.into_values().collect(),
        disks: disks(config, node)?,
        clock: None,
    })
}

/// The ports of a bridge, or else the link itself.
fn ports<'a>(node: &'a Node, link: &'a IfName) -> &'a [IfName] {
    match node.links.get(link).map(|link| &link.kind) {
        Some(LinkKind::Bridge { ports, stp }) if *stp || ports.len() == 1 => ports,
        _ => std::slice::from_ref(link),
    }
}

/// The NICs of a node in a ring, each with its cable: a switch with two ports and without an address. The first NIC leads
/// to the node before, and the second to the next one.
fn cables<'a>(
    config: &Config,
    node: &Node,
    network: &'a NodeNetwork,
    switches: &mut Vec<Switch>,
) -> Result<Vec<(&'a IfName, String)>> {
    if network.ring.len() > 2 {
        bail!("the lab can only cable a ring with two links on each node");
    }
    let place = config.nodes.range(..node.id).count();
    let mut ends = Vec::new();
    for (number, link) in (place..).zip(&network.ring) {
        let name = format!("{}{}", network.name, number % config.nodes.len());
        if switches.iter().all(|switch| switch.name != name) {
            switches.push(Switch {
                name: name.clone(),
                networks: names(network),
                addresses: Vec::new(),
            });
        }
        ends.push((&link.nic, name));
    }
    Ok(ends)
}

fn names(network: &NodeNetwork) -> Vec<String> {
    [&network.name].into_iter().chain(&network.shared_by).map(NetworkName::to_string).collect()
}

/// The switch for this network: the switch of the node's link, if `plugged` has one already.
fn switch<'a>(
    switches: &'a mut Vec<Switch>,
    network: &NodeNetwork,
    plugged: Option<&str>,
) -> Result<&'a mut Switch> {
    let name = network.name.to_string();
    let of_network = switches.iter().position(|switch| switch.networks.contains(&name));
    let of_link = switches.iter().position(|switch| plugged == Some(&switch.name));
    let number = match (of_network, of_link) {
        (Some(network), Some(link)) if network != link => {
            bail!("network {name} shares a NIC on some nodes alone, which the lab cannot cable")
        }
        (known, other) => known.or(other).unwrap_or(switches.len()),
    };
    if number == switches.len() {
        switches.push(Switch { name: format!("sw{number}"), ..Switch::default() });
    }
    Ok(&mut switches[number])
}

impl Switch {
    /// Adds this network to the switch, with the lab's own addresses on it.
    fn take(&mut self, network: &NodeNetwork, taken: &BTreeSet<IpAddr>) {
        let own = network.addresses.iter();
        let addresses = own.flat_map(|own| peer_addresses(own.address, own.gateway, taken));
        self.networks.extend(names(network));
        self.addresses.extend(addresses);
        for list in [&mut self.networks, &mut self.addresses] {
            list.sort();
            list.dedup();
        }
    }
}

/// Plans the NIC for a link of the cluster file.
fn nic(node: &Node, link: &IfName, number: usize, switch: &str) -> Result<NicPlan> {
    let id = u16::from(node.id);
    let mut nic = NicPlan {
        name: format!("eth{number}"),
        mac: format!("52:54:01:{:02x}:{:02x}:{number:02x}", id >> 8, id & 0xff),
        port: format!("n{id}p{number}"),
        switch: switch.to_owned(),
    };
    match node.links.get(link).map(|link| &link.kind) {
        Some(LinkKind::Nic(NicChoice::Name(name))) => nic.name = name.to_string(),
        Some(LinkKind::Nic(NicChoice::Mac(mac))) => nic.mac = mac.to_string(),
        _ => bail!(
            "node {}: link {link} is no NIC chosen by name or MAC, and the lab's host has nothing else; \
             virtual machines have all kinds: ci/demo --vm, ci/test vm",
            node.name
        ),
    }
    Ok(nic)
}

fn disks(config: &Config, node: &Node) -> Result<Vec<DiskPlan>> {
    let rules =
        node.osds.iter().flat_map(|osd| [Some(&osd.disk), osd.db.as_ref().map(|db| &db.disk)]);
    // Several rules can have one disk for their metadata.
    let rules: Vec<_> = rules.flatten().collect();
    let rules = rules.iter().enumerate().filter(|(at, disk)| !rules[..*at].contains(disk));
    let links = rules.map(|(_, disk)| disk).map(|disk| match (&disk.id, &disk.path) {
        (Some(id), _) => Ok(Path::new("by-id").join(id.as_str())),
        (None, Some(path)) => Ok(Path::new("by-path").join(path.as_str())),
        (None, None) => {
            bail!("node {}: the lab's disks can be chosen by id or path alone", node.name)
        }
    });
    let plan = |(number, link): (usize, Result<PathBuf>)| {
        Ok(DiskPlan { link: link?, file: format!("disk{number}.img").into(), device: None })
    };
    let backups = config.settings.backups.targets.values().filter_map(|it| match &it.location {
        Location::Disk(id, path) if *id == node.id && it.from.is_none() => {
            path.as_str().strip_prefix("/dev/disk/")
        }
        _ => None,
    });
    links.chain(backups.map(|link| Ok(link.into()))).enumerate().map(plan).collect()
}
