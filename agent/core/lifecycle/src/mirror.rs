//! The mirror of the system disk: plans the steps that make a second disk able to replace the first.
//!
//! `/var` is a RAID 1 of the kernel. Slots and ESP are not, because the boot loader writes to one ESP only. Upgrades change
//! the primary disk, and the other disk gets a copy of each release that has passed its health check.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::{Config, DiskSelector, Node};
use trilith_types::names::RootHash;

use crate::disks::Candidate;
use crate::disks::choose::{Wanted, sole, unfit};
use crate::disks::erasure::{AGAIN, BY_HAND, Permission, used_up};
use crate::slots::{Layout, Slot};

#[cfg(test)]
mod tests;
/// The agent's request: [`Desired`] in YAML.
pub const REQUEST: &str = "/run/trilith/mirror/request.yaml";
/// The [`State`] in YAML.
pub const STATE: &str = "/run/trilith-mirror/state";
/// File below `/var` that asks the next boot to turn `/var` into an array.
pub const WANTED: &str = "lib/trilith/mirror-wanted";
/// File with the names in `wipe` that are used up, one on each line.
pub const USED_UP: &str = "/var/lib/trilith/wiped";

/// The rules of the cluster file for the two disks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Desired {
    /// `system_disk`.
    pub disk: DiskSelector,
    /// `mirror_disk`.
    pub mirror: DiskSelector,
    /// Rules for OSD disks, which are never used.
    pub osds: Vec<DiskSelector>,
    /// Disks that may be erased, by serial number or by-id name.
    pub wipe: BTreeSet<String>,
    /// Whether an outdated `/var` is better than none ([`Config::has_irreplaceable_var`]).
    pub is_irreplaceable: bool,
}

/// A running node whose `/var` is an array.
#[derive(Debug, Clone)]
pub struct Observed {
    /// The disk that upgrades change now.
    pub primary: String,
    /// The running release.
    pub running: RootHash,
    /// Whether it has passed its health check.
    pub proven: bool,
    /// All disks, by their kernel names.
    pub disks: BTreeMap<String, Disk>,
    /// Whether the array lists a disk that is gone.
    pub detached: bool,
    /// The names in `wipe` that are recorded as used up.
    pub used_up: BTreeSet<String>,
}

/// A disk of the machine.
#[derive(Debug, Clone, Default)]
pub struct Disk {
    /// Its properties and signatures.
    pub about: Candidate,
    /// The size of its logical sectors in bytes.
    pub sector: u64,
    /// Its partitions, if they are those of this mirror.
    pub layout: Option<Layout>,
    /// The bytes that a copy of these partitions needs.
    pub used: u64,
    /// Its state in the array.
    pub member: Option<Member>,
}

/// The state of a disk in the array.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Member {
    /// It has all data.
    InSync,
    /// The kernel has copied this many per cent to it.
    Recovering(u8),
    /// The kernel has stopped using it.
    Faulty,
}

/// A step. Disks have their kernel names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Make this the disk that upgrades change.
    Promote(String),
    /// Read the root from the first of these slots that works.
    ReadFrom(Vec<(String, Slot)>),
    /// Remove the disks that are gone from the array.
    Detach,
    /// Erase a disk, and give it the partitions of the primary one.
    Partition(String),
    /// Add a disk to the array. All of `/var` is copied, because the disk may have been written to elsewhere.
    Join(String),
    /// Copy the running release to a slot.
    CopyRelease(String, Slot),
    /// Copy the files that boot the running release, unless the disk has them.
    CopyEsp(String),
    /// Let the firmware boot the primary disk, and then this one.
    BootEntries(Option<String>),
    /// Record in the firmware that only this disk has all of `/var`; `None`: either disk may boot alone.
    MarkSole(Option<String>),
    /// Record that these names in `wipe` are used up, and no others.
    UseUp(BTreeSet<String>),
}

/// The state of the mirror, for people.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct State {
    /// The description.
    pub text: String,
    /// Whether the operator has to act.
    pub is_problem: bool,
}

impl State {
    /// A state that needs no action.
    pub fn fine(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_problem: false }
    }

    /// A state that needs the operator.
    pub fn problem(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_problem: true }
    }
}

impl Desired {
    /// The rules of a node; `None`: it has no `mirror_disk`.
    pub fn of(config: &Config, node: &Node) -> Option<Self> {
        Some(Self {
            disk: node.system_disk.clone()?,
            mirror: node.mirror_disk.clone()?,
            osds: node.osds.iter().map(|osd| osd.disk.clone()).collect(),
            wipe: node.wipe.iter().cloned().collect(),
            is_irreplaceable: config.has_irreplaceable_var(node.id),
        })
    }

