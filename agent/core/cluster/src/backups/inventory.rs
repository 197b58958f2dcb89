//! The backups that a target must have, in `/trilith/vms/target-NAME`. Without this record, an emptied target would look
//! like a new one.
//!
//! It has the newest backup of each series. The retention never deletes that one, so only a person's job may remove it.
//! Older backups are only counted: their number must not fall without a job.

use std::collections::BTreeSet;

use trilith_protocol::volumes::snapshots::Freeze;
use trilith_types::backups::{Backups, DAY, Target};
use trilith_types::names::BackupName;
use trilith_types::problem::Urgency;

use super::jobs::{Job, Queue, Work};
use super::{Backup, FILES, items};
use crate::problems::{Cause, Difference, line, list};
use crate::records::format::{FORMAT, FOURTEENTH};
pub use crate::records::stored::backups::inventory::Inventory;
use crate::records::stored::backups::inventory::{Count, Newest};
use crate::vms::changes::Cluster;
use crate::vms::tasks::TaskState;

/// The seconds that the first listing of a target may take.
const FIRST: u64 = 60;

/// The IDs of the jobs that may have added or deleted backups; `None`: one is open. `complete`: an open job whose work is done.
pub fn writers(jobs: &[&Job], complete: Option<&str>) -> Option<BTreeSet<String>> {
    let id = |it: &&Job| {
        (!it.is_open() || complete == Some(it.view.id.as_str())).then(|| it.view.id.clone())
    };
    jobs.iter().filter(|it| it.work.queue() == Queue::Write).map(id).collect()
}

impl Inventory {
    /// The record that applies to a target. Another cluster deletes its own backups without notice.
    pub fn of(target: &Target, stored: Option<&Self>) -> Self {
        let location = target.location.to_string();
        let stored = stored.filter(|it| it.location == location && !target.is_read_only());
        let series = stored.map_or_default(|it| it.series.clone());
        let count = stored.map_or_default(|it| it.count.clone());
        let kit_problem = stored.and_then(|it| it.kit_problem.clone());
        Self { format: FORMAT, location, series, count, problem: None, kit_problem: None }
            .with_kit_problem(kit_problem)
    }

    /// Whether this release knows its format.
    pub fn is_known(&self) -> bool {
        self.format == FORMAT || self.format == FOURTEENTH
    }

    /// The record with this result of the last copy of the recovery kit.
    #[must_use]
    pub fn with_kit_problem(self, kit_problem: Option<String>) -> Self {
        let format = if kit_problem.is_some() { FOURTEENTH } else { FORMAT };
        Self { format, kit_problem, ..self }
    }

    /// Notes the number of all backups. `jobs`: the [`writers`], which must be the same before and after the listing.
    pub fn count(&mut self, found: usize, jobs: BTreeSet<String>) {
        let most =
            if jobs.is_subset(&self.count.jobs) { self.count.most.max(found) } else { found };
        self.count = Count { jobs, most, found };
    }

    /// Notes that the target cannot be listed.
    pub fn fail(&mut self, reason: &str) {
        self.problem = Some(line(reason));
    }

    /// Follows a list with the newest backup of each series. `jobs`: those of the target. `has_vm`: whether the VM of a
    /// series still exists.
    ///
    /// A loss stays on record until a backup begins after it: one of the same VM, or any if the VM is gone.
    pub fn follow(
        &mut self,
        list: &[Backup],
        jobs: &[&Job],
        has_vm: impl Fn(&str) -> bool,
        now: u64,
    ) {
        let found = list.iter().cloned().map(|Backup { id, name, problem, freeze, .. }| {
            let unfrozen = freeze == Some(Freeze::Failed) && has_vm(&id.series);
            (id.series.clone(), Newest { id, name, damage: problem, unfrozen, missed: None })
        });
        for (series, old) in std::mem::replace(&mut self.series, found.collect()) {
            let missed = old.missed.unwrap_or(now).min(now);
            // The numbers on an emptied target begin again.
            let is_followed = self.series.get(&series).is_some_and(|Newest { id, .. }| {
                *id == old.id
                    || id.number > old.id.number
                    || (old.missed.is_some() && id.created >= missed)
            });
            let ends = |job: &&Job| match &job.work {
                Work::Delete(id) => *id == old.id,
                Work::Schedule(_) | Work::Backup(_) => {
                    job.view.state == TaskState::Done
                        && job.view.created >= missed
                        && !has_vm(&series)
                }
                Work::Restore(..) | Work::Verify => false,
            };
            // The recovery kit replaces these backups without a job.
            if !is_followed && series != FILES && !jobs.iter().any(ends) {
                self.series.insert(series, Newest { missed: Some(missed), damage: None, ..old });
            }
        }
    }

