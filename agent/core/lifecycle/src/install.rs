//! Installation of a node from a boot medium: selects the disk and plans the steps.
//!
//! Every step comes after those that it depends on: the partition table is written once the file systems in it exist, a
//! slot gets its name once it is verified against the root hash, and the kernel is put where the boot loader finds it
//! once everything that it needs is in place. So after a power cut the disk either boots or is installed again from the
//! start. The only record of the progress is the disk itself.
//!
//! A medium installs a node once. The disk records that medium, so that a medium that stays in the machine boots the
//! disk.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_config::bundle::Bundle;
use trilith_config::cluster_file::DiskSelector;
use trilith_config::edition::Edition;
use trilith_types::problem::problem;
use trilith_types::subject::{OnFailure, Plan, Subject};
use trilith_types::version::Version;

use crate::disks::choose::{Wanted, unfit};
use crate::disks::{Candidate, System, Var, erasure};
use crate::slots::{LEAST, LEAST_VAR, Release, Slot};

mod choose; // selection of the disk
pub mod progress; // the meaning of the installer's reports
#[cfg(test)]
mod tests;

pub use choose::{Chosen, choose};

/// Folder for the agent's request to install the node: its bundle, as [`REQUEST`]. It holds secrets.
pub const FOLDER: &str = "/run/trilith/install";
/// The node's bundle in [`FOLDER`].
pub const REQUEST: &str = "bundle.yaml";
/// An empty file in [`FOLDER`] that exists until the operator who has sent the bundle has read the installer's last
/// report. It delays the reboot.
pub const FOLLOWED: &str = "followed";
/// File with the installer's progress, as lines for people.
pub const STATE: &str = "/run/trilith-install/state";
/// The beginning of [`STATE`] if nothing can be installed. The reasons follow.
pub const REFUSED: &str = "not installed\n";

/// The number of tries to boot from the disk, after which the installer reports a failure. One is not enough:
/// power may fail in between.
pub const TIMES: u32 = 3;

/// File on the disk's `/var`: the medium that `/var` was prepared from.
pub const MEDIUM: &str = "lib/trilith/medium";

/// The least space for an OSD on the system disk, in bytes.
const LEAST_OSD: u64 = 5 << 30;

/// The subject that installs a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Install;

/// The disk to install on, and the release to install.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Desired {
    /// Rule of the cluster file for the disk.
    pub disk: DiskSelector,
    /// Rule for its mirror. The node is installed on one of the two disks, and adds the other one itself.
    pub mirror: Option<DiskSelector>,
    /// Rules for OSD disks, which are never installed on.
    pub osds: Vec<DiskSelector>,
    /// The bytes for the system, if an OSD gets the rest of the disk.
    pub system_size: Option<u64>,
    /// Disks that may be erased, by serial number or by-id name.
    pub wipe: BTreeSet<String>,
    /// Whether `wipe` is empty because the medium is too old.
    pub has_wipe_expired: bool,
    /// The edition of the bundle, if it permits to erase the node.
    pub reset: Option<Edition>,
    /// Whether the firmware's network entries stay in front of the node's.
    pub network_first: bool,
    /// The release to install.
    pub release: Release,
    /// The medium that was booted: the UUID of its partition table.
    pub medium: String,
}

/// The disks of the machine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Observed {
    /// Every disk by its kernel name.
    pub disks: BTreeMap<String, Candidate>,
}

/// A step of the installation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Erase the other disk of a mirror, which has an installation that is given up.
    Erase(String),
    /// Create the partitions. This erases the disk.
    Partition(String),
    /// Remove the partition names of a slot before its contents are overwritten.
    EmptySlot(String, Slot),
    /// Copy the release into a slot.
    CopySlot(String, Slot),
    /// Read the whole slot back and verify it against the root hash.
    VerifySlot(String, Slot),
    /// Give the slot the release's name and UUIDs.
    NameSlot(String, Slot),
    /// Write the identity of the node to `/var`: machine ID, bundle, enrollment.
    WriteState(String),
    /// Write boot loader and kernel to the ESP, the kernel last.
    WriteKernel(String),
    /// Record on the disk that the installation from this medium is complete.
    Remember(String),
    /// Create boot entries, so that the firmware boots this disk first from now on.
    BootEntries(String),
    /// Count on the disk how often the firmware was told to boot it, so that a node does not reboot forever.
    Count(String),
    /// Have the firmware boot this disk next, whatever its boot order is.
    BootNext(String),
    /// Reboot the machine.
    Reboot,
}

