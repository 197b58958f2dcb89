//! The stored form of the records: `plans/records` has a sample of each kind in which all fields are set.

use std::collections::BTreeSet;
use std::fmt::Debug;

use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema as _;

use super::{entry, id, sample_entries, samples};
use crate::records::{
    Action, Key, Kind, Location, Record, Snapshot, Table, Transaction, Versioned, folders, format,
};
use crate::vms::Vm;

/// Writes the only record of a kind again. Also returns it as debug output, which has all of its fields.
fn rewrite(it: &Snapshot, at: &Location) -> (Transaction, String) {
    fn put<T: Serialize + Debug>(key: &Key<T>, value: &T) -> (Transaction, String) {
        (key.put(value, None), format!("{value:#?}"))
    }
    fn only<K, T>(table: &Table<K, Versioned<T>>) -> &T {
        &table.values().next().unwrap().value
    }
    fn record<K, T: Record + Debug>(table: &Table<K, Versioned<T>>) -> (Transaction, String) {
        put(&Key::of(only(table)), only(table))
    }
    let (name, node) = (at.name.as_str(), || id(at.name.parse().unwrap()));
    match at.kind {
        Kind::Vm => record(&it.vms),
        Kind::Name => put(&Key::vm_name(&at.name.clone().try_into().unwrap()), only(&it.names)),
        Kind::Freezes => put(&Key::freezes(name), only(&it.freezes)),
        Kind::Image => record(&it.images),
        Kind::Volume => record(&it.volumes),
        Kind::Template => record(&it.templates),
        Kind::Task => record(&it.tasks),
        Kind::Job => record(&it.jobs),
        Kind::Inventory => put(&Key::inventory(name), only(&it.inventories)),
        Kind::Installation => put(&Key::installation(), &it.installation.as_ref().unwrap().value),
        Kind::Peer => record(&it.peers),
        Kind::Replica => record(&it.replicas),
        Kind::Token => record(&it.tokens),
        Kind::User => record(&it.users),
        Kind::SignIn => record(&it.sign_ins),
        Kind::Revoked => record(&it.revoked),
        Kind::Rights => put(&Key::rights(), &()),
        Kind::Report => put(&Key::report(node()), &it.nodes[&node()]),
        Kind::Alive => (Transaction::mark_alive(node()), String::new()),
        Kind::Fence => put(&Key::fence(node()), only(&it.fences)),
        Kind::Rollbacks => put(&Key::rollbacks(), &it.rollbacks),
        Kind::Places => put(&Key::places(), &it.places.as_ref().unwrap().value),
        Kind::Drained => put(&Key::drained(), &it.drained.as_ref().unwrap().value),
        Kind::Cpus => put(&Key::cpus(), &it.cpus),
        Kind::Absences => put(&Key::absences(), &it.absences.as_ref().unwrap().value),
        Kind::Space => put(&Key::space(), &it.space),
        Kind::Bmcs => put(&Key::bmcs(), &it.bmcs),
        Kind::Dns => put(&Key::dns(), &it.dns),
        Kind::Certificate => put(&Key::certificate(), &it.certificate),
        Kind::Hold => put(&Key::hold(), &it.hold.as_ref().unwrap().value),
        Kind::Shutdown => put(&Key::shutdown(), &it.shutdown.as_ref().unwrap().value),
        Kind::Ups => put(&Key::ups(node()), only(&it.ups)),
        Kind::Repaired => put(&Key::repaired(), &it.repaired),
        Kind::Handover => put(&Key::handover(), &it.handover.as_ref().unwrap().value),
        Kind::Lock => put(&Key::lock(), &it.lock.as_ref().unwrap().value),
        Kind::Share => put(&Key::share(node()), only(&it.shares)),
        Kind::Summary => put(&Key::summary(), &it.summary.as_ref().unwrap().value),
        _ => (Snapshot::default().put_networks(&it.networks), format!("{:#?}", it.networks)),
    }
}

/// Checks that an entry of a snapshot is written to the same path with the same bytes.
fn assert_rewritten(snapshot: &Snapshot, path: &str, text: &str) {
    let (written, _) = rewrite(snapshot, &Location::of(path).unwrap());
    let found = written.operations().iter().find(|it| it.at.path() == path);
    let Some(Action::Create { data, .. }) = found.map(|it| &it.action) else { panic!("{path}") };
    assert_eq!(String::from_utf8_lossy(data), text, "{path}");
}

/// The fields in debug output, each as `Type.field`.
fn fields(debug: &str) -> BTreeSet<String> {
    let (mut types, mut fields) = (Vec::new(), BTreeSet::new());
    let is_field = |it: &&str| it.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
    for line in debug.lines().map(str::trim) {
        if line.starts_with(['}', ')', ']']) {
            types.pop();
        }
        let field = line.split_once(": ").map(|(name, _)| name).filter(is_field);
        fields.extend(types.last().zip(field).map(|(owner, field)| format!("{owner}.{field}")));
        if let Some(rest) = line.strip_suffix(['{', '(', '[']) {
            types.push(rest.split_whitespace().next_back().unwrap_or_default());
        }
    }
    fields
}

fn lines(all: impl IntoIterator<Item = String>) -> String {
    all.into_iter().flat_map(|line| [line, "\n".to_owned()]).collect()
}

