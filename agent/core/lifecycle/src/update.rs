//! Upgrade of an installed node: writes the release to the slot that is not running, stages its UKI on the ESP, and
//! boots it if that was requested.
//!
//! Every step comes after those that it depends on: the UKIs for a slot are removed before the slot is overwritten, a
//! slot gets its name once it is verified against the root hash, and the new UKI is put where the boot loader finds it
//! once everything that it needs is in place. So after a power cut the disk boots the same release as before, and the
//! same request continues.

use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_types::names::{RootHash, Sha256};
use trilith_types::problem::{Problem, problem};
use trilith_types::status::trial::FailedList;
use trilith_types::subject::{OnFailure, Plan, Subject};
use trilith_types::version::Version;

use crate::release::{Data, Manifest};
use crate::slots::{Layout, Release, Slot};

mod disk_formats; // formats of disks that earlier releases cannot open
pub mod fixes; // the last check for Debian's fixes
pub mod loaders; // the boot loader on an ESP
pub mod peers; // other nodes as sources of a release
mod request; // the request for an upgrade
pub mod source; // the cluster as its own source of releases
pub mod systems; // the UKIs on an ESP
#[cfg(test)]
mod tests;

pub use disk_formats::DiskFormat;
pub use loaders::{Loader, Loaders};
pub use request::{Request, TRIAL};
pub use systems::{Place, System};

/// Folder for the request.
pub const FOLDER: &str = "/run/trilith/update";
/// The request in [`FOLDER`], in YAML.
pub const REQUEST: &str = "request.yaml";
/// File with the status of the updater, in YAML.
pub const STATE: &str = "/run/trilith-update/state.yaml";

/// Space that a file takes on a FAT file system beyond its size, in bytes: its last cluster, and its name.
const SLACK: u64 = 64 << 10;

/// Space in `/var` for other files while a UKI is downloaded, in bytes: signed metadata, and the progress of the
/// download.
const NOTES: u64 = 4 << 20;

/// The subject that upgrades a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Update;

/// The state of the node and of the release source.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Observed {
    /// The disk that was booted, if the node is installed on it.
    pub disk: Option<Disk>,
    /// The running root.
    pub running: Option<RootHash>,
    /// The requested release at the source; `None`: the source was not queried yet.
    pub offer: Option<Offer>,
    /// Bytes in `/var` for downloads, including those that are complete; `None`: not measured yet.
    pub room: Option<u64>,
    /// The root whose download into the free slot was begun and is not complete.
    pub begun: Option<RootHash>,
    /// The releases that have failed on this node, from the health check.
    pub failed: FailedList,
    /// Whether the health check has the record for this request: [`Step::Remember`] is done.
    pub remembered: bool,
    /// Whether this boot has passed the health check, or needs none.
    pub proven: bool,
    /// The formats of its disks that earlier releases cannot open.
    pub disk_formats: Vec<DiskFormat>,
}

/// The disk that was booted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Disk {
    /// Partitions.
    pub layout: Layout,
    /// Size of each slot's partitions in bytes: root, hash tree.
    pub room: [(u64, u64); 2],
    /// Contents of the ESP.
    pub esp: Esp,
}

/// An EFI system partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Esp {
    /// Free space in bytes.
    pub free: u64,
    /// All UKIs on it.
    pub systems: Vec<System>,
    /// The boot loaders on it.
    pub loaders: Loaders,
}

/// The requested release at a source, and the one that it would replace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Offer {
    /// The requested release; `None`: the source does not have this version.
    pub next: Option<Manifest>,
    /// The data of the running release, from its own root.
    pub running: Data,
    /// For a return, the date of the requested release's sources, in seconds since 1970-01-01 UTC.
    #[serde(default)]
    pub sources_date: Option<u64>,
    /// The SHA-256 of the requested release's boot loader; `None`: the one on the disk stays.
    #[serde(default)]
    pub loader: Option<Sha256>,
}

