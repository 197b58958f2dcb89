//! Erases removed disks, as [`erasure::plan`] decides. Each disk has a thread, so that a failing one holds up nothing else.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use anyhow::{Result, ensure};
use trilith_disks::block::Device;
use trilith_disks::erase;
use trilith_disks::table::areas;
use trilith_node::ceph::osds::activation::Known;
use trilith_node::ceph::osds::erasure::{self, Content, Hindrance, PATIENCE, Target};
use trilith_node::ceph::osds::label::BEGINNING;
use trilith_node::ceph::osds::removal::Removal;
use trilith_types::names::size;

use crate::{disk, encryption, partitions};

/// The bytes of one request to the disk.
const PIECE: u64 = 64 << 20;
/// The number of failed requests in a row after which a disk counts as dead.
const FAILURES: u32 = 16;

/// The running erasures, by the ID of their disk.
#[derive(Default)]
pub(crate) struct Eraser {
    jobs: BTreeMap<String, Job>,
}

struct Job {
    thread: JoinHandle<Result<(), Hindrance>>,
    progress: Arc<Progress>,
    /// The bytes that were done at the last progress, and its time.
    last_progress: (u64, Instant),
    /// Whether it was polled since the last [`Eraser::cancel_unpolled`].
    is_polled: bool,
}

#[derive(Default)]
struct Progress {
    done_bytes: AtomicU64,
    total_bytes: AtomicU64,
    is_cancelled: AtomicBool,
}

impl Eraser {
    /// Begins to erase a disk. `map` has all OSDs of the cluster.
    pub(crate) fn begin(&mut self, removal: &Removal, disk: Device, map: Vec<Known>) -> Result<()> {
        let progress = Arc::new(Progress::default());
        let work = {
            let (removal, progress) = (removal.clone(), progress.clone());
            move || erase_disk(&removal, &disk, &map, &progress)
        };
        let thread = thread::Builder::new().spawn(work)?;
        let job = Job { thread, progress, last_progress: (0, Instant::now()), is_polled: true };
        self.jobs.insert(removal.record.disk.id.clone(), job);
        Ok(())
    }

    /// The result of an erasure, or its progress; `None`: it has not begun.
    pub(crate) fn poll(&mut self, id: &str) -> Option<Result<(), Hindrance>> {
        let job = self.jobs.get_mut(id)?;
        if job.thread.is_finished() {
            let Job { thread, progress, .. } = self.jobs.remove(id)?;
            let result = thread.join().unwrap_or(Err(Hindrance::Fail("it has crashed".into())));
            return (!progress.is_cancelled.load(Relaxed)).then_some(result);
        }
        job.is_polled = true;
        let done = job.progress.done_bytes.load(Relaxed);
        if done != job.last_progress.0 {
            job.last_progress = (done, Instant::now());
        }
        if job.last_progress.1.elapsed() >= PATIENCE {
            return Some(Err(Hindrance::Fail("it does not answer".into())));
        }
        let total = job.progress.total_bytes.load(Relaxed);
        Some(Err(Hindrance::Wait(format!("{} of {} are erased", size(done), size(total)))))
    }

    /// Cancels the erasures that were not polled since the last call.
    pub(crate) fn cancel_unpolled(&mut self) {
        self.jobs.retain(|_, job| {
            let is_wanted = std::mem::take(&mut job.is_polled);
            job.progress.is_cancelled.fetch_or(!is_wanted, Relaxed);
            is_wanted || !job.thread.is_finished()
        });
    }

    /// Whether all threads have ended. A process with one that hangs in the kernel cannot exit, and so cannot start again.
    pub(crate) fn is_idle(&self) -> bool {
        self.jobs.is_empty()
    }
}

fn erase_disk(
    removal: &Removal,
    disk: &Device,
    map: &[Known],
    progress: &Progress,
) -> Result<(), Hindrance> {
    let failed = |error: anyhow::Error| Hindrance::Fail(format!("{error:#}"));
    let content = content(disk).map_err(failed)?;
    let targets = erasure::plan(removal, &content, map)?;
    // The removal of another disk may not have closed its encrypted metadata on this one yet.
    for (area, _) in &content.partitions {
        encryption::close(&area.part.uuid).map_err(failed)?;
    }
    let total = targets.iter().map(|it| it.bytes.end - it.bytes.start).sum();
    progress.total_bytes.store(total, Relaxed);
    let erase_target = |Target { partition, bytes }: &Target| {
        let path = partition.as_ref().map(|area| partitions::device(disk, area)).transpose()?;
        let partition = path.map(|path| Device::at(Path::new(&path))).transpose()?;
        let device = partition.as_ref().unwrap_or(disk);
        zero(device, bytes, progress)?;
        erase::all(device)
    };
    targets.iter().try_for_each(erase_target).map_err(failed)
}

fn content(disk: &Device) -> Result<Content> {
    let path = disk.path().display().to_string();
    let size = disk.about().size;
    let mut partitions = Vec::new();
    for area in areas::read(disk)? {
        ensure!(area.bytes.start + BEGINNING as u64 <= size, "a partition is behind its end");
        let beginning = disk::blocks_at(&path, area.bytes.start)?;
        partitions.push((area, beginning));
    }
    Ok(Content { size, beginning: disk::beginning(&path)?, partitions })
}

/// Fills bytes of a device with zeros. It continues behind a defect, so that as little as possible remains.
fn zero(device: &Device, bytes: &Range<u64>, progress: &Progress) -> Result<()> {
    let file = erase::exclusive(device)?;
    let mut refused_bytes = 0;
    let mut failures = 0;
    for start in bytes.clone().step_by(usize::try_from(PIECE)?) {
        ensure!(!progress.is_cancelled.load(Relaxed), "it was cancelled");
        let length = PIECE.min(bytes.end - start);
        match erase::zero_out(&file, start, length) {
            Ok(()) => failures = 0,
            Err(error) => {
                refused_bytes += length;
                failures += 1;
                ensure!(failures < FAILURES, "it takes no writes: {error}");
            }
        }
        progress.done_bytes.fetch_add(length, Relaxed);
    }
    file.sync_all()?;
    ensure!(refused_bytes == 0, "it has refused writes to up to {}", size(refused_bytes));
    Ok(())
}
