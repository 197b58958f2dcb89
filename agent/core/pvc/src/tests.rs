use serde_json::{from_value, json};
use trilith_types::networks::Network;
use trilith_types::vms::{Nic, Spec};

use crate::backup::Backup;
use crate::domain::Domain;
use crate::imports::Progress::{Sealed, Writing, Written};
use crate::imports::{Import, Round};
use crate::labels;
use crate::names::{self, Names};
use crate::sent::Sent;

const XML: &str = include_str!("sample.xml");

fn known() -> Names {
    let managed = |vni| json!({"managed": {"vni": vni, "exit": "nat"}});
    let bridged = |trunk, vlan| json!({"bridged": {"trunk": trunk, "vlan": vlan}});
    let all = [
        ("office", managed(10000)),
        ("vni7-shop", managed(10001)),
        ("lan", bridged("a", 20)),
        ("hundred", bridged("a", 100)),
        ("left", bridged("a", 30)),
        ("right", bridged("b", 30)),
    ];
    let all = all.iter().zip(1..).map(|((name, kind), number)| {
        json!({"name": name, "number": number, "tenant": "default", "kind": kind, "subnets": []})
    });
    let all: Vec<Network> = from_value(all.collect()).unwrap();
    let pvc = json!({"networks": {"office": 100}, "pools": {"machines-hdd": ["slow"]}});
    Names::new(&from_value(pvc).unwrap(), all.iter())
}

fn import() -> Import {
    let tags = json!([{"name": "web", "protected": true}, {"name": "rack:a"}, {"name": "Old"}]);
    let snapshots = json!([{"name": "one", "timestamp": "1700.25"}]);
    let sent = json!({"xml": XML, "tags": tags, "snapshots": snapshots, "node_limit": ["hv1"]});
    let sent: Sent = from_value(sent).unwrap();
    let (name, round) = sent.round(&Domain::parse(XML).unwrap(), "one", &known()).unwrap();
    Import::begin(&name, None, round, "1".into()).unwrap()
}

#[test]
fn a_sent_vm_keeps_its_identity_and_notes_what_is_left_out() {
    let spec = json!({
        "cpus": 1, "memory": 32 << 20, "firmware": "bios",
        "disks": [{"size": 0}, {"size": 0, "pool": "machines-hdd"}],
        "nics": [{"network": "office", "mac": "52:54:00:12:34:56"}],
        "labels": {"pvc.name": "Shop_1.example.net", "rack": "a", "web": "protected"},
        "notes": "Fish & <chips>\nNot brought over from PVC: the drive \"sdz\" outside of Ceph, <cputune>, the tag \"Old\", the limit to nodes",
    });
    let round = json!({
        "id": "7a1f0c52-93d4-4e0b-8a55-0b6c1d2e3f40", "spec": spec,
        "sources": ["vms/shop_sda", "slow/shop.data"], "snapshot": "one", "taken": 1700,
    });
    let record = json!({"format": 1, "name": "shop-1-example-net", "round": round, "round_id": "1", "disks": ["empty", "empty"]});
    assert_eq!(json!(import()), record);
}

#[test]
fn wrong_definitions_and_missing_hardware_are_refused() {
    for (from, to, reason) in [
        ("bus='scsi'", "bus='ide'", "on the bus"),
        ("type='virtio'", "type='e1000'", "e1000"),
        ("52:54", "01:16", "01:16:00"),
        ("<devices>", "<devices><hostdev/>", "<hostdev>"),
        ("/dev/shm/vhostmd0", "/srv/disk", "outside of Ceph"),
        ("32768", "99999999999999999", "<memory>"),
        ("<domain", "<!DOCTYPE a [<!ENTITY b 'c'>]><domain", "cannot parse"),
        ("<devices>", &"<a>".repeat(1900), "cannot parse"),
        ("<devices>", &"<a>".repeat(100_000), "more than"),
    ] {
        let error =
            Domain::parse(&XML.replace(from, to)).and_then(|it| it.devices.check()).unwrap_err();
        assert!(error.0.contains(reason), "{error}");
    }
}

