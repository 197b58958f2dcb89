//! The commands of `trilith node NODE disk`, and their steps on the node.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::erasure::Erasure;
use super::records::{Identity, Record};
use super::removal::{Removal, Stage};
use super::retirement::{self, InCeph};
use super::{Observed, Step};

/// The route of the agent that takes a [`Command`], and returns an [`Answer`].
pub const PATH: &str = "/v1/disks/commands";

/// A command for one disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Command {
    /// Serial number, WWN, by-id name, the kernel's name, or `osd.NUMBER`. Empty for a verb about the whole node.
    pub disk: String,
    /// What to do.
    pub verb: Verb,
    /// Whether the steps are only shown.
    pub dry_run: bool,
}

/// What to do with a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Verb {
    /// Remove its OSDs.
    Replace {
        /// See [`Removal::now`].
        now: bool,
        /// See [`Removal::reuse`].
        reuse: bool,
    },
    /// Cancel the removal.
    Keep,
    /// Switch the light of its bay on or off.
    Light(bool),
    /// Remove all disks of the node.
    Retire,
    /// Cancel that.
    Stay,
}

/// The answer to a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// The disk.
    pub disk: Identity,
    /// The steps, as texts for people.
    pub steps: Vec<String>,
}

impl Command {
    /// Whether the plan needs the node's OSDs in Ceph. Otherwise the command also works while Ceph does not answer.
    pub fn needs_ceph(&self, observed: &Observed) -> bool {
        self.verb == Verb::Retire || (self.disk.starts_with("osd") && self.find(observed).is_err())
    }

    /// Finds the disk, and plans the steps.
    ///
    /// # Errors
    /// Why the command is refused.
    pub fn plan(
        &self,
        observed: &Observed,
        ceph: &InCeph,
    ) -> Result<(Identity, Vec<Step>), String> {
        let is_named = |it: &Record| [&it.disk.name, &it.disk.id].contains(&&self.disk);
        let unrecorded = ceph.unrecorded(observed).into_iter().find(is_named);
        let disk = match &unrecorded {
            _ if matches!(self.verb, Verb::Retire | Verb::Stay) => Identity::default(),
            Some(record) => record.disk.clone(),
            None => self.find(observed)?,
        };
        let steps = match self.verb {
            Verb::Retire => retirement::begin(observed, ceph)?,
            Verb::Stay => retirement::cancel(observed),
            Verb::Replace { now, reuse } => {
                let how = Removal { now, reuse, ..Removal::default() };
                match unrecorded {
                    Some(record) => vec![Step::Remove(removal(observed, record, &how))],
                    None => replace(observed, &disk, &how)?,
                }
            }
            Verb::Keep => keep(observed, &disk)?,
            Verb::Light(on) => {
                let missing = || {
                    format!("the disk is missing ({disk}): switch on the lights of its neighbours")
                };
                vec![Step::Light { disk: observed.find(&disk).ok_or_else(missing)?.into(), on }]
            }
        };
        Ok((disk, steps))
    }

    fn find(&self, observed: &Observed) -> Result<Identity, String> {
        let name = &self.disk;
        let kernel = name.trim_start_matches("/dev/");
        let present =
            observed.disks.iter().filter(|(it, disk)| *it == kernel || disk.is_among([name]));
        let present = present.filter_map(|(name, _)| observed.identity(name));
        let records = || observed.records.values();
        let named = records().flat_map(|it| it.db.iter().chain([&it.disk]));
        let named = named.filter(|it| it.id == *name || it.name.eq_ignore_ascii_case(name));
        let numbered =
            records().filter(|it| it.osds.iter().any(|osd| format!("osd.{osd}") == *name));
        let all = named.chain(numbered.map(|it| &it.disk)).cloned().chain(present);
        let mut all: BTreeMap<_, _> = all.map(|it| (it.id.clone(), it)).collect();
        match (all.pop_first(), all.pop_first()) {
            (Some((_, disk)), None) => Ok(disk),
            (Some((one, _)), Some((other, _))) => {
                Err(format!("{name} names several disks: write {one} or {other}"))
            }
            (None, _) => Err(format!(
                "the node has no disk {name} with a name in /dev/disk/by-id: `disks` lists them"
            )),
        }
    }
}

