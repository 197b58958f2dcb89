//! Virtual functions of network cards (SR-IOV), and the cards of VMs that have one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Named;
use crate::names::{MacAddr, NetName, PciPath, VmId};

/// The file with the [`Reservations`] of a node, in JSON. It is missing until the first one.
pub const FILE: &str = "/run/trilith-network/functions.json";

/// A number of virtual functions for each trunk.
pub type Counts = Named<usize>;

/// The virtual functions that are in use on a node, by the Ethernet address of their card.
pub type Reservations = BTreeMap<MacAddr, Reservation>;

/// A virtual function that is in use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    /// The VM.
    pub vm: VmId,
    /// The trunk.
    pub trunk: NetName,
    /// The number of the function on the trunk's card, from 0.
    pub number: u32,
    /// Its PCI address.
    pub pci: PciPath,
    /// The VLAN into which the trunk's card puts its frames.
    pub vlan: u16,
}

/// Counts how often each trunk occurs.
pub fn count<'a>(trunks: impl IntoIterator<Item = &'a NetName>) -> Counts {
    let mut counts = Counts::new();
    for trunk in trunks {
        *counts.entry(trunk.clone()).or_default() += 1;
    }
    counts
}

/// Subtracts `used` from `free`.
pub fn take(free: &mut Counts, used: &Counts) {
    for (trunk, count) in free {
        *count = count.saturating_sub(used.get(trunk).copied().unwrap_or_default());
    }
}

/// A trunk that has fewer functions than are needed.
pub fn shortage<'a>(free: &Counts, needed: &'a Counts) -> Option<&'a NetName> {
    let is_short = |(trunk, count): &(&NetName, &usize)| free.get(*trunk) < Some(*count);
    needed.iter().find(is_short).map(|(trunk, _)| trunk)
}