/// A step of the upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Query the source: signed metadata, and the manifests that it lists.
    Look,
    /// Remove every UKI from the ESP except those of the running root.
    Retire(Slot),
    /// Remove the partition names of the slot before its contents are overwritten.
    EmptySlot(Slot),
    /// Download root and hash tree into the slot.
    Fetch {
        /// The slot.
        slot: Slot,
        /// Whether an earlier download continues.
        again: bool,
    },
    /// Read the whole slot back and verify it against the root hash.
    VerifySlot(Slot),
    /// Give the slot the release's name and UUIDs.
    NameSlot(Slot),
    /// Write the UKI to the ESP, where the boot loader does not look.
    Stage(Version),
    /// Write the boot loader to the ESP, where the firmware does not look.
    StageLoader(Version),
    /// Replace the second boot loader with the first.
    CopyLoader,
    /// Replace the first boot loader with the staged one.
    PlaceLoader(Version),
    /// Have the health check record what works on the node.
    Remember(Version),
    /// Put the UKI where the boot loader finds it, with its tries.
    Activate(Version),
    /// Mark the UKI of a newer release as failed, so that the boot loader takes it last.
    Demote(Version),
    /// Reboot the machine.
    Reboot,
}

impl Subject for Update {
    const NAME: &'static str = "update";
    type Desired = Option<Request>;
    type Observed = Observed;
    type Step = Step;

    /// Each step depends on the one before.
    const ON_FAILURE: OnFailure = OnFailure::Stop;

    fn plan(desired: &Option<Request>, observed: &Observed) -> Plan<Step> {
        let Some(request) = desired else { return Plan::default() };
        match plan(request, observed) {
            Ok(steps) => Plan { steps, ..Plan::default() },
            Err(problems) => Plan { problems, ..Plan::default() },
        }
    }
}

/// A request, and the observed state that its plan needs.
struct Case<'a> {
    request: &'a Request,
    disk: &'a Disk,
    running: &'a RootHash,
    /// The slot that is not running.
    slot: Slot,
    /// The requested release.
    next: &'a Manifest,
    /// Whether a download of the release into that slot was begun.
    begun: bool,
    /// SHA-256 of the release's boot loader, if it replaces the one on the disk.
    loader: Option<&'a Sha256>,
    /// Bytes in `/var` for the UKI.
    room: Option<u64>,
}

fn plan(request: &Request, observed: &Observed) -> Result<Vec<Step>, Vec<Problem>> {
    let refused = |reason: String| vec![problem(request.version.as_str(), reason)];
    let (disk, running) = at_home(observed).map_err(refused)?;
    let here = disk.layout.slot_running(running).ok_or_else(|| refused(no_slot()))?;
    let version = disk.layout.version(here).ok_or_else(|| refused(no_slot()))?;
    if version == request.version {
        return Ok(Vec::new());
    }
    admitted(request, &version, observed).map_err(refused)?;
    proven(disk, running, observed.proven)
        .map_err(|reason| refused(format!("the running release {version} {reason}")))?;
    let Some(offer) = &observed.offer else { return Ok(vec![Step::Look]) };
    let next = offered(request, offer, &observed.disk_formats)?;
    let begun = observed.begun.as_ref() == Some(&next.root_hash);
    // After a downgrade the newer boot loader stays.
    let loader = offer.loader.as_ref().filter(|_| request.version > version);
    let (slot, room) = (here.other(), observed.room);
    let case = Case { request, disk, running, slot, next, begun, loader, room };
    let mut steps = case.fill_slot().map_err(refused)?;
    let overwrites = !steps.is_empty();
    steps.extend(case.onto_esp(overwrites).map_err(refused)?);
    steps.extend(case.stage_loader(overwrites));
    if request.activate {
        steps.extend(case.started(observed.remembered, &version));
    } else {
        steps.extend(case.place_loader());
    }
    Ok(steps)
}

/// The disk and the running root of an installed node.
fn at_home(observed: &Observed) -> Result<(&Disk, &RootHash), String> {
    let reason = "this node runs from a medium or from the network and has no slots: start the new release from there";
    let disk = observed.disk.as_ref().ok_or_else(|| reason.to_owned())?;
    let running = observed.running.as_ref().ok_or("the kernel's command line names no root")?;
    Ok((disk, running))
}

fn no_slot() -> String {
    "the running root is in no slot of the boot disk: reinstall the node".into()
}