impl Step {
    /// Whether the steps after this one run even if it fails.
    ///
    /// Firmware may have no room left for boot entries, or refuse them from a running system. It can boot the disk
    /// nevertheless: the boot loader is also at the default path, where every firmware looks.
    pub fn may_fail(&self) -> bool {
        matches!(self, Self::BootEntries(_) | Self::BootNext(_))
    }
}

impl Desired {
    /// Whether the contents of a disk must be read: the rule matches the disk, and nothing else excludes it.
    pub fn asks_what_is_on(&self, disk: &Candidate) -> bool {
        unfit(self.wanted(), disk).is_none()
    }

    /// The size of `/var` in bytes, in whole MiB; `None`: the rest of the disk.
    pub fn var_size(&self) -> Option<u64> {
        self.system_size.map(|size| (size.saturating_sub(LEAST) + LEAST_VAR) >> 20 << 20)
    }

    fn wanted(&self) -> Wanted<'_> {
        let least = self.system_size.map_or(LEAST, |size| size.saturating_add(LEAST_OSD));
        Wanted { disk: &self.disk, mirror: self.mirror.as_ref(), osds: &self.osds, least }
    }

    /// Derives the installation from a node's bundle, and from the release and medium that were booted. `now` is in
    /// seconds since 1970. Returns `None` if the node is diskless.
    pub fn of(bundle: &Bundle, release: Release, medium: String, now: u64) -> Option<Self> {
        let node = bundle.config.node(bundle.node)?;
        let disk = node.system_disk.clone()?;
        let apart = node.osds.iter().filter(|osd| osd.system_size.is_none());
        let osds = apart.map(|osd| osd.disk.clone()).collect();
        let system_size = node.osds.iter().find_map(|osd| Some(osd.system_size?.bytes()));
        let has_wipe_expired = erasure::has_expired(node, bundle.edition, now);
        Some(Self {
            disk,
            mirror: node.mirror_disk.clone(),
            osds,
            system_size,
            wipe: node.wipe.iter().filter(|_| !has_wipe_expired).cloned().collect(),
            has_wipe_expired,
            reset: bundle.resets.then_some(bundle.edition),
            network_first: node.network_boot_first,
            release,
            medium,
        })
    }
}

impl Subject for Install {
    const NAME: &'static str = "install";
    type Desired = Desired;
    type Observed = Observed;
    type Step = Step;

    /// Each step depends on the one before.
    const ON_FAILURE: OnFailure = OnFailure::Stop;

    fn plan(desired: &Desired, observed: &Observed) -> Plan<Step> {
        match choose(desired, &observed.disks) {
            Err(refusal) => {
                let mut problems = refusal.problems("system_disk");
                problems.extend(desired.has_wipe_expired.then(erasure::expiry));
                Plan { problems, ..Plan::default() }
            }
            Ok(Chosen { name, system: None }) => {
                let other = choose::given_up(desired, &observed.disks, name).map(Step::Erase);
                let steps = other.into_iter().chain([Step::Partition(name.to_owned())]).collect();
                Plan { steps, ..Plan::default() }
            }
            Ok(Chosen { name, system: Some(system) }) => installed_or_not(desired, name, system),
        }
    }
}

/// Plans the remaining steps on a disk that is partitioned.
fn installed_or_not(desired: &Desired, name: &str, system: &System) -> Plan<Step> {
    // The node may have been upgraded since: a medium that stays in the machine must not downgrade it.
    let is_installed = system.installed_from.as_ref() == Some(&desired.medium);
    if !is_installed && let Some(why) = outdated(&desired.release, system) {
        return Plan { problems: vec![problem(name, why)], ..Plan::default() };
    }
    if !is_installed {
        return Plan { steps: steps(desired, name, system), ..Plan::default() };
    }
    match ignored(system.told, system.entries) {
        Some(why) => Plan { problems: vec![problem(name, why)], ..Plan::default() },
        None => Plan { steps: start(name), ..Plan::default() },
    }
}

