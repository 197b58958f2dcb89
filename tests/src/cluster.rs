//! A cluster file under test, and the cables that its nodes need in VMs.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use trilith_config::cluster_file::{LinkKind, NicChoice, Node};
use trilith_types::names::IfName;

pub use trilith_lab::cluster::{Cluster, peer_addresses, pings};

use crate::machine::{Nic, Place};
use crate::network::{Network, Switch};

/// Connects the NICs of one node: NICs of one bond or bridge go into one switch, and this thread's network becomes a
/// peer on every core network, tagged where the node's link is tagged.
///
/// The peer holds the gateway's address if the network has a gateway.
pub fn cable(network: &Network, node: &Node) -> Result<Vec<Nic>> {
    let mut cables = Cables { network, node, nics: Vec::new(), switches: Vec::new() };
    for attached in &node.networks {
        let (ports, vlan) = wires(node, &attached.link)?;
        let switch = cables.switch(ports)?;
        let addresses: Vec<_> = attached
            .addresses
            .iter()
            .flat_map(|own| peer_addresses(own.address, own.gateway, &BTreeSet::new()))
            .collect();
        match vlan {
            Some(vlan) => switch.tagged_peer(&[vlan], &addresses)?,
            None => switch.peer(&addresses)?,
        }
    }
    Ok(cables.nics)
}

struct Cables<'a> {
    network: &'a Network,
    node: &'a Node,
    nics: Vec<Nic>,
    /// Switches, each with the NICs that are connected to it.
    switches: Vec<(Vec<IfName>, Switch)>,
}

impl Cables<'_> {
    /// The switch of these NICs. Connects them to a new switch if they have none.
    fn switch(&mut self, nics: Vec<IfName>) -> Result<&Switch> {
        let known =
            self.switches.iter().position(|(with, _)| with.iter().any(|nic| nics.contains(nic)));
        let number = match known {
            Some(number) => number,
            None => self.plug(nics)?,
        };
        Ok(&self.switches[number].1)
    }

    /// Connects NICs to a new switch.
    fn plug(&mut self, nics: Vec<IfName>) -> Result<usize> {
        let switch = self.network.switch(&format!("sw{}", self.switches.len()))?;
        for name in &nics {
            let number = self.nics.len();
            let tap = format!("tap{number}");
            switch.tap(&tap)?;
            if nics.len() > 1 {
                switch.group(&tap)?;
            }
            self.nics.push(nic(self.node, name, number, tap)?);
        }
        self.switches.push((nics, switch));
        Ok(self.switches.len() - 1)
    }
}

/// The NICs below a link, and the VLAN tag of the link's frames.
fn wires(node: &Node, link: &IfName) -> Result<(Vec<IfName>, Option<u16>)> {
    let found = node.links.get(link).with_context(|| format!("no link {link}"))?;
    let mut tag = match &found.kind {
        LinkKind::Nic(_) => return Ok((vec![link.clone()], None)),
        LinkKind::Vlan { id, .. } => Some(u16::from(*id)),
        LinkKind::Bond(_) | LinkKind::Bridge { .. } => None,
    };
    let mut nics = Vec::new();
    for lower in found.lower() {
        let (below, vlan) = wires(node, lower)?;
        nics.extend(below);
        tag = tag.or(vlan);
    }
    Ok((nics, tag))
}

/// A NIC that matches the selector in the cluster file: by its MAC address or its PCI path. If the selector leaves the
/// MAC address open, any address is used.
fn nic(node: &Node, name: &IfName, number: usize, tap: String) -> Result<Nic> {
    let mut nic = Nic {
        mac: format!("52:54:00:00:{:02x}:{number:02x}", u16::from(node.id) & 0xff),
        tap,
        place: Place::Slot,
    };
    match node.links.get(name).map(|link| &link.kind) {
        Some(LinkKind::Nic(NicChoice::Mac(mac))) => nic.mac = mac.to_string(),
        Some(LinkKind::Nic(NicChoice::Path(path))) => nic.place = Place::at(path.as_str())?,
        _ => {}
    }
    Ok(nic)
}