#[test]
fn an_edited_definition_changes_only_what_was_edited() {
    let Import { name, round: Round { id, mut spec, .. }, .. } = import();
    spec.nics.push(from_value(json!({"network": "lan", "groups": ["web"]})).unwrap());
    spec.nics.push(Nic::new("upstream"));
    spec.memory += 1024;
    let mut domain = Domain::parse(&Domain::of(&id, &name, &spec, &known()).xml()).unwrap();
    assert_eq!(domain.changed(&id, &spec, &known()).unwrap(), spec);
    domain.devices.cards.remove(0);
    let first = Nic { mac: domain.devices.cards[0].mac, ..spec.nics[1].clone() };
    assert_eq!(domain.changed(&id, &spec, &known()).unwrap().nics[0], first);
}

#[test]
fn no_network_is_chosen_by_chance() {
    let names = known();
    let found =
        ["100", "7", "20", "30", "10000", "cluster"].map(|vni| names.network(vni).unwrap_or("-"));
    assert_eq!(found, ["office", "vni7-shop", "lan", "-", "-", "-"]);
    assert_eq!(names.vni("hundred"), Some((1 << 24) + 4));
}

#[test]
fn names_of_volumes_and_sizes_return_unchanged() {
    for name in ["data", "web-1_sda", "testerX", "a_B"] {
        assert_eq!(names::shown_volume(&names::volume(name).unwrap()), name);
    }
    for name in ["a--b", "a_-b", "a.b", "../a", ""] {
        assert!(names::volume(name).is_err(), "{name}");
    }
    for size in ["10G", "10001M", "512B", "0B"] {
        assert_eq!(names::shown_size(names::size(size).unwrap()), size);
    }
    let sizes = ["2k", "2KiB", "2048", "1.5G", "G", "2x"].map(|it| names::size(it).unwrap_or(0));
    assert_eq!(sizes, [2048, 2048, 2048, 0, 0, 0]);
}

#[test]
fn a_protected_tag_is_neither_removed_nor_replaced() {
    let mut spec = Spec::new(1, 1);
    labels::add_tag(&mut spec, "web", true).unwrap();
    labels::add_tag(&mut spec, "rack:a", false).unwrap();
    assert!(labels::add_tag(&mut spec, "web:b", false).is_err());
    let removed = ["web", "rack:b", "rack:a"].map(|tag| labels::remove_tag(&mut spec, tag).is_ok());
    assert_eq!((removed, labels::tags(&spec)), ([false, false, true], vec![("web".into(), true)]));
}

#[test]
fn changes_follow_only_a_complete_round_with_their_base() {
    let next = |old: &Import, base: &str| {
        let round = Round { snapshot: "two".into(), base: Some(base.into()), ..old.round.clone() };
        Import::begin(&old.name, Some(old), round, "2".into())
    };
    let mut first = import();
    for disk in 0..2 {
        assert!(next(&first, "one").is_err());
        let steps = [Sealed, Writing, Writing, Sealed, Written, Sealed, Writing];
        let done = steps.map(|to| first.advance(disk, to).is_ok());
        assert_eq!(done, [false, true, false, false, true, true, false]);
    }
    assert!(next(&first, "zero").is_err());
    let second = next(&first, "one").unwrap();
    assert!(next(&second, "one").is_err() && next(&second, "two").is_err());
    let mut other = first.round.clone();
    other.sources.reverse();
    assert!(Import::begin(&first.name, Some(&first), other, "2".into()).is_err());
}

#[test]
fn both_layouts_of_backups_are_read() {
    let new =
        json!({"snapshot_name": "ab2", "incremental_parent": "ab1", "vm_detail": {"xml": ""}});
    let old = json!({"datestring": "7", "result": false, "vm_detail": {"xml": ""}});
    let found = [new, old].map(|it| {
        let it: Backup = from_value(it).unwrap();
        format!("{} {} {}", it.snapshot(), it.file("vms/a.b"), it.vm().is_ok())
    });
    assert_eq!(
        found,
        ["ab2 images/vms.a.b.rbddiff true", "backup_7 pvcdisks/vms.a.b.rbdimg false"]
    );
}