    /// The names of the series whose newest backup has disappeared.
    fn lost(&self) -> Vec<&str> {
        self.series.values().filter(|it| it.missed.is_some()).map(|it| it.name.as_str()).collect()
    }

    /// Describes the backups that have disappeared.
    pub fn loss(&self) -> Option<String> {
        let Count { most, found, .. } = self.count;
        let which = match self.lost().as_slice() {
            [] if found < most => format!("{} of {most} backups", most - found),
            [] => return None,
            names => format!("backups of {}", list(names)),
        };
        Some(format!(
            "{which} have disappeared from the target: bring them back, or run `trilith backup create`"
        ))
    }
}

/// Compares a target with its record. `exists`: whether the VM, volume or image of a series still exists. No later backup
/// would replace the faulty one of another series.
pub fn compare(
    name: &BackupName,
    inventory: Option<&Inventory>,
    exists: impl Fn(&str) -> bool,
) -> Vec<Difference> {
    let new = |text: &str, finding: &str| {
        let (text, command) =
            (format!("backups on {name}: {text}"), format!("backup list --target {name}"));
        Difference::new(&format!("target {name}"), Cause::Backups, &text, &command).about([finding])
    };
    let Some(it) = inventory.filter(|it| it.is_known()) else {
        return vec![
            new("the state of the target is unknown", "unknown").lasting("unknown", FIRST),
        ];
    };
    let lost = it.lost().into_iter().map(|name| format!("loss of {name}"));
    let mut all = Vec::from_iter(it.loss().map(|text| new(&text, "loss").about(lost)));
    all.extend(it.problem.as_ref().map(|why| new(why, "silent").lasting("silent", 0)));
    all.extend(it.kit_problem.as_ref().filter(|_| it.problem.is_none()).map(|why| {
        new(&format!("the recovery kit cannot be stored: {why}"), "kit").so(
            Urgency::Risk,
            "after the loss of the site, the recovery code may not open these backups",
        )
    }));
    for (_, Newest { name, damage, unfrozen, .. }) in it.series.iter().filter(|it| exists(it.0)) {
        all.extend(damage.as_ref().map(|why| {
            new(
                &format!("the newest backup of {name} is damaged: {why}"),
                &format!("damage of {name}"),
            )
        }));
        all.extend(unfrozen.then(|| {
            let text = format!("the freeze for the newest backup of {name} has failed");
            new(&text, &format!("freeze of {name}"))
                .so(Urgency::Later, "that backup may be as after a power failure")
        }));
    }
    all
}

/// The items of a schedule whose newest good backup is older than its period, whatever the jobs report. They become a problem
/// after another period.
pub fn outdated(cluster: Cluster<'_>, name: &BackupName, now: u64) -> Option<Difference> {
    let schedule = cluster.settings.backups.schedules.get(name)?;
    let inventory = &cluster.records.inventories.get(schedule.to.as_str())?.value;
    let mut late = Vec::new();
    for (series, item) in items::of(cluster, &Work::Schedule(name.clone())) {
        let good =
            inventory.series.get(&series).filter(|it| it.damage.is_none() && it.missed.is_none());
        let time = good.map(|it| it.id.created).filter(|it| *it < now + DAY);
        if time.unwrap_or(item.created()) + schedule.every < now {
            late.push((time.unwrap_or(item.created()), time.is_some(), item.name()));
        }
    }
    late.sort();
    let ((since, has_one, first), others) = late.split_first()?;
    let others = match others.iter().map(|it| it.2.as_str()).collect::<Vec<_>>().as_slice() {
        [] => String::new(),
        names => format!("; also late: {}", list(names)),
    };
    let age = if *has_one {
        format!(" from the last {} hours", (now - since) / 3600)
    } else {
        String::new()
    };
    let text = format!("backups on {}: {first} has no good backup{age}{others}", schedule.to);
    let command = format!("backup list --target {}", schedule.to);
    let it = Difference::new(&format!("age {name}"), Cause::Backups, &text, &command);
    // The job that is due needs some time as well.
    Some(it.about(late.iter().map(|it| &it.2)).lasting("", schedule.every + 3600))
}

/// The schedules that are due and have no job, whatever keeps them. Each may miss one period.
pub fn overdue(settings: &Backups, jobs: &[&Job], now: u64) -> Vec<Difference> {
    let late = settings.schedules.iter().filter(|(name, schedule)| {
        let mut own = jobs.iter().filter(|it| it.work == Work::Schedule((*name).clone()));
        !own.any(|it| it.is_open() || it.view.created >= schedule.due(now))
    });
    late.map(|(name, it)| {
        let text = format!("backups on {}: `schedule {name}` does not begin", it.to);
        Difference::new(&format!("schedule {name}"), Cause::Backups, &text, "backup jobs")
            .lasting("", it.every)
    })
    .collect()
}