#[test]
fn each_kind_is_written_back_to_the_same_path_and_bytes() {
    let (snapshot, mut kinds) = (samples(), BTreeSet::from([Kind::Import, Kind::Pvc]));
    for line in sample_entries().lines() {
        let (path, text) = line.split_once(' ').unwrap_or((line, ""));
        assert_rewritten(&snapshot, path, text);
        kinds.insert(Location::of(path).unwrap().kind);
    }
    // `trilith-pvc` has the samples of its two kinds.
    assert_eq!(kinds, Kind::all().collect::<BTreeSet<_>>());
    assert_eq!(folders().len(), 27);
}

#[test]
fn records_of_released_versions_are_written_back_unchanged() {
    let vm = "/trilith/vms/records/c7453ec8-ba63-47fc-b2bd-7cc688c96c41";
    for (path, text) in [
        (vm, include_str!("../../../../../../tests/released/f0fb22f/vm.json")),
        (vm, include_str!("../../../../../../tests/released/b9c1961/vm.json")),
        (
            "/trilith/vms/nodes/4",
            include_str!("../../../../../../tests/released/b9c1961/node.json"),
        ),
    ] {
        let mut snapshot = Snapshot::default();
        snapshot.apply(path, Some(entry(text.trim()))).unwrap();
        assert_rewritten(&snapshot, path, text.trim());
    }
}

/// Older releases drop a new field when they write a record. Check that this does no harm before the list is written again.
#[test]
fn fields_of_all_kinds_are_the_listed_ones() {
    let snapshot = samples();
    let of = |line: &str| {
        let at = Location::of(line.split(' ').next().unwrap()).unwrap();
        let owner =
            if at.kind < Kind::Tenant { format!("{:?}", at.kind) } else { "Networks".into() };
        fields(&rewrite(&snapshot, &at).1).into_iter().map(move |it| format!("{owner}: {it}"))
    };
    trilith_golden::check_cases("records/kinds", 1, "fields.txt", |case| {
        let all: BTreeSet<String> = case.section("entries.txt").lines().flat_map(of).collect();
        assert!(all.contains("Report: Hosting.room") && all.contains("Networks: Subnet.gateway"));
        lines(all)
    });
}

/// `TRILITH_BLESS=1` writes the list of a format only once. A new field or value needs a new format, with a new case.
#[test]
fn fields_and_values_of_a_format_of_vms_never_change() {
    let mut schemas = Vec::new();
    Vm::schemas(&mut schemas);
    let values = schemas
        .iter()
        .filter_map(|(name, schema)| Some(format!("{name} = {}", json!(schema).get("enum")?)));
    let (values, has_newest) = (values.collect::<BTreeSet<_>>(), std::cell::Cell::new(false));
    trilith_golden::check_cases("records/formats", 1, "fields.txt", |case| {
        let vm: Vm = serde_json::from_str(case.section("vm.json")).unwrap();
        assert_eq!(format::least(&vm), vm.format);
        assert_eq!(serde_json::to_string(&vm).unwrap(), case.section("vm.json").trim());
        // The types show only the fields of the newest format.
        if vm.format < format::NEWEST {
            return case.section("fields.txt").to_owned();
        }
        has_newest.set(true);
        let now = lines(fields(&format!("{vm:#?}")).into_iter().chain(values.clone()));
        let frozen = case.optional("fields.txt");
        assert!(frozen.is_none_or(|it| it == now), "format {} has changed:\n{now}", vm.format);
        now
    });
    assert!(has_newest.get(), "plans/records/formats has no sample of the newest format");
}

#[test]
fn each_field_of_a_vm_needs_the_format_that_has_added_it() {
    let full = json!(samples().all_vms()[0]);
    let base = include_str!("../../../../../../tests/released/f0fb22f/vm.json");
    let least = |pointer: &str, value: &Value| {
        let mut vm: Value = serde_json::from_str(base).unwrap();
        let (owner, field) = pointer.rsplit_once('/').unwrap();
        vm.pointer_mut(owner).unwrap()[field] = value.clone();
        format::least(&serde_json::from_value(vm).unwrap())
    };
    for (expected, pointers) in [
        (1, "/snapshot /scheduled /problem /history /spec/labels /spec/cpus"),
        (2, "/control /origin /kept_until /moving /spec/placement /spec/disks /spec/secure_boot"),
        (2, "/spec/iso /spec/boot /spec/snapshots /spec/notes"),
        (3, "/attached /spec/tpm /spec/devices /spec/limits"),
        (4, "/spec/ha"),
        (5, "/spec/startup"),
        (6, "/keys"),
        (8, "/replicated /spec/nics"),
        (9, "/targets /spec/shutdown_timeout /spec/throttle /spec/freeze"),
        (10, "/spec/upgrade_restart"),
    ] {
        for pointer in pointers.split(' ') {
            assert_eq!(least(pointer, full.pointer(pointer).unwrap()), expected, "{pointer}");
        }
    }
    assert_eq!(least("/spec/limits", &json!({"iops": 70})), 2);
    assert_eq!(least("/spec/startup", &json!({"after": ["db"]})), 4);
    assert_eq!(least("/spec/nics", &json!([{"network": "front"}])), 6);
    assert_eq!(least("/spec/nics", &json!([{"network": "front", "sriov": "macvtap"}])), 7);
    for (field, value) in
        [("mac", json!("00:50:56:00:00:01")), ("unfiltered", json!({})), ("rate", json!(1))]
    {
        assert_eq!(least("/spec/nics", &json!([{"network": "front", field: value}])), 12);
    }
}
