//! The node's own boot entries. They come first in the boot order, and all of them start the boot loader on the node's
//! disk. If the firmware refuses to start a UKI, the boot loader exits, and the firmware goes on to the next entry.
//! Each time the boot loader counts one try less for the failed UKI, until it selects the old one. So there is one
//! entry more than there are tries. The entries have different names, since some firmware removes apparent duplicates.
//!
//! With `network_boot_first` they follow the firmware's network entries: providers start their rescue systems by PXE.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_types::architecture::Architecture;
use trilith_types::subject::{Plan, Subject};

use super::{LoadOption, Node, Partition};
use crate::boot::TRIES;

/// Paths of the boot loader on a node's ESP. The boot entries use them alternately.
pub const LOADERS: [&str; 2] = match Architecture::NATIVE {
    Architecture::Amd64 => ["\\EFI\\systemd\\systemd-bootx64.efi", "\\EFI\\BOOT\\BOOTX64.EFI"],
    Architecture::Arm64 => ["\\EFI\\systemd\\systemd-bootaa64.efi", "\\EFI\\BOOT\\BOOTAA64.EFI"],
};

/// A file in the agent's folder that exists if the node has `network_boot_first`. The entries are repaired before the
/// agent has read the bundle.
pub const NETWORK_FIRST: &str = "network-boot-first";

/// Start of the name of the node's own entries; a number follows.
const NAME: &str = "Trilith ";

/// The subject that maintains the node's boot entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entries;

/// The boot entries that a node needs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Desired {
    /// The partition that they start the boot loader from: the disk's ESP.
    pub esp: Partition,
    /// The ESP of the disk's mirror, whose entries follow.
    #[serde(default)]
    pub mirror: Option<Partition>,
    /// Whether the next boot, and only that, begins with them whatever the boot order is.
    #[serde(default)]
    pub next: bool,
    /// Whether the network entries in front of them stay there.
    #[serde(default)]
    pub network_first: bool,
}

/// The boot entries and boot order in the firmware.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Observed {
    /// Every entry by its number; `None`: it cannot be read.
    pub entries: BTreeMap<u16, Option<LoadOption>>,
    /// The boot order (`BootOrder`).
    pub order: Vec<u16>,
    /// The entry for the next boot only (`BootNext`).
    pub next: Option<u16>,
}

/// A change to one variable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Create or replace an entry.
    Write(u16, LoadOption),
    /// Write the boot order.
    Order(Vec<u16>),
    /// Set the entry for the next boot.
    Next(u16),
    /// Remove an entry that is outdated or a duplicate.
    Remove(u16),
}

impl Subject for Entries {
    type Desired = Desired;
    type Observed = Observed;
    type Step = Step;

    const NAME: &'static str = "boot-entries";

    /// Creates new entries first and removes old ones last: if power fails after any step, the boot order names only
    /// existing entries.
    fn plan(desired: &Desired, observed: &Observed) -> Plan<Step> {
        let own = assign(&options(desired), observed);
        let written = own.iter().filter(|(number, option)| !is_there(observed, *number, option));
        let mut steps: Vec<Step> =
            written.map(|(number, option)| Step::Write(*number, option.clone())).collect();

        let numbers: Vec<u16> = own.iter().map(|(number, _)| *number).collect();
        let stale: Vec<u16> =
            own_numbers(observed).filter(|number| !numbers.contains(number)).collect();
        let mut front = if desired.network_first { network_entries(observed) } else { Vec::new() };
        front.extend(&numbers);
        let order = order(&front, &stale, &observed.order);
        if order != observed.order {
            steps.push(Step::Order(order));
        }
        let first = numbers.first().copied().filter(|_| desired.next);
        steps.extend(first.filter(|first| observed.next != Some(*first)).map(Step::Next));
        steps.extend(stale.into_iter().map(Step::Remove));
        Plan { steps, problems: Vec::new() }
    }
}

/// The node's own entries as they should be.
fn options(desired: &Desired) -> Vec<LoadOption> {
    // The mirror has no release on trial, so it needs one entry for each boot loader.
    let mirror = desired.mirror.iter().flat_map(|esp| LOADERS.map(|_| esp));
    let numbers = (1..).zip((0..=TRIES).map(|_| &desired.esp).chain(mirror));
    let option = |((number, esp), loader): ((u32, &Partition), &&str)| LoadOption {
        active: true,
        description: format!("{NAME}{number}"),
        path: vec![Node::Partition(esp.clone()), Node::File((*loader).to_owned())],
    };
    numbers.zip(LOADERS.iter().cycle()).map(option).collect()
}

