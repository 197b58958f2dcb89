//! Carries out commands for groups of volumes.
//!
//! A snapshot gets its name last, and loses it before its removal begins. So an interrupted command never leaves a
//! snapshot that lacks a volume.

use std::io::{self, ErrorKind};

use serde_json::{Value, json};
use trilith_protocol::volumes::groups::GroupCommand;
use trilith_types::vms::volumes;

use super::{deleted, failed, open, transfer, unless};
use crate::pool::{Mode, ORDER, Pool};

/// The name of a snapshot that is not complete yet, or that is being removed. The next command removes what is left of
/// it.
const UNFINISHED: &str = "unfinished";
/// The key in the metadata of a volume that has a value from the beginning of a rollback until its end.
const ROLLING_BACK: &str = "trilith.rollback";

/// Carries out one command and returns its answer.
pub(super) fn carry_out(pool: &Pool, group: &str, command: &GroupCommand) -> Result<Value, String> {
    match command {
        GroupCommand::Take { snapshot, members } => {
            let taken = take(pool, group, snapshot, members);
            // An attached volume can go to another VM, and can be in one group only.
            let left = leave(pool, group, |volume| !volume.starts_with(group));
            taken.and(left).map_err(failed("take a snapshot of", group))?;
        }
        GroupCommand::Rollback { snapshot, members } => {
            let done = roll_back(pool, group, snapshot, members);
            let left = leave(pool, group, |volume| !volume.starts_with(group));
            done.and(left).map_err(failed("roll back", group))?;
        }
        GroupCommand::Restore { snapshot, members } => {
            restore(pool, snapshot, members).map_err(failed("roll back", group))?;
        }
        GroupCommand::Drop { snapshot } => {
            remove(pool, group, snapshot).map_err(failed("remove a snapshot of", group))?;
            if snapshot.contains(volumes::SEPARATE) {
                deleted::sweep(pool)?;
            }
        }
        GroupCommand::Remove => {
            pool.remove_group(group).map_err(failed("remove the snapshots of", group))?;
            deleted::sweep(pool)?;
        }
        GroupCommand::Rename { to } => {
            let done = unless(ErrorKind::NotFound, pool.rename_group(group, to));
            unless(ErrorKind::AlreadyExists, done).map_err(failed("rename", group))?;
        }
        GroupCommand::Leave { volume } => {
            release(pool, group, volume).map_err(failed("release", volume))?;
        }
        GroupCommand::List => {
            let mut names =
                pool.group_snapshots(group).map_err(failed("list the snapshots of", group))?;
            names.retain(|name| name != UNFINISHED);
            return Ok(json!(names));
        }
    }
    Ok(Value::Null)
}

/// librbd restores the object map first, and skips objects that neither the volume's nor the snapshot's map has. After an
/// interruption, it would so keep the objects that were created since the snapshot, unless the map is rebuilt.
fn roll_back(pool: &Pool, group: &str, snapshot: &str, members: &[String]) -> io::Result<()> {
    // Ceph does not count a rollback among the changes since a snapshot, so the next backup must read everything.
    members.iter().try_for_each(|it| pool.remove_bases(it, |_| true))?;
    join(pool, group, members)?;
    // Until the rollback itself begins, progress shows as 0 %.
    pool.meter.begin(u64::MAX);
    for name in members {
        let volume = pool.volume(name, Mode::Write)?.ok_or(ErrorKind::NotFound)?;
        if volume.metadata(ROLLING_BACK)?.is_empty() {
            volume.set_metadata(ROLLING_BACK, "begun")?;
        } else {
            volume.rebuild_object_map()?;
        }
    }
    pool.meter.begin(members.iter().filter_map(|it| objects(pool, it, snapshot)).sum());
    pool.roll_back_group(group, snapshot)?;
    for name in members {
        let volume = pool.volume(name, Mode::Write)?.ok_or(ErrorKind::NotFound)?;
        volume.set_metadata(ROLLING_BACK, "")?;
    }
    Ok(())
}

/// Returns some volumes of a snapshot to it, one after the other. A repetition completes an interrupted one.
fn restore(pool: &Pool, snapshot: &str, members: &[String]) -> io::Result<()> {
    pool.meter.begin(u64::MAX);
    let mut work = Vec::new();
    for name in members {
        // The volume may shrink, which a list of changes does not show.
        pool.remove_bases(name, |_| true)?;
        let source = pool.volume_at(name, snapshot)?.ok_or(ErrorKind::NotFound)?;
        let target = open(pool, name)?;
        // The lock cuts off the process of a former controller.
        target.lock()?;
        if !target.metadata(ROLLING_BACK)?.is_empty() {
            target.rebuild_object_map()?;
            target.set_metadata(ROLLING_BACK, "")?;
        }
        target.resize(source.size()?)?;
        let objects: Vec<u64> =
            source.changes(None)?.union(&target.changes(None)?).copied().collect();
        work.push((source, target, objects));
    }
    pool.meter.begin(work.iter().map(|(.., objects)| objects.len() as u64).sum());
    work.iter().try_for_each(|(source, target, objects)| {
        transfer::overwrite(pool, source, target, objects)
    })
}

/// The number of objects that a volume had room for at a snapshot; `None`: it cannot be read.
fn objects(pool: &Pool, volume: &str, snapshot: &str) -> Option<u64> {
    Some(pool.volume_at(volume, snapshot).ok()??.size().ok()?.div_ceil(1 << ORDER))
}

fn take(pool: &Pool, group: &str, snapshot: &str, members: &[String]) -> io::Result<()> {
    unless(ErrorKind::AlreadyExists, pool.create_group(group))?;
    if pool.has_group_snapshot(group, snapshot)? {
        return Ok(());
    }
    pool.remove_group_snapshot(group, UNFINISHED)?;
    join(pool, group, members)?;
    pool.snapshot_group(group, UNFINISHED)?;
    pool.rename_group_snapshot(group, UNFINISHED, snapshot)
}

fn remove(pool: &Pool, group: &str, snapshot: &str) -> io::Result<()> {
    pool.remove_group_snapshot(group, UNFINISHED)?;
    if pool.has_group_snapshot(group, snapshot)? {
        pool.rename_group_snapshot(group, snapshot, UNFINISHED)?;
    }
    pool.remove_group_snapshot(group, UNFINISHED)?;
    match pool.members(group) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        members => members?.iter().try_for_each(|it| pool.remove_bases(it, |_| false)),
    }
}

fn release(pool: &Pool, group: &str, volume: &str) -> io::Result<()> {
    pool.remove_group_snapshot(group, UNFINISHED)?;
    unless(ErrorKind::NotFound, leave(pool, group, |it| it == volume))?;
    pool.remove_bases(volume, |_| true)
}

/// Gives a group exactly the volumes of a snapshot, because Ceph makes and restores snapshots only of the whole group.
fn join(pool: &Pool, group: &str, members: &[String]) -> io::Result<()> {
    members.iter().try_for_each(|volume| pool.join(group, volume))?;
    leave(pool, group, |volume| !members.contains(volume))
}

/// Takes the volumes that match out of a group.
fn leave(pool: &Pool, group: &str, matches: impl Fn(&String) -> bool) -> io::Result<()> {
    let mut volumes = pool.members(group)?.into_iter().filter(matches);
    volumes.try_for_each(|volume| unless(ErrorKind::NotFound, pool.leave(group, &volume)))
}
