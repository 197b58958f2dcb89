//! Copies volumes from and to Ceph ([`trilith_cluster::backups::snapshots`]).

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::sync::Mutex;

use anyhow::{Context as _, Result, anyhow, ensure};
use trilith_ceph::pool::{Mode, ORDER, Pool, Volume};
use trilith_cluster::backups::items::{DATA, Object};
use trilith_cluster::backups::orders::{Destination, Lost, Prepared};
use trilith_cluster::backups::restore::SEED;
use trilith_cluster::backups::{BackupId, Header, snapshots};
use trilith_node::ceph::space::Writer;
use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_repository::{BLOCK, Repository, Source, parallel};
use trilith_types::names::{BackupName, VmId};
use trilith_types::vms::volumes;

use crate::Opened;

const _: () = assert!(BLOCK == 1 << ORDER);

/// Locked while snapshots change. This process may then have the locks of a running VM's volumes, and if it ended, the VM
/// would wait half a minute for them.
pub(crate) static CHANGING: Mutex<()> = Mutex::new(());

/// A volume at the moment of a backup.
struct Frozen<'a> {
    volume: Volume<'a>,
    size: u64,
    /// The base of the parent, with its name.
    base: Option<(&'a str, Volume<'a>)>,
    /// The name of the base for the next backup.
    next: Option<&'a str>,
}

fn pool() -> Result<Pool> {
    Pool::open("libvirt").map_err(|error| anyhow!(error))
}

fn exists(volume: io::Result<Option<Volume<'_>>>) -> io::Result<Volume<'_>> {
    volume?.ok_or_else(|| {
        io::Error::new(ErrorKind::NotFound, "the volume or its snapshot was deleted")
    })
}

/// Takes the base snapshots for a job, and removes those of failed jobs.
pub(crate) fn prepare(
    repository: &Repository,
    (target, series): (&BackupName, &str),
    names: &[String],
    job: &str,
) -> Result<Prepared> {
    let newest = repository.ids(series)?.pop();
    if newest.as_ref().is_some_and(|id| id.job == job) {
        return Ok(Prepared::Sealed);
    }
    let (pool, kept) =
        (pool()?, newest.map_or_default(|id| snapshots::name(target, &id.job, &id.series)));
    let (own, _changing) = (snapshots::name(target, job, series), CHANGING.lock());
    let fresh = parallel(names, |name| {
        remove_bases(&pool, name, |it| is_outdated(it, target, &kept) && it != own)?;
        let volume = exists(pool.volume(name, Mode::Write))?;
        // The first call removes a snapshot that an interrupted try has left incomplete.
        match volume.take_base(&own).or_else(|_| volume.take_base(&own)) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
            taken => {
                taken.map(|()| true).with_context(|| format!("cannot take a snapshot of {name}"))
            }
        }
    })?;
    Ok(if fresh.contains(&false) { Prepared::Kept } else { Prepared::Fresh })
}

/// Removes those bases of a volume whose names match.
fn remove_bases(pool: &Pool, name: &str, matches: impl Fn(&str) -> bool) -> Result<()> {
    let removed = pool.remove_bases(name, matches);
    removed.with_context(|| format!("cannot remove the snapshots of earlier backups from {name}"))
}

/// Whether a snapshot is a base for this target, and not the one to keep.
fn is_outdated(snapshot: &str, target: &BackupName, kept: &str) -> bool {
    trilith_protocol::volumes::snapshots::target(snapshot) == Some(target.as_str())
        && snapshot != kept
}

/// Fails unless a volume still has the snapshot with this name and ID. One that was deleted during a copy has given zeros, and
/// another one may have its name now.
fn still_has(pool: &Pool, name: &str, snapshot: &str, id: Option<u64>) -> io::Result<()> {
    let volume = exists(pool.volume(name, Mode::Read))?;
    let is_same = id.is_some() && volume.snapshots()?.remove(snapshot) == id;
    exists(Ok(is_same.then_some(volume))).map(drop)
}

