//! Changes of the network cards of a running VM.

use std::collections::BTreeSet;

use roxmltree::Node;
use serde::{Deserialize, Serialize};
use trilith_types::vms::{Nic, Spec, UPSTREAM};

use super::{Edit, Running};
use crate::vms::cards::{self, GIVEN};
use crate::vms::child;
use crate::vms::definition::{escaped, mac, macs};
use crate::vms::orders::Desired;

/// Maximum of network cards of a VM.
const CARDS: usize = 16;

/// A network card of a running VM.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Card {
    /// libvirt's description, without the state of the link. A change of that state must repeat all other parts.
    definition: String,
    /// Whether the description of the VM has given its Ethernet address.
    is_given: bool,
    /// Whether it is in a network of VMs.
    is_port: bool,
    /// Whether its cable is unplugged.
    is_down: bool,
}

impl Card {
    /// Parses a card in libvirt's description of a VM; `None`: it is a virtual function.
    pub(super) fn read(card: Node<'_, '_>, xml: &str) -> Option<Self> {
        let kind = card.attribute("type").filter(|kind| *kind != "hostdev")?;
        let value = |part, key: &str| child(card, part).and_then(|it| it.attribute(key));
        let link = child(card, "link").and_then(|it| xml.get(it.range())).unwrap_or_default();
        Some(Self {
            definition: xml.get(card.range())?.replacen(link, "", 1),
            is_given: value("alias", "name").is_some_and(|it| it.starts_with(GIVEN)),
            is_port: kind == "ethernet",
            is_down: value("link", "state") == Some("down"),
        })
    }

    /// Whether it can stay in the VM. `trilith-network` moves a port from one network of VMs to another.
    fn fits(&self, nic: &Nic) -> bool {
        self.is_port == (nic.network != UPSTREAM)
    }

    fn with_link(&self, is_down: bool) -> Edit {
        const END: &str = "</interface>";
        Edit::Link(self.definition.replacen(END, &[cards::link(is_down), END].concat(), 1))
    }
}

/// The PCIe ports without a device.
pub(super) fn free_ports(devices: Node<'_, '_>) -> BTreeSet<usize> {
    let buses = devices.children().filter_map(|it| child(it, "address")?.attribute("bus"));
    let used: BTreeSet<usize> =
        buses.filter_map(|bus| usize::from_str_radix(bus.strip_prefix("0x")?, 16).ok()).collect();
    let ports = devices.children().filter(|it| it.attribute("model") == Some("pcie-root-port"));
    let numbers = ports.filter_map(|it| it.attribute("index")?.parse::<usize>().ok());
    numbers.filter(|number| !used.contains(number)).collect()
}

/// The changes of the cards, removals first. Cards that a person has added stay.
pub(super) fn edits(vm: Running<'_>, spec: &Spec, desired: &Desired) -> Vec<Edit> {
    let wanted: Vec<_> = spec.nics.iter().zip(macs(vm.id, spec)).collect();
    let mut edits = Vec::new();
    for (address, card) in &vm.hardware.interfaces {
        let is_own = card.is_given || (0..CARDS).any(|it| mac(vm.id, it).to_string() == *address);
        let stays = wanted.iter().any(|(nic, it)| it.to_string() == *address && card.fits(nic));
        if is_own && !stays {
            let definition = format!(
                "<interface type='ethernet'><mac address='{}'/></interface>",
                escaped(address)
            );
            edits.push(Edit::Detach { definition, mark: address.clone() });
        }
    }
    // libvirt chooses the lowest free port for a card without an address.
    let mut free = vm.hardware.free_ports.iter().copied();
    for (nic, address) in wanted {
        let present = vm.hardware.interfaces.get(&address.to_string()).filter(|it| it.fits(nic));
        if let Some(card) = present {
            edits.extend((card.is_down != nic.down).then(|| card.with_link(nic.down)));
        } else {
            let more = cards::settings(nic, spec, || free.next_back());
            let card = cards::card(nic, address, &more, desired.upstream.as_ref());
            edits.extend(card.ok().map(Edit::Attach));
        }
    }
    edits
}
