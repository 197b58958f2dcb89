//! Golden decisions, and properties that hold for every decision.

use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use trilith_types::yaml;

use super::*;

/// `plans/activation`: the request, the label as `ceph-bluestore-tool` prints it, other content of the disk, and
/// the answer to `osd dump`. A missing section stands for a fact that has not been read.
#[test]
fn golden_decisions() {
    trilith_golden::check_cases("activation", 24, "decision.txt", |case| {
        let request = yaml::from_str(case.section("request.yaml")).unwrap();
        let facts = Facts {
            label: case.optional("label.json").and_then(|text| Label::parse(text).unwrap()),
            content: case.optional("content.yaml").map(|text| yaml::from_str(text).unwrap()),
            map: case
                .optional("map.json")
                .map(|text| Known::all(serde_json::from_str(text).unwrap()).unwrap()),
        };
        format!("{}\n", decide(&request, &facts))
    });
}

#[test]
fn partitions_are_erased_only_on_request_and_never_those_of_the_cluster() {
    let uuid = format!("{MARK}00");
    let known = Known { number: 3, uuid: uuid.clone(), is_up: false, is_in: false, is_new: true };
    let erases = |overwrite, partition| {
        let request = Request { cluster: OWN.into(), make: true, overwrite, ..Request::default() };
        // The trace of an interrupted creation, which alone would permit the erasure.
        let uuids = [uuid.clone()].into();
        let content = Content { uuids, partitions: vec![partition], ..Content::default() };
        let facts = Facts { label: None, content: Some(content), map: Some(vec![known.clone()]) };
        matches!(decide(&request, &facts), Decision::Make(Making { erase: true, .. }))
    };
    let labelled = |label: &str| Partition {
        kind: "0x83".into(),
        label: label.into(),
        ..Partition::default()
    };
    assert!(erases(true, labelled(OTHER)));
    assert!(!erases(false, labelled(OTHER)));
    for label in [OWN, "trilith-var", "trilith-kept-var"] {
        assert!(!erases(true, labelled(label)), "{label}");
    }
    assert!(!erases(true, Partition { kind: MIRROR_TYPE.into(), ..Partition::default() }));
    assert!(!erases(true, Partition { uuids: [uuid.clone()].into(), ..labelled(OTHER) }));
    assert!(!erases(true, Partition::default()), "its content is unknown");
}

const OWN: &str = "6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11";
const OTHER: &str = "0f8b2a7e-1111-4222-8333-444455556666";
const MARK: &str = "90204252-85a7-8f98-8de3-0642dcdf89";

/// UUIDs of OSDs: two that were created on the disk, and two from elsewhere.
fn uuid() -> impl Strategy<Value = String> {
    let uuids = ["90204252-85a7-8f98-8de3-0642dcdf8900", "90204252-85a7-8f98-8de3-0642dcdf8901"];
    let others = ["11111111-85a7-8f98-8de3-0642dcdf8900", "22222222-85a7-4f98-8de3-0642dcdf8900"];
    proptest::sample::select([uuids, others].concat()).prop_map(str::to_owned)
}

prop_compose! {
    fn a_label()(
        cluster in proptest::option::of(proptest::sample::select(vec![OWN, OTHER])),
        number in proptest::option::of(proptest::sample::select(vec!["3", "", "7/../../outside"])),
        ready in any::<bool>(),
        made in any::<bool>(),
    ) -> Label {
        let mut label = serde_json::Map::new();
        let mut put = |key: &str, value: Option<&str>| {
            label.extend(value.map(|value| (key.to_owned(), Value::from(value))));
        };
        put("ceph_fsid", cluster);
        put("whoami", number);
        put("ready", ready.then_some("ready"));
        put("trilith_made", made.then_some("yes"));
        serde_json::from_value(label.into()).unwrap()
    }
}

prop_compose! {
    fn a_content()(
        read_only in any::<bool>(),
        signatures in vec(Just("ceph_bluestore".to_owned()), 0..2),
        begins_blank in any::<bool>(),
        uuids in btree_set(uuid(), 0..3),
        users in vec(Just("sda1".to_owned()), 0..2),
    ) -> Content {
        Content { read_only, signatures, begins_blank, uuids, users, partitions: Vec::new() }
    }
}

prop_compose! {
    fn a_request()(
        make in any::<bool>(),
        overwrite in any::<bool>(),
        has_mark in any::<bool>(),
    ) -> Request {
        let marks = if has_mark { vec![MARK.to_owned()] } else { Vec::new() };
        Request { cluster: OWN.into(), marks, make, overwrite, ..Request::default() }
    }
}

prop_compose! {
    fn a_map()(osds in vec((uuid(), any::<bool>()), 0..4)) -> Vec<Known> {
        let known = |(number, (uuid, is_new))| Known { number, uuid, is_new, is_up: false, is_in: true };
        (0..).zip(osds).map(known).collect()
    }
}

proptest! {
    #[test]
    fn data_are_overwritten_only_where_the_cluster_file_names_the_disk(
        request in a_request(),
        label in proptest::option::of(a_label()),
        content in a_content(),
        map in a_map(),
    ) {
        let facts = Facts { label, content: Some(content.clone()), map: Some(map.clone()) };
        let Decision::Make(making) = decide(&request, &facts) else { return Ok(()) };
        prop_assert!(request.make && !content.read_only && content.users.is_empty());
        let is_blank = content.begins_blank && content.signatures.is_empty();
        if is_blank && facts.label.is_none() {
            return Ok(());
        }
        prop_assert!(making.erase);
        // The OSDs that this cluster created on the disk.
        let here = |osd: &&Known| content.uuids.contains(&osd.uuid)
            || osd.uuid.starts_with(MARK) && !request.marks.is_empty();
        let used = map.iter().filter(here).any(|osd| !osd.is_new);
        prop_assert!(!used, "an OSD that holds data");
        let half_made = map.iter().any(|osd| osd.is_new && content.uuids.contains(&osd.uuid));
        let foreign = facts.label.as_ref().is_some_and(|label| {
            label.cluster.as_deref().is_some_and(|cluster| cluster != OWN)
        });
        prop_assert!(request.overwrite || !foreign, "an OSD of another cluster");
        prop_assert!(request.overwrite || half_made || facts.label.is_none(), "a labelled disk");
    }

    #[test]
    fn a_decision_needs_no_more_than_two_looks(
        request in a_request(),
        label in proptest::option::of(a_label()),
        content in a_content(),
        map in a_map(),
    ) {
        let mut facts = Facts { label, ..Facts::default() };
        for _ in 0..2 {
            match decide(&request, &facts) {
                Decision::ReadContent => facts.content = Some(content.clone()),
                Decision::ReadMap => facts.map = Some(map.clone()),
                _ => return Ok(()),
            }
        }
        let decision = decide(&request, &facts);
        prop_assert!(!matches!(decision, Decision::ReadContent | Decision::ReadMap));
    }
}
