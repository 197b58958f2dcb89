//! Tests with statuses of releases without typed values, and of the decisions that follow from a status.

use std::collections::BTreeMap;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::values::{BgpState, CephHealth, Kvm, Libvirt, Osd, OsdState, Postgres, Session};
use super::*;
use crate::cluster::rollout;
use crate::lifecycle::health_check;

/// The parts of a status from which restarts and releases on trial are decided.
fn decisive(status: &NodeStatus) -> (health_check::Parts, rollout::parts::Parts) {
    (health_check::Parts::of(status, &BTreeMap::new()), rollout::parts::Parts::of(status).0)
}

/// Returns the status with all texts for people replaced.
pub(crate) fn reworded(status: &NodeStatus) -> NodeStatus {
    let mut status = status.clone();
    for subject in status.subjects.values_mut() {
        let Details { members, more, .. } = &mut subject.details;
        members
            .values_mut()
            .chain(more.values_mut())
            .for_each(|text| *text = "3 cups of tea".into());
    }
    status
}

/// `plans/status`: statuses that commit 511b983 wrote, with the values that are read from their texts.
#[test]
fn golden_statuses_of_a_release_without_values() {
    trilith_golden::check_cases("status", 8, "values.json", |case| {
        let text = case.section("status.json");
        let json: Value = serde_json::from_str(text).unwrap();
        let status: NodeStatus = serde_json::from_str(text).unwrap();
        let mut anew = status.clone();
        for SubjectStatus { details, .. } in anew.subjects.values_mut() {
            let Some(values) = details.values.clone() else { continue };
            let Details { members, more, .. } = Details::of(values);
            (details.members, details.more) = (members, more);
        }
        assert_eq!(bare(&anew), json, "an older release cannot read the texts");
        assert_eq!(decisive(&reworded(&status)), decisive(&status), "a decision depends on a text");
        let again: NodeStatus = serde_json::from_value(json!(status)).unwrap();
        assert_eq!(again, status);
        let (health, rollout) = decisive(&status);
        let values: BTreeMap<&String, Option<&Values>> =
            status.subjects.keys().map(|name| (name, status.values(name))).collect();
        let answer = json!({"values": values, "gate": health, "wave": rollout});
        format!("{}\n", serde_json::to_string_pretty(&answer).unwrap())
    });
}

fn with(subject: &str, details: Details) -> NodeStatus {
    let mut status = SubjectStatus::waiting("", 0);
    (status.state, status.details) = (State::Converged, details);
    NodeStatus { subjects: [(subject.to_owned(), status)].into(), ..NodeStatus::new("1".into()) }
}

/// The status as a release without typed values reads and writes it.
fn bare(status: &NodeStatus) -> Value {
    let mut json = json!(status);
    for subject in json["subjects"].as_object_mut().unwrap().values_mut() {
        if let Some(details) = subject.get_mut("details") {
            details.as_object_mut().unwrap().remove("values");
        }
    }
    json
}

/// The status as it comes from a node with a release without typed values.
fn without_values(status: &NodeStatus) -> NodeStatus {
    serde_json::from_value(bare(status)).unwrap()
}

fn one_of<T: for<'a> From<&'a str> + fmt::Debug>(
    names: &'static [&'static str],
) -> impl Strategy<Value = T> {
    prop::sample::select(names).prop_map(T::from)
}

fn role() -> impl Strategy<Value = Option<ServiceRole>> {
    let names = &["leader", "follower", "observer", "peon", "replica", "sync standby", "arbiter"];
    prop::option::of(one_of::<ServiceRole>(names))
}

