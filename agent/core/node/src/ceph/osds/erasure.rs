//! Erases a disk after the removal of its OSDs, so that it leaves the site without data of VMs.
//!
//! The erasure begins only when Ceph has all copies of all data without the disk. Its permission ends with the disk: one that
//! is missing, or that no longer has the removed OSD, is not erased later.

use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use trilith_lifecycle::slots::OSD;

use super::activation::Known;
use super::label::{encrypted, uuids};
use super::layout::{Area, FREE, METADATA};
use super::removal::{Removal, is_available_without};

#[cfg(test)]
mod tests;

/// The extension of the empty file that starts `trilith-osd remove` while an erasure is pending. Earlier releases skip it.
pub const TRIGGER: &str = "erasing";
/// The time for which a disk may be missing, as after a boot, or may take no write.
pub const PATIENCE: Duration = Duration::from_mins(10);

/// The bytes at both ends of a device that are erased last. They have its label or its partition table, which an interrupted
/// erasure needs again.
const EDGE: u64 = 1 << 20;

/// The state of the erasure of a disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Erasure {
    /// It waits or runs.
    Pending,
    /// The disk has no readable data of VMs.
    Done,
    /// It has ended for this reason, and the disk may keep data.
    Failed(String),
}

/// Why a disk is not erased now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Hindrance {
    /// The erasure continues later.
    Wait(String),
    /// The erasure ends.
    Fail(String),
}

impl Hindrance {
    /// The hindrance of a disk that has been missing for this time.
    pub fn missing(time: Duration) -> Self {
        if time < PATIENCE {
            Self::Wait("the disk is missing, and keeps data of VMs unless it was encrypted".into())
        } else {
            Self::Fail("it was taken out before".into())
        }
    }
}

/// Checks by Ceph's answer to `status` that no data needs a removed disk.
///
/// # Errors
/// Ceph does not confirm it.
pub fn confirm(status: &Value) -> Result<(), Hindrance> {
    let flaws = ["degraded", "undersized", "inconsistent"];
    // Without a manager, the states of the placement groups are old.
    if status["mgrmap"]["available"] == true && is_available_without(status, &flaws) {
        return Ok(());
    }
    Err(Hindrance::Wait(
        "waits until all data has all its copies on other disks; if you take it out before, it keeps data of VMs unless it \
         was encrypted"
            .into(),
    ))
}

/// The content of a disk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Content {
    /// Its size in bytes.
    pub size: u64,
    /// Its [first blocks](super::label::BEGINNING).
    pub beginning: Vec<u8>,
    /// Its partitions, each with its first blocks.
    pub partitions: Vec<(Area, Vec<u8>)>,
}

/// A device to erase: first these bytes, and then its ends with all signatures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The partition; `None`: the whole disk.
    pub partition: Option<Area>,
    /// The bytes that are filled with zeros, counted from the beginning of the device.
    pub bytes: Range<u64>,
}

/// Plans the erasure of a disk. `map` has all OSDs of the cluster.
///
/// # Errors
/// The disk is still in use, or has other content than the removed OSDs.
pub fn plan(removal: &Removal, content: &Content, map: &[Known]) -> Result<Vec<Target>, Hindrance> {
    let is_for_ceph = |area: &Area| [OSD, METADATA, FREE].contains(&area.part.kind.as_str());
    let own: Vec<_> = content.partitions.iter().filter(|(area, _)| is_for_ceph(area)).collect();
    let osd_of = |uuid: &String| map.iter().find(|osd| osd.uuid == *uuid);
    if let Some(osd) = own.iter().find_map(|(area, _)| osd_of(&area.part.uuid)) {
        return Err(Hindrance::Wait(format!("waits until OSD {} is removed", osd.number)));
    }
    let beginnings = own.iter().map(|(_, beginning)| beginning).chain([&content.beginning]);
    let found: Vec<_> =
        beginnings.flat_map(|it| uuids(it).into_iter().chain(encrypted(it))).collect();
    if let Some(osd) = found.iter().find_map(osd_of) {
        return Err(Hindrance::Fail(format!("it has OSD {}, which Ceph uses", osd.number)));
    }
    if own.is_empty() && !found.iter().any(|uuid| removal.has(uuid)) {
        return Err(Hindrance::Fail("the removed OSD is no longer found on it".into()));
    }
    if own.iter().any(|(area, beginning)| area.part.kind == OSD && is_foreign(removal, beginning)) {
        return Err(Hindrance::Fail("it has another OSD than the removed one".into()));
    }
    if own.iter().any(|(area, _)| area.part.kind == METADATA && !removal.has(&area.part.uuid)) {
        return Err(Hindrance::Wait("waits until the metadata of other OSDs is gone".into()));
    }
    // Encrypted OSDs are overwritten too, because unencrypted data of a former use can lie below them.
    let up_to = |end: u64| EDGE..end.max(EDGE);
    let partition = |(area, _): &&(Area, Vec<u8>)| {
        let size = area.bytes.end.saturating_sub(area.bytes.start);
        Target { partition: Some(area.clone()), bytes: up_to(size) }
    };
    Ok(if !own.is_empty() && own.len() < content.partitions.len() {
        own.iter().map(partition).collect()
    } else {
        // This includes the space of partitions for metadata that no longer exist.
        vec![Target { partition: None, bytes: up_to(content.size.saturating_sub(EDGE)) }]
    })
}

/// Whether a partition begins with an OSD that is not one of the removal.
fn is_foreign(removal: &Removal, beginning: &[u8]) -> bool {
    let mut found = uuids(beginning);
    found.extend(encrypted(beginning));
    !found.is_empty() && !found.iter().any(|uuid| removal.has(uuid))
}