fn has_metadata_on(record: &Record, disk: &Identity) -> bool {
    record.db.iter().any(|it| it.id == disk.id)
}

/// Plans the removal of a disk. The disks that have their metadata on it get new OSDs.
fn replace(observed: &Observed, disk: &Identity, how: &Removal) -> Result<Vec<Step>, String> {
    let earlier = observed.removals.get(&disk.id);
    match earlier {
        Some((Stage::Purging | Stage::Returning, _)) => {
            return Err(
                "the last command for the disk is not complete: `disks` shows its progress".into(),
            );
        }
        Some((Stage::Removed, Removal { erasure: Some(Erasure::Pending | Erasure::Done), .. }))
            if !how.reuse =>
        {
            return Err("its OSDs are removed already: `disks` shows whether you can take the \
                        disk out; to use it again, add --reuse"
                .into());
        }
        Some((Stage::Draining | Stage::Removed, _)) | None => {}
    }
    let served: Vec<_> = observed.records.values().filter(|it| has_metadata_on(it, disk)).collect();
    let known = observed.records.get(&disk.id).cloned();
    let has_request = observed.find(disk).is_some_and(|name| observed.requests.contains_key(name));
    if known.is_none() && earlier.is_none() && served.is_empty() && !has_request {
        return Err(
            "Ceph does not use this disk; to replace a system disk, install the node again".into(),
        );
    }
    // The erasure recognises a removed OSD by its UUID. Its number may belong to another OSD by now.
    let uuids = earlier.map_or_default(|(_, it)| it.record.uuids.clone());
    let own = known.unwrap_or_else(|| Record { disk: disk.clone(), uuids, ..Record::default() });
    // A disk for metadata that stays needs no removal: those of the others free its space.
    let own = (served.is_empty() || !how.reuse).then(|| removal(observed, own, how));
    let rebuilt = served.into_iter().filter_map(|record| {
        let reuse = match observed.removals.get(&record.disk.id) {
            None => true,
            Some((Stage::Draining, earlier)) => earlier.reuse,
            Some(_) => return None,
        };
        Some(removal(observed, record.clone(), &Removal { reuse, ..how.clone() }))
    });
    Ok(own.into_iter().chain(rebuilt).map(Step::Remove).collect())
}

pub(super) fn removal(observed: &Observed, record: Record, how: &Removal) -> Removal {
    let name = observed.find(&record.disk);
    let request = name.and_then(|name| observed.requests.get(name));
    let mut marks = request.map_or_default(|it| it.marks.clone());
    // The namespaces of an NVMe disk have one serial number, and so a common mark.
    marks.retain(|mark| {
        observed.requests.values().filter(|it| it.marks.contains(mark)).count() == 1
    });
    // An OSD without a record may run, although its disk is unknown.
    let has_failed = (name.is_none() && observed.records.contains_key(&record.disk.id))
        || record.db.iter().any(|it| observed.find(it).is_none())
        || (!record.osds.is_empty()
            && record.osds.iter().all(|osd| observed.down.contains_key(osd)));
    let reuse = how.reuse && name.is_some();
    // A removed disk has no request.
    let encrypted = || observed.removals.get(&record.disk.id).is_some_and(|(_, it)| it.encrypts);
    let encrypts = request.map_or_else(encrypted, |it| it.encrypted);
    let erasure =
        Some(name.map_or_else(|| Erasure::Failed("it was missing".into()), |_| Erasure::Pending));
    Removal {
        record,
        marks,
        now: how.now || has_failed,
        reuse,
        encrypts,
        retires: how.retires,
        erasure,
    }
}

fn keep(observed: &Observed, disk: &Identity) -> Result<Vec<Step>, String> {
    let cancel = |(stage, Removal { record, marks, .. }): &(Stage, Removal)| {
        let is_meant = record.disk.id == disk.id || has_metadata_on(record, disk);
        let is_intact = *stage != Stage::Removed || (record.uuids.is_empty() && marks.is_empty());
        (is_meant && is_intact).then(|| Step::Keep(record.disk.id.clone(), *stage))
    };
    let steps: Vec<Step> = observed.removals.values().filter_map(cancel).collect();
    if steps.is_empty() {
        return Err("the disk is not being replaced; if its OSDs are removed, `disk replace --reuse` creates new ones".into());
    }
    Ok(steps)
}
