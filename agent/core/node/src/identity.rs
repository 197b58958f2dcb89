//! Finds the node bundle of this machine among several. A medium or a server may carry the bundles of all nodes; the
//! cluster file in them states how to recognise each machine (`nodes[].match`).
//!
//! The choice needs no trust: the chosen bundle must still be signed by its cluster, and a manipulated bundle is only
//! left out of the choice.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use trilith_config::bundle;
use trilith_config::cluster_file::{self, Config, Match};
use trilith_config::sealed_bundle::Sealed;
use trilith_types::machine_marks::MachineMark;
use trilith_types::names::{EndorsementKey, HardwareSerial, HardwareUuid, MacAddr};

use crate::hardware_report::Firmware;
use crate::network::{ObservedKind, ObservedLink};

#[cfg(test)]
mod tests;

/// Hardware properties that identify this machine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Machine {
    /// The permanent MAC addresses of its NICs.
    pub macs: BTreeSet<MacAddr>,
    /// Its serial number (SMBIOS type 1).
    pub serial: Option<String>,
    /// Its UUID (SMBIOS type 1), in lower case.
    pub uuid: Option<String>,
    /// The endorsement key of its TPM, if the TPM has been read.
    pub tpm: Option<EndorsementKey>,
}

/// The property by which a machine was recognised.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Mark {
    /// The address of one of its NICs.
    Mac(MacAddr),
    /// Its serial number.
    Serial(HardwareSerial),
    /// Its UUID.
    Uuid(HardwareUuid),
    /// The endorsement key of its TPM.
    Tpm,
}

/// One of several bundles, not parsed yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offer {
    /// Name of the bundle at its source, for messages.
    pub name: String,
    /// Text of the bundle.
    pub text: String,
}

/// The bundle for this machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chosen<'a> {
    /// The bundle.
    pub offer: &'a Offer,
    /// The property that matched.
    pub mark: Mark,
}

/// Why no bundle was chosen.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoChoice {
    /// None of the bundles matches this machine.
    #[error("none of the {of} bundles is for this machine{}{}", of_others(.sealed), and_broken(.broken))]
    None {
        /// Number of bundles.
        of: usize,
        /// Nodes whose bundles are sealed to another TPM.
        sealed: Vec<String>,
        /// Names of the bundles that cannot be parsed.
        broken: Vec<String>,
    },
    /// More than one bundle matches this machine.
    #[error("{} are both for this machine; leave the value that several servers have out of `match`", .0.join(" and "))]
    Several(Vec<String>),
}

fn of_others(sealed: &[String]) -> String {
    if sealed.is_empty() {
        return String::new();
    }
    format!(" (sealed to the TPMs of other nodes: {})", sealed.join(", "))
}

fn and_broken(broken: &[String]) -> String {
    if broken.is_empty() {
        return String::new();
    }
    format!(" ({} cannot be read as bundles)", broken.join(", "))
}

impl Machine {
    /// Describes the machine by its firmware, links and TPM. Of the links, only NICs are used.
    pub fn new(firmware: &Firmware, links: &[ObservedLink], tpm: Option<EndorsementKey>) -> Self {
        let nics = links.iter().filter(|link| link.kind == ObservedKind::Nic);
        Self::with_macs(firmware, nics.filter_map(|nic| nic.permanent_mac.or(nic.mac)), tpm)
    }

    /// Describes the machine by its firmware, the permanent MAC addresses of its NICs, and its TPM.
    pub fn with_macs(
        firmware: &Firmware,
        macs: impl Iterator<Item = MacAddr>,
        tpm: Option<EndorsementKey>,
    ) -> Self {
        let word = |word: &Option<String>| Some(word.as_deref()?.trim().to_owned());
        Self {
            macs: macs.collect(),
            serial: word(&firmware.serial),
            uuid: word(&firmware.uuid).map(|uuid| uuid.to_lowercase()),
            tpm,
        }
    }

    /// The property by which `match` in the cluster file recognises this machine, if it does. Values
    /// that other machines have as well are ignored. Bundles of older releases can contain them.
    pub fn fits(&self, rule: &Match) -> Option<Mark> {
        let Match { macs, serial, uuid, tpm } = rule;
        let is_unique = |mark: MachineMark<'_>| mark.objection().is_none();
        let mut macs = macs.iter().filter(|mac| is_unique(MachineMark::Mac(**mac)));
        let mac = macs.find(|mac| self.macs.contains(mac)).map(|mac| Mark::Mac(*mac));
        let serial = serial.as_ref().filter(|it| is_unique(MachineMark::Serial(it.as_str())));
        let serial = serial.filter(|it| self.serial.as_deref() == Some(it.as_str()));
        let uuid = uuid.as_ref().filter(|it| is_unique(MachineMark::Uuid(it.as_str())));
        let uuid = uuid.filter(|it| self.uuid.as_deref() == Some(it.as_str()));
        let tpm = tpm.as_ref().filter(|it| self.tpm.as_ref() == Some(it)).map(|_| Mark::Tpm);
        mac.or_else(|| serial.cloned().map(Mark::Serial))
            .or_else(|| uuid.cloned().map(Mark::Uuid))
            .or(tpm)
    }
}

/// Chooses the one bundle whose node is this machine.
///
/// # Errors
/// No bundle matches, or more than one does.
pub fn choose<'a>(machine: &Machine, offers: &'a [Offer]) -> Result<Chosen<'a>, NoChoice> {
    // All bundles of a cluster carry the same cluster file, so it is parsed once.
    let mut configs: BTreeMap<String, Option<Config>> = BTreeMap::new();
    let (mut fitting, mut sealed, mut broken) = (Vec::new(), Vec::new(), Vec::new());
    for offer in offers {
        if let Some(other) = Sealed::parse(&offer.text) {
            sealed.push(other.name.to_string());
            continue;
        }
        let Some((node, cluster)) = bundle::peek(&offer.text) else {
            broken.push(offer.name.clone());
            continue;
        };
        let config =
            configs.entry(cluster).or_insert_with_key(|text| cluster_file::load_bundled(text).ok());
        let Some(config) = config else {
            broken.push(offer.name.clone());
            continue;
        };
        let mark = config.node(node).and_then(|node| machine.fits(&node.matches));
        fitting.extend(mark.map(|mark| Chosen { offer, mark }));
    }
    match fitting.len() {
        0 => Err(NoChoice::None { of: offers.len(), sealed, broken }),
        1 => Ok(fitting.remove(0)),
        _ => {
            let name = |Chosen { offer, mark }: &Chosen<'_>| format!("{} ({mark})", offer.name);
            Err(NoChoice::Several(fitting.iter().map(name).collect()))
        }
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mac(mac) => write!(f, "by the MAC address {mac}"),
            Self::Serial(serial) => write!(f, "by the serial number {serial}"),
            Self::Uuid(uuid) => write!(f, "by the UUID {uuid}"),
            Self::Tpm => f.write_str("by its TPM"),
        }
    }
}