/// Why a release must not get the `/var` on a disk: it is older than all releases there, and may be unable to read their data.
fn outdated(release: &Release, system: &System) -> Option<String> {
    let own = Version::of_label(&release.label)?;
    let oldest = [Slot(0), Slot(1)].into_iter().filter_map(|it| system.layout.version(it)).min()?;
    (matches!(system.var, Var::Ours(_)) && own < oldest).then(|| {
        format!(
            "the node has run {oldest}, and this medium has the older release {own}, which could damage its data: write a \
             medium with a newer build"
        )
    })
}

/// Returns why the disk that was installed from the booted medium is not booted again; `None`: it
/// is. `told`: how often the firmware was told to boot it. `entries`: whether the firmware has its
/// boot entries.
pub fn ignored(told: u32, entries: bool) -> Option<String> {
    (told >= TIMES).then(|| deaf(entries))
}

/// Explains that the firmware does not boot the disk, and what to do. `entries`: the firmware has the boot entries.
fn deaf(entries: bool) -> String {
    if entries {
        return format!(
            "the node is installed on it, but the firmware, told {TIMES} times to boot it, boots this medium: remove \
             the medium, or put the disk first in the firmware's setup, and reset the machine"
        );
    }
    "the node is installed on it, but the firmware accepts no boot entries for it (its variable store may be full or \
     read-only), and boots this medium: remove the medium and reset the machine; if the disk does not boot then, put \
     it first in the firmware's setup, or reset the setup to its defaults, which frees space for boot entries"
        .into()
}

fn start(disk: &str) -> Vec<Step> {
    let disk = || disk.to_owned();
    vec![Step::BootEntries(disk()), Step::Count(disk()), Step::BootNext(disk()), Step::Reboot]
}

fn steps(desired: &Desired, name: &str, system: &System) -> Vec<Step> {
    let disk = || name.to_owned();
    let mut steps = Vec::new();
    if system.layout.slot_of(&desired.release).is_none() {
        let (slot, is_free) = system.layout.slot_to_use();
        if !is_free {
            steps.push(Step::EmptySlot(disk(), slot));
        }
        steps.push(Step::CopySlot(disk(), slot));
        steps.push(Step::VerifySlot(disk(), slot));
        steps.push(Step::NameSlot(disk(), slot));
    }
    if system.var != Var::Ours(Some(desired.medium.clone())) {
        steps.push(Step::WriteState(disk()));
    }
    // Files that are on the ESP already are not written again.
    steps.extend([Step::WriteKernel(disk()), Step::Remember(disk())]);
    steps.extend(start(name));
    steps
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0 == 0 { "slot A" } else { "slot B" })
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Erase(disk) => write!(f, "erase the installation on {disk}"),
            Self::Partition(disk) => write!(f, "divide {disk} into partitions"),
            Self::EmptySlot(disk, slot) => {
                write!(f, "remove the partition names of {slot} on {disk}")
            }
            Self::CopySlot(disk, slot) => write!(f, "copy the release to {slot} on {disk}"),
            Self::VerifySlot(disk, slot) => write!(f, "verify {slot} on {disk}"),
            Self::NameSlot(disk, slot) => write!(f, "label {slot} on {disk}"),
            Self::WriteState(disk) => write!(f, "write the node's identity to {disk}"),
            Self::WriteKernel(disk) => write!(f, "write loader and kernel to {disk}"),
            Self::Remember(disk) => write!(f, "record the medium on {disk}"),
            Self::BootEntries(disk) => write!(f, "create boot entries for {disk}"),
            Self::Count(disk) => write!(f, "count a boot attempt of {disk}"),
            Self::BootNext(disk) => write!(f, "make {disk} the next boot device"),
            Self::Reboot => f.write_str("reboot"),
        }
    }
}
