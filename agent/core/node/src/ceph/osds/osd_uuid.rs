//! UUIDs of OSDs, derived from their disk. Ceph's OSD map has the UUID of every OSD, so it shows which OSDs were
//! created on a disk even if nothing on the disk is readable any more.
//!
//! A mark is such a UUID without its last two digits, which count the OSDs that were created on the disk one after the
//! other.

use trilith_types::names::sha256_hex;

use super::{Block, Desired};

/// The marks of a disk: one from its serial number, and one from each of its names in `/dev/disk/by-id`. New OSDs get
/// the first mark; the OSD map is searched for all, since a new version of udev may change the names. A disk without
/// any of these names has no mark.
pub(super) fn marks(desired: &Desired, disk: &Block) -> Vec<String> {
    let names = disk.serial.iter().chain(&disk.ids);
    names.map(|name| mark(&desired.cluster, desired.node, name)).collect()
}

/// The marks of one of a disk's partitions for OSDs, counted from 0. The first has those of the disk.
pub(super) fn of_part(marks: &[String], part: u16) -> Vec<String> {
    marks.iter().map(|disk| if part == 0 { disk.clone() } else { mark(disk, part, "") }).collect()
}

/// The length of a mark.
const LENGTH: usize = 34;

/// Whether two OSDs with these UUIDs were created on one disk, so that only one of them can still exist.
pub(crate) fn of_one_disk(one: &str, other: &str) -> bool {
    let mark = |uuid: &str| uuid.get(..LENGTH).map(str::to_owned);
    // Only UUIDs that follow from a disk count: they have version 8, unlike random ones.
    one != other && one.as_bytes().get(14) == Some(&b'8') && mark(one) == mark(other)
}

/// Derives one mark. The node's ID is part of it, since a disk's name may occur more than once in a cluster.
fn mark(cluster: &str, node: u16, name: &str) -> String {
    let hex = sha256_hex(format!("{cluster}\0{node}\0{name}\0").as_bytes());
    // Version 8 and variant of a UUID with custom content (RFC 9562, 5.8).
    let part = |from: usize, to: usize| &hex[from..to];
    let (head, tail) = (format!("{}-{}", part(0, 8), part(8, 12)), part(20, 30));
    format!("{head}-8{}-8{}-{tail}", part(13, 16), part(17, 20))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_is_a_uuid_without_two_digits_that_depends_on_cluster_node_and_disk() {
        let one = mark("F", 1, "SA");
        assert_eq!(one.len(), LENGTH);
        let lengths: Vec<_> = one.split('-').map(str::len).collect();
        assert_eq!(lengths, [8, 4, 4, 4, 10]);
        for other in [mark("G", 1, "SA"), mark("F", 2, "SA"), mark("F", 1, "SB")] {
            assert_ne!(one, other);
        }
        assert_eq!(one, mark("F", 1, "SA"));
        assert!(of_one_disk(&format!("{one}00"), &format!("{one}01")));
        assert!(!of_one_disk(&format!("{one}00"), &format!("{one}00")));
        assert!(!of_one_disk(&format!("{one}00"), &format!("{}00", mark("F", 2, "SA"))));
        assert!(!of_one_disk("", "0"));
    }
}
