use std::collections::BTreeMap;
use std::fmt::Write as _;

use proptest::prelude::*;
use serde_json::{Value, json};
use trilith_config::{cluster_file, operators};
use trilith_types::networks::Records;
use trilith_types::networks::rules::Rule;

use super::explain::{World, explain};
use super::sample::{CLUSTER, Sample, name};
use super::*;
use crate::networks::changes::ObjectChanges as _;
use crate::networks::settings::{NetworkSettings as _, SettingChanges as _};
use crate::records::{Kind, Snapshot};

fn addresses(sample: &Sample, vm: &str) -> Vec<String> {
    sample.records.ports[&sample.mac(vm)].addresses.iter().map(ToString::to_string).collect()
}

#[test]
fn a_given_ethernet_address_replaces_the_derived_one_and_is_unique() {
    let mut sample = Sample::full();
    let (given, ports) = ("52:54:00:00:00:07", sample.records.ports.len());
    sample.vm("one", 1, json!([{"network": "front"}])).unwrap();
    sample.vm("one", 1, json!([{"network": "front", "mac": given}])).unwrap();
    assert_eq!(sample.records.ports.len(), ports + 1);
    assert!(sample.records.ports.contains_key(&given.to_owned().try_into().unwrap()));
    let derived = sample.mac("web1").to_string();
    for (mac, is_free) in [(given, false), (&derived, false), ("52:54:00:00:00:08", true)] {
        sample.vm("two", 1, json!([{"network": "upstream", "mac": mac}])).unwrap();
        let all: Vec<_> = sample.vms.iter().collect();
        assert_eq!(ports::check_macs(&all[all.len() - 1..], &all).is_ok(), is_free, "{mac}");
    }
}

#[test]
fn a_reserved_address_goes_only_to_its_card() {
    let (mut sample, mac) = (Sample::full(), "52:54:00:00:00:07");
    for (request, reason) in [
        (json!({"address": "10.2.0.3"}), "Ok"),
        (json!({"address": "10.2.0.4", "mac": mac}), "Ok"),
        (json!({"address": "10.2.0.4", "mac": mac}), "Ok"),
        (json!({"address": "10.2.0.4"}), "in use or reserved"),
        (json!({"address": "10.2.0.2"}), "in use or reserved"),
        (json!({"address": "10.2.0.9", "mac": mac}), "has 10.2.0.4 already"),
        (json!({"address": "10.2.0.9", "mac": sample.mac("db")}), "has 10.2.0.2 already"),
        (json!({"address": "10.2.0.1"}), "no address for a VM"),
    ] {
        let done = sample.records.reserve(&name("back"), serde_json::from_value(request).unwrap());
        assert!(format!("{done:?}").contains(reason), "{reason}: {done:?}");
    }
    sample.vm("one", 1, json!([{"network": "back"}])).unwrap();
    assert_eq!(addresses(&sample, "one"), ["10.2.0.5"]);
    sample.vm("two", 1, json!([{"network": "back", "mac": mac}])).unwrap();
    assert_eq!(json!(sample.records.ports)[mac]["addresses"], json!(["10.2.0.4"]));
    let card = json!([{"network": "back", "addresses": ["10.2.0.3"]}]);
    assert!(sample.vm("three", 1, card.clone()).unwrap_err().to_string().contains("is reserved"));
    sample.records.network_mut(&name("back")).unwrap().release([10, 2, 0, 3].into()).unwrap();
    sample.vm("three", 1, card).unwrap();
}

