use serde_json::from_value;
use trilith_types::vms::Spec;

use super::changes::{changed, gateway, upgraded};
use super::*;
use crate::backups::changes::restore::placed;
use crate::records::format::TWELFTH;
use crate::vms::api::ChangeVm;
use crate::vms::changes::gateways::bypass;
use crate::vms::changes::tests::World;
use crate::vms::changes::{Draft, create, edit};
use crate::vms::{Start, Volumes};

/// The share `sNUMBER`, whose request has these other values.
fn draft(world: &World, number: u8, other: &Value) -> Result<Draft, Refusal> {
    let mut request = json!({
        "name": format!("s{number}"), "kind": "iscsi", "size": 1 << 30,
        "clients": ["iqn.1998-01.com.vmware:ESX1"], "address": format!("10.0.0.5{number}/24"),
    });
    request.as_object_mut().unwrap().extend(other.as_object().unwrap().clone());
    let id = VmId::try_from(format!("00000000-0000-4000-8000-{number:012}")).unwrap();
    let request = from_value(request).unwrap();
    let request = gateway(&world.records, &request, (&id, &secret(&[0; 32])), None);
    create::draft(world.cluster(), &request, None, &[id], ("alice", 7))
}

/// A cluster with the shares `s1` and `s2`, which no node reports yet.
fn started() -> World {
    let mut world = World::new(TWELFTH);
    for number in [1, 2] {
        let mut vms = draft(&world, number, &json!({})).unwrap().vms;
        vms[0].volumes = Volumes::Ready;
        vms[0].place.start = Some(Start { boot: "b".into(), number: 0 });
        world.commit(&world.cluster().replace(&mut vms).unwrap());
    }
    world
}

#[test]
fn wrong_requests_are_refused() {
    let world = started();
    for (other, reason) in [
        (json!({"clients": []}), "at least one client"),
        (json!({"clients": ["10.0.0.7"]}), "no name of an initiator"),
        (json!({"clients": ["iqn.a/../b"]}), "no name of an initiator"),
        (json!({"kind": "nfs", "clients": ["*"]}), "no address"),
        (json!({"kind": "nfs", "clients": ["10.0.0.7/24"]}), "no address"),
        (json!({"kind": "nfs", "clients": ["0.0.0.0/0"]}), "no address"),
        (json!({"address": "10.0.0.0/24"}), "address of a host"),
        (json!({"address": "10.0.0.2/24"}), "a node has"),
        (json!({"address": "10.0.0.51/24"}), "the share s1 has"),
        (json!({"router": "10.0.1.1"}), "the router"),
        (json!({"size": 512}), "at least 512 MiB"),
    ] {
        let refusal = draft(&world, 3, &other).unwrap_err().to_string();
        assert!(refusal.contains(reason), "{other}: {refusal}");
    }
    let old = World::new(TWELFTH - 1);
    assert!(old.accept(draft(&old, 1, &json!({})).unwrap()).is_err());
}

#[test]
fn only_the_seed_of_the_same_vm_has_the_secret() {
    let (world, own) = (started(), secret(&[0; 32]));
    let (vm, share) = find(&world.records, "s1").unwrap();
    assert!(!json!(vm).to_string().contains(own.reveal()));
    let text = configuration(&vm.id, share, &own);
    assert!(text.contains("iqn.2003-01.org.linux-iscsi.trilith:s1.00000000"), "{text}");
    assert_eq!(stored_secret(&vm.id, &text), Some(own));
    assert_eq!(stored_secret(&find(&world.records, "s2").unwrap().0.id, &text), None);
}

#[test]
fn share_changes_only_by_its_own_requests_and_is_no_hardware() {
    let world = started();
    let change = from_value(json!({"clients": ["iqn.other"]})).unwrap();
    let next = changed(world.cluster(), "s1", &change).unwrap().vms.remove(0);
    assert_eq!(next.control.changes, 0);
    let (vm, _) = find(&world.records, "s1").unwrap();
    let set = |spec| {
        edit::changed(world.cluster(), vm, &ChangeVm { spec: Some(spec), ..ChangeVm::default() })
    };
    assert!(set(next.spec).is_err());
    assert!(set(Spec { share: None, ..vm.spec.clone() }).is_err());
}

#[test]
fn gateway_serves_only_if_it_says_so_on_a_node_that_answers() {
    let world = started();
    let (vm, share) = find(&world.records, "s1").unwrap();
    let mut view = VmView::new(vm, Revision::default(), world.cluster().nodes());
    view.state = ViewState::Running;
    assert!(ShareView::new(&view, &[]).unwrap().difference().is_some());
    for (unknown, state) in [(false, SERVING), (true, "unknown")] {
        view.unknown = unknown;
        assert_eq!(ShareView::new(&view, &[share.address.addr()]).unwrap().state, state);
    }
}

#[test]
fn gateway_that_does_not_return_stops_its_release_but_not_the_next() {
    let mut world = started();
    world.commit(&world.accept(upgraded(world.cluster(), "2").unwrap()).unwrap());
    assert!(upgraded(world.cluster(), "2").is_none());
    assert!(upgraded(world.cluster(), "3").is_some());
}

#[test]
fn only_a_copy_is_restored_beside_a_share_with_its_address() {
    let mut world = started();
    let origin = find(&world.records, "s1").unwrap().0.spec.clone();
    let mut vm = draft(&world, 3, &json!({})).unwrap().vms.remove(0);
    vm.spec.clone_from(&origin);
    assert!(placed(world.cluster(), &vm).unwrap_err().to_string().contains("the share s1 has"));
    vm.spec.drop_identity_of(&origin);
    assert!(bypass(&origin, &vm.spec).is_none() && bypass(&vm.spec, &origin).is_some());
    let mut view = VmView::new(&vm, Revision::default(), world.cluster().nodes());
    view.state = ViewState::Running;
    assert!(ShareView::new(&view, &[]).unwrap().difference().is_none());
    world.commit(&world.accept(placed(world.cluster(), &vm).unwrap()).unwrap());
    let set = |name: &str, address: &str| {
        changed(world.cluster(), name, &from_value(json!({"address": address})).unwrap())
    };
    assert!(set("s1", "10.0.0.51/16").is_ok() && set("s3", "10.0.0.51/24").is_err());
    assert!(!set("s3", "10.0.0.53/24").unwrap().vms[0].spec.share.as_ref().unwrap().copy);
}