/// Refuses a request for reasons that are known before the source is queried.
fn admitted(request: &Request, running: &Version, observed: &Observed) -> Result<(), String> {
    if request.version < *running && !request.back {
        return Err(format!(
            "it is older than the running release {running}: this is no upgrade; to go back, set `back: true`"
        ));
    }
    // Another build of the version is refused as well: the build is unknown before the source is queried.
    match observed.failed.has(&request.version, None) {
        Some(failed) if !request.again => Err(format!(
            "it failed on this node and is not tried again unless told to: {}",
            failed.why
        )),
        _ => Ok(()),
    }
}

/// Whether the running release has passed its health check and boots again. If not, the other slot is needed as a
/// fallback.
fn proven(disk: &Disk, running: &RootHash, proven: bool) -> Result<(), String> {
    let is_it = |it: &&System| it.place == Place::Boot && it.root.as_ref() == Some(running);
    let mut systems = disk.esp.systems.iter().filter(is_it).peekable();
    if systems.peek().is_none() {
        return Err(
            "has no UKI on the EFI system partition and would not boot again: reinstall the node"
                .into(),
        );
    }
    // In its last try, a UKI has the same name as a failed one: only the health check can tell them apart.
    if systems.any(|it| it.on_trial() || (it.is_bad() && !proven)) {
        return Err("is on trial and needs the other slot as a fallback".into());
    }
    Ok(())
}

/// The manifest of the requested release, if it may replace the running one.
fn offered<'a>(
    request: &Request,
    offer: &'a Offer,
    disk_formats: &[DiskFormat],
) -> Result<&'a Manifest, Vec<Problem>> {
    let refused = |reason: String| problem(request.version.as_str(), reason);
    let next = offer.next.as_ref();
    let next = next
        .ok_or_else(|| vec![refused(format!("{} does not have this release", request.source))])?;
    let checked = if request.version < offer.running.version {
        offer.running.may_return(next)
    } else {
        offer.running.may_follow(next)
    };
    let unread = checked.err().into_iter().flatten().map(|reason| reason.to_string());
    let unopened = disk_formats.iter().filter_map(|it| it.objection(offer.sources_date?));
    let problems: Vec<Problem> = unread.chain(unopened).map(refused).collect();
    if problems.is_empty() { Ok(next) } else { Err(problems) }
}

