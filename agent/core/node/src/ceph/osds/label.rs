//! Traces of an OSD on its disk: the label in the first block, and the superblock of the OSD's database in the second.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use trilith_lifecycle::disks::erasure::OSD_MAGIC;
use trilith_lifecycle::versions::Major;
use trilith_types::names::{self, hex};

/// Number of bytes that [`uuids`] reads: the first two blocks.
pub const BEGINNING: usize = 2 * BLOCK;

const BLOCK: usize = 4096;

/// Offset of the OSD's UUID in the superblock of the database: after two version bytes, a length of four bytes, and the
/// UUID of the database itself (`bluefs_super_t`). The second version is 1 in Ceph 18, and can be 3 in Ceph 20.
const DATABASE: usize = BLOCK + 22;

/// An OSD's label. The OSD's key, which is also in the label, is not read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Label {
    /// The cluster of the OSD.
    #[serde(rename = "ceph_fsid")]
    pub cluster: Option<String>,
    /// The number of the OSD, as unverified text.
    #[serde(rename = "whoami")]
    number: Option<String>,
    /// `ready` once the label is complete; Ceph writes it last.
    ready: Option<String>,
    /// Written once `ceph-osd --mkfs` has ended.
    trilith_made: Option<String>,
    /// The UUID of the OSD.
    #[serde(rename = "osd_uuid")]
    pub uuid: String,
    /// Present if the metadata is on another disk.
    #[serde(rename = "trilith_db")]
    pub db: Option<String>,
    /// The oldest major version of Ceph that may open it, as unverified text.
    require_osd_release: Option<String>,
}

impl Label {
    /// Parses the output of `ceph-bluestore-tool show-label --dev DEVICE`.
    pub fn parse(json: &str) -> Result<Option<Self>, serde_json::Error> {
        let labels: BTreeMap<String, Self> = serde_json::from_str(json)?;
        Ok(labels.into_values().next())
    }

    /// The number of the OSD, if it is valid.
    pub(super) fn number(&self) -> Option<u32> {
        self.number.as_ref()?.parse().ok()
    }

    /// The oldest major version of Ceph that may open it; 0 if it has never run.
    pub fn needs(&self) -> Major {
        self.require_osd_release.as_ref().and_then(|it| it.parse().ok()).unwrap_or(0)
    }

    /// Whether Ceph has written the complete label.
    pub(super) fn is_ready(&self) -> bool {
        self.ready.as_deref() == Some("ready")
    }

    /// Whether the creation of the OSD was completed.
    pub(super) fn is_made(&self) -> bool {
        self.trilith_made.as_deref() == Some("yes")
    }
}

/// The UUIDs of OSDs in the [beginning](BEGINNING) of a disk, even if its label is not readable as a whole.
pub fn uuids(beginning: &[u8]) -> BTreeSet<String> {
    let labelled = || {
        let text = beginning.strip_prefix(OSD_MAGIC)?.get(..37)?;
        checked(text.strip_suffix(b"\n")?)
    };
    let in_database = || {
        let root = beginning.get(BLOCK..)?;
        let has_versions = root.first()? & 0xf0 == 0 && matches!(root.get(1)?, 1 | 3);
        let uuid = beginning.get(DATABASE..DATABASE + 16)?;
        has_versions.then(|| names::uuid(&hex(uuid)))
    };
    labelled().into_iter().chain(in_database()).collect()
}

/// The UUID in the LUKS header at the beginning of a partition, which is that of its OSD.
pub fn encrypted(beginning: &[u8]) -> Option<String> {
    checked(beginning.get(168..204).filter(|_| beginning.starts_with(b"LUKS\xba\xbe"))?)
}

fn checked(uuid: &[u8]) -> Option<String> {
    let uuid = std::str::from_utf8(uuid).ok()?;
    uuid.chars().all(|c| c == '-' || c.is_ascii_hexdigit()).then(|| uuid.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const UUID: &str = "90204252-85a7-8f98-8de3-0642dcdf8900";

    fn database() -> Vec<u8> {
        let mut blocks = vec![0; BEGINNING];
        blocks[BLOCK..BLOCK + 6].copy_from_slice(&[2, 1, 0x5f, 0, 0, 0]);
        blocks[BLOCK + 6..DATABASE].fill(0xee);
        let uuid: Vec<u8> = UUID.bytes().filter(|byte| *byte != b'-').collect();
        let byte =
            |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
        for (at, pair) in uuid.chunks(2).enumerate() {
            blocks[DATABASE + at] = byte(pair);
        }
        blocks
    }

    #[test]
    fn the_uuid_of_an_osd_is_found_in_its_label_and_in_its_database() {
        let known = BTreeSet::from([UUID.to_owned()]);
        assert_eq!(uuids(&database()), known);
        let mut newer = database();
        newer[BLOCK..BLOCK + 2].fill(3);
        assert_eq!(uuids(&newer), known);
        let mut labelled = vec![0; BEGINNING];
        let label = format!("bluestore block device\n{UUID}\nmore");
        labelled[..label.len()].copy_from_slice(label.as_bytes());
        assert_eq!(uuids(&labelled), known);
    }

    #[test]
    fn data_other_than_an_osd_have_no_osd_uuid() {
        for beginning in [vec![0; BEGINNING], vec![0xa5; BEGINNING], Vec::new()] {
            assert!(uuids(&beginning).is_empty());
        }
    }
}