    /// Whether a rule selects the disk, so that its contents must be read.
    pub fn selects(&self, disk: &Candidate) -> bool {
        unfit(self.wanted(0), disk).is_none()
    }

    fn wanted(&self, least: u64) -> Wanted<'_> {
        Wanted { disk: &self.disk, mirror: Some(&self.mirror), osds: &self.osds, least }
    }
}

/// Plans the next steps, and describes the state after them. Without `desired`, the disks in the array are kept up to date,
/// and none is added. The last steps are planned again and again, and change nothing then.
pub fn plan(desired: Option<&Desired>, observed: &Observed) -> (Vec<Step>, State) {
    let whole = observed.disks.iter().filter(|(_, it)| it.member == Some(Member::InSync));
    let Some((name, primary)) = whole.min_by_key(|(name, _)| **name != observed.primary) else {
        return (Vec::new(), State::problem("no disk has all of /var: install the node again"));
    };
    if *name != observed.primary {
        return (vec![Step::Promote(name.clone())], State::fine(format!("changing to {name}")));
    }
    let slots = observed.slots();
    let mut steps = if slots.is_empty() { Vec::new() } else { vec![Step::ReadFrom(slots)] };
    let works = |disk: &Disk| disk.member.is_some_and(|it| it != Member::Faulty);
    let second = observed.disks.iter().find(|(other, disk)| *other != name && works(disk));
    let whole = second.filter(|(_, disk)| disk.member == Some(Member::InSync));
    let is_marked = whole.is_none() && desired.is_none_or(|it| !it.is_irreplaceable);
    steps.push(Step::MarkSole(is_marked.then(|| name.clone())));
    steps.extend(observed.detached.then_some(Step::Detach));
    steps.push(Step::BootEntries(whole.map(|(name, _)| name.clone())));
    let (step, mut state) = match (second, desired) {
        (Some((name, disk)), _) => observed.complete(primary, name, disk),
        (None, Some(desired)) => observed.add(desired, primary),
        (None, None) => (None, State::fine("none: the node has no `mirror_disk`")),
    };
    let used = desired.map(|it| observed.used_names(it));
    steps.extend(used.filter(|it| *it != observed.used_up).map(Step::UseUp));
    steps.extend(step);
    // The health check would blame the release for a disk.
    state.is_problem &= observed.proven;
    (steps, state)
}

/// The firmware's record that only one half of an array has all data, by the UUIDs of the array and of the partition. The
/// disk that has dropped out cannot know it, and the other one may be gone at the next boot.
pub fn sole_mark(array: &str, partition: &str) -> String {
    format!("{array} {partition}").to_lowercase()
}

/// Whether the array would start from an outdated half: `partitions` has only one that is usable, and the firmware's
/// [mark](sole_mark) names another. Of two halves, the kernel takes the newer one.
pub fn is_outdated(mark: &str, array: &str, partitions: &[String]) -> bool {
    let [only] = partitions else { return false };
    mark.starts_with(&sole_mark(array, "")) && mark != sole_mark(array, only)
}

impl Observed {
    /// The names in `wipe` whose disks are in the array, or have been.
    fn used_names(&self, desired: &Desired) -> BTreeSet<String> {
        let members = self.disks.values().filter(|it| it.member.is_some());
        let in_use: Vec<_> = members.map(|it| &it.about.block).collect();
        used_up(desired.wipe.iter(), &self.used_up, &in_use)
    }

    /// The slot of a disk with the running release.
    fn slot(&self, disk: &Disk) -> Option<Slot> {
        disk.layout.as_ref()?.slot_running(&self.running)
    }

    /// At most two slots that the root can be read from, that of the primary disk first.
    fn slots(&self) -> Vec<(String, Slot)> {
        let mut disks: Vec<_> =
            self.disks.iter().filter(|(_, it)| it.member != Some(Member::Faulty)).collect();
        disks.sort_by_key(|(name, disk)| (**name != self.primary, disk.member.is_none()));
        let slots = disks.into_iter().filter_map(|(name, it)| Some((name.clone(), self.slot(it)?)));
        slots.take(2).collect()
    }

