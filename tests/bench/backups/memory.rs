//! The growth of a job's memory with the size of a disk, projected to 4 TiB.
//!
//! Most memory of a job is buffers of blocks. Their number has a limit, but varies, and a projection would multiply that noise.
//! So each job runs on a synthetic thin disk, in a process whose heap never shrinks and has everything but these buffers. The
//! growth of that heap is added to the peak of the real program, which includes the buffers and librbd.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::{env, fs, io};

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum as _;
use serde_json::json;
use trilith_repository::{BLOCK, Folder, Meter, Repository, Source};
use trilith_tests::command::run;

use crate::table::Table;

/// The sizes of the two disks and of the projection, in GiB.
const SMALL: u32 = 10;
const LARGE: u32 = 100;
const PROJECTED: u32 = 4096;
/// The ID of the VM.
const SERIES: &str = "0d0d7e3e-6b0e-4c55-9d3a-1f2e3d4c5b6a";

/// The kinds of jobs, in the order in which they run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Job {
    Backup,
    Restore,
    Verification,
    Deletion,
}

/// The peak memory of `trilith-backup` in MiB.
pub(super) type Peaks = BTreeMap<Job, f64>;

impl Job {
    pub(super) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

pub(super) fn figures(table: &mut Table, peaks: &Peaks) -> Result<()> {
    // A disk would take minutes to sync the many files.
    let folder = tempfile::tempdir_in("/dev/shm")?;
    for job in Job::value_variants() {
        let measure = |gib: u32| -> Result<f64> {
            let mut command = Command::new(env::current_exe()?);
            command.args([format!("--job={}", job.name()), format!("--gib={gib}")]);
            command.env("MALLOC_ARENA_MAX", "1").env("MALLOC_MMAP_THRESHOLD_", BLOCK.to_string());
            command.env("MALLOC_TRIM_THRESHOLD_", i32::MAX.to_string());
            Ok(run(command.current_dir(&folder))?.trim().parse::<f64>()? / 1024.0)
        };
        let (small, large) = (measure(SMALL)?, measure(LARGE)?);
        let growth = (large - small).max(0.0) * f64::from(PROJECTED) / f64::from(LARGE - SMALL);
        table.add(
            &format!("{}: heap without blocks, {SMALL} and {LARGE} GiB", job.name()),
            &format!("{small:.1} and {large:.1} MiB"),
            "",
        );
        table.add("  its growth up to 4 TiB", &format!("{growth:.0} MiB"), "");
        if let Some(peak) = peaks.get(job) {
            table.add(
                "  with the peak of trilith-backup",
                &format!("{:.0} MiB", peak + growth),
                "512 MiB",
            );
        }
    }
    Ok(())
}

/// Runs a job on a target below the working folder, and prints the size of the heap in KiB.
pub(crate) fn work(job: Job, gib: u32) -> Result<()> {
    let (folder, size) = (env::current_dir()?.join(gib.to_string()), u64::from(gib) << 30);
    fs::create_dir_all(&folder)?;
    let repository = Repository::open(Box::new(Folder(folder)), "key", Meter::default())?;
    let ids = repository.ids(SERIES)?;
    match job {
        Job::Backup => (1..=2).try_for_each(|night| back_up(&repository, &Thin { size, night }))?,
        Job::Restore => {
            let seal = repository.seal(ids.last().context("there is no backup")?)?;
            repository.reader(&seal, "disk0")?.copy(|_| None, |_, _| Ok(()))?;
        }
        Job::Verification => ensure!(repository.verify(Some(3))?.is_empty(), "a backup is damaged"),
        Job::Deletion => ids.iter().try_for_each(|id| repository.delete(id))?,
    }
    let maps = fs::read_to_string("/proc/self/smaps")?;
    // The first line after the name of a mapping has its size.
    let sizes = maps.split("[heap]").skip(1).filter_map(|it| it.split_whitespace().nth(1));
    let kib = sizes.map(str::parse::<u64>).sum::<Result<u64, _>>()?;
    ensure!(kib > 0, "this process has no heap");
    println!("{kib}");
    Ok(())
}

fn back_up(repository: &Repository, disk: &Thin) -> Result<()> {
    let header =
        json!({"series": SERIES, "created": disk.night, "job": format!("{:016}", disk.night)});
    let mut round = repository.begin(serde_json::from_value(header)?)?;
    round.copy("disk0", disk)?;
    round.seal().map(drop)
}

/// A disk with some bytes in each block. Each twentieth block changes every night.
struct Thin {
    size: u64,
    night: u8,
}

impl Source for Thin {
    fn size(&self) -> u64 {
        self.size
    }

    fn allocated(&self) -> io::Result<BTreeSet<u64>> {
        Ok((0..self.size / BLOCK as u64).collect())
    }

    fn changed(&self) -> io::Result<Option<BTreeSet<u64>>> {
        Ok(Some((0..self.size / BLOCK as u64).step_by(20).collect()))
    }

    fn unsettled(&self) -> io::Result<BTreeSet<u64>> {
        Ok(BTreeSet::new())
    }

    fn read(&self, block: u64) -> io::Result<Vec<u8>> {
        let mut data = vec![0; BLOCK];
        data[..8].copy_from_slice(&block.to_le_bytes());
        data[8] = if block.is_multiple_of(20) { self.night } else { 1 };
        Ok(data)
    }

    fn read_base(&self, _: u64) -> Option<Vec<u8>> {
        None
    }
}
