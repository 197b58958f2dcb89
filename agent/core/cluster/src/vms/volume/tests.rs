use serde_json::json;
use trilith_types::vms::Power;
use trilith_types::vms::features::Features;

use super::*;
use crate::records::format;
use crate::vms::decision::tests::{id, vm};
use crate::vms::decision::{self, NodeView};
use crate::vms::{Place, Start, Volumes};

fn volume(number: u8) -> Volume {
    let id = format!("00000000-0000-4000-8000-0000000000{number:02}");
    let record = json!({
        "format": 1, "id": id, "name": format!("v{number}"), "size": 512, "pool": "machines",
        "complete": true, "created": 7, "creator": "admin",
    });
    serde_json::from_value(record).unwrap()
}

fn running() -> Vm {
    let start = Some(Start { boot: "boot1".into(), number: 3 });
    Vm { place: Place { node: id(1), start, starts: 3 }, ..vm(Power::On) }
}

/// The record after the next step of the controller, when the node reports this about the VM.
fn after(vm: &Vm, seen: &serde_json::Value) -> Vm {
    let report =
        json!({"name": "n1", "boot": "boot1", "hosting": null, "vms": {vm.id.as_str(): seen}});
    let node = NodeView {
        report: Some(serde_json::from_value(report).unwrap()),
        alive: true,
        ..NodeView::default()
    };
    let (vms, nodes) = ([(vm.id.clone(), vm.clone())].into(), [(id(1), node)].into());
    match decision::next(&View { vms, nodes, ..View::default() }).pop() {
        Some(decision::Step::Write(next)) => *next,
        _ => vm.clone(),
    }
}

#[test]
fn a_detached_volume_stays_in_use_until_qemu_has_closed_it() {
    let own = volume(1).id;
    let vm = detached(&attached(&running(), &volume(1)).unwrap(), &own);
    let all = [(vm.id.clone(), vm.clone())].into();
    let orders = decision::orders(&all, id(1), "boot1", Features::default());
    assert_eq!((orders.vms[&vm.id].attached.len(), format::least(&vm)), (0, 3));
    for (start, changes, open, stays) in [
        // The node has not attached it yet, and may still have the order to do so.
        (3, 0, json!([]), true),
        (3, 2, json!([own]), true),
        (2, 2, json!([]), true),
        (3, 2, json!([]), false),
    ] {
        let live = json!({"done": {"control": {"changes": changes}}, "volumes": open});
        let seen = json!({"start": start, "state": "running", "live": live});
        assert_eq!(after(&vm, &seen).has(&own), stays, "{seen}");
    }
    assert!(!after(&vm, &json!({"start": 3, "state": "ended", "why": "crashed"})).has(&own));
}

#[test]
fn a_deleted_vm_releases_its_volumes_once_it_is_off() {
    let (own, seen) = (volume(1).id, json!({"start": 3, "state": "running"}));
    for (vm, stays) in [(running(), true), (vm(Power::Off), false)] {
        let vm = attached(&vm, &volume(1)).unwrap();
        let deleted = Vm { volumes: Volumes::Deleted, kept_until: Some(u64::MAX), ..vm };
        let seen = if stays {
            seen.clone()
        } else {
            json!({"start": 0, "state": "ended", "why": "stopped"})
        };
        assert_eq!(after(&deleted, &seen).has(&own), stays);
    }
}

#[test]
fn volumes_keep_their_slots_and_a_vm_has_at_most_16() {
    let full = (0..16).fold(vm(Power::Off), |vm, number| attached(&vm, &volume(number)).unwrap());
    assert_eq!(attached(&full, &volume(16)), None);
    let next = attached(&detached(&full, &volume(4).id), &volume(16)).unwrap();
    let next = attached(&next, &Volume { size: 1024, ..volume(5) }).unwrap();
    let found: Vec<_> =
        next.attached.iter().map(|it| (it.slot, it.name.as_str(), it.size)).collect();
    assert_eq!(found[4..6], [(4, "v16", 512), (5, "v5", 1024)]);
    assert_eq!(next.control.changes, 0, "it is off");
}

#[test]
fn a_volume_is_marked_before_it_is_removed() {
    let kept = |kept_until| Volume { kept_until, ..volume(1) };
    assert_eq!([kept(None).next(100), kept(Some(101)).next(100)], [None, None]);
    assert_eq!(kept(Some(100)).next(100), Some(Step::Write(Box::new(kept(Some(PURGED))))));
    assert_eq!(kept(Some(PURGED)).next(100), Some(Step::Remove(volume(1).removal())));
    assert_eq!(Volume { format: 2, ..kept(Some(PURGED)) }.next(100), None, "a newer release's");
}
