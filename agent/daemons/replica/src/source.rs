//! Takes and sends the snapshots of a VM's volumes. As for backups, a running VM is read at a snapshot of its group, and the
//! changes are those since an ordinary snapshot ([`trilith_cluster::backups::snapshots`]).

use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, Write};
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_ceph::pool::{Mode, Pool, Volume};
use trilith_cluster::replicas::orders::Sent;
use trilith_cluster::replicas::{Round, Seal};
use trilith_protocol::volumes::snapshots::{REPLICA, Snapshot, target};
use trilith_repository::parallel;
use trilith_types::vms::volumes;

use crate::round::{Disk, Frozen, Original, Sender};
use crate::{Missing, exists, unless};

/// The time in which Ceph notices that a killed process has no volumes open any more.
const CLOSED: Duration = Duration::from_mins(1);

impl Disk for Volume<'_> {
    fn read(&self, at: u64, length: usize) -> Result<Vec<u8>> {
        Ok(self.range(at, length)?)
    }

    fn changes(&self, since: Option<&str>) -> Result<BTreeSet<u64>> {
        Ok(Volume::changes(self, since)?)
    }
}

impl Frozen for Volume<'_> {
    fn extents(&self, since: &str, block: u64) -> Result<Vec<Range<u64>>> {
        Ok(Volume::extents(self, since, block)?)
    }
}

/// Takes the snapshots of a seal, and returns the size of each part. `waits`: no other program may have a volume open.
pub(crate) fn snapshot(pool: &Pool, seal: &Seal, waits: bool) -> Result<BTreeMap<String, u64>> {
    let begin = Instant::now();
    let sizes = parallel(&seal.sizes.keys().collect::<Vec<_>>(), |part| {
        let volume = exists(pool.volume(&volumes::part(&seal.vm.record.id, part), Mode::Write))?;
        // The state of a TPM is stored after the end of QEMU.
        while waits && volume.watchers()? > 1 {
            ensure!(begin.elapsed() < CLOSED, "another program has {part} open");
            #[expect(
                clippy::disallowed_methods,
                reason = "Ceph does not report that a client has gone"
            )]
            std::thread::sleep(Duration::from_millis(100));
        }
        // A VM that is off for its move must not wait for the check of the object maps.
        let taken = if waits { volume.snapshot(&seal.name) } else { volume.take_base(&seal.name) };
        taken.with_context(|| format!("cannot take a snapshot of {part}"))?;
        Ok(((*part).clone(), volume.size()?))
    })?;
    Ok(sizes.into_iter().collect())
}

/// Removes the snapshots of replication, except for one.
pub(crate) fn forget(pool: &Pool, names: &[String], kept: Option<&str>) -> Result<()> {
    let is_old = |it: &str| target(it) == Some(REPLICA) && Some(it) != kept;
    parallel(names, |name| {
        pool.remove_bases(name, is_old)
            .with_context(|| format!("cannot remove the old snapshots of {name}"))
    })
    .map(drop)
}

/// Sends all parts of a round, and its seal.
pub(crate) fn send(
    pool: &Pool,
    round: &Round,
    mut sender: Sender<'_, impl Write + Send>,
) -> Result<Sent> {
    let Round { seal, group, check } = round;
    let name = |part: &str| volumes::part(&seal.vm.record.id, part);
    let frozen = |(part, size): &(&String, &u64)| {
        let group = group.as_ref().filter(|it| it.volumes.contains(part));
        let volume =
            exists(pool.volume_at(&name(part), &group.map_or(seal.name.clone(), Snapshot::label)))?;
        ensure!(volume.size()? == **size, Missing);
        Ok(volume)
    };
    let parts = Vec::from_iter(&seal.sizes);
    for (number, it @ (part, size)) in parts.iter().enumerate() {
        let (disk, base) =
            (frozen(it)?, |snapshot: &str| Ok(pool.volume_at(&name(part), snapshot)?));
        let original =
            Original { disk, size: **size, base: &base, next: &seal.name, check: *check };
        sender.part(number, &original).with_context(|| format!("cannot send {part}"))?;
    }
    // A snapshot that was deleted meanwhile has given zeros.
    parallel(&parts, |it| frozen(it).map(drop))?;
    sender.seal()
}

/// Moves the volumes of a VM into a store.
pub(crate) fn demote(pool: &Pool, store: &str, seal: &Seal) -> Result<()> {
    let vm = &seal.vm.record.id;
    pool.remove_group(&volumes::group(vm)).context("cannot remove the snapshots of the VM")?;
    parallel(&seal.sizes.keys().collect::<Vec<_>>(), |part| {
        let new = format!("{store}{part}");
        if pool.volume(&new, Mode::Read)?.is_none() {
            pool.rename(&volumes::part(vm, part), &new)
                .with_context(|| format!("cannot rename {part}"))?;
        }
        unless(
            ErrorKind::AlreadyExists,
            exists(pool.volume(&new, Mode::Write))?.snapshot(&seal.name),
        )?;
        Ok(pool.remove_bases(&new, |it| it != seal.name)?)
    })
    .map(drop)
}
