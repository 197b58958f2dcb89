use std::assert_matches;

use serde_json::{Value, json};
use trilith_types::vms::Spec;

use super::control::{Signal, signalled};
use super::*;
use crate::networks::sample::Sample;
use crate::records::Kind;
use crate::vms::decision::tests::id;
use crate::vms::templates::Template;
use crate::vms::{NodeVms, Start};

mod requests;
mod settings;

const TASK: &str = "5f0c1d52-7a53-4f0e-8d1b-2a9c3e4b5d60";

/// The coordinator `hv1` and the hypervisor `hv2`, with records that transactions change.
pub(crate) struct World {
    pub(crate) records: Snapshot,
    pub(crate) settings: Settings,
    names: BTreeMap<NodeId, NodeName>,
}

impl World {
    /// Both nodes are online, and know this format.
    pub(crate) fn new(format: u16) -> Self {
        let nodes = json!({
            "1": {"name": "hv1", "coordinator": true, "addresses": ["10.0.0.1"]},
            "2": {"name": "hv2", "coordinator": false, "addresses": ["10.0.0.2"]},
        });
        let settings = json!({"cluster": "attic", "node": 1, "nodes": nodes, "zookeeper": []});
        let settings: Settings = serde_json::from_value(settings).unwrap();
        let names = settings.nodes.iter().map(|(id, node)| (*id, node.name.clone())).collect();
        let mut world = Self { records: Snapshot::default(), settings, names };
        for (id, name) in world.names.clone() {
            let hosting = json!({"cpus": 4, "room": 8_u64 << 30, "qemu": 1});
            let report =
                json!({"format": format, "name": name, "boot": "b", "hosting": hosting, "vms": {}});
            let report: NodeVms = serde_json::from_value(report).unwrap();
            world.commit(&Key::report(id).put(&report, None).and(Transaction::mark_alive(id)));
        }
        world
    }

    pub(crate) fn cluster(&self) -> Cluster<'_> {
        Cluster { records: &self.records, settings: &self.settings, names: &self.names }
    }

    pub(crate) fn commit(&mut self, transaction: &Transaction) {
        self.records = self.records.after(transaction).unwrap();
    }

    /// The transaction for a request of `alice`.
    pub(crate) fn accept(&self, draft: impl Into<Draft>) -> Result<Transaction, Refusal> {
        let id: TaskId = TASK.to_owned().try_into().unwrap();
        let request =
            Request { id: &id, action: "create", goal: Goal::Running, creator: "alice", now: 7 };
        Ok(self.cluster().accept(request, draft.into())?.transaction)
    }
}

/// The new VM `web01` on `hv2`.
pub(crate) fn vm() -> Vm {
    let vm = "00000000-0000-4000-8000-000000000099".to_owned().try_into().unwrap();
    Vm::new(vm, "web01".to_owned().try_into().unwrap(), Spec::new(1, 1 << 30), id(2))
}

fn with_nics(nics: Value) -> Vm {
    let mut vm = vm();
    vm.spec.nics = serde_json::from_value(nics).unwrap();
    vm
}

#[test]
fn vm_and_its_task_are_written_together_and_only_once() {
    let mut world = World::new(1);
    let transaction = world.accept(vm()).unwrap();
    world.commit(&transaction);
    assert_eq!(world.records.all_vms(), [&vm()]);
    assert!(world.records.after(&transaction).is_none());
    let task: TaskId = TASK.to_owned().try_into().unwrap();
    let earlier = |action, creator| world.cluster().earlier(&task, action, creator);
    assert_eq!(earlier("create", "alice").unwrap().unwrap().items[0].vm, vm().id);
    assert!(earlier("stop", "alice").is_err() && earlier("create", "bob").is_err());
}

#[test]
fn record_gets_a_newer_format_only_when_all_nodes_know_it() {
    let mut new = vm();
    new.spec.tpm = true;
    let reason = "this needs a newer release on hv1, hv2: complete the upgrade first";
    assert_eq!(World::new(2).accept(new.clone()), Err(Refusal::conflict(reason)));
    let mut world = World::new(3);
    world.commit(&world.accept(new).unwrap());
    assert_eq!(world.records.all_vms()[0].format, 3);
    let newer = Vm { format: format::NEWEST + 1, ..vm() };
    assert_matches!(world.accept(newer), Err(Refusal::Unavailable(_)));
}

