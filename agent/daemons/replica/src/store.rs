//! The volumes of a standby: receives into them, prunes their snapshots, and makes the volumes of VMs from them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};
use trilith_ceph::pool::{Mode, Pool, Volume};
use trilith_cluster::backups::orders::Destination;
use trilith_cluster::replicas::Seal;
use trilith_repository::{is_empty, parallel};
use trilith_types::vms::volumes::POOL;

use crate::round::{Disk, Replica};
use crate::{STOPS, exists};

/// The entry of a volume's metadata with the name of the last round, and the number of its first block that is not stored yet.
const PROGRESS: &str = "trilith.round";
/// The entry with the name of a round, and its note.
const NOTE: &str = "trilith.note";
/// The entry with the volume and the seal that a VM's volume was made from.
const ORIGIN: &str = "trilith.origin";

/// A volume that receives a round. No other process can write to it.
pub(crate) struct Part<'a> {
    volume: Volume<'a>,
    round: &'a str,
    base: Option<&'a str>,
}

/// Opens or creates the volumes for a round.
pub(crate) fn open<'a>(
    pool: &'a Pool,
    (store, pools): (&str, &BTreeMap<String, String>),
    seal: &'a Seal,
    base: Option<&'a str>,
) -> Result<Vec<Part<'a>>> {
    let open = |part: &str, size: u64| {
        let name = format!("{store}{part}");
        let volume = if let Some(volume) = pool.volume(&name, Mode::Write)? {
            volume
        } else {
            // An interrupted creation leaves a name that cannot be opened.
            pool.remove(&name)?;
            pool.create(&name, size, pools.get(part).map(String::as_str).filter(|it| *it != POOL))?;
            exists(pool.volume(&name, Mode::Write))?
        };
        volume.lock().context("an earlier try still has it open")?;
        let snapshots = volume.snapshots()?;
        let it =
            Part { volume, round: &seal.name, base: base.filter(|it| snapshots.contains_key(*it)) };
        it.store(it.stored()?)?;
        if it.volume.size()? != size {
            it.volume.resize(size)?;
        }
        anyhow::Ok(it)
    };
    parallel(&Vec::from_iter(&seal.sizes), |(part, size)| {
        open(part, **size).with_context(|| format!("cannot open the replica of {part}"))
    })
}

impl Disk for Part<'_> {
    fn read(&self, at: u64, length: usize) -> Result<Vec<u8>> {
        Ok(self.volume.range(at, length)?)
    }

    fn changes(&self, since: Option<&str>) -> Result<BTreeSet<u64>> {
        Ok(self.volume.changes(since)?)
    }
}

impl Replica for Part<'_> {
    fn base(&self) -> Option<&str> {
        self.base
    }

    fn write(&self, at: u64, data: &[u8]) -> Result<()> {
        if is_empty(data) {
            self.volume.write_zeros(at, data.len())
        } else {
            self.volume.write(at, data)
        }
        .context("cannot write the replica")
    }

    fn stored(&self) -> Result<u64> {
        Ok(self
            .volume
            .metadata(PROGRESS)?
            .strip_prefix(self.round)
            .and_then(|it| it.trim().parse().ok())
            .unwrap_or(0))
    }

    fn store(&self, blocks: u64) -> Result<()> {
        self.volume
            .flush()
            .and_then(|()| self.volume.set_metadata(PROGRESS, &format!("{} {blocks}", self.round)))
            .context("cannot write the replica")
    }

    fn note(&self) -> Result<String> {
        let entry = self.volume.metadata(NOTE)?;
        let own = entry.split_once(' ').filter(|it| Some(it.0) == self.base);
        Ok(own.map_or("", |it| it.1).to_owned())
    }

    fn set_note(&self, note: &str) -> Result<()> {
        let entry = format!("{} {note}", self.round);
        self.volume.set_metadata(NOTE, &entry).context("cannot write the replica")
    }

    fn seal(&self) -> Result<()> {
        // The snapshot of an interrupted try may lack its list of objects.
        self.volume.remove_snapshot(self.round)?;
        self.volume.take_base(self.round).context("cannot take a snapshot of the replica")
    }
}

fn names(pool: &Pool, store: &str) -> Result<Vec<String>> {
    Ok(pool.names()?.into_iter().filter(|it| it.starts_with(store)).collect())
}

/// Removes the snapshots and volumes that these seals do not need. Newer snapshots stay, because they may be about to become a seal.
pub(crate) fn prune(pool: &Pool, store: &str, kept: &[String]) -> Result<()> {
    let prune = |name: &String| {
        let all = pool
            .volume(name, Mode::Read)?
            .map(|it| it.snapshots())
            .transpose()?
            .unwrap_or_default();
        let newest = kept.last().and_then(|it| all.get(it)).unwrap_or(&u64::MAX);
        pool.remove_bases(name, |it| {
            kept.iter().all(|kept| kept != it) && all.get(it).is_some_and(|id| id < newest)
        })?;
        if kept.iter().any(|it| all.contains_key(it)) { Ok(()) } else { pool.remove(name) }
    };
    parallel(&names(pool, store)?, |name| {
        prune(name).with_context(|| format!("cannot remove old data of {name}"))
    })?;
    if kept.is_empty() {
        pool.remove_unused_parents().context("cannot list Ceph's trash")?;
    }
    Ok(())
}

/// Creates volumes with the content of a seal. Each gets its name last, and no volume that has its name is replaced.
pub(crate) fn clone(
    pool: &Pool,
    (store, seal): (&str, &str),
    parts: &[Destination],
    renames: bool,
) -> Result<()> {
    let make = |Destination { part, volume: name, pool: data }: &Destination| {
        let (mut from, origin) = (format!("{store}{part}"), format!("{store}{part}@{seal}"));
        if let Some(found) = pool.volume(name, Mode::Read)? {
            ensure!(found.metadata(ORIGIN)? == origin, "it exists with other content");
            return Ok(());
        }
        if !(renames && equals_seal(pool, &from, seal)?) {
            let new = format!("{name}.new");
            pool.remove(&new)?;
            pool.clone((&from, seal), &new, data.as_deref())?;
            from = new;
        }
        exists(pool.volume(&from, Mode::Write))?.set_metadata(ORIGIN, &origin)?;
        Ok(pool.rename(&from, name)?)
    };
    parallel(parts, |it| make(it).with_context(|| format!("cannot create {}", it.volume))).map(drop)
}

fn equals_seal(pool: &Pool, name: &str, seal: &str) -> Result<bool> {
    let (volume, sealed) =
        (exists(pool.volume(name, Mode::Read))?, exists(pool.volume_at(name, seal))?);
    Ok(volume.watchers()? == 0
        && volume.size()? == sealed.size()?
        && volume.changes(Some(seal))?.is_empty())
}

/// Gives volumes their own copy of a store's data, and removes the store.
pub(crate) fn flatten(pool: &Pool, volumes: &[String], store: &str) -> Result<()> {
    if names(pool, store)?.is_empty() {
        return Ok(());
    }
    for name in volumes {
        exists(pool.volume(name, Mode::Write))?
            .flatten(&STOPS)
            .with_context(|| format!("cannot copy the data of {name}"))?;
    }
    prune(pool, store, &[])
}
