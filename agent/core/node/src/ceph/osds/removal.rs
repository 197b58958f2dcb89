//! Removes the OSDs of a disk from Ceph, without losing data.
//!
//! The agent writes a [`Removal`], and `trilith-osd remove` follows [`decide`]. The [`Stage`] is the extension of the file,
//! so each change of it is atomic, and a removal continues after a power cut.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::activation::Known;
use super::erasure::Erasure;
use super::layout::MOST;
use super::osd_uuid::of_part;
use super::outcome::listed;
use super::records::Record;
use crate::ceph::groups::is_serving;
use crate::ceph::space::Shortage;

/// Prefix of the file with the progress of a removal, in the folder of the requests; the disk's ID follows.
pub const PROGRESS: &str = "progress-";

/// The time after which OSDs that are down count as failed, and not as restarting.
const FAILED: Duration = Duration::from_mins(10);

/// The request to remove the OSDs of a disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "independent keys of a stored file")]
pub struct Removal {
    /// The disk and its OSDs.
    pub record: Record,
    /// Prefixes of the UUIDs of OSDs that were created on the disk, for those that the record lacks.
    pub marks: Vec<String>,
    /// Whether the OSDs are removed before their data has all its copies on other disks.
    pub now: bool,
    /// Whether the disk is erased afterwards, so that it gets new OSDs.
    pub reuse: bool,
    /// Whether new OSDs on the disk are encrypted, so that no unencrypted data may remain below them.
    pub encrypts: bool,
    /// Whether it is a part of the node's [retirement](super::retirement).
    pub retires: bool,
    /// The state of the erasure. `None`: an earlier release has requested the removal, and promised to erase nothing.
    pub erasure: Option<Erasure>,
}

/// The stage of a removal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// The OSDs run, and Ceph copies their data to other disks.
    Draining,
    /// The OSDs are stopped and purged.
    Purging,
    /// The removal is cancelled, and the OSDs get data again.
    Returning,
    /// The OSDs are gone, and the disk is not used.
    Removed,
}

impl Stage {
    /// The name of the file of a disk's removal in this stage.
    pub fn file(self, id: &str) -> String {
        let extension = match self {
            Self::Draining => "draining",
            Self::Purging => "purging",
            Self::Returning => "returning",
            Self::Removed => "removed",
        };
        format!("{id}.{extension}")
    }

    /// The stage of the file with this name; `None`: it is no removal.
    pub fn of(file: &str) -> Option<Self> {
        let all = [Self::Draining, Self::Purging, Self::Returning, Self::Removed];
        all.into_iter().find(|stage| !file.starts_with('.') && file.ends_with(&stage.file("")))
    }
}

impl Removal {
    /// The OSDs of the disk in Ceph's map.
    pub fn osds(&self, mut map: Vec<Known>) -> Vec<Known> {
        map.retain(|osd| self.has(&osd.uuid));
        map
    }

    /// Whether the OSD with this UUID is one of the disk.
    pub(super) fn has(&self, uuid: &str) -> bool {
        let mut marks = (0..MOST).flat_map(|part| of_part(&self.marks, part));
        self.record.uuids.contains(uuid) || marks.any(|mark| uuid.starts_with(&mark))
    }
}

impl fmt::Display for Removal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Record { disk, osds, .. } = &self.record;
        write!(f, "remove {} ({disk}) from Ceph", disk.name)?;
        let when = if self.now {
            "as soon as all data is available without it"
        } else {
            "after its data is copied"
        };
        if !osds.is_empty() {
            write!(f, " with OSD {}, {when}", listed(osds))?;
        }
        f.write_str(match &self.erasure {
            _ if self.reuse => "; then erase it for new OSDs",
            Some(Erasure::Failed(_)) => {
                "; it is missing and cannot be erased, so destroy it unless it was encrypted"
            }
            Some(Erasure::Pending | Erasure::Done) | None => {
                "; erase it when all data has all its copies elsewhere"
            }
        })
    }
}

/// How much Ceph depends on some OSDs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// All data has all its copies without them.
    Nothing,
    /// All data is available without them, with fewer copies.
    Copies,
    /// Some data may be unavailable without them.
    Data,
}

impl Need {
    /// Judges by whether Ceph accepts `osd safe-to-destroy` and `osd ok-to-stop`, and by its answer to `status`. The second
    /// command ignores the placement groups that an OSD has left by going down. Damaged copies do not count, because Ceph
    /// repairs them only when all copies exist, which may need the replacement.
    pub fn of(is_safe: bool, may_stop: bool, status: &Value) -> Self {
        match (is_available_without(status, &[]), is_safe, may_stop) {
            (true, true, _) => Self::Nothing,
            (true, false, true) => Self::Copies,
            _ => Self::Data,
        }
    }
}

/// Whether Ceph's answer to `status` shows that all data is available, and that no placement group has one of these flaws.
pub(super) fn is_available_without(status: &Value, flaws: &[&str]) -> bool {
    let groups = &status["pgmap"];
    let serves = |group: &Value| {
        let state = group["state_name"].as_str().unwrap_or_default();
        is_serving(state) && !state.split('+').any(|it| flaws.contains(&it))
    };
    groups["pgs_by_state"].as_array().is_some_and(|all| all.iter().all(serves))
        && groups["unfound_objects"].as_u64().unwrap_or(0) == 0
}

