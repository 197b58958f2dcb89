//! Reads the SMART values of the disks from the agent, and notices defects that grow.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use trilith_cluster::overview::{DiskWear, float};
use trilith_node::diagnosis::disks::{Disk, Health};
use trilith_node::diagnosis::hardware::{Component, Condition, DISK, raid};

use super::samples::Samples;
use crate::client::{SLOW, json};
use crate::files::{self, DEFECTS, MEMBERS};
use crate::monitor::{Monitor, now};

const WEEK: u64 = 7 * 86_400;
/// The pause before an incomplete reading of the RAID controllers is repeated.
const AGAIN: Duration = Duration::from_mins(1);

/// For each serial number: the highest number of defects, and when it has grown, in seconds since 1970-01-01 UTC.
pub(super) type Defects = BTreeMap<String, (u64, Option<u64>)>;

/// The usual number of disks behind RAID controllers, and since when some are missing.
pub(super) type Members = (usize, Option<u64>);

pub(super) async fn measure(monitor: &Monitor) -> Result<Samples> {
    let mut disks: Vec<Disk> = json(monitor.agent("/v1/disks").timeout(SLOW * 3)).await?;
    let stored: Members = files::load(MEMBERS).unwrap_or_default();
    let mut members = read_members(monitor).await;
    // Only the second miss in a row counts: a busy controller can miss one reading.
    if is_incomplete(&disks, members.as_deref(), stored, now()) {
        tokio::time::sleep(AGAIN).await;
        members = read_members(monitor).await;
    }
    let mut most = stored;
    let controllers = add_members(&mut disks, members, &mut most, now());
    monitor.state().raid = controllers;
    if most != stored {
        files::store(MEMBERS, &most).await;
    }
    let before: Defects = files::load(DEFECTS).unwrap_or_default();
    let mut defects = before.clone();
    let (all, wear) = compare(disks, &mut defects, now());
    monitor.state().vitals.disks = wear;
    if defects != before {
        files::store(DEFECTS, &defects).await;
    }
    Ok(all)
}

async fn read_members(monitor: &Monitor) -> Option<Vec<Disk>> {
    json(monitor.agent(raid::PATH).timeout(SLOW * 3)).await.ok()
}

/// Whether a reading of the RAID controllers would raise an alert because it lacks an answer, a disk, or a disk's data.
pub(super) fn is_incomplete(
    disks: &[Disk],
    members: Option<&[Disk]>,
    mut most: Members,
    now: u64,
) -> bool {
    let is_silent = |it: &Disk| it.health.as_ref().is_some_and(Health::is_silent);
    let found = add_members(&mut disks.to_vec(), members.map(<[Disk]>::to_vec), &mut most, now);
    found.iter().any(|it| it.condition.is_bad())
        || members.unwrap_or_default().iter().any(is_silent)
}

/// Adds the disks behind RAID controllers to `disks`, and returns the volumes and the faults of the controllers.
/// `members` is `None` if the controllers have not answered.
pub(super) fn add_members(
    disks: &mut Vec<Disk>,
    members: Option<Vec<Disk>>,
    most: &mut Members,
    now: u64,
) -> Vec<Component> {
    let volume = |it: &Disk| {
        let detail = "a RAID volume, whose redundancy only its controller shows";
        Component::new(DISK, &it.name, Condition::Unknown, detail)
    };
    let mut all: Vec<Component> =
        disks.iter().filter(|it| raid::is_volume(&it.block)).map(volume).collect();
    let Some(mut members) = members else {
        let condition = if most.0 > 0 { Condition::Warning } else { Condition::Unknown };
        all.extend(
            (most.0 > 0 || !all.is_empty())
                .then(|| Component::new("RAID", "controller", condition, "does not answer")),
        );
        return all;
    };
    // A controller also lists the disks that it passes through.
    members.retain(|member| {
        let serial = member.block.label_serial();
        serial.is_none() || disks.iter().all(|it| it.block.label_serial() != serial)
    });
    // A controller drops a dead disk from its list.
    let count = members.iter().filter(|it| it.block.label_serial().is_some()).count();
    let since = most.1.unwrap_or(now);
    if count < most.0 && now < since + WEEK {
        most.1 = Some(since);
        let detail = format!("only {count} of its {} disks answer", most.0);
        all.push(Component::new("RAID", "controller", Condition::Failed, &detail));
    } else {
        *most = (count, None);
    }
    disks.append(&mut members);
    all
}

pub(super) fn compare(
    disks: Vec<Disk>,
    defects: &mut Defects,
    now: u64,
) -> (Samples, BTreeMap<String, DiskWear>) {
    let (mut all, mut wear) = (Samples::default(), BTreeMap::new());
    for Disk { name, block, health, .. } in disks {
        let Some(health) = health.filter(|it| !it.is_asleep) else { continue };
        let serial = block.label_serial().map_or_else(|| name.clone(), Into::into);
        // Its defects are unknown. Counted as 0, old ones would seem new when the disk answers.
        if health.is_silent() {
            wear.insert(name, DiskWear { serial, health, has_new_defects: false });
            continue;
        }
        add(&mut all, &[("disk", name.as_str()), ("serial", &serial)], &health);
        let known = defects.entry(serial.clone()).or_insert((health.defects, None));
        if health.defects > known.0 {
            *known = (health.defects, Some(now));
        }
        wear.insert(
            name,
            DiskWear { serial, health, has_new_defects: known.1.is_some_and(|at| now < at + WEEK) },
        );
    }
    (all, wear)
}

fn add(all: &mut Samples, labels: &[(&str, &str)], health: &Health) {
    all.add(
        ("disk_healthy", "1 if a disk passes its own health check."),
        labels,
        health.passed.map(f64::from),
    );
    all.add(("disk_defects", "Defective sectors and media errors."), labels, float(health.defects));
    all.add(
        ("disk_wear_ratio", "The used part of a disk's life."),
        labels,
        health.used.map(|it| float(it) / 100.0),
    );
    all.add(
        ("disk_age_seconds", "Time for which a disk had power."),
        labels,
        health.hours.map(|it| float(it) * 3600.0),
    );
    all.add(
        ("disk_celsius", "Temperature of a disk."),
        labels,
        health.celsius.and_then(|it| i32::try_from(it).ok()).map(f64::from),
    );
}
