//! Tests with statuses of newer releases.

use serde_json::json;

use super::values::{BgpState, CephHealth, OsdState};
use super::*;

/// A newer release may write names and fields that this release does not know.
#[test]
fn unknown_names_of_a_newer_release_are_kept_and_give_no_healthy_state() {
    let details = json!({"role": "arbiter", "values": {
        "tea": "hot",
        "members": {"n1": "asleep", "n2": "leader"},
        "sessions": {"n1": {"state": "dreaming", "bfd": "dozing", "more": 1}},
        "osds": [{"number": 3, "disk": "sda", "state": "resting", "encrypted": true}],
        "ceph": {"health": "HEALTH_FINE", "monitors": {"of": 1, "all": 3, "lost": 2},
            "managers": {"of": 1, "all": 1}, "osds": {"of": 1, "all": 1}, "osds_in": 1}}});
    let read: Details = serde_json::from_value(details.clone()).unwrap();
    let values = read.values.clone().unwrap();
    assert_eq!(read.role, Some(ServiceRole::Other("arbiter".into())));
    assert_eq!(values.members["n1"], MemberState::Other("asleep".into()));
    assert_eq!(values.leader().as_deref(), Some("n2"));
    assert_eq!(values.sessions["n1"].state, BgpState::Other("dreaming".into()));
    assert_eq!(values.osds[0].state, Some(OsdState::Other("resting".into())));
    assert_eq!(values.ceph.as_ref().unwrap().health, CephHealth::Other("HEALTH_FINE".into()));
    assert_eq!(json!(read)["values"]["members"], details["values"]["members"]);
}

#[test]
fn vms_in_a_state_of_a_newer_release_are_skipped() {
    let values: Values = serde_json::from_value(json!({"vms": {
        "00000000-0000-4000-8000-000000000001": {"start": 3, "state": "running"},
        "00000000-0000-4000-8000-000000000002": {"start": 1, "state": "dreaming"},
        "00000000-0000-4000-8000-000000000003": {"start": 1, "state": "ended", "why": "bored"}}}))
    .unwrap();
    let starts: Vec<u64> = values.vms.iter().flatten().map(|(_, seen)| seen.start).collect();
    assert_eq!(starts, [3, 1]);
}
