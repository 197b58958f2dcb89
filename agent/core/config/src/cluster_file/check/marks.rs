//! Checks the values by which the server of a node is recognised (`match`). Each must distinguish
//! it from all other servers, because one matching value is enough.

use std::collections::HashSet;

use trilith_types::machine_marks::{MachineMark, NotUnique, is_locally_administered};
use trilith_types::names::MacAddr;

use super::nodes::Unique;
use super::{Check, items};
use crate::cluster_file::merge::MergedNode;
use crate::cluster_file::problem::{error, warning};
use crate::cluster_file::raw::RawMatch;
use crate::cluster_file::spots::Spot;

/// The advice for a MAC address that the `match` of two nodes has, and that no link uses.
const SHARED_ADDRESS: &str = "if several servers have this address, it identifies none of them, \
    and is mostly the USB NIC of the management controller: leave it out of `match` in every node";

/// The advice for a serial number or UUID that two nodes have.
const SHARED_VALUE: &str = "if several servers have this value, it identifies none of them: leave \
    it out of `match` in every node";

/// Checks the values of all nodes, alone and compared with each other.
pub(super) fn marks(check: Check<'_>, nodes: &[MergedNode]) {
    for raw in nodes.iter().filter_map(|node| node.matches.get()) {
        for (mark, spot) in values(raw) {
            refuse(check, mark, spot);
        }
        warn_of_local_address(check, raw);
    }
    unique_addresses(check, nodes);
    unique_values(check, nodes);
}

/// The values of a `match` with their positions, except the key of the TPM, which is always unique.
fn values(raw: &RawMatch) -> impl Iterator<Item = (MachineMark<'_>, Spot)> {
    let RawMatch { mac, serial, uuid, tpm: _ } = raw;
    let macs = items(mac).map(|(mac, spot)| (MachineMark::Mac(*mac), spot));
    let serial = serial.at().map(|(it, spot)| (MachineMark::Serial(it.as_str()), spot));
    let uuid = uuid.at().map(|(it, spot)| (MachineMark::Uuid(it.as_str()), spot));
    macs.chain(serial).chain(uuid)
}

/// Reports a value that cannot distinguish servers.
fn refuse(check: Check<'_>, mark: MachineMark<'_>, spot: Spot) {
    let Some(objection) = mark.objection() else { return };
    let draft = match objection {
        NotUnique::NoNic => error(spot, format!("{mark} is {objection}"))
            .help("write the permanent MAC address of a NIC"),
        NotUnique::Placeholder | NotUnique::UsbNic => {
            let reason = format!("{mark} is in several servers, so it identifies none of them");
            error(spot, reason).help(format!("it is {objection}: leave it out of `match`"))
        }
    };
    check.tell_new(draft);
}

/// Warns of a locally administered MAC address beside one that a maker has assigned. In a VM, all
/// addresses are locally administered; in a server, only those that software has chosen.
fn warn_of_local_address(check: Check<'_>, raw: &RawMatch) {
    let macs = items(&raw.mac).filter(|(mac, _)| is_unique(MachineMark::Mac(**mac)));
    let (local, assigned): (Vec<_>, Vec<_>) =
        macs.partition(|(mac, _)| is_locally_administered(**mac));
    if assigned.is_empty() {
        return;
    }
    for (mac, spot) in local {
        let reason = format!(
            "MAC address {mac} is locally administered, unlike the others: it may be the USB NIC \
             of the management controller"
        );
        let help = "leave it out of `match` if other servers have it as well";
        check.tell(warning(spot, reason).help(help));
    }
}

fn is_unique(mark: MachineMark<'_>) -> bool {
    mark.objection().is_none()
}

/// The MAC addresses by which a node and its NICs are identified.
pub(super) fn node_macs(node: &MergedNode) -> Vec<(MacAddr, Spot)> {
    let matched = node.matches.get().into_iter().flat_map(|raw| items(&raw.mac));
    matched.map(|(mac, spot)| (*mac, spot)).chain(link_macs(node)).collect()
}

/// The MAC addresses that choose the NICs of a node's links.
fn link_macs(node: &MergedNode) -> impl Iterator<Item = (MacAddr, Spot)> {
    let macs = node.links.values().filter_map(|merged| merged.link.get()?.nic.get()?.mac.at());
    macs.map(|(mac, spot)| (*mac, spot))
}

/// Checks that no two nodes have the same MAC address. An address of several servers is already
/// reported, and a link may use it.
fn unique_addresses(check: Check<'_>, nodes: &[MergedNode]) {
    let of_links: HashSet<MacAddr> = nodes.iter().flat_map(link_macs).map(|(mac, _)| mac).collect();
    let mut macs = Unique::new(check, "MAC address");
    for node in nodes {
        for (mac, spot) in node_macs(node) {
            let help = if of_links.contains(&mac) {
                "give each node the address of its own NIC"
            } else {
                SHARED_ADDRESS
            };
            if is_unique(MachineMark::Mac(mac)) {
                macs.take(mac, node, spot, help);
            }
        }
    }
}

/// Checks that no two nodes have the same serial number, UUID or TPM.
fn unique_values(check: Check<'_>, nodes: &[MergedNode]) {
    let mut serials = Unique::new(check, "serial number");
    let mut uuids = Unique::new(check, "UUID");
    let mut tpms = Unique::new(check, "endorsement key");
    for node in nodes {
        let Some(raw) = node.matches.get() else { continue };
        if let Some((serial, spot)) = raw.serial.at()
            && is_unique(MachineMark::Serial(serial.as_str()))
        {
            serials.take(serial.clone(), node, spot, SHARED_VALUE);
        }
        if let Some((uuid, spot)) = raw.uuid.at()
            && is_unique(MachineMark::Uuid(uuid.as_str()))
        {
            uuids.take(uuid.clone(), node, spot, SHARED_VALUE);
        }
        if let Some((tpm, spot)) = raw.tpm.at() {
            tpms.take(tpm.clone(), node, spot, "give each node the key of its own TPM");
        }
    }
}