/// Copies the snapshot of a VM, which has the name `source` in Ceph. Returns the added bytes.
pub(crate) fn copy(
    opened: &Opened,
    header: Header,
    snapshot: &Snapshot,
    source: &str,
) -> Result<u64> {
    let Opened { repository, name: target, .. } = opened;
    let (pool, vm) = (pool()?, VmId::try_from(header.series.clone())?);
    let own = snapshot.name.as_str();
    let seal = if let Some(seal) = repository.sealed(&header.series, &header.job)? {
        seal
    } else {
        let mut round = repository.begin(header)?;
        let parent =
            round.parent().map_or_default(|id| snapshots::name(target, &id.job, &id.series));
        let mut copied = Vec::new();
        for part in &snapshot.volumes {
            let name = volumes::part(&vm, part);
            let volume = exists(pool.volume_at(&name, source))?;
            let base = pool.volume_at(&name, &parent)?.map(|base| (parent.as_str(), base));
            let ids = volume.snapshots()?;
            let next = (source != own && ids.contains_key(own)).then_some(own);
            round.copy(part, &Frozen { size: volume.size()?, volume, base, next })?;
            copied.push((name, ids.get(source).copied()));
        }
        let volume = exists(pool.volume(&volumes::seed(&vm), Mode::Read))?;
        round.copy(SEED, &Frozen { size: volume.size()?, volume, base: None, next: None })?;
        copied.iter().try_for_each(|(name, id)| still_has(&pool, name, source, *id))?;
        opened.check_owner()?;
        if let Some(freeze) = snapshot.freeze {
            round.note(freeze)?;
        }
        round.seal()?
    };
    Ok(seal.added)
}

/// Copies a volume from the base of this job, or an image from its only snapshot. Returns the added bytes.
pub(crate) fn copy_object(opened: &Opened, header: Header) -> Result<u64> {
    let Opened { repository, name: target, .. } = opened;
    if let Some(seal) = repository.sealed(&header.series, &header.job)? {
        return Ok(seal.added);
    }
    let object = header.object.clone().context("the order names no volume")?;
    let snapshot = |job: &str| match object {
        Object::Volume(_) => snapshots::name(target, job, &object.series()),
        Object::Image(_) => volumes::SNAPSHOT.to_owned(),
    };
    let (pool, name, own) = (pool()?, object.volume(), snapshot(&header.job));
    let volume = exists(pool.volume_at(&name, &own))?;
    let (id, mut round) = (volume.snapshots()?.remove(&own), repository.begin(header)?);
    // An image that was added again can differ from its last backup, as after a salvage.
    let is_same =
        |id: &&BackupId| !matches!(&object, Object::Image(it) if it.created >= id.created);
    let parent = round.parent().filter(is_same).map_or_default(|id| snapshot(&id.job));
    let base = pool.volume_at(&name, &parent)?.map(|base| (parent.as_str(), base));
    round.copy(DATA, &Frozen { size: volume.size()?, volume, base, next: None })?;
    still_has(&pool, &name, &own, id)?;
    opened.check_owner()?;
    Ok(round.seal()?.added)
}

/// Whether one of these volumes has changed since its base.
pub(crate) fn have_changed(names: &[String], base: &str) -> Result<bool> {
    let pool = pool()?;
    let changes =
        parallel(names, |name| Ok(exists(pool.volume(name, Mode::Read))?.changes(Some(base))?))?;
    Ok(changes.iter().any(|it| !it.is_empty()))
}

/// Removes the bases of earlier backups, and those for targets that have left the cluster file. Unlike a copy, this needs the
/// locks of the volumes.
pub(crate) fn forget(opened: &Opened, names: &[String], kept: &str) -> Result<()> {
    let (pool, Opened { name: target, declared, .. }) = (pool()?, opened);
    let is_unused = |it: &str| {
        is_outdated(it, target, kept) || snapshots::former_target(it, declared).is_some()
    };
    let _changing = CHANGING.lock();
    parallel(names, |name| remove_bases(&pool, name, is_unused)).map(drop)
}

