//! Records of the disks with OSDs. With them a node can name a disk that is missing, and recognise its successor.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_types::problem::problem;
use trilith_types::subject::Plan;

use super::erasure::Erasure;
use super::outcome::{Outcome, listed};
use super::removal::{Removal, Stage};
use super::{Block, Desired, Observed, Request, Step};

/// Folder with the file `ID.disk` for each [`Record`], and `ID.STAGE` for each [`Removal`].
pub const RECORDS: &str = "/var/lib/trilith/osds";
/// The file in it with the names in `overwrite` that are used up.
pub const USED_UP: &str = "overwritten";
/// The extension of a [`Record`].
pub const EXTENSION: &str = "disk";

/// The names of a disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Identity {
    /// A name in `/dev/disk/by-id`.
    pub id: String,
    /// The name for people: the serial number, if there is one.
    pub name: String,
    /// Size, model and serial number.
    pub about: String,
    /// The names in `/dev/disk/by-path`.
    pub bays: BTreeSet<String>,
}

impl Identity {
    /// The names of a disk; `None` if it has no persistent one.
    pub(super) fn of(disk: &Block) -> Option<Self> {
        let id = disk.ids.first()?.clone();
        let name = disk.label_serial().unwrap_or(&id).to_owned();
        Some(Self { id, name, about: disk.describe(), bays: disk.paths.clone() })
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.about)?;
        self.bays.first().map_or(Ok(()), |bay| write!(f, ", at {bay}"))
    }
}

/// A disk with its OSDs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The disk.
    pub disk: Identity,
    /// The numbers of the OSDs, for people: Ceph reuses numbers.
    pub osds: BTreeSet<u32>,
    /// The UUIDs of the OSDs.
    pub uuids: BTreeSet<String>,
    /// The disks with their metadata.
    pub db: Vec<Identity>,
}

/// Plans the record of a disk with a request. With `auto_replace`, a new disk replaces the missing disks of its bay.
pub(super) fn keep(observed: &Observed, name: &str, request: &Request) -> Vec<Step> {
    let Some(disk) = observed.identity(name).filter(|it| !observed.removals.contains_key(&it.id))
    else {
        return Vec::new();
    };
    let Outcome { osds, uuids, db, waits, foreign, encrypted: _ } = observed.outcome(name);
    let others = || observed.in_service().filter(|it| it.disk.id != disk.id);
    // udev has given the disk another name.
    if let Some(former) = others().find(|it| {
        !it.uuids.is_disjoint(&uuids) && observed.find(&it.disk).is_none_or(|it| it == name)
    }) {
        return vec![Step::Forget(former.disk.id.clone())];
    }
    let known = observed.records.get(&disk.id);
    // A disk that brings its OSDs from another node is no successor.
    let is_made_here = |uuid: &String| request.marks.iter().any(|mark| uuid.starts_with(mark));
    // The record of the successor is written afterwards, so that a power cut does not lose the replacement.
    if request.auto_replace && known.is_none() && (waits || uuids.iter().any(is_made_here)) {
        let is_replaced = |it: &&Record| {
            !it.disk.bays.is_disjoint(&disk.bays) && observed.find(&it.disk).is_none()
        };
        if let Some(record) = others().find(is_replaced).cloned() {
            let erasure = Some(Erasure::Failed("it was missing".into()));
            return vec![Step::Remove(Removal {
                record,
                now: true,
                erasure,
                ..Removal::default()
            })];
        }
    }
    // The disk of an OSD's metadata never changes, but another disk can get its kernel's name.
    let db = match known.filter(|it| it.uuids == uuids && it.db.len() == db.len()) {
        Some(known) => known.db.clone(),
        None => db.iter().filter_map(|name| observed.identity(name)).collect(),
    };
    let record = Record { disk, osds, uuids, db };
    let is_news = known.is_none_or(|known| foreign.is_none() && *known != record);
    Vec::from_iter((is_news && !record.uuids.is_empty()).then_some(Step::Remember(record)))
}

/// Reports the disks that are missing, and the removed ones that are present and keep data.
pub(super) fn report(desired: &Desired, observed: &Observed, plan: &mut Plan<Step>) {
    for (stage, Removal { record: Record { disk, .. }, erasure, .. }) in observed.removals.values()
    {
        let why = match erasure {
            _ if *stage != Stage::Removed || observed.find(disk).is_none() => continue,
            Some(Erasure::Pending | Erasure::Done) => continue,
            Some(Erasure::Failed(why)) => why,
            None => "an earlier release has removed it",
        };
        let reason = format!(
            "the removed disk ({disk}) is not erased: {why}; unless it was encrypted, it keeps data of VMs: destroy \
             it, or try again: {}",
            desired.replace(disk)
        );
        plan.problems.push(problem(&disk.name, reason));
    }
    for Record { disk, osds, db, uuids: _ } in observed.in_service() {
        let disks = db.iter().map(|it| (it, "the metadata of ")).chain([(disk, "")]);
        for (disk, part) in disks.filter(|(it, _)| observed.find(it).is_none()) {
            let (osds, command) = (listed(osds), desired.replace(disk));
            let reason = format!(
                "the disk with {part}OSD {osds} is missing ({disk}); put it back, or run: {command}"
            );
            plan.problems.push(problem(&disk.name, reason));
        }
    }
}
