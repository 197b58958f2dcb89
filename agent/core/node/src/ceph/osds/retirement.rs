//! The retirement of a node: the removal of all its disks at once. It has no state besides these removals.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::activation::Known;
use super::command::removal;
use super::erasure::Erasure;
use super::records::{Identity, Record};
use super::removal::{Removal, Stage};
use super::{Observed, Step};
use crate::ceph::pools::answer::{Reply, ReplyError, answer};
use crate::ceph::space::{self, Space};

/// The OSDs of a node as Ceph has them, which includes those of disks without a record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InCeph {
    /// Their UUIDs, by their numbers.
    pub osds: BTreeMap<u32, String>,
    /// Why their data cannot move to other nodes.
    pub objection: Option<String>,
}

impl InCeph {
    /// The commands for [`Self::read`].
    pub fn questions(node: &str) -> Vec<Value> {
        let own = json!({ "prefix": "osd ls-tree", "name": node, "format": "json" });
        let map = json!({ "prefix": "osd dump", "format": "json" });
        [own, map].into_iter().chain(space::questions()).collect()
    }

    /// Reads the replies to the questions.
    ///
    /// # Errors
    /// A reply is missing or cannot be parsed.
    pub fn read(replies: Vec<Reply>) -> Result<Self, ReplyError> {
        let mut replies = replies.into_iter();
        let own: BTreeSet<u32> = match replies.next() {
            // A node that has never had an OSD is not in the tree.
            Some(Reply::Refusal(reason)) if reason.contains("does not exist") => BTreeSet::new(),
            reply => answer("osd ls-tree", reply)?,
        };
        let map = Known::all(answer("osd dump", replies.next())?);
        let map = map.map_err(|source| ReplyError::Form("osd dump", source))?;
        let leaving = own.iter().copied().map(u64::from).collect();
        let objection = match Space::read(replies) {
            _ if own.is_empty() => None,
            Err(error) => Some(format!("the free space is unknown: {error}")),
            Ok(space) if !space.keeps_copies(&leaving) => {
                Some("too few nodes with OSDs would remain for all copies: add one first".into())
            }
            Ok(space) => {
                space.shortage(&leaving).map(|it| format!("{it}: add disks or delete data first"))
            }
        };
        let osds = map.into_iter().filter(|osd| own.contains(&osd.number));
        Ok(Self { osds: osds.map(|osd| (osd.number, osd.uuid)).collect(), objection })
    }

    /// Records for the OSDs of which the node has none, as after a new installation.
    pub(super) fn unrecorded(&self, observed: &Observed) -> Vec<Record> {
        let is_recorded =
            |uuid: &String| observed.records.values().any(|it| it.uuids.contains(uuid));
        let record = |(number, uuid): (&u32, &String)| Record {
            disk: Identity {
                id: format!("osd-{uuid}"),
                name: format!("osd.{number}"),
                about: "an unknown disk".into(),
                bays: BTreeSet::new(),
            },
            osds: [*number].into(),
            uuids: [uuid.clone()].into(),
            db: Vec::new(),
        };
        self.osds.iter().filter(|(_, uuid)| !is_recorded(uuid)).map(record).collect()
    }
}

/// Plans the removal of all disks that are not being removed.
pub(super) fn begin(observed: &Observed, ceph: &InCeph) -> Result<Vec<Step>, String> {
    let recorded = observed.records.values();
    let metadata = recorded.clone().flat_map(|it| &it.db);
    let metadata = metadata.map(|disk| Record { disk: disk.clone(), ..Record::default() });
    let all = recorded.cloned().chain(metadata).chain(ceph.unrecorded(observed));
    let mut all: BTreeMap<_, _> = all.map(|it| (it.disk.id.clone(), it)).collect();
    if observed.removals.values().any(|(stage, it)| it.reuse || *stage == Stage::Returning) {
        return Err("a disk is about to get data again: wait until `disks` shows its OSD".into());
    }
    all.retain(|id, _| !observed.removals.contains_key(id));
    if let Some(objection) = ceph.objection.as_ref().filter(|_| !all.is_empty()) {
        return Err(format!("its data has no room on the other nodes: {objection}"));
    }
    let how = Removal { retires: true, ..Removal::default() };
    Ok(all.into_values().map(|record| Step::Remove(removal(observed, record, &how))).collect())
}

/// Plans the end of a retirement. Disks whose OSDs are removed already get new ones.
pub(super) fn cancel(observed: &Observed) -> Vec<Step> {
    let step = |(stage, earlier): &(Stage, Removal)| {
        let Record { disk, uuids, .. } = &earlier.record;
        let is_purged = *stage == Stage::Removed && !uuids.is_empty();
        if is_purged && observed.find(disk).is_some() {
            Step::Remove(Removal { reuse: true, retires: false, erasure: None, ..earlier.clone() })
        } else {
            Step::Keep(disk.id.clone(), *stage)
        }
    };
    observed.removals.values().filter(|(_, it)| it.retires).map(step).collect()
}

impl Observed {
    /// Whether the retirement of the node has begun. It then creates no OSDs.
    pub(super) fn retires(&self) -> bool {
        self.removals.values().any(|(_, removal)| removal.retires)
    }

    /// Whether the retirement is complete.
    pub(super) fn is_retired(&self) -> bool {
        let has_ended = |(stage, removal): &(Stage, Removal)| {
            *stage == Stage::Removed && removal.erasure != Some(Erasure::Pending)
        };
        self.retires() && self.records.is_empty() && self.removals.values().all(has_ended)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use trilith_types::yaml;

    use super::*;

    /// A node with OSD 1 on the disk A, whose metadata is on the disk M, and with OSD 7 on an unknown disk.
    fn node() -> (Observed, InCeph) {
        let observed = "
            disks: {sda: {ids: [A], size: 9}, sdb: {ids: [M], size: 9}}
            records: {A: {disk: {id: A}, osds: [1], uuids: [a], db: [{id: M}]}}";
        let osds = [(1, "a".to_owned()), (7, "x".to_owned())].into();
        (yaml::from_str(observed).unwrap(), InCeph { osds, objection: None })
    }

    fn begun(stage: Stage) -> Observed {
        let (mut observed, ceph) = node();
        for step in begin(&observed, &ceph).unwrap() {
            let Step::Remove(removal) = step else { panic!("{step}") };
            observed.removals.insert(removal.record.disk.id.clone(), (stage, removal));
        }
        observed
    }

    #[test]
    fn a_retirement_removes_every_disk_once() {
        let observed = begun(Stage::Draining);
        assert_eq!(Vec::from_iter(observed.removals.keys()), ["A", "M", "osd-x"]);
        assert!(observed.removals.values().all(|(_, it)| !it.now), "all data is copied first");
        assert!(observed.retires() && !observed.is_retired());
        assert_eq!(begin(&observed, &node().1), Ok(Vec::new()));
    }

    #[test]
    fn a_retirement_is_refused_without_room() {
        let (observed, ceph) = node();
        let ceph = InCeph { objection: Some("full".into()), ..ceph };
        assert!(begin(&observed, &ceph).unwrap_err().ends_with("full"));
    }

    #[test]
    fn a_cancelled_retirement_creates_the_removed_osds_again() {
        let kept =
            |steps: Vec<Step>| steps.iter().filter(|it| matches!(it, Step::Keep(..))).count();
        assert_eq!(kept(cancel(&begun(Stage::Draining))), 3);
        let steps = cancel(&begun(Stage::Removed));
        assert_matches!(&steps[0], Step::Remove(it) if it.reuse && !it.retires);
        assert_eq!(kept(steps), 2);
    }
}