/// The state of the OSDs of a removal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Facts {
    /// The OSDs that are still in Ceph's map.
    pub osds: Vec<Known>,
    /// How much Ceph depends on them.
    pub need: Need,
    /// For how long all of them have been down.
    pub down_for: Duration,
    /// Whether this node still has a data folder of one of them, or a unit for the disk.
    pub is_active: bool,
    /// Why their data would not fit on the other OSDs.
    pub shortage: Option<Shortage>,
    /// Whether a new OSD of this node waits for the space of their metadata.
    pub is_awaited: bool,
    /// The number of objects that Ceph has yet to copy.
    pub objects_left: u64,
}

/// The next step of a removal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Mark the OSDs `out`.
    Out,
    /// Mark the OSDs `in`, and end the removal.
    Return,
    /// Go on to [`Stage::Purging`].
    Advance,
    /// Stop the OSDs.
    Stop,
    /// Remove the OSDs and their keys from Ceph.
    Purge,
    /// Free the space of the metadata, and go on to the erasure of the disk.
    Finish,
    /// Do nothing, for this reason.
    Wait(String),
}

/// Decides the next step.
pub fn decide(stage: Stage, removal: &Removal, facts: &Facts) -> Action {
    let Facts { osds, need, down_for, is_active, shortage, is_awaited, objects_left } = facts;
    // Here the room comes right after the removal. For encrypted OSDs, the disk is first overwritten for hours.
    let makes_room = removal.now && ((removal.reuse && !removal.encrypts) || *is_awaited);
    match stage {
        Stage::Returning => Action::Return,
        Stage::Removed => Action::Wait("the OSDs are removed".into()),
        Stage::Draining if osds.is_empty() => Action::Advance,
        Stage::Draining if osds.iter().any(|osd| osd.is_in) => match shortage {
            Some(shortage) if !makes_room => Action::Wait(format!(
                "waits for room, because {shortage}: insert the new disk, if need be in place of this one"
            )),
            Some(_) | None => Action::Out,
        },
        Stage::Draining if *need != Need::Nothing && !removal.now && *down_for < FAILED => {
            let advice = "; if there are none for it, add the new disk or use --now";
            let advice = if removal.retires { "" } else { advice };
            Action::Wait(format!(
                "Ceph copies the data to other disks ({objects_left} objects are left){advice}"
            ))
        }
        Stage::Purging if *is_active => Action::Stop,
        Stage::Purging if osds.is_empty() => Action::Finish,
        Stage::Draining | Stage::Purging if *need == Need::Data => {
            Action::Wait("waits until all data is available without this disk".into())
        }
        Stage::Draining => Action::Advance,
        Stage::Purging if osds.iter().any(|osd| osd.is_up) => {
            Action::Wait("waits until the OSDs are down".into())
        }
        Stage::Purging => Action::Purge,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn osds_are_given_up_only_while_all_data_is_available() {
        let osds = Known::all(json!({"osds": [{"osd": 1, "uuid": "a", "state": []}]})).unwrap();
        for (stage, now, minutes, need, goes_on) in [
            (Stage::Draining, false, 0, Need::Nothing, true),
            (Stage::Draining, false, 9, Need::Copies, false),
            (Stage::Draining, false, 10, Need::Copies, true),
            (Stage::Draining, true, 0, Need::Copies, true),
            (Stage::Draining, true, 99, Need::Data, false),
            (Stage::Purging, true, 99, Need::Data, false),
        ] {
            let facts = Facts {
                osds: osds.clone(),
                need,
                down_for: Duration::from_mins(minutes),
                is_active: false,
                shortage: None,
                is_awaited: false,
                objects_left: 0,
            };
            let action = decide(stage, &Removal { now, ..Removal::default() }, &facts);
            assert_eq!(!matches!(action, Action::Wait(_)), goes_on, "{stage:?} {now} {facts:?}");
        }
    }

    #[test]
    fn osds_stay_in_until_their_data_has_room() {
        let map = json!({"osds": [{"osd": 1, "uuid": "a", "state": [], "in": 1}]});
        let with = |now, reuse, is_awaited, encrypts| {
            let facts = Facts {
                osds: Known::all(map.clone()).unwrap(),
                need: Need::Copies,
                down_for: FAILED,
                is_active: false,
                shortage: Some(Shortage { osd: 0, node: "hv1".into(), percent: 110, limit: 90 }),
                is_awaited,
                objects_left: 0,
            };
            let removal = Removal { now, reuse, encrypts, ..Removal::default() };
            decide(Stage::Draining, &removal, &facts) == Action::Out
        };
        let goes_out = |now, reuse, is_awaited| with(now, reuse, is_awaited, false);
        assert!(!with(true, true, false, true));
        assert!(!goes_out(false, false, false) && !goes_out(false, true, true));
        assert!(!goes_out(true, false, false), "a dead disk would fill its neighbour");
        assert!(goes_out(true, true, false) && goes_out(true, false, true));
    }

    #[test]
    fn data_that_is_not_served_may_be_on_an_osd_that_is_down() {
        let need = |state: &str, unfound: u32| {
            let groups =
                json!({"pgs_by_state": [{"state_name": state}], "unfound_objects": unfound});
            Need::of(false, true, &json!({"pgmap": groups}))
        };
        assert_eq!(need("active+undersized+degraded", 0), Need::Copies);
        assert_eq!(need("active+undersized+inconsistent", 0), Need::Copies);
        for (state, unfound) in
            [("down", 0), ("stale+active+clean", 0), ("activating", 0), ("active", 1)]
        {
            assert_eq!(need(state, unfound), Need::Data, "{state}");
        }
        assert_eq!(Need::of(true, true, &Value::Null), Need::Data);
    }
}
