use serde::Deserialize;
use trilith_protocol::keeper::UNKNOWN_BOOT;

use super::*;
use crate::vms::Vm;
use crate::vms::decision::tests::id;

mod stored; // paths, bytes and fields

/// The path and the content of an entry of each kind.
fn sample_entries() -> String {
    trilith_golden::section("records/kinds/all", "entries.txt")
}

fn entry(text: &str) -> Entry {
    Entry { data: text.as_bytes().into(), version: 3, created: 16, changed: 20 }
}

fn samples() -> Snapshot {
    let mut snapshot = Snapshot::default();
    for line in sample_entries().lines() {
        let (path, text) = line.split_once(' ').unwrap_or((line, ""));
        snapshot.apply(path, Some(entry(text))).unwrap();
    }
    snapshot
}

#[test]
fn folders_and_unknown_entries_only_count_as_transactions() {
    let mut snapshot = Snapshot::default();
    for path in ["", "/records", "/later/one", "/nodes/1/later", "/counters/later"] {
        let path = format!("{TREE}{path}");
        assert_eq!(Location::of(&path), None, "{path}");
        snapshot.apply(&path, Some(entry(""))).unwrap();
    }
    assert_eq!(snapshot.transaction, 20);
}

#[test]
fn change_of_one_entry_shares_all_other_records() {
    let before = samples();
    let vm = before.all_vms()[0];
    let other = Vm {
        id: "00000000-0000-4000-8000-000000000001".to_owned().try_into().unwrap(),
        ..vm.clone()
    };
    let after = before.after(&before.put(&other)).unwrap();
    assert_eq!((before.vms.len(), after.vms.len()), (1, 2));
    assert!(std::ptr::eq(vm, after.all_vms()[1]));
    assert!(after.tasks.is_same(&before.tasks));
}

#[test]
fn deleted_vm_moves_to_the_trash_and_then_goes() {
    let before = samples();
    let mut vm = before.all_vms()[0].clone();
    vm.place.start = None;
    let trashed = before.after(&before.put(&vm)).unwrap();
    let found = &trashed.trash[&vm.id];
    assert_eq!((trashed.vms.len(), found.version, found.created), (0, 4, 16));
    let gone = trashed.after(&trashed.delete(&Key::of(&vm))).unwrap();
    assert!(gone.vm(&vm.id).is_none() && gone.transaction > trashed.transaction);
}

#[test]
fn transaction_with_another_version_is_refused() {
    let (snapshot, key) = (samples(), Key::places());
    for refused in [key.put(&1, None), key.put(&1, Some(2)), key.check(2), key.delete(2)] {
        assert!(snapshot.after(&refused).is_none(), "{refused:?}");
    }
    assert!(snapshot.after(&key.check(3).and(key.put(&1, Some(ANY)))).is_some());
    assert!(snapshot.after(&key.delete(3).and(key.put(&1, None))).is_some());
}

#[test]
fn unreadable_entry_counts_by_its_name_and_is_not_overwritten() {
    let (mut snapshot, key) = (samples(), Key::fence(id(1)));
    let fence = snapshot.fences[&id(2)].value.clone();
    assert!(snapshot.alive.contains(&id(1)));
    for path in [key.path(), format!("{TREE}/revoked/alice"), Key::lock().path()] {
        assert_eq!(snapshot.apply(&path, Some(entry("[]"))).unwrap_err().path, path);
    }
    assert!(snapshot.alive.is_empty() && snapshot.revoked.is_empty() && snapshot.has_controller);
    assert_eq!(
        (snapshot.names_of(Kind::Revoked), snapshot.version(&key)),
        (vec!["alice"], Some(3))
    );
    assert_eq!(
        Vec::from_iter(snapshot.unreadable()),
        [key.path(), format!("{TREE}/revoked/alice")]
    );
    assert_eq!(
        snapshot.fenced(),
        [(id(1), UNKNOWN_BOOT.into()), (id(2), fence.boot.clone())].into()
    );
    assert!(snapshot.after(&snapshot.put_at(&key, &fence)).is_none());
    let after = snapshot.after(&snapshot.delete(&key)).unwrap();
    assert!(after.alive.contains(&id(1)) && after.readable(&key).is_ok());
}

#[test]
fn unreadable_entry_of_networks_is_not_overwritten() {
    let (mut snapshot, networks) = (samples(), samples().networks);
    snapshot.set_unreadable(&Location { kind: Kind::Tenant, name: "other".into() });
    assert!(snapshot.after(&snapshot.put_networks(&networks)).is_none());
}

#[test]
fn unreadable_port_keeps_its_address() {
    let mut snapshot = samples();
    let mut port = snapshot.networks.ports.values().next().unwrap().clone();
    snapshot.set_unreadable(&Location { kind: Kind::Port, name: port.mac.to_string() });
    port.mac.0[5] += 1;
    let mut networks = (*snapshot.networks).clone();
    networks.ports.insert(port.mac, port);
    assert!(snapshot.after(&snapshot.put_networks(&networks)).is_none());
}

#[test]
fn parts_of_a_newer_report_can_be_read() {
    #[derive(Deserialize)]
    struct Part {
        boot: String,
    }
    let boot =
        |it: &Snapshot| Some(it.part_of_report(id(1), |all| Part { boot: all.boot.clone() })?.boot);
    let mut snapshot = samples();
    assert_eq!(boot(&snapshot).unwrap(), "b");
    let newer = entry(r#"{"boot":"later","vms":7}"#);
    snapshot.apply(&Key::report(id(1)).path(), Some(newer)).unwrap_err();
    assert!(snapshot.nodes.is_empty() && snapshot.alive.is_empty());
    assert_eq!(boot(&snapshot).unwrap(), "later");
}
