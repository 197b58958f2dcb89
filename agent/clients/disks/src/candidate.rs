//! Observes a disk that may be used, and its contents. Changes nothing.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;

use anyhow::{Context as _, Result};
use trilith_lifecycle::disks::Candidate;
use trilith_lifecycle::disks::erasure::Traces;

use crate::block::Device;
use crate::{erase, exec};

/// Size of the area at the start of a disk that must be zero if the disk is blank, in bytes. An OSD has its label and
/// the root of its database there.
const BEGINNING: u64 = 8 << 10;

/// Describes a disk by the data of kernel and udev, without reading the disk. `booted`: the machine was booted from it.
pub fn about(device: &Device, booted: bool) -> Candidate {
    let is = |file: &str| device.file(file).as_deref() == Some("1");
    let seen = ["ID_PART_TABLE_TYPE", "ID_FS_TYPE"].map(|name| device.property(name));
    Candidate {
        block: device.about(),
        vendor: device.file("device/vendor"),
        booted,
        optical: device.name.starts_with("sr"),
        removable: is("removable"),
        read_only: is("ro"),
        late_driver: crate::drivers::late(device.modules()),
        signatures: seen.into_iter().flatten().map(str::to_owned).collect(),
        ..Candidate::default()
    }
}

/// Whether the contents of the disk can be read. Optical drives are excluded, because an unreadable disc takes minutes
/// to fail.
pub fn can_be_read(disk: &Candidate) -> bool {
    !(disk.booted || disk.optical || disk.block.size == 0)
}

/// Reads the signatures on a disk and its partitions.
pub fn signatures(device: &Device) -> Result<BTreeSet<String>> {
    let parts = device.partitions().into_iter().map(|(_, path)| path);
    let mut all = BTreeSet::new();
    for path in std::iter::once(device.path()).chain(parts) {
        let path = path.to_str().context("a device without a name")?.to_owned();
        let found = exec::output("wipefs", &["--noheadings", "--output", "TYPE", &path])?;
        all.extend(found.split_whitespace().map(str::to_owned));
    }
    if all.is_empty() && beginning(&device.path(), 0)?.iter().any(|byte| *byte != 0) {
        all.insert("data".into());
    }
    Ok(all)
}

/// Reads what nodes have left on a disk. `cluster` is the fsid of this cluster.
pub fn traces(device: &Device, cluster: &str) -> Result<Traces> {
    let entries = erase::entries(device)?;
    let partitions: Vec<_> = entries.iter().map(|it| (&*it.kind, &*it.label)).collect();
    Ok(Traces::of(cluster, &beginning(&device.path(), 0)?, &partitions))
}

/// Reads the first blocks of a disk, or of its partition at this position in bytes.
pub fn beginning(path: &Path, position: u64) -> Result<Vec<u8>> {
    let mut beginning = Vec::new();
    let read = File::open(path).and_then(|mut file| {
        file.seek(SeekFrom::Start(position))?;
        file.take(BEGINNING).read_to_end(&mut beginning)
    });
    read.with_context(|| format!("cannot read {}", path.display()))?;
    Ok(beginning)
}
