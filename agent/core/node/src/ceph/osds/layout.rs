//! Partitions of OSDs. A plain OSD is a whole disk. All other OSDs are in partitions, which releases without these
//! layouts regard as users of the disk, and never overwrite.
//!
//! The label of each partition is the `fsid` of the cluster. A partition with metadata has the UUID of its OSD.

use std::ops::Range;

use trilith_lifecycle::slots::{OSD, Part};

use super::Request;
use super::activation::{Content, Known};
use super::osd_uuid::of_one_disk;

/// Partition type of the metadata of an OSD.
pub const METADATA: &str = "7d1c5a0e-3b86-4f52-9c47-61e0b2a8d3f2";
/// Partition type of space for metadata that no OSD has. Partitions are never deleted: the numbers of the others, which
/// are in use, must stay.
pub const FREE: &str = "7d1c5a0e-3b86-4f52-9c47-61e0b2a8d3f3";

/// The number of entries in a partition table.
pub(super) const MOST: u16 = 128;
/// The alignment of partitions, and the space for the table at each end of a disk.
const MIB: u64 = 1 << 20;
/// The least size of an OSD.
const LEAST: u64 = 1 << 30;

/// A partition with its position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Area {
    /// Number, type and names.
    pub part: Part,
    /// The position on the disk.
    pub bytes: Range<u64>,
}

impl Area {
    fn new(number: u32, kind: &str, (cluster, uuid): (&str, &str), bytes: Range<u64>) -> Self {
        Self {
            part: Part { number, kind: kind.into(), uuid: uuid.into(), label: cluster.into() },
            bytes,
        }
    }

    /// Whether the partition is for the data of an OSD of this cluster.
    pub fn is_data_of(&self, cluster: &str) -> bool {
        self.part.kind == OSD && self.part.label == cluster
    }

    /// Whether the partition is for metadata of this cluster, used or not.
    pub fn is_for_metadata(&self, cluster: &str) -> bool {
        [METADATA, FREE].contains(&self.part.kind.as_str()) && self.part.label == cluster
    }

    /// Whether the partition has the metadata of the OSD with this UUID.
    pub fn is_metadata_of(&self, uuid: &str) -> bool {
        self.part.kind == METADATA && self.part.uuid == uuid
    }
}

/// Divides a disk of this size into equal partitions, one for each UUID.
///
/// # Errors
/// The partitions would be too small or too many.
pub fn divide(cluster: &str, size: u64, uuids: &[String]) -> Result<Vec<Area>, String> {
    let count = uuids.len() as u64;
    let each = (size / MIB).saturating_sub(2).checked_div(count).unwrap_or(0) * MIB;
    if each < LEAST || count > MOST.into() {
        return Err(format!("it cannot hold {count} OSDs of at least 1 GiB; lower `per_disk`"));
    }
    let area = |(index, uuid): (u32, &String)| {
        let start = MIB + u64::from(index) * each;
        Area::new(index + 1, OSD, (cluster, uuid), start..start + each)
    };
    Ok((0..).zip(uuids).map(area).collect())
}

/// A disk that matches the rule for metadata.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fast {
    /// Size in bytes.
    pub size: u64,
    /// Its partitions.
    pub areas: Vec<Area>,
    /// Its other content.
    pub content: Content,
    /// Whether the cluster file permits overwriting the disk.
    pub overwrite: bool,
}

/// Space for the metadata of a new OSD on one disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Room {
    /// The disk with the lowest rank is used: that of an interrupted try, else the one with the fewest OSDs.
    pub rank: usize,
    /// Whether the disk must be erased first.
    pub erase: bool,
    /// All partitions of the disk, with the new one.
    pub areas: Vec<Area>,
}