#[test]
fn the_first_rule_of_an_acl_decides_only_at_the_border_of_its_network() {
    let mut sample = Sample::full();
    let front = sample.records.network_mut(&name("front")).unwrap();
    for (mut rule, before, reason) in [
        (json!({"name": "all", "action": "count"}), None, "Ok"),
        (json!({"name": "rest", "action": "drop"}), None, "Ok"),
        (
            json!({"name": "web", "action": "accept", "protocol": "tcp:80", "to": "10.1.0.2/32"}),
            Some("rest"),
            "Ok",
        ),
        (json!({"name": "rest", "action": "accept"}), None, "already"),
        (json!({"name": "a", "action": "drop"}), Some("typo"), "Missing"),
        (json!({"name": "a", "action": "drop", "from": "10.0.0.1/8"}), None, "write 10.0.0.0/8"),
        (
            json!({"name": "a", "action": "drop", "from": "::/0", "to": "10.0.0.0/8"}),
            None,
            "family",
        ),
    ] {
        rule["direction"] = "in".into();
        let done = front
            .add_rule(&serde_json::from_value(json!({"rule": rule, "before": before})).unwrap());
        assert!(format!("{done:?}").contains(reason), "{reason}: {done:?}");
    }
    let nodes = sample.config.nodes.iter().map(|(id, node)| (*id, node.name.clone())).collect();
    let world = World {
        catalog: &sample.catalog(),
        site: &sample.site,
        nodes: &nodes,
        upstream: &BTreeMap::new(),
    };
    let dropped =
        |from, to| explain(world, from, to, "tcp:80".try_into().unwrap()).unwrap().dropped;
    assert_eq!(
        [dropped("mail", "web1"), dropped("web1", "web2"), dropped("web2", "mail")],
        [None, None, None]
    );
    assert_eq!(dropped("mail", "web2").unwrap(), "the rule rest in the ACL of front forbids it");
}

#[test]
fn a_managed_network_gets_a_domain_but_not_that_of_another_one() {
    let mut sample = Sample::full();
    let mut set = |network, domain: &str| {
        let it = sample.records.network_mut(&name(network)).unwrap();
        it.set_domain(Some(&domain.to_owned().try_into().unwrap())).map(|()| json!(it.domain)).ok()
    };
    assert_eq!(set("front", "Shop.example.net."), Some("shop.example.net".into()));
    assert_eq!(set("front", "front.internal"), Some(Value::Null));
    assert_eq!(
        [
            set("front", "back.internal"),
            set("office", "example.net"),
            set("front", &"a.".repeat(40))
        ],
        [None, None, None]
    );
}

#[test]
fn wrong_networks_are_refused_with_the_reason() {
    let net = |net: &str| json!({"subnets": [{"net": net}]});
    for (request, reason) in [
        (json!({}), "needs a subnet"),
        (net("10.0.1.0/25"), "core network"),
        (net("192.0.0.0/16"), "core network"),
        (net("10.1.0.128/25"), "overlaps the network front"),
        (net("10.9.0.1/24"), "write 10.9.0.0/24"),
        (net("169.254.0.0/24"), "special meaning"),
        (net("10.9.0.0/31"), "no room"),
        (net("203.0.113.128/26"), "contains the public address site"),
        (
            json!({"subnets": [{"net": "10.8.0.0/24"}, {"net": "10.9.0.0/24"}]}),
            "one subnet of each",
        ),
        (json!({"subnets": [{"net": "10.9.0.0/24", "gateway": "10.9.0.255"}]}), "no host address"),
        (json!({"subnets": [{"net": "10.9.0.0/24"}], "exit": "routed"}), "in no prefix"),
        (json!({"subnets": [{"net": "10.9.0.0/24"}], "tenant": "typo"}), "no tenant typo"),
        (
            json!({"subnets": [{"net": "203.0.113.0/26"}], "tenant": "other"}),
            "overlaps the network dmz",
        ),
        (json!({"trunk": "lan", "vlan": 200}), "the VLANs 100-199"),
        (json!({"trunk": "lan"}), "the VLANs 100-199"),
        (json!({"trunk": "lan", "vlan": 100}), "office has this trunk"),
        (json!({"trunk": "wan", "vlan": 100}), "no trunk wan"),
        (
            json!({"trunk": "lan", "vlan": 101, "subnets": [{"net": "192.0.2.0/24"}]}),
            "core network",
        ),
    ] {
        let refusal = Sample::full().network("new", request.clone()).unwrap_err().to_string();
        assert!(refusal.contains(reason), "{request}: {refusal}");
    }
}