impl Case<'_> {
    /// Plans the download of the release into the slot, unless it is there.
    fn fill_slot(&self) -> Result<Vec<Step>, String> {
        let (slot, layout) = (self.slot, &self.disk.layout);
        if layout.slot_of(&Release::of(self.next)) == Some(slot) {
            return Ok(Vec::new());
        }
        let (root, tree) = self.disk.room[slot.0];
        for (name, part, room) in
            [("root", &self.next.root, root), ("hash tree", &self.next.verity, tree)]
        {
            if part.size > room {
                return Err(format!(
                    "its {name} has {} bytes, but {slot} has room for {room}",
                    part.size
                ));
            }
        }
        let mut steps = Vec::new();
        if self.disk.esp.systems.iter().any(|system| self.goes(system)) {
            steps.push(Step::Retire(slot));
        }
        if !layout.is_free_slot(slot) {
            steps.push(Step::EmptySlot(slot));
        }
        steps.push(Step::Fetch { slot, again: layout.is_free_slot(slot) && self.begun });
        steps.extend([Step::VerifySlot(slot), Step::NameSlot(slot)]);
        Ok(steps)
    }

    /// Whether a UKI is removed when the slot is overwritten: all but those of the running root have no root then.
    fn goes(&self, system: &System) -> bool {
        system.root.as_ref() != Some(self.running)
    }

    /// Plans to stage the UKI, unless it is on the ESP. `overwrites`: the slot is overwritten, and the UKIs without a
    /// root are removed before.
    fn onto_esp(&self, overwrites: bool) -> Result<Option<Step>, String> {
        // A failed UKI is staged anew if it is requested again without activation: it must not boot before that.
        let fails = |it: &System| it.place == Place::Boot && it.is_bad();
        let waits = |it: &System| !(self.request.again && !self.request.activate && fails(it));
        let there = !overwrites && self.ours().any(waits);
        let in_place = there && self.ours().any(|it| it.place == Place::Boot);
        // During activation the UKI is there twice, because FAT cannot move a file atomically.
        let copies = u64::from(!there) + u64::from(self.request.activate && !in_place);
        let systems = self.disk.esp.systems.iter();
        let freed: u64 =
            systems.filter(|it| overwrites && self.goes(it)).map(|system| system.size).sum();
        let loaders = self.loader.map_or(0, |_| 2 * (self.next.loader.size + SLACK));
        let room = self.disk.esp.free + freed;
        let need = copies * (self.next.uki.size + SLACK) + loaders;
        if need > room {
            return Err(format!(
                "its UKI needs {need} bytes on the EFI system partition, and {room} are free: remove files from it \
                 that are not from Trilith"
            ));
        }
        if !there {
            self.fits_into_var()?;
        }
        Ok((!there).then(|| Step::Stage(self.request.version.clone())))
    }

    /// Plans to stage the boot loader, unless it is on the ESP.
    fn stage_loader(&self, overwrites: bool) -> Option<Step> {
        let lacks = |wanted: &&Sha256| self.disk.esp.loaders.lacks(wanted, overwrites);
        self.loader.filter(lacks).map(|_| Step::StageLoader(self.request.version.clone()))
    }

    /// Plans to replace the boot loader, if that is due.
    fn place_loader(&self) -> Vec<Step> {
        let Request { version, activate, .. } = self.request;
        let place = |wanted| self.disk.esp.loaders.replace(version, wanted, *activate);
        self.loader.map_or_default(place)
    }

    /// Checks that `/var` has room for the new UKI, which is assembled there beside a copy of the running one.
    fn fits_into_var(&self) -> Result<(), String> {
        let runs = |it: &&System| it.root.as_ref() == Some(self.running);
        let old = self.disk.esp.systems.iter().filter(runs).map(|it| it.size).max();
        let need = self.next.uki.size + old.unwrap_or_default() + NOTES;
        match self.room {
            Some(room) if room < need => Err(format!(
                "its UKI is assembled in /var, which needs {need} bytes there, and {room} are free: make room in /var"
            )),
            _ => Ok(()),
        }
    }

    /// The UKIs on the ESP that are identical to that of the requested release.
    fn ours(&self) -> impl Iterator<Item = &System> {
        let ours = |it: &&System| it.sha256 == self.next.uki.sha256;
        self.disk.esp.systems.iter().filter(ours)
    }

    /// Plans the steps that boot the release.
    fn started(&self, remembered: bool, running: &Version) -> Vec<Step> {
        let version = || self.request.version.clone();
        let mut steps = Vec::new();
        let activated = self.ours().any(|it| it.place == Place::Boot && it.on_trial());
        if !(activated && remembered) {
            steps.push(Step::Remember(version()));
        }
        steps.extend(self.place_loader());
        if !activated {
            steps.push(Step::Activate(version()));
        }
        // The running UKI is marked after the other is in place, so that there is always one to boot.
        let wins = |it: &System| it.root.as_ref() == Some(self.running) && !it.is_bad();
        if self.request.version < *running && self.disk.esp.systems.iter().any(wins) {
            steps.push(Step::Demote(running.clone()));
        }
        steps.push(Step::Reboot);
        steps
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Look => f.write_str("query the source"),
            Self::Retire(slot) => write!(f, "remove the UKIs for {slot} from the ESP"),
            Self::EmptySlot(slot) => write!(f, "remove the partition names of {slot}"),
            Self::Fetch { slot, again: false } => write!(f, "fetch the release into {slot}"),
            Self::Fetch { slot, again: true } => {
                write!(f, "continue to fetch the release into {slot}")
            }
            Self::VerifySlot(slot) => write!(f, "verify {slot}"),
            Self::NameSlot(slot) => write!(f, "label {slot}"),
            Self::Stage(version) => write!(f, "stage the UKI of {version}"),
            Self::StageLoader(version) => write!(f, "stage the boot loader of {version}"),
            Self::CopyLoader => f.write_str("replace the second boot loader with the first"),
            Self::PlaceLoader(version) => {
                write!(f, "replace the first boot loader with that of {version}")
            }
            Self::Remember(version) => {
                write!(f, "record what works on the node before {version}")
            }
            Self::Activate(version) => write!(f, "activate {version}"),
            Self::Demote(version) => {
                write!(f, "mark {version} as the last choice of the boot loader")
            }
            Self::Reboot => f.write_str("reboot"),
        }
    }
}