impl Fast {
    /// Finds space for the metadata of a new OSD with this UUID.
    ///
    /// # Errors
    /// Why the disk cannot take it.
    pub fn room(&self, request: &Request, uuid: &str, map: &[Known]) -> Result<Room, String> {
        let cluster = request.cluster.as_str();
        let size = request.db_size.unwrap_or(0).max(LEAST) / MIB * MIB;
        let erase =
            self.areas.is_empty() || !self.areas.iter().all(|it| it.is_for_metadata(cluster));
        if erase && let Some(reason) = self.objection(cluster, map) {
            return Err(reason);
        }
        let mut areas = if erase { Vec::new() } else { self.areas.clone() };
        let mut rank = 1 + areas.iter().filter(|it| it.part.kind == METADATA).count();
        for Area { part, .. } in &mut areas {
            let is_earlier = part.uuid == uuid || of_one_disk(uuid, &part.uuid);
            if is_earlier && map.iter().all(|osd| osd.uuid != part.uuid) {
                (part.kind, rank) = (FREE.into(), 0);
            }
        }
        while areas.pop_if(|last| last.part.kind == FREE).is_some() {}
        let fits = |it: &&mut Area| {
            it.part.kind == FREE && it.bytes.end.saturating_sub(it.bytes.start) >= size
        };
        if let Some(free) = areas.iter_mut().filter(fits).min_by_key(|it| it.part.uuid != uuid) {
            (free.part.kind, free.part.uuid) = (METADATA.into(), uuid.into());
            return Ok(Room { rank, erase, areas });
        }
        let start = areas.iter().map(|it| it.bytes.end).max().unwrap_or(MIB);
        let number = areas.last().map_or(1, |it| it.part.number + 1);
        if self.size.saturating_sub(start).saturating_sub(MIB) < size || number > MOST.into() {
            return Err("it is full".into());
        }
        areas.push(Area::new(number, METADATA, (cluster, uuid), start..start + size));
        Ok(Room { rank, erase, areas })
    }

    /// Why a disk that is not yet for metadata must not be erased.
    fn objection(&self, cluster: &str, map: &[Known]) -> Option<String> {
        let Content { read_only, uuids, users, .. } = &self.content;
        let has_osd = map.iter().any(|osd| uuids.contains(&osd.uuid))
            || self.areas.iter().any(|it| it.part.label == cluster);
        let protection = self.content.protection(cluster, map);
        let reasons = [
            (*read_only, "it is read-only"),
            (has_osd, "it has an OSD of this cluster"),
            (protection.is_some(), protection.unwrap_or_default()),
            (
                !self.content.is_blank() && !self.overwrite,
                "it is not blank, and not named in `overwrite`",
            ),
            (!users.is_empty(), "it is in use"),
        ];
        reasons.into_iter().find(|(is, _)| *is).map(|(_, reason)| reason.into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::ceph::osds::activation::Partition;

    fn blank(gib: u64) -> Fast {
        Fast {
            size: gib << 30,
            content: Content { begins_blank: true, ..Content::default() },
            ..Fast::default()
        }
    }

    fn request(gib: u64) -> Request {
        Request { cluster: "F".into(), db_size: Some(gib << 30), ..Request::default() }
    }

    #[test]
    fn metadata_overwrites_only_named_disks_without_osds() {
        let mut disk = Fast { content: Content::default(), ..blank(9) };
        assert!(disk.room(&request(1), "a", &[]).unwrap_err().contains("not blank"));
        disk.overwrite = true;
        assert!(disk.room(&request(1), "a", &[]).unwrap().erase);
        disk.areas = divide("F", disk.size, &["b".into()]).unwrap();
        assert!(disk.room(&request(1), "a", &[]).unwrap_err().contains("an OSD"));
    }

    #[test]
    fn metadata_overwrites_foreign_partitions_but_no_var() {
        let with = |label: &str| {
            let mut disk = Fast { overwrite: true, ..blank(9) };
            let (kind, label) = ("0x83".into(), label.into());
            disk.content.partitions.push(Partition { kind, label, ..Partition::default() });
            disk.room(&request(1), "a", &[])
        };
        assert!(with("zfs-1").unwrap().erase);
        assert!(with("trilith-var").unwrap_err().contains("/var"));
    }

    #[test]
    fn an_interrupted_creation_takes_no_space() {
        let mut disk = blank(3);
        disk.areas = disk.room(&request(2), "a", &[]).unwrap().areas;
        assert_eq!(disk.room(&request(2), "a", &[]).unwrap().areas, disk.areas);
        assert_eq!(disk.room(&request(2), "b", &[]).unwrap_err(), "it is full");
    }

    proptest! {
        #[test]
        fn new_metadata_never_touches_that_of_other_osds(steps in prop::collection::vec((1..9_u64, 0..9_usize), 1..30)) {
            let mut disk = blank(30);
            for (name, (gib, freed)) in steps.into_iter().enumerate() {
                if let Some(area) = disk.areas.get_mut(freed) {
                    area.part.kind = FREE.into();
                }
                let Ok(Room { areas, .. }) = disk.room(&request(gib), &name.to_string(), &[]) else { continue };
                prop_assert!(disk.areas.iter().all(|it| it.part.kind == FREE || areas.contains(it)));
                prop_assert!(areas.windows(2).all(|two| two[0].bytes.end <= two[1].bytes.start));
                prop_assert!((1..).zip(&areas).all(|(at, it)| it.part.number == at && it.bytes.end < disk.size));
                disk.areas = areas;
            }
        }
    }
}