fn values() -> impl Strategy<Value = (&'static str, Values)> {
    let states = &["leader", "replica", "no answer", "not serving", "empty", "creating replica"];
    let members = prop::collection::btree_map("n[1-9]", one_of::<MemberState>(states), 1..4);
    let postgres = prop::option::of((any::<bool>(), 1..9_u64));
    let patroni = (members, postgres).prop_map(|(members, postgres)| {
        let postgres = postgres.map(|(paused, timeline)| Postgres {
            paused,
            timeline: Some(timeline),
            ..Postgres::default()
        });
        ("patroni", Values { members, postgres, ..Values::default() })
    });
    let states = &["established", "idle", "active", "opensent", "clearing", "unknown"];
    let session = (one_of::<BgpState>(states), 0..4_000_000_000_u64).prop_map(|(state, since)| {
        Session { since: (state == BgpState::Established).then_some(since), state, bfd: None }
    });
    let frr = prop::collection::btree_map("n[1-9]", session, 1..4)
        .prop_map(|sessions| ("frr", Values { sessions, ..Values::default() }));
    let state = prop::option::of(one_of::<OsdState>(&["active", "booting", "waiting_for_healthy"]));
    let osds = prop::collection::btree_map("sd[a-z]", (0..99_u32, state), 1..4).prop_map(|osds| {
        let osd = |(disk, (number, state))| Osd { number, disk, serial: None, state };
        ("osds", Values { osds: osds.into_iter().map(osd).collect(), ..Values::default() })
    });
    let kvm = prop::option::of("[a-z: ]{1,20}").prop_map(|reason| Some(Kvm::new(reason)));
    let libvirt = (prop::option::of((0..999_u32, 0..999_u32)), kvm).prop_map(|(vms, kvm)| {
        let libvirt = vms.map(|(running_vms, defined_vms)| Libvirt {
            version: "11.3.0".into(),
            qemu: "10.0.7".into(),
            running_vms,
            defined_vms,
        });
        ("libvirt", Values { libvirt, kvm, ..Values::default() })
    });
    prop_oneof![patroni, frr, osds, libvirt]
}

proptest! {
    /// Decisions about restarts and releases on trial are the same whether a status has typed values or only texts.
    #[test]
    fn decisions_are_the_same_from_values_and_from_texts((subject, values) in values(), role in role()) {
        let status = with(subject, Details { role, ..Details::of(values) });
        let old = without_values(&status);
        prop_assert_eq!(decisive(&old), decisive(&status));
        prop_assert_eq!(old, status);
    }
}

#[test]
fn unknown_text_gives_no_healthy_state() {
    let texts = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
        pairs.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
    };
    let more = |subject, pairs: &[(&str, &str)]| {
        decisive(&without_values(&with(
            subject,
            Details { more: texts(pairs), ..Details::default() },
        )))
    };
    for machines in ["none", "3 run, 5 defined", "a running, 5 defined", "-1 running, 5 defined"] {
        let versions = [("libvirt", "11.3.0"), ("qemu", "10.0.7"), ("kvm", "worked")];
        let (health, rollout) =
            more("libvirt", &[&versions[..], &[("machines", machines)]].concat());
        assert_eq!((health.libvirt, health.kvm, rollout.vms), (false, false, None), "{machines}");
    }
    let (health, _) =
        more("osds", &[("sda", "osd 3, activated"), ("sdb", "OSD 4, active"), ("sdc", "osd 5")]);
    assert!(health.osds.is_empty(), "{health:?}");
    let (_, rollout) = more("patroni", &[("paused", "who knows")]);
    assert!(rollout.paused);
    let members = texts(&[("n1", "established once"), ("n2", "Established")]);
    let frr = with("frr", Details { members, ..Details::default() });
    assert!(decisive(&without_values(&frr)).0.bgp.is_empty());
}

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
    let texts = json!({"values": {}, "more": {"machines": "0 running, 0 defined", "libvirt": "1", "qemu": "1"}});
    let newer = with("libvirt", serde_json::from_value(texts).unwrap());
    let newer: NodeStatus = serde_json::from_value(json!(newer)).unwrap();
    assert_eq!(decisive(&newer).1.vms, None, "texts of a release with values are not read");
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
