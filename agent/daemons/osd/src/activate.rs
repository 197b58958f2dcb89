//! Prepares the OSDs on a disk for their start.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail, ensure};
use trilith_disks::block::Device;
use trilith_node::ceph::osds::activation::{Decision, Facts, decide};
use trilith_node::ceph::osds::label::Label;
use trilith_node::ceph::osds::outcome::Outcome;
use trilith_node::ceph::osds::{FOLDER, PREFIX, Request};
use trilith_types::yaml;

use crate::partitions::{self, NoRoom};
use crate::{LEFT_ALONE, ceph, disk, encryption, folder, make, publish};

/// A disk or a partition for one OSD.
pub(crate) struct Place {
    /// The request for it.
    pub(crate) request: Request,
    /// The path of the device.
    pub(crate) device: String,
    /// The folder of the request, which holds temporary files.
    pub(crate) here: PathBuf,
    is_partition: bool,
}

/// Carries out the request for a disk, and writes the [`Outcome`] to the file `state` beside the request. After an error
/// the unit tries again.
pub(crate) fn run(name: &str) -> Result<ExitCode> {
    let here = Path::new(FOLDER).join(format!("{PREFIX}{name}"));
    let text = fs::read_to_string(here.join("request")).context("cannot read the request")?;
    let request: Request = yaml::from_str(&text).context("cannot parse the request")?;
    let disk = Device::at(Path::new(&request.device))?;
    let device = disk.path().display().to_string();
    let whole = Place { request, device, here, is_partition: false };
    let mut outcome = Outcome::default();
    if partitions::of_osds(&disk, &whole.request.cluster)?.is_empty() {
        if whole.request.on_system_disk {
            outcome.foreign = Some(
                "it has no partition for an OSD: install the node again, with `--erase-node`"
                    .into(),
            );
        } else {
            prepare(&whole, &mut outcome)?;
        }
    }
    for (index, area) in (0..).zip(partitions::of_osds(&disk, &whole.request.cluster)?) {
        let device = partitions::device(&disk, &area)?;
        let request = Request { device: device.clone(), ..whole.request.of_part(index) };
        let part = Place { request, device, here: whole.here.clone(), is_partition: true };
        // The other OSDs of the disk start all the same.
        if let Err(error) = prepare(&part, &mut outcome) {
            outcome.waits |= error.is::<NoRoom>();
            outcome.foreign = Some(format!("{error:#}"));
        }
    }
    publish(&whole.here.join("state"), &outcome.to_string())?;
    let Some(reason) = outcome.foreign else { return Ok(ExitCode::SUCCESS) };
    eprintln!("{} is left alone: {reason}", whole.device);
    Ok(LEFT_ALONE.into())
}

/// Prepares the OSD, which is created first if need be. A blank disk that needs partitions only gets these.
fn prepare(place: &Place, outcome: &mut Outcome) -> Result<()> {
    let Place { request, device, is_partition, .. } = place;
    let ((mut facts, mut mapping), mut is_made) = (place.look()?, false);
    loop {
        match decide(request, &facts) {
            Decision::ReadContent if *is_partition => {
                facts.content = Some(disk::of_partition(device)?);
            }
            Decision::ReadContent => facts.content = Some(disk::content(device)?),
            Decision::ReadMap => facts.map = Some(ceph::map()?),
            Decision::Leave(reason) => {
                outcome.foreign = Some(reason);
                return Ok(());
            }
            Decision::Activate { number, is_marked } => {
                let data = mapping.as_ref().unwrap_or(&request.device);
                if !is_marked {
                    make::mark(data, make::MADE)?;
                }
                return place.start(number, &facts.label.unwrap_or_default(), data, outcome);
            }
            Decision::Make(_) if is_made => {
                bail!("a new OSD was created on {device}, but its label is missing")
            }
            Decision::Make(making) => {
                if making.erase {
                    make::erase(device)?;
                }
                if !is_partition && request.needs_partitions() {
                    outcome.foreign = partitions::divide(request)?.err();
                    return Ok(());
                }
                make::make(place, &making)?;
                ((facts, mapping), is_made) = (place.look()?, true);
            }
        }
    }
}

impl Place {
    /// Reads the label. Also returns the path of the decrypted device, if there is one.
    fn look(&self) -> Result<(Facts, Option<String>)> {
        let mapping = if self.is_partition { encryption::unlock(&self.device)? } else { None };
        let label = disk::label(mapping.as_ref().unwrap_or(&self.device))?;
        Ok((Facts { label, ..Facts::default() }, mapping))
    }

    /// Fills the data folder of the OSD on the device `data`, and adds the OSD to the outcome.
    fn start(&self, number: u32, label: &Label, data: &str, outcome: &mut Outcome) -> Result<()> {
        let (uuid, is_encrypted) = (&label.uuid, data != self.request.device);
        if folder::uuid(number).is_some_and(|other| other != *uuid) {
            let is_known = ceph::map()?.iter().any(|osd| osd.number == number && osd.uuid == *uuid);
            ensure!(
                is_known,
                "its OSD was removed from Ceph, and another disk has the number {number} now"
            );
        }
        let mut db = None;
        if label.db.is_some() {
            let found = partitions::metadata_of(&self.request, uuid);
            let (fast, area) = found.with_context(|| {
                format!("the disk with the metadata of its OSD {number} is missing")
            })?;
            let device = partitions::device(&fast, &area)?;
            db = Some(if is_encrypted {
                encryption::unlock_metadata(&device, &self.device, uuid)?
            } else {
                device
            });
            outcome.db.insert(fast.name);
        }
        folder::fill(number, data, db.as_deref())?;
        outcome.osds.insert(number);
        outcome.uuids.insert(uuid.clone());
        outcome.encrypted.extend(is_encrypted.then_some(number));
        Ok(())
    }
}
