//! Provides the disk for `/var` on a node that is not installed. [`trilith_lifecycle::var_disk`] plans the steps;
//! this module runs them in the initrd, so that the node has its identity from the start.

use std::path::Path;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail};
use trilith_lifecycle::boot::Boot;
use trilith_lifecycle::var_disk::{Desired, Observed, Outcome, Step, VarDisk};
use trilith_types::problem::Problem;
use trilith_types::subject::{Plan, Subject as _};

use crate::var;
use trilith_disks::block::{self, Device, Devices, News};
use trilith_disks::repart;
use trilith_disks::state::{self, State};

mod given; // the node's bundle, as far as the initrd can read it
mod look; // all disks, and their contents

use given::Given;
use look::Looking;

/// Partition definitions for the disk: one partition.
const DEFINITIONS: &str = "/usr/lib/trilith/kept-var";

/// How long a disk may take to appear: disks behind large adapters are late, but a node without its disk must boot,
/// too.
const PATIENCE: Duration = Duration::from_secs(30);

/// Mounts the disk for `/var` to `here`, if there should be one. Returns the outcome, and the UUID of the partition.
/// After an error, `/var` is in memory, and the outcome has the reason.
pub fn run(boot: &Boot, here: &Path) -> (Outcome, Option<String>) {
    find(boot, here).unwrap_or_else(|error| {
        let problem = Problem { object: "var_disk".into(), reason: format!("{error:#}") };
        (Outcome::Memory(vec![problem]), None)
    })
}

/// Plans `/var` for a machine without a bundle: whether it has a disk with an existing `/var`, and if that is not
/// certain, why.
///
/// # Errors
/// The disks cannot be read.
pub fn without_bundle() -> Result<Plan<Step>> {
    let desired = Desired::Kept;
    let looking = Looking { booted: None, desired: &desired, given: None };
    Ok(VarDisk::plan(&desired, &looking.observe(&Devices::here())?))
}

fn find(boot: &Boot, here: &Path) -> Result<(Outcome, Option<String>)> {
    let devices = Devices::here();
    let news = News::listen(&devices)?;
    // Once udev has processed all events, the NICs are there as well, which select the bundle.
    settle();
    let given = given::read()?;
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let desired = match &given {
        Some(given) => Desired::of(&given.bundle, given.handed_out, now),
        None if boot.fetched => Desired::Kept,
        None => Desired::Memory,
    };
    let end = Instant::now() + PATIENCE;
    let booted = Some(boot.disk.as_str());
    let looking = Looking { booted, desired: &desired, given: given.as_ref() };
    let mut made: Option<String> = None;
    loop {
        let observed = looking.observe(&devices)?;
        if !desired.is_decided(&observed) && news.wait_until(end)? {
            continue;
        }
        let Plan { steps, problems } = VarDisk::plan(&desired, &observed);
        if steps.is_empty() {
            return Ok((Outcome::Memory(problems), None));
        }
        let work = Work { devices: &devices, given: given.as_ref(), observed: &observed, here };
        for step in steps {
            eprintln!("{step}");
            match &step {
                Step::Make(disk) if made.is_some() => {
                    bail!("the new partition on {disk} does not appear")
                }
                Step::Make(disk) => made = Some(disk.clone()),
                Step::WriteState { .. } | Step::Mount(_) => {}
            }
            if let Some(done) = work.apply(&step).with_context(|| step.to_string())? {
                return Ok(done);
            }
        }
        settle();
        if let Some(disk) = &made {
            appears(&devices, disk, &news)?;
        }
    }
}

/// Waits for the new partition, which appears when the kernel has read the new partition table.
fn appears(devices: &Devices, disk: &str, news: &News) -> Result<()> {
    let end = Instant::now() + PATIENCE;
    while device(&devices.named(disk)?).is_err() && news.wait_until(end)? {}
    Ok(())
}

/// Waits for udev. A device that never settles does not stop the boot.
fn settle() {
    if let Err(error) = block::settle() {
        eprintln!("{error:#}");
    }
}

/// Everything that a step needs.
struct Work<'a> {
    devices: &'a Devices,
    given: Option<&'a Given>,
    observed: &'a Observed,
    here: &'a Path,
}

impl Work<'_> {
    /// Runs a step. Returns the outcome after the last one.
    fn apply(&self, step: &Step) -> Result<Option<(Outcome, Option<String>)>> {
        match step {
            Step::Make(disk) => repart::divide(&self.devices.named(disk)?, DEFINITIONS)?,
            Step::WriteState { disk, wiped, bundle } => {
                let Given { bundle: node, text, .. } = self.given.context("there is no bundle")?;
                let text = bundle.then_some(text.as_str());
                let state = State { bundle: node, text, prepared: wiped };
                state::write(&device(&self.devices.named(disk)?)?, &state)?;
            }
            Step::Mount(disk) => {
                let kept = self.observed.disks.get(disk).and_then(|disk| disk.kept.as_ref());
                let uuid = kept.context("the disk has no /var")?.part.uuid.clone();
                self.mount(&self.devices.named(disk)?)?;
                return Ok(Some((Outcome::Disk(disk.clone()), Some(uuid))));
            }
        }
        Ok(None)
    }

    /// Grows the partition to the size of the disk, and mounts it. The file system grows later, when it is mounted
    /// (`lay-etc`), as every `/var` does.
    fn mount(&self, disk: &Device) -> Result<()> {
        if let Err(error) = repart::grow(disk, DEFINITIONS) {
            // The partition stays usable with its old size.
            eprintln!("cannot grow the partition on {}: {error:#}", disk.name);
        }
        // udev reads the partition table again after the disk was open for writing: the partition is away for a moment.
        settle();
        var::mount_disk(&device(disk)?, self.here)
    }
}

/// The device of the disk's only partition.
fn device(disk: &Device) -> Result<String> {
    let device = disk.partition(1);
    let device = device.with_context(|| format!("the partition of {} is not there", disk.name))?;
    Ok(device.display().to_string())
}