#[test]
fn only_the_record_of_a_new_vm_has_a_size_limit() {
    let (mut world, large) = (World::new(1), Vm { creator: "x".repeat(200_000), ..vm() });
    let refusal = world.cluster().replace(&mut [large.clone()]).unwrap_err();
    assert!(refusal.to_string().contains("more than 128 KiB"), "{refusal}");
    world.commit(&Transaction::create(&vm()));
    let transaction = world.cluster().replace(&mut [large]).unwrap();
    assert!(transaction.check_size().is_ok());
    assert!(std::iter::repeat_n(transaction, 5).collect::<Transaction>().check_size().is_err());
}

#[test]
fn locked_vm_cannot_change() {
    let (mut world, mut locked) = (World::new(format::NEWEST), vm());
    locked.replicated =
        serde_json::from_value(json!({"peer": "cellar", "permitted": 1, "is_locked": true}))
            .unwrap();
    world.commit(&Transaction::create(&locked));
    let refusal = world.accept(Vm { created: 9, ..locked }).unwrap_err();
    assert!(refusal.to_string().contains("the cluster cellar takes it over"), "{refusal}");
}

#[test]
fn card_gets_a_port_and_a_new_group_conflicts_with_changes_of_networks() {
    let mut world = World::new(format::NEWEST);
    world.commit(&world.records.put_networks(&Sample::full().records));
    world.commit(&world.accept(with_nics(json!([{"network": "front"}]))).unwrap());
    assert!(world.records.networks.ports.values().any(|port| port.vm == vm().id));
    let joins = world.accept(with_nics(json!([{"network": "front", "groups": ["web"]}]))).unwrap();
    let kinds: Vec<Kind> = joins.operations().iter().map(|it| it.at.kind).collect();
    assert_eq!(kinds, [Kind::Vm, Kind::Counter, Kind::Task]);
}

#[test]
fn template_is_checked_saved_and_deleted() {
    let template = |spec: Value| -> Template {
        let options = json!({"spec": spec});
        let all = json!({"format": 1, "name": "small", "options": options, "created": 7, "creator": "alice"});
        serde_json::from_value(all).unwrap()
    };
    let mut world = World::new(8);
    let save = |spec| templates::save(world.cluster(), &template(spec));
    assert_matches!(save(json!({"memory": 1 << 30, "iso": "gone"})), Err(Refusal::Faults(_)));
    assert_matches!(save(json!({"memory": 1 << 30, "freeze": false})), Err(Refusal::Conflict(_)));
    let saved = save(json!({"memory": 1 << 30})).unwrap();
    world.commit(&saved);
    world.commit(&templates::delete(&world.records, "small").unwrap());
    let refusal = templates::delete(&world.records, "small").unwrap_err();
    assert_eq!(refusal.to_string(), r#"there is no template "small""#);
}

#[test]
fn only_a_running_vm_takes_signals() {
    let mut vm = vm();
    assert!(signalled(&vm, Signal::Reset).is_err());
    vm.place.start = Some(Start { boot: "b".into(), number: 1 });
    let suspended = signalled(&vm, Signal::Suspend).unwrap();
    assert!(suspended.control.suspended);
    assert_eq!(signalled(&suspended, Signal::Resume).unwrap(), vm);
    assert_eq!(signalled(&vm, Signal::Reset).unwrap().control.resets, 1);
}

#[test]
fn a_new_vm_is_confined_only_when_all_nodes_know_that_format() {
    for (known, confined) in [(format::THIRTEENTH, false), (format::FOURTEENTH, true)] {
        let mut new = [Vm { confined: true, ..vm() }];
        assert_eq!(World::new(known).cluster().replace(&mut new).unwrap().len(), 1);
        assert_eq!((new[0].confined, new[0].format == format::FOURTEENTH), (confined, confined));
    }
}
