//! Observes the array and the disks. Changes nothing.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, Result};
use trilith_disks::block::{Device, Devices};
use trilith_disks::table::areas;
use trilith_disks::{booted, candidate, raid, state};
use trilith_lifecycle::disks::erasure::UNREADABLE;
use trilith_lifecycle::mirror::{Desired, Disk, Member, Observed, USED_UP};
use trilith_lifecycle::slots::Layout;

/// The size of the copy of the partition table at the end of a disk, without its header, in bytes.
const TABLE: u64 = 16 << 10;

/// Observes all disks. Only those in the array and those that a rule selects are read.
pub(super) fn observe(devices: &Devices, desired: Option<&Desired>) -> Result<Observed> {
    let (members, uuid) = (raid::members()?, raid::uuid()?);
    let mut disks = BTreeMap::new();
    for device in devices.all()?.into_iter().filter(Device::is_disk) {
        let parts = device.partitions();
        let is_here = |member: &str| parts.iter().any(|(_, path)| path == Path::new(member));
        let sector = device.file("queue/logical_block_size").and_then(|it| it.parse().ok());
        let mut disk = Disk {
            about: candidate::about(&device, false),
            sector: sector.unwrap_or_default(),
            member: members.iter().find(|(path, _)| is_here(path)).map(|(_, state)| *state),
            ..Disk::default()
        };
        let is_needed = match disk.member {
            Some(member) => member != Member::Faulty,
            None => desired.is_some_and(|it| it.selects(&disk.about)),
        };
        if is_needed && read(&device, &uuid, &mut disk).is_err() {
            disk.about.signatures.insert(UNREADABLE.into());
        }
        disks.insert(device.name, disk);
    }
    let used_up = match fs::read_to_string(USED_UP) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text.with_context(|| format!("cannot read {USED_UP}"))?,
    };
    Ok(Observed {
        primary: booted::record()?.disk,
        running: booted::root()?,
        proven: booted::is_proven(),
        disks,
        detached: members.iter().any(|(path, _)| !Path::new(path).exists()),
        used_up: used_up.lines().map(str::to_owned).collect(),
    })
}

/// Reads the partitions of a disk, and its signatures unless it belongs to the array with this UUID.
fn read(device: &Device, uuid: &str, disk: &mut Disk) -> Result<()> {
    let areas = areas::read(device)?;
    let parts: Vec<_> = areas.iter().map(|area| area.part.clone()).collect();
    disk.layout = Layout::of(&parts).filter(|layout| layout.var.label == uuid);
    let var = areas.iter().find(|it| disk.layout.as_ref().is_some_and(|own| own.var == it.part));
    if let Some(var) = var {
        disk.used = var.bytes.end + TABLE + disk.sector;
    } else {
        disk.about.signatures = candidate::signatures(device)?;
        disk.about.traces = candidate::traces(device, &state::own_cluster()?)?;
    }
    Ok(())
}
