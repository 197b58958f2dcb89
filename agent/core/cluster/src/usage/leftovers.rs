//! Finds the data that no record needs: volumes without a record, and the base snapshots of backups that have ended.
//!
//! Nothing removes them by itself. After a loss of the records, such a volume is the only copy of a disk.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::groups::GroupCommand;
use trilith_protocol::volumes::snapshots::{REPLICA, target};
use trilith_types::backups::DAY;
use trilith_types::names::size;
use trilith_types::problem::Urgency;
use trilith_types::vms::volumes;
use utoipa::ToSchema;

use super::owner::Owner;
use super::{ConsumerKind, Entry, Survey, Usage};
use crate::backups::items::{self, Item};
use crate::backups::jobs::Work;
use crate::problems::{Cause, Difference};
use crate::vms::changes::Cluster;

/// The seconds for which a volume must be closed and without a record. The API creates a record within 90 s of its volumes.
const UNCLAIMED: u64 = 170;
/// The age from which the base of a backup without a schedule is a leftover. Until then, it speeds up the next backup.
const OLD_BASE: u64 = 7 * DAY;

/// Data in Ceph that no record needs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Leftover {
    /// Its name in Ceph: that of a volume, the beginning of the names of several, or `VOLUME@SNAPSHOT`.
    pub name: String,
    /// Its content, for people.
    pub description: String,
    /// Its size in bytes.
    pub used: u64,
    /// The commands that remove it.
    #[serde(skip)]
    pub removal: Vec<Command>,
}

impl Survey {
    /// Forgets a leftover that was removed.
    pub fn forget(&mut self, leftover: &Leftover) {
        for command in &leftover.removal {
            if let Command::Remove { volume } = command {
                self.0.remove(volume);
            } else if let Command::RemoveBase { volume, snapshot } = command
                && let Some(measure) = self.0.get_mut(volume).and_then(|it| it.measure.as_mut())
            {
                measure.snapshots.remove(snapshot);
            }
        }
    }

    pub(super) fn leftovers(&self, cluster: Cluster<'_>, now: u64) -> Vec<Leftover> {
        let mut owners: BTreeMap<Owner, Vec<(&String, &Entry)>> = BTreeMap::new();
        for (name, entry) in &self.0 {
            let Some(owner) = Owner::of(name) else { continue };
            owners.entry(owner).or_default().push((name, entry));
        }
        owners.retain(|owner, all| {
            all.iter().all(|(_, entry)| entry.is_abandoned()) && !owner.is_recorded(cluster.records)
        });
        let unrecorded = owners.iter().map(|(owner, all)| unrecorded(owner, all));
        unrecorded.chain(self.old_bases(cluster, now)).collect()
    }

    fn old_bases(&self, cluster: Cluster<'_>, now: u64) -> Vec<Leftover> {
        let needed = needed_bases(cluster);
        let claimed = self.0.iter().filter(|(_, entry)| entry.unclaimed.is_none());
        let all = claimed.flat_map(|(volume, entry)| {
            let snapshots = entry.measure.iter().flat_map(|measure| &measure.snapshots);
            snapshots.map(move |(name, base)| (volume, name, base))
        });
        let old = all.filter(|(.., base)| now >= base.created + OLD_BASE);
        let unneeded = old.filter_map(|(volume, name, base)| {
            let target = target(name).filter(|it| *it != REPLICA)?;
            let removal = Command::RemoveBase { volume: volume.clone(), snapshot: name.clone() };
            (!needed.contains(&(target.to_owned(), Owner::of(volume)?))).then(|| Leftover {
                name: format!("{volume}@{name}"),
                description: format!("the snapshot of an old backup, which stays on {target}"),
                used: base.used,
                removal: vec![removal],
            })
        });
        unneeded.collect()
    }
}

impl Entry {
    fn is_abandoned(&self) -> bool {
        self.unclaimed.zip(self.tried).is_some_and(|(since, last)| last >= since + UNCLAIMED)
    }
}

fn unrecorded(owner: &Owner, all: &[(&String, &Entry)]) -> Leftover {
    let (prefix, what) = match owner.kind {
        ConsumerKind::Vm => ("vm", "the disks of a VM"),
        ConsumerKind::Volume => ("volume", "a volume"),
        ConsumerKind::Image => ("image", "an image"),
        ConsumerKind::Replica => ("replica", "a replica"),
    };
    let name = format!("{prefix}-{}", owner.id);
    let group = (owner.kind == ConsumerKind::Vm)
        .then(|| Command::Group { name: name.clone(), command: GroupCommand::Remove });
    let each = all.iter().map(|(volume, _)| Command::Remove { volume: (*volume).clone() });
    Leftover {
        description: format!("{what} without a record"),
        used: all.iter().filter_map(|(_, entry)| Some(entry.measure.as_ref()?.total())).sum(),
        removal: group.into_iter().chain(each).collect(),
        name,
    }
}

/// The owners that a schedule or an open job copies, each with the name of the target.
fn needed_bases(cluster: Cluster<'_>) -> BTreeSet<(String, Owner)> {
    let schedules = cluster.settings.backups.schedules.iter();
    let schedules = schedules.map(|(name, it)| (&it.to, Work::Schedule(name.clone())));
    let jobs = cluster.records.jobs.values().map(|it| &it.value).filter(|job| job.is_open());
    let mut needed = BTreeSet::new();
    for (target, work) in schedules.chain(jobs.map(|job| (&job.view.target, job.work.clone()))) {
        let owners = items::of(cluster, &work).into_values().flat_map(|item| names(&item));
        needed.extend(owners.filter_map(|name| Some((target.to_string(), Owner::of(&name)?))));
    }
    needed
}

/// The beginnings of the names of the volumes in a backup.
fn names(item: &Item<'_>) -> Vec<String> {
    match item {
        Item::Vm(vm) => {
            let attached = vm.attached.iter().map(|it| volumes::separate(&it.id));
            attached.chain([volumes::all(&vm.id)]).collect()
        }
        Item::Object(object) => vec![object.volume()],
    }
}

impl Usage {
    /// The problem, if there are leftovers.
    pub fn difference(&self) -> Option<Difference> {
        let (first, count) = (&self.leftovers.first()?.description, self.leftovers.len());
        let used = size(self.leftovers.iter().map(|it| it.used).sum());
        let more = if count > 1 { format!(", and {} more", count - 1) } else { String::new() };
        let text = format!("Ceph has {used} that no record needs: {first}{more}");
        let problem = Difference::new("leftovers", Cause::Space, &text, "pool clean");
        Some(problem.so(Urgency::Later, "this data takes space until it is removed"))
    }
}
