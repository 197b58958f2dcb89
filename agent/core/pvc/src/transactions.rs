//! The changes of imports and objects.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::{from_value, json};
use trilith_cluster::records::{Key, Record, Snapshot, Table, Transaction, Versioned, format};
use trilith_cluster::vms::NodeVms;
use trilith_cluster::vms::changes::Cluster;
use trilith_node::render::api::settings::Settings;
use trilith_types::names::{NodeId, NodeName};
use trilith_types::vms::Power;

use crate::imports::changes::{advance, begin, filled, finish};
use crate::imports::{Import, Progress, Round};
use crate::objects::{Object, Replace};

/// A cluster of one node.
struct World {
    records: Snapshot,
    settings: Settings,
    names: BTreeMap<NodeId, NodeName>,
}

impl World {
    fn new() -> Self {
        let nodes = json!({"1": {"name": "hv1", "coordinator": true, "addresses": ["10.0.0.1"]}});
        let settings = json!({"cluster": "attic", "node": 1, "nodes": nodes, "zookeeper": []});
        let settings: Settings = from_value(settings).unwrap();
        let names = settings.nodes.iter().map(|(id, node)| (*id, node.name.clone())).collect();
        let hosting = json!({"cpus": 4, "room": 8_u64 << 30, "qemu": 1});
        let report = json!({"format": format::NEWEST, "name": "hv1", "boot": "b", "hosting": hosting, "vms": {}});
        let mut records = Snapshot::default();
        records.set(&Key::report(settings.node), &from_value::<NodeVms>(report).unwrap(), 0, 1);
        records.set(&Key::alive(settings.node), &(), 0, 1);
        Self { records, settings, names }
    }

    fn cluster(&self) -> Cluster<'_> {
        Cluster { records: &self.records, settings: &self.settings, names: &self.names }
    }

    fn commit(&mut self, transaction: &Transaction) {
        self.records = self.records.after(transaction).unwrap();
    }

    fn table<T: Record + DeserializeOwned>(&self) -> Table<String, Versioned<T>> {
        let mut table = Table::default();
        assert_eq!(self.records.clone().follow(&Snapshot::default(), &mut table), []);
        table
    }
}

#[test]
fn import_keeps_its_name_and_uuid_until_it_is_a_vm() {
    let spec = json!({"memory": 1 << 30, "disks": [{"size": 0}]});
    let round = json!({"id": "c7453ec8-ba63-47fc-b2bd-7cc688c96c41", "spec": spec, "sources": ["vms/a"], "snapshot": "one"});
    let (mut world, round) = (World::new(), from_value::<Round>(round).unwrap());
    let start = |world: &World, name: &str| {
        begin(world.cluster(), &world.table(), &name.to_owned().try_into().unwrap(), (&round, "1"))
    };
    world.commit(&start(&world, "web01").unwrap().1);
    assert!(start(&world, "web02").unwrap_err().to_string().contains("web01 has this UUID"));
    for to in [Progress::Writing, Progress::Written, Progress::Sealed] {
        let next = |id| advance(&world.records, &world.table(), ("web01", id, 0), (to, Some(1024)));
        assert!(next("2").unwrap_err().to_string().contains("another transfer"));
        let (_, changes) = next("1").unwrap();
        world.commit(&changes);
    }
    let imports = world.table::<Import>();
    let request = (&imports["web01"].value, Power::On);
    let draft = finish(world.cluster(), &imports, request, ("alice", 7)).unwrap();
    assert_eq!(draft.vms[0].spec.disks[0].size, 1024);
    world.commit(&draft.also.and(Transaction::create(&draft.vms[0])));
    assert!(world.table::<Import>().is_empty() && world.records.names.contains_key("web01"));
    assert!(start(&world, "web02").unwrap_err().to_string().contains("name or UUID already"));
}

#[test]
fn import_is_complete_only_when_one_round_has_filled_all_disks() {
    let spec = json!({"memory": 1 << 30, "disks": [{"size": 0}, {"size": 0}]});
    let round = json!({"id": "c7453ec8-ba63-47fc-b2bd-7cc688c96c41", "spec": spec, "sources": ["a", "b"], "snapshot": "one"});
    let (mut world, round) = (World::new(), from_value::<Round>(round).unwrap());
    let name = "db".to_owned().try_into().unwrap();
    for (id, disks) in [("1", vec![0_usize]), ("2", vec![1, 1, 0])] {
        world.commit(&begin(world.cluster(), &world.table(), &name, (&round, id)).unwrap().1);
        for disk in disks {
            let (import, changes) =
                filled(world.cluster(), &world.table(), ("db", id, disk), 512).unwrap();
            assert_eq!(import.is_complete(), (id, disk) == ("2", 0));
            world.commit(&changes);
        }
    }
    assert!(filled(world.cluster(), &world.table(), ("db", "1", 0), 512).is_err());
}

#[test]
fn object_changes_only_from_its_present_content() {
    let lan = |number: &str| -> Option<Object> {
        from_value(json!({"name": "lan", "content": {"network": [number]}})).unwrap()
    };
    let mut world = World::new();
    for (old, new, is_changed) in [
        (None, lan("1"), Ok(true)),
        (None, lan("2"), Ok(false)),
        (lan("1"), lan(&"2".repeat(70_000)), Err(())),
        (lan("1"), lan("2"), Ok(true)),
        (lan("1"), None, Ok(false)),
        (lan("2"), None, Ok(true)),
    ] {
        let changes = Replace { old, new }.apply(world.cluster(), &world.table());
        assert_eq!(changes.as_ref().map(Option::is_some).map_err(drop), is_changed);
        world.commit(&changes.ok().flatten().unwrap_or_default());
    }
    assert!(world.table::<Object>().is_empty());
}
