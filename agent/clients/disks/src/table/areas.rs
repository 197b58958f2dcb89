//! Reads and writes partition tables with the positions of their partitions, for the disks of OSDs and mirrors.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result};
use gpt::GptConfig;
use gpt::mbr::ProtectiveMBR;
use gpt::partition::Partition;
use trilith_lifecycle::boot::ROOT_TYPE;
use trilith_lifecycle::slots::{EMPTY, OSD, TREE};
use trilith_node::ceph::osds::layout::Area;
use uuid::Uuid;

use super::{Later, part, sector};
use crate::block::Device;

/// Reads the partitions of a disk; none if it has no table. A table without a protective MBR does not count, as in the
/// kernel: its creation was interrupted, or the disk has other content now.
pub fn read(disk: &Device) -> Result<Vec<Area>> {
    let failed = || format!("cannot read {}", disk.name);
    let file = File::open(disk.path()).with_context(failed)?;
    let mut first = [0; 512];
    file.read_exact_at(&mut first, 0).with_context(failed)?;
    let is_protected = first[450] == 0xee && first.ends_with(&[0x55, 0xaa]);
    let table = GptConfig::new().logical_block_size(sector(disk)).open_from_device(file);
    let Some(table) = table.ok().filter(|_| is_protected) else { return Ok(Vec::new()) };
    let block = u64::from(sector(disk));
    let area = |(number, it): (&u32, &Partition)| Area {
        part: part((number, it)),
        bytes: it.first_lba.saturating_mul(block)
            ..it.last_lba.saturating_add(1).saturating_mul(block),
    };
    Ok(table.partitions().iter().filter(|(_, it)| it.is_used()).map(area).collect())
}

/// Gives a disk the partitions of an installed one, with UUIDs of its own and empty slots.
pub fn copy_system(from: &Device, to: &Device) -> Result<()> {
    let mut areas = read(from)?;
    areas.retain(|area| area.part.kind != OSD);
    for Area { part, .. } in &mut areas {
        part.uuid = Uuid::new_v4().to_string();
        if [ROOT_TYPE, TREE].contains(&part.kind.as_str()) {
            part.label = EMPTY.into();
        }
    }
    write(to, &areas)
}

/// Replaces the partition table. The first MiB of each new partition is filled with zeros before.
pub fn write(disk: &Device, areas: &[Area]) -> Result<()> {
    let before = read(disk)?;
    let file = File::options().read(true).write(true).open(disk.path())?;
    for area in areas.iter().filter(|area| !before.contains(area)) {
        file.write_all_at(&vec![0; 1 << 20], area.bytes.start)?;
    }
    file.sync_all()?;
    let block = u64::from(sector(disk));
    let mut later = Later::new(&file)?;
    let blocks = u32::try_from(later.size / block - 1).unwrap_or(u32::MAX);
    ProtectiveMBR::with_lb_size(blocks).overwrite_lba0(&mut later)?;
    let config = GptConfig::new().writable(true).logical_block_size(sector(disk));
    let mut table = config.create_from_device(later, None)?;
    let partition = |Area { part, bytes }: &Area| {
        let partition = Partition {
            part_type_guid: part.kind.parse::<Uuid>()?.into(),
            part_guid: part.uuid.parse()?,
            first_lba: bytes.start / block,
            last_lba: bytes.end / block - 1,
            flags: 0,
            name: part.label.clone(),
        };
        Ok((part.number, partition))
    };
    table.update_partitions(areas.iter().map(partition).collect::<Result<_>>()?)?;
    let written = table.write()?.carry_out();
    written.with_context(|| format!("cannot write the partition table of {}", disk.name))
}
