//! Cards with virtual functions (SR-IOV) in the definitions of VMs.
//!
//! With `hostdev`, a VM starts and moves with only its standby card. The agent of its node then adds the PCI device, and
//! `trilith-drain` removes the device before a move. Linux's `net_failover` uses the device while it has it.

use roxmltree::{Document, Node};
use trilith_types::names::{MacAddr, VmId};
use trilith_types::networks::functions::Reservation;
use trilith_types::vms::hardware::Sriov;

use super::{VmError, child};

/// The ID of a VM, and its cards that need a function.
///
/// # Errors
/// The definition is not XML, or has no ID.
pub fn cards(xml: &str) -> Result<(VmId, Vec<(MacAddr, Sriov)>), VmError> {
    let document = Document::parse(xml)?;
    let root = document.root_element();
    let id = child(root, "uuid").and_then(|it| it.text()?.to_owned().try_into().ok());
    let cards = child(root, "devices").into_iter().flat_map(|it| it.children());
    let cards = cards.filter_map(|card| Some((mac(card)?, mode(card)?)));
    Ok((id.ok_or(VmError::Part("uuid"))?, cards.collect()))
}

/// The definitions of the functions that a running VM has as PCI devices beside a standby card.
pub fn plugged(xml: &str) -> Vec<String> {
    let Ok(document) = Document::parse(xml) else { return Vec::new() };
    let devices = document.descendants().filter(|it| has_standby(*it));
    devices.filter_map(|it| xml.get(it.range()).map(str::to_owned)).collect()
}

/// The definition of a function as a PCI device. libvirt sets its address and VLAN, and clears them at its removal.
pub(super) fn device(mac: MacAddr, Reservation { pci, vlan, .. }: &Reservation) -> Option<String> {
    Some(format!(
        "<interface type='hostdev' managed='yes'><mac address='{mac}'/>\
         <source><address type='pci' {}/></source><vlan><tag id='{vlan}'/></vlan></interface>",
        super::definition::pci_address(pci)?
    ))
}

/// The Ethernet address of a standby card that has no function beside it; `None`: this is another device.
pub(super) fn lone_standby(card: Node<'_, '_>) -> Option<MacAddr> {
    let is_lone = mode(card) == Some(Sriov::Hostdev) && !twins(card).any(has_standby);
    mac(card).filter(|_| is_lone)
}

/// Whether this is a function beside a standby card.
pub(super) fn has_standby(device: Node<'_, '_>) -> bool {
    device.has_tag_name("interface")
        && device.attribute("type") == Some("hostdev")
        && twins(device).any(|it| mode(it) == Some(Sriov::Hostdev))
}

/// The devices with the same Ethernet address as this one.
fn twins<'a, 'x>(device: Node<'a, 'x>) -> impl Iterator<Item = Node<'a, 'x>> {
    device
        .parent()
        .into_iter()
        .flat_map(|it| it.children())
        .filter(move |it| mac(*it) == mac(device))
}

fn mac(card: Node<'_, '_>) -> Option<MacAddr> {
    child(card, "mac")?.attribute("address")?.to_owned().try_into().ok()
}

fn mode(card: Node<'_, '_>) -> Option<Sriov> {
    let target = child(card, "target").filter(|_| card.attribute("type") == Some("ethernet"))?;
    let macvtap = (target.attribute("managed") == Some("no")).then_some(Sriov::Macvtap);
    macvtap.or(child(card, "teaming").map(|_| Sriov::Hostdev))
}