    /// The next step for the second disk of the array.
    fn complete(&self, primary: &Disk, name: &str, disk: &Disk) -> (Option<Step>, State) {
        let shown = disk.shown(name);
        let Some(layout) = &disk.layout else {
            let text = format!("the partitions of {shown} cannot be read: replace it");
            return (None, State::problem(text));
        };
        if !self.proven {
            return (None, State::fine("waiting for the health check of this release"));
        }
        if self.slot(primary).is_none() {
            return (None, State::problem("the node has booted an outdated disk: restart it"));
        }
        if self.slot(disk).is_none() {
            let step = Step::CopyRelease(name.into(), layout.slot_to_use().0);
            return (Some(step), State::fine(format!("copying to {shown}")));
        }
        let text = match disk.member {
            Some(Member::Recovering(done)) => format!("copying /var to {shown}: {done} %"),
            _ => format!("complete: {} and {shown}", primary.shown(&self.primary)),
        };
        (Some(Step::CopyEsp(name.into())), State::fine(text))
    }

    /// The next step that adds a second disk.
    fn add(&self, desired: &Desired, primary: &Disk) -> (Option<Step>, State) {
        match self.choose(desired, primary) {
            Ok(step) => (Some(step), State::fine("adding a disk")),
            Err(why) => {
                let failed = self.disks.iter().filter(|(_, it)| it.member == Some(Member::Faulty));
                let failed = failed.map(|(name, it)| it.shown(name) + " has failed; ");
                let (failed, only) = (failed.collect::<String>(), primary.shown(&self.primary));
                (None, State::problem(format!("{failed}the system is only on {only}: {why}")))
            }
        }
    }

    fn choose(&self, desired: &Desired, primary: &Disk) -> Result<Step, String> {
        // A disk with two paths is there twice, with the same partitions.
        let is_member = |disk: &Disk| {
            let mut members = self.disks.values().filter(|it| it.member.is_some());
            disk.member.is_some()
                || (disk.layout.is_some() && members.any(|it| it.layout == disk.layout))
        };
        let free = self.disks.iter().filter(|(_, it)| !is_member(it) && desired.selects(&it.about));
        let free: BTreeMap<_, _> =
            free.map(|(name, it)| (name.clone(), it.about.clone())).collect();
        if free.is_empty() {
            return Err("insert a blank disk that `system_disk` or `mirror_disk` matches".into());
        }
        let (name, ()) = sole(desired.wanted(0), &free, |_| Ok(())).map_err(|it| it.reason)?;
        let (disk, Disk { used, sector, .. }) = (&self.disks[name], primary);
        let shown = disk.shown(name);
        if disk.layout.is_some() {
            Ok(Step::Join(name.into()))
        } else if primary.layout.is_none() {
            Err("its partitions cannot be read".into())
        } else if disk.about.block.size < *used {
            Err(format!("{shown} is too small; use a disk of at least {used} bytes"))
        } else if disk.sector != *sector {
            Err(format!("{shown} has other sectors; use a disk with sectors of {sector} bytes"))
        } else {
            let used = self.used_names(desired);
            let is_used = disk.about.block.is_among(&used);
            let again = if is_used { format!("; {AGAIN}") } else { String::new() };
            Permission::new(&disk.about, &(&desired.wipe - &used), None)
                .other(BY_HAND)
                .map(|()| Step::Partition(name.into()))
                .map_err(|why| format!("{shown} fits the rule, and {why}{again}"))
        }
    }
}

impl Disk {
    fn shown(&self, name: &str) -> String {
        format!("{name} ({})", self.about.block.describe())
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Promote(disk) => write!(f, "make {disk} the primary disk"),
            Self::ReadFrom(slots) => {
                let disks: Vec<&str> = slots.iter().map(|(disk, _)| disk.as_str()).collect();
                write!(f, "read the root from {}", disks.join(" or "))
            }
            Self::UseUp(names) => write!(f, "record as used up in `wipe`: {names:?}"),
            Self::MarkSole(Some(disk)) => write!(f, "record that only {disk} has all of /var"),
            Self::MarkSole(None) => f.write_str("record that either disk may boot alone"),
            Self::Detach => f.write_str("remove missing disks from the array"),
            Self::Partition(disk) => write!(f, "divide {disk} into partitions"),
            Self::Join(disk) => write!(f, "add {disk} to the array"),
            Self::CopyRelease(disk, slot) => write!(f, "copy the release to {slot} on {disk}"),
            Self::CopyEsp(disk) => write!(f, "copy loader and kernel to {disk}"),
            Self::BootEntries(None) => f.write_str("create boot entries for one disk"),
            Self::BootEntries(Some(_)) => f.write_str("create boot entries for both disks"),
        }
    }
}
