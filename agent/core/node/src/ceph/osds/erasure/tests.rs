use std::assert_matches;

use serde_json::json;
use trilith_lifecycle::boot::VAR_TYPE;
use trilith_lifecycle::slots::Part;

use super::*;

const REMOVED: &str = "90204252-85a7-8f98-8de3-0642dcdf8900";
const IN_USE: &str = "6e598f47-0aaf-8318-85d5-2db5c7fb1300";
const GIB: u64 = 1 << 30;

fn plain(uuid: &str) -> Vec<u8> {
    format!("bluestore block device\n{uuid}\n").into_bytes()
}

fn luks(uuid: &str) -> Vec<u8> {
    [b"LUKS\xba\xbe".as_slice(), &[0; 162], uuid.as_bytes()].concat()
}

/// A disk of 10 GiB, with partitions of 1 GiB by their type, UUID and first blocks.
fn partitioned(partitions: &[(&str, &str, Vec<u8>)]) -> Content {
    let partition = |(number, (kind, uuid, beginning)): (u32, &(&str, &str, Vec<u8>))| {
        let part = Part { number, kind: (*kind).into(), uuid: (*uuid).into(), label: "F".into() };
        let start = u64::from(number) * GIB;
        (Area { part, bytes: start..start + GIB }, beginning.clone())
    };
    let partitions = (1..).zip(partitions).map(partition).collect();
    Content { size: 10 * GIB, beginning: Vec::new(), partitions }
}

fn whole(beginning: Vec<u8>) -> Content {
    Content { beginning, ..partitioned(&[]) }
}

/// The number of each planned partition, or 0 for the disk, with the end of its zeros.
fn planned(content: &Content) -> Result<Vec<(u32, u64)>, Hindrance> {
    let mut removal = Removal::default();
    removal.record.uuids.insert(REMOVED.into());
    let map = Known::all(json!({"osds": [{"osd": 4, "uuid": IN_USE, "state": []}]})).unwrap();
    let short = |it: Target| (it.partition.map_or(0, |area| area.part.number), it.bytes.end);
    Ok(plan(&removal, content, &map)?.into_iter().map(short).collect())
}

#[test]
fn a_disk_of_the_removed_osds_is_erased_as_a_whole() {
    for content in [
        whole(plain(REMOVED)),
        partitioned(&[(OSD, "a", luks(REMOVED))]),
        partitioned(&[(OSD, "a", plain(REMOVED)), (OSD, "b", luks(REMOVED))]),
        partitioned(&[(FREE, "a", luks(REMOVED)), (METADATA, REMOVED, Vec::new())]),
    ] {
        assert_eq!(planned(&content), Ok(vec![(0, 10 * GIB - EDGE)]));
    }
}

#[test]
fn the_other_partitions_of_a_system_disk_stay() {
    for beginning in [plain(REMOVED), luks(REMOVED)] {
        let content = partitioned(&[(VAR_TYPE, "a", Vec::new()), (OSD, "b", beginning)]);
        assert_eq!(planned(&content), Ok(vec![(2, GIB)]));
    }
}

#[test]
fn a_disk_with_other_content_is_not_erased() {
    for content in [
        whole(plain(IN_USE)),
        whole(plain("0c92d527-56ab-8080-8dfe-62358cb76200")),
        partitioned(&[(OSD, "a", plain("0c92d527-56ab-8080-8dfe-62358cb76200"))]),
        whole(vec![0xa5; 8192]),
        partitioned(&[(VAR_TYPE, "a", Vec::new())]),
        partitioned(&[(OSD, "a", plain(REMOVED)), (OSD, "b", luks(IN_USE))]),
    ] {
        assert_matches!(planned(&content), Err(Hindrance::Fail(_)), "{content:?}");
    }
    let metadata = partitioned(&[(FREE, "a", Vec::new()), (METADATA, IN_USE, Vec::new())]);
    assert_eq!(planned(&metadata), Err(Hindrance::Wait("waits until OSD 4 is removed".into())));
    let foreign = partitioned(&[(METADATA, "another", Vec::new())]);
    assert_matches!(planned(&foreign), Err(Hindrance::Wait(_)));
}

#[test]
fn the_erasure_waits_until_ceph_confirms_all_copies() {
    let is_confirmed = |state: &str, has_manager: bool| {
        let groups = json!([{"state_name": "active+clean"}, {"state_name": state}]);
        let status =
            json!({"pgmap": {"pgs_by_state": groups}, "mgrmap": {"available": has_manager}});
        confirm(&status).is_ok()
    };
    assert!(is_confirmed("active+remapped+backfilling", true));
    assert!(!is_confirmed("active+clean", false));
    for state in ["active+undersized", "active+degraded", "active+clean+inconsistent", "down"] {
        assert!(!is_confirmed(state, true), "{state}");
    }
    assert!(confirm(&Value::Null).is_err());
}
