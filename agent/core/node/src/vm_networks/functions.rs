//! Gives the cards of VMs virtual functions (SR-IOV) of their trunks.
//!
//! A function has no driver while it is free. A driver reads the Ethernet address when it is bound, and with some cards it
//! gets no traffic if the address is set later. So the settings come first, and the node binds the driver itself.
//!
//! libvirt's hook reserves the functions of a VM before QEMU starts, also for a VM that arrives from another node. The
//! definition of a VM names no function, and so is valid on every node.

use std::fmt;

use trilith_types::names::{MacAddr, NetName, PciPath, VmId};
use trilith_types::networks::Kind;
use trilith_types::networks::catalog::{Catalog, Member};
use trilith_types::networks::functions::{Reservation, Reservations};
use trilith_types::vms::hardware::Sriov;

use super::kernel::Observed;
use super::names;
use super::settings::Settings;

#[cfg(test)]
mod tests;

/// The network card of a trunk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Card {
    /// The name of its link.
    pub link: String,
    /// The number of functions that it can have; 0: it has no SR-IOV.
    pub most: usize,
    /// The PCI address of each function that it has.
    pub functions: Vec<PciPath>,
}

/// One change of a function.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Take it from its driver, which removes its interfaces.
    Unbind,
    /// Make the card enforce an Ethernet address and a VLAN for it; zeros: none.
    Restrict(MacAddr, u16),
    /// Bind the driver for its hardware.
    Bind,
    /// Give its interface this name and this MTU in bytes, keep the node from using it, and bring it up.
    Prepare(String, u32),
    /// Create a macvtap interface with the first name, which gets all frames of the second.
    Macvtap(String, String),
}

/// The steps that leave a function free.
pub const RELEASE: [Step; 2] = [Step::Unbind, Step::Restrict(MacAddr([0; 6]), 0)];

/// The link of each trunk that should have functions, with their number; `None`: the link is missing.
pub fn trunks<'a>(
    settings: &'a Settings,
    observed: &'a Observed,
) -> impl Iterator<Item = (&'a NetName, Option<&'a str>, usize)> {
    settings.trunks.iter().filter_map(|(name, link)| {
        let count = settings.site.trunks.get(name)?.functions;
        (count > 0).then(|| (name, observed.find(link), count.into()))
    })
}

/// Decides whether the functions of a trunk's card must be created anew, which ends all that it has.
///
/// # Errors
/// Why it cannot get this number now, for people.
pub fn must_create(card: &Card, wanted: usize, is_in_use: bool) -> Result<bool, String> {
    let Card { link, most, functions } = card;
    match functions.len() {
        count if count == wanted => Ok(false),
        _ if *most == 0 => Err(format!("{link} has no SR-IOV: enable it in the firmware")),
        _ if *most < wanted => Err(format!("{link} has at most {most} virtual functions")),
        count @ 1.. if is_in_use => Err(format!(
            "{link} keeps {count} virtual functions while VMs use them: drain the node"
        )),
        _ => Ok(true),
    }
}

/// Chooses the function for a card of a VM, and the steps that set it up. `cards` returns the card of a trunk.
///
/// # Errors
/// Why the VM gets none, for people. The definition of an arriving VM is from another node, so it must match the records.
pub fn reserve(
    (vm, mac, mode): (&VmId, MacAddr, Sriov),
    (settings, catalog): (&Settings, &Catalog),
    reservations: &Reservations,
    cards: impl FnOnce(&NetName) -> Option<Card>,
) -> Result<(Reservation, Vec<Step>), String> {
    let member = catalog.member(mac).filter(|it| it.port.vm == *vm && it.card.sriov == Some(mode));
    let Member { network, port, .. } =
        member.ok_or_else(|| format!("the records of this VM have no card {mac} with {mode}"))?;
    let (Kind::Bridged { trunk, vlan: Some(vlan) }, Some(mtu)) =
        (&network.kind, settings.site.mtu(network))
    else {
        return Err(format!("the cluster file no longer provides the network {}", network.name));
    };
    let is_free =
        |number: &u32| !reservations.values().any(|it| it.trunk == *trunk && it.number == *number);
    let functions = cards(trunk).map_or_default(|card| card.functions);
    let (number, pci) =
        (0..).zip(functions).find(|(number, _)| is_free(number)).ok_or_else(|| {
            format!(
                "the trunk {trunk} has no free virtual function here: see `trilith network list`"
            )
        })?;
    let steps = match mode {
        // libvirt sets the address when it adds the device. Until then, frames must reach the standby card.
        Sriov::Hostdev => RELEASE.into(),
        Sriov::Macvtap => vec![
            Step::Unbind,
            Step::Restrict(mac, *vlan),
            Step::Bind,
            Step::Prepare(names::function(port.number), mtu),
            Step::Macvtap(names::port(mac), names::function(port.number)),
        ],
    };
    Ok((Reservation { vm: vm.clone(), trunk: trunk.clone(), number, pci, vlan: *vlan }, steps))
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unbind => f.write_str("unbind the driver"),
            Self::Restrict(mac, vlan) => write!(f, "set the address {mac} and VLAN {vlan}"),
            Self::Bind => f.write_str("bind the driver"),
            Self::Prepare(name, mtu) => write!(f, "set up {name} with MTU {mtu}"),
            Self::Macvtap(name, _) => write!(f, "create {name}"),
        }
    }
}