/// Writes parts of a backup into new volumes, or into those of an interrupted try. All are open from the beginning, so no
/// other try can begin while this one may still write.
pub(crate) fn restore(repository: &Repository, id: &BackupId, parts: &[Destination]) -> Result<()> {
    let (pool, seal, mut all) = (pool()?, repository.seal(id)?, Vec::new());
    for destination in parts {
        let reader = repository.reader(&seal, &destination.part)?;
        all.push((
            open(&pool, destination, reader.size(), || reader.blocks())
                .with_context(|| format!("cannot create {}", destination.volume))?,
            reader,
        ));
    }
    for (volume, reader) in &all {
        let written = volume.changes(None)?;
        reader.copy(
            |block| written.get(&block).and_then(|_| volume.object(block).ok()),
            |at, data| volume.write_bulk(Writer::Restore, at, data),
        )?;
        volume.flush()?;
    }
    Ok(())
}

/// Writes the intact blocks of parts into empty volumes, and returns the others.
pub(crate) fn salvage(
    repository: &Repository,
    id: &BackupId,
    parts: &[Destination],
) -> Result<Lost> {
    let (pool, seal, mut all) = (pool()?, repository.seal(id)?, Vec::new());
    for it in parts {
        let reader = repository.reader(&seal, &it.part)?;
        let volume = open(&pool, it, reader.size(), || Ok(BTreeSet::new()));
        all.push((
            &it.part,
            volume.with_context(|| format!("cannot create {}", it.volume))?,
            reader,
        ));
    }
    let mut lost = Lost::new();
    for (part, volume, reader) in &all {
        let write = |at, data: &[u8]| volume.write_bulk(Writer::Restore, at, data);
        lost.insert((*part).clone(), reader.salvage(write)?);
        volume.flush()?;
    }
    Ok(lost)
}

/// Opens a volume with this size that has no data outside of `blocks`.
fn open<'a>(
    pool: &'a Pool,
    Destination { volume: name, pool: data, part: _ }: &Destination,
    size: u64,
    blocks: impl Fn() -> Result<BTreeSet<u64>>,
) -> Result<Volume<'a>> {
    if let Some(old) = pool.volume(name, Mode::Write)? {
        ensure!(old.watchers()? <= 1, "an earlier try still has it open");
        if old.size()? == size && old.changes(None)?.is_subset(&blocks()?) {
            return Ok(old);
        }
    }
    pool.remove(name)?;
    pool.create(name, size, data.as_deref())?;
    Ok(exists(pool.volume(name, Mode::Write))?)
}

impl Source for Frozen<'_> {
    fn size(&self) -> u64 {
        self.size
    }

    fn allocated(&self) -> io::Result<BTreeSet<u64>> {
        self.volume.changes(None)
    }

    fn changed(&self) -> io::Result<Option<BTreeSet<u64>>> {
        self.base.as_ref().map(|(name, _)| self.volume.changes(Some(name))).transpose()
    }

    fn unsettled(&self) -> io::Result<BTreeSet<u64>> {
        self.next.map_or(Ok(BTreeSet::new()), |name| self.volume.changes(Some(name)))
    }

    fn read(&self, block: u64) -> io::Result<Vec<u8>> {
        self.volume.object(block)
    }

    fn read_base(&self, block: u64) -> Option<Vec<u8>> {
        self.base.as_ref()?.1.object(block).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_earlier_bases_of_the_same_target_are_forgotten() {
        let [usb, other] = ["usb", "usb2"].map(|it| BackupName::try_from(it.to_owned()).unwrap());
        let base = |target: &BackupName, job: &str| snapshots::name(target, job, "0d0d7e3e-6b0e");
        let (old, new) = (base(&usb, "1111111111111111"), base(&usb, "2222222222222222"));
        assert!(is_outdated(&old, &usb, &new));
        let foreign = base(&other, "1111111111111111");
        for stays in
            [new.as_str(), foreign.as_str(), "replica.1111111111111111", "backup.usb.monday"]
        {
            assert!(!is_outdated(stays, &usb, &new), "{stays}");
        }
    }
}