#[test]
fn the_cluster_file_keeps_vms_out_of_core_networks() {
    for (old, new, reason) in [
        (
            "  trunk0: {",
            "  mine: {vlan: {parent: cl0, id: 150}}\n  trunk0: {",
            "VLAN 150 is the link mine",
        ),
        ("link: trunk0, vlans: [100-199]", "link: trunk0", "needs a bridge"),
        ("link: trunk0, vlans", "link: other, vlans", "has no link other"),
        ("{nic: {name: trunk0}}", "{bridge: {ports: []}}", "cannot be a bridge"),
        ("  trunk0: {", "  tr-net1: {bridge: {ports: []}}\n  trunk0: {", "is reserved"),
        ("[100-199]", "[100-199], virtual_functions: 257", "at most 256 virtual functions"),
        ("link: trunk0, vlans: [100-199]", "link: trunk0, virtual_functions: 4", "needs a bridge"),
        ("100-199", "100-4095", "1 to 4094"),
        ("100-199", "199-100", "a range such as"),
        ("[203.0.113.0/24", "[10.0.0.0/8", "overlaps 10.0.1.0/24"),
        (", gateway: \"2001:db8::fe\"", "", "no gateway for the address family"),
        (
            "ipv4: {subnet: 10.0.1.0/24}",
            "ipv6: {subnet: \"fd00:9::/64\"}",
            "need IPv4 on `cluster`",
        ),
    ] {
        let problems = cluster_file::load(&CLUSTER.replacen(old, new, 1)).unwrap_err();
        assert!(problems.iter().any(|it| it.reason.contains(reason)), "{new}: {problems:?}");
    }
}

#[test]
fn only_a_nic_has_virtual_functions() {
    let file = CLUSTER.replace("[100-199]", "[100-199], virtual_functions: 4");
    assert_eq!(cluster_file::load(&file).unwrap().site().functions(), [(name("lan"), 4)].into());
    let bond = file.replace(
        "  trunk0: {nic: {name: trunk0",
        "  trunk0: {bond: {mode: active-backup, ports: [one]}}\n  one: {nic: {name: eth9",
    );
    let problems = cluster_file::load(&bond).unwrap_err();
    assert!(problems.iter().any(|it| it.reason.starts_with("only a NIC has")), "{problems:?}");
}

#[test]
fn a_port_keeps_its_addresses_until_its_card_asks_for_others() {
    let mut sample = Sample::full();
    assert_eq!(addresses(&sample, "web2"), ["10.1.0.3", "fd00:1::3"]);
    sample.vm("web1", 4, json!([])).unwrap();
    sample.vm("web2", 5, json!([{"network": "front"}, {"network": "back"}])).unwrap();
    assert_eq!(addresses(&sample, "web2"), ["10.1.0.3", "fd00:1::3"]);
    sample.vm("web2", 5, json!([{"network": "front", "addresses": ["10.1.0.9"]}])).unwrap();
    assert_eq!(addresses(&sample, "web2"), ["10.1.0.9", "fd00:1::3"]);
    for (nic, reason) in [
        (json!({"network": "front", "addresses": ["10.1.0.9"]}), "another VM has 10.1.0.9"),
        (json!({"network": "front", "addresses": ["10.1.0.1"]}), "no address for a VM"),
        (json!({"network": "front", "addresses": ["10.1.0.7", "10.1.0.8"]}), "one address of each"),
        (json!({"network": "twin", "groups": ["web"]}), "other has no group web"),
    ] {
        let refusal = sample.vm("new", 4, json!([nic])).unwrap_err().to_string();
        assert!(refusal.contains(reason), "{refusal}");
    }
}

fn stored(before: &Snapshot, networks: &Records) -> Snapshot {
    before.after(&before.put_networks(networks)).unwrap()
}

#[test]
fn two_requests_for_the_last_address_create_the_same_entry() {
    let mut sample = Sample::empty();
    sample.network("tiny", json!({"subnets": [{"net": "10.9.0.0/30"}]})).unwrap();
    let before = stored(&Snapshot::default(), &sample.records);
    sample.vm("one", 4, json!([{"network": "tiny"}])).unwrap();
    let changes = before.put_networks(&sample.records);
    let after = before.after(&changes).unwrap();
    assert_eq!(after.names_of(Kind::Address), ["tiny,10.9.0.2"]);
    assert_eq!(after.networks.counter, before.networks.counter + 1);
    assert_eq!(after.delete_ports(&sample.vms[0].id).len(), changes.len() - 1);
    let refusal = sample.vm("two", 4, json!([{"network": "tiny"}])).unwrap_err();
    assert!(refusal.to_string().contains("no free address"));
}