/// Assigns a number to each entry: that of an identical entry, else of one with the same name, else a free one.
fn assign(wanted: &[LoadOption], observed: &Observed) -> Vec<(u16, LoadOption)> {
    let mut taken: BTreeSet<u16> = BTreeSet::new();
    let mut own = Vec::new();
    for option in wanted {
        let mine = own_numbers(observed).filter(|number| !taken.contains(number));
        let named: Vec<u16> = mine.filter(|number| is_named(observed, *number, option)).collect();
        let right = named.iter().find(|number| is_there(observed, **number, option));
        let free =
            || (0..=u16::MAX).find(|it| !observed.entries.contains_key(it) && !taken.contains(it));
        // No firmware has room for 65536 entries, so one number is always free.
        let Some(number) = right.or(named.first()).copied().or_else(free) else { continue };
        taken.insert(number);
        own.push((number, option.clone()));
    }
    own
}

fn is_named(observed: &Observed, number: u16, option: &LoadOption) -> bool {
    let found = observed.entries.get(&number).and_then(Option::as_ref);
    found.is_some_and(|found| found.description == option.description)
}

/// Whether the entry exists as it should be. Some firmware inserts the device path of the disk before the partition,
/// and changes the case of file names.
fn is_there(observed: &Observed, number: u16, option: &LoadOption) -> bool {
    let Some(Some(found)) = observed.entries.get(&number) else { return false };
    let same = found.active == option.active && found.description == option.description;
    same && leads(found) == leads(option)
}

/// The partition and the file that an entry starts.
fn leads(option: &LoadOption) -> (Option<&Partition>, Option<String>) {
    let partition = option.path.iter().find_map(|node| match node {
        Node::Partition(partition) => Some(partition),
        Node::File(_) | Node::Optical | Node::Other { .. } => None,
    });
    let file = option.path.iter().find_map(|node| match node {
        Node::File(file) => Some(file.to_lowercase()),
        Node::Partition(_) | Node::Optical | Node::Other { .. } => None,
    });
    (partition, file)
}

/// Whether a Trilith node created this entry: this node, or an earlier one on the same machine.
pub(crate) fn is_own(option: &LoadOption) -> bool {
    let number = option.description.strip_prefix(NAME);
    let numbered = number.is_some_and(|it| it.bytes().all(|digit| digit.is_ascii_digit()));
    let (_, file) = leads(option);
    let is_loader = |file: String| LOADERS.iter().any(|it| it.eq_ignore_ascii_case(&file));
    numbered && file.is_some_and(is_loader)
}

/// The numbers of the entries that a Trilith node created.
fn own_numbers(observed: &Observed) -> impl Iterator<Item = u16> {
    let entries = observed.entries.iter();
    entries
        .filter(move |(_, option)| option.as_ref().is_some_and(is_own))
        .map(|(number, _)| *number)
}

/// The network entries that the boot order has before the first entry of a node. Those behind it stay there, because each
/// one that gets no answer delays the boot.
fn network_entries(observed: &Observed) -> Vec<u16> {
    let known = |number: &u16| Some((*number, observed.entries.get(number)?.as_ref()?));
    let front = observed.order.iter().filter_map(known).take_while(|(_, option)| !is_own(option));
    let network = front.filter(|(_, option)| option.path.iter().any(Node::is_network));
    network.map(|(number, _)| number).collect()
}

/// The new boot order: the entries of `front`, then the others in their present order, without duplicates.
fn order(front: &[u16], stale: &[u16], now: &[u16]) -> Vec<u16> {
    let mut order = Vec::new();
    for number in front.iter().chain(now) {
        if !order.contains(number) && !stale.contains(number) {
            order.push(*number);
        }
    }
    order
}

/// Name of the variable for an entry: `Boot000A`.
pub fn variable(number: u16) -> String {
    format!("Boot{number:04X}")
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Write(number, option) => {
                let (partition, file) = leads(option);
                let partition = partition.map_or_default(|it| it.uuid.to_string());
                let (name, file) = (&option.description, file.unwrap_or_default());
                write!(f, "write {}: {name:?}, partition {partition}, {file}", variable(*number))
            }
            Self::Order(order) => {
                let order: Vec<String> = order.iter().map(|it| format!("{it:04X}")).collect();
                write!(f, "write BootOrder: {}", order.join(" "))
            }
            Self::Next(number) => write!(f, "write BootNext: {number:04X}"),
            Self::Remove(number) => write!(f, "remove {}", variable(*number)),
        }
    }
}