#[test]
fn records_in_use_are_not_removed() {
    let sample = Sample::full();
    let (vms, records) = (sample.vms.iter().collect::<Vec<_>>(), || sample.records.clone());
    let refusals = [
        records().remove_network(&name("back"), &vms),
        records().remove_group(&name("db"), &vms),
        records().remove_group(&name("web"), &[]),
        records().remove_tenant(&name("other")),
    ];
    let users = ["a card of the VM db", "a card of the VM db", "a rule of db", "the network twin"];
    for (refusal, user) in refusals.into_iter().zip(users) {
        assert!(refusal.unwrap_err().to_string().contains(user), "{user}");
    }
}

#[test]
fn public_addresses_are_free_and_shared_only_within_a_tenant() {
    let mut sample = Sample::full();
    assert_eq!(sample.records.publics["site"].address.to_string(), "203.0.113.129");
    let forward = |vm, port| json!({"vm": vm, "address": "203.0.113.129", "service": {"transport": "tcp", "port": port, "to": 22}});
    sample.public("ssh", forward("db", 22)).unwrap();
    for request in [
        forward("db", 443),
        forward("twin", 23),
        json!({"vm": "db", "address": "203.0.113.129"}),
        json!({"vm": "db", "address": "203.0.113.9"}),
        json!({"vm": "db", "address": "198.51.100.1"}),
        json!({"vm": "db", "address": "2001:db8:1::1"}),
        json!({"vm": "twin"}),
        json!({"vm": "pc"}),
        json!({"group": "web"}),
    ] {
        assert!(sample.public("new", request.clone()).is_err(), "{request}");
    }
}

#[test]
fn rules_are_written_in_one_form() {
    for (text, form) in [
        ("TCP:22@10.0.0.1", "tcp:22@10.0.0.1/32"),
        ("udp:5-9@web", "udp:5-9@web"),
        ("any@::/0", "any@::/0"),
    ] {
        assert_eq!(Rule::try_from(text.to_owned()).unwrap().to_string(), form);
    }
    for text in [
        "",
        "tcp:0",
        "tcp:65536",
        "icmp:8",
        "tcp:22@10.0.0.1/8",
        "tcp:22@a b",
        "tcp:22 accept",
        "any@",
    ] {
        assert!(Rule::try_from(text.to_owned()).is_err(), "{text}");
    }
}

/// `plans/network_ways`: connections in the sample, and their explanations.
#[test]
fn golden_ways() {
    let sample = Sample::full();
    let nodes = sample.config.nodes.iter().map(|(id, node)| (*id, node.name.clone())).collect();
    let upstream =
        sample.config.nodes.iter().map(|(id, node)| (*id, operators::addresses(node))).collect();
    let world = World {
        catalog: &sample.catalog(),
        site: &sample.site,
        nodes: &nodes,
        upstream: &upstream,
    };
    trilith_golden::check_cases("network_ways", 1, "ways.txt", |case| {
        case.section("questions.txt").lines().fold(String::new(), |mut text, line| {
            let words: Vec<&str> = line.split(' ').collect();
            let way = explain(world, words[0], words[1], words[2].try_into().unwrap()).unwrap();
            let end = way.dropped.map_or_else(
                || format!("passes, MTU {:?}", way.mtu),
                |it| format!("dropped: {it}"),
            );
            writeln!(text, "{line}\n  {}", [way.steps, vec![end]].concat().join("\n  ")).unwrap();
            text
        })
    });
}

proptest! {
    /// The entries in ZooKeeper follow the records through any changes, and no address or number is given twice.
    #[test]
    fn entries_follow_the_records(steps in prop::collection::vec((0..6_u8, prop::collection::vec(0..3_usize, 0..3)), 1..12)) {
        let mut sample = Sample::full();
        let mut entries = stored(&Snapshot::default(), &sample.records);
        for (vm, networks) in steps {
            let nics: Vec<Value> = networks.iter().map(|at| json!({"network": (["front", "twin", "upstream"][*at])})).collect();
            sample.vm(&format!("vm{vm}"), 4, nics.into()).unwrap();
            entries = stored(&entries, &sample.records);
        }
        prop_assert_eq!(&Records { counter: sample.records.counter, ..(*entries.networks).clone() }, &sample.records);
        let ports = || sample.records.ports.values();
        prop_assert_eq!(entries.names_of(Kind::Address).len(), ports().map(|it| it.addresses.len()).sum::<usize>());
        prop_assert_eq!(ports().map(|it| it.number).collect::<std::collections::BTreeSet<_>>().len(), ports().count());
    }
}
