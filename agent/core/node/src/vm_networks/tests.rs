use std::collections::BTreeSet;
use std::fmt::Write as _;

use proptest::prelude::*;
use serde_json::json;
use trilith_cluster::networks::cards::UnfilteredPorts as _;
use trilith_cluster::networks::sample::{CLUSTER, Sample};
use trilith_config::cluster_file;

use super::kernel::{Kind, Link, Object, Observed, Seen, Step};
use super::router::owner;
use super::settings::Settings;
use super::*;
use crate::network::NicSelector;

/// A node with a simulated kernel.
pub(super) struct Node {
    pub(super) settings: Settings,
    pub(super) kernel: Observed,
}

impl Node {
    pub(super) fn new(sample: &Sample, id: u16) -> Self {
        let settings =
            Settings::of(&sample.config, sample.config.node(id.try_into().unwrap()).unwrap());
        let addresses =
            settings.upstream.iter().map(|own| (own.addr(), "up0".to_owned())).collect();
        let mut node = Self { settings, kernel: Observed { addresses, ..Observed::default() } };
        node.add("up0", Kind::Other);
        node.add("trunk0", Kind::Other);
        node
    }

    pub(super) fn add(&mut self, name: &str, kind: Kind) {
        let (is_own, link) = (kind != Kind::Other, Link { kind, mtu: Some(1500), master: None });
        let seen = Seen {
            index: 9,
            link,
            is_own,
            is_up: !is_own,
            learns: false,
            aliases: Vec::new(),
            card: NicSelector::default(),
        };
        assert!(self.kernel.links.insert(name.to_owned(), seen).is_none(), "{name} exists");
    }

    fn link(&mut self, name: &str) -> &mut Seen {
        self.kernel.links.get_mut(name).unwrap_or_else(|| panic!("there is no {name}"))
    }

    fn apply(&mut self, step: Step) {
        match step {
            Step::Remove(object) => assert!(self.kernel.objects.remove(&object)),
            Step::Add(object) => assert!(self.kernel.objects.insert(object)),
            Step::Delete(name) => assert!(self.kernel.links.remove(&name).unwrap().is_own),
            Step::Create(name, kind) => self.add(&name, kind),
            Step::Sysctl(..) | Step::Repeat(_) => {}
            Step::Mtu(name, mtu) => self.link(&name).link.mtu = Some(mtu),
            Step::Master(name, master) => {
                let learns = master
                    .as_ref()
                    .is_some_and(|it| matches!(self.link(it).link.kind, Kind::Bridge(_)));
                let seen = self.link(&name);
                (seen.link.master, seen.learns) = (master, learns);
            }
            Step::Quiet(name, _) => self.link(&name).learns = false,
            Step::AllMulticast(name) => assert!(self.kernel.all_multicast.insert(name)),
            Step::Up(name) => self.link(&name).is_up = true,
        }
    }

    /// Applies one plan, after which nothing may be left to do. Returns its steps.
    fn converge(&mut self, sample: &Sample) -> Vec<Step> {
        let steps = Scope::new(&self.settings, &sample.catalog(), &self.kernel).steps();
        steps.iter().cloned().for_each(|step| self.apply(step));
        self.kernel.heard.clear();
        assert_eq!(Scope::new(&self.settings, &sample.catalog(), &self.kernel).steps(), []);
        steps
    }

    fn ruleset(&self, sample: &Sample) -> ruleset::Ruleset {
        Scope::new(&self.settings, &sample.catalog(), &self.kernel).ruleset()
    }

    fn waits(&self, sample: &Sample, vm: &str) -> Option<Arrival> {
        Scope::new(&self.settings, &sample.catalog(), &self.kernel)
            .waiting()
            .remove(&sample.mac(vm))
    }
}

/// `plans/vm_networks`: the steps and the rules of a node of the sample, by its ID.
#[test]
fn golden_nodes() {
    trilith_golden::check_cases("vm_networks", 2, "plan.txt", |case| {
        let (sample, id) = (Sample::full(), case.section("node.txt").trim().parse().unwrap());
        let mut node = Node::new(&sample, id);
        for vm in sample.vms.iter().filter(|vm| u16::from(vm.place.node) == id) {
            node.add(&names::port(sample.mac(vm.name.as_str())), Kind::Other);
        }
        let steps =
            node.converge(&sample).into_iter().filter(|step| !matches!(step, Step::Sysctl(..)));
        let mut text = steps.fold(String::new(), |text, step| format!("{text}{step}\n"));
        for line in node.ruleset(&sample).commands(None).lines() {
            let line = line.replace(" trilith-networks", "");
            writeln!(text, "{}", line.split_once("seed 1 map").map_or(&*line, |(begin, _)| begin))
                .unwrap();
        }
        text
    });
}

#[test]
fn no_vm_reaches_the_backups_on_nfs_with_the_address_of_its_node() {
    let rules = |target: &str| {
        let file = format!("{CLUSTER}\nbackups: {{targets: {{nas: {target}}}}}\n");
        let sample = Sample { config: cluster_file::load(&file).unwrap(), ..Sample::full() };
        let mut node = Node::new(&sample, 4);
        node.converge(&sample);
        let all = node.ruleset(&sample).commands(None);
        all.lines().filter(|it| it.ends_with("dport 2049 drop")).collect::<Vec<_>>().join("\n")
    };
    let by_address = rules("{nfs: '192.0.2.7:/backups'}");
    assert!(
        by_address.contains("10.1.0.0/24") && by_address.contains("daddr { 192.0.2.7/32 }"),
        "{by_address}"
    );
    assert!(!by_address.contains("203.0.113.0/25"), "routed VMs have their own addresses");
    assert!(rules("{nfs: 'nas.example.net:/backups'}").contains("daddr { 0.0.0.0/0 }"));
    assert_eq!(rules("{disk: /dev/disk/by-label/backups, node: 1}"), "");
}

#[test]
fn a_node_without_vms_in_networks_has_no_links_and_no_rules() {
    let sample = Sample::full();
    let mut node = Node::new(&sample, 4);
    node.converge(&sample);
    let before = node.ruleset(&sample);
    node.converge(&Sample::empty());
    assert_eq!(node.kernel, Node::new(&sample, 4).kernel);
    assert_eq!(
        node.ruleset(&Sample::empty()).commands(Some(&before)).matches("delete table").count(),
        2
    );
}

#[test]
fn a_port_is_active_on_one_node_during_a_move() {
    let sample = Sample::full();
    let (mac, mut old, mut new) =
        (sample.mac("web1"), Node::new(&sample, 4), Node::new(&sample, 5));
    let is_active = |node: &mut Node| {
        node.converge(&sample);
        node.kernel.objects.contains(&Object::Station(mac))
    };
    old.add(&names::port(mac), Kind::Other);
    new.add(&names::port(mac), Kind::Other);
    assert!(is_active(&mut old) && !is_active(&mut new));
    assert_eq!(new.waits(&sample, "web1").unwrap().from, Some([10, 0, 1, 4].into()));
    new.kernel.heard.insert(mac);
    assert!(is_active(&mut new) && new.waits(&sample, "web1").is_none());
    // FRR replaces the entry on the old node, which the record still names.
    old.kernel.objects.remove(&Object::Station(mac));
    old.kernel.remote.insert(mac, Some([10, 0, 1, 5].into()));
    assert!(!is_active(&mut old) && old.waits(&sample, "web1").is_some());
    // The migration fails after all.
    old.kernel.remote.clear();
    assert!(is_active(&mut old));
}

#[test]
fn an_arrival_is_sent_only_to_the_nodes_of_its_managed_network() {
    let sample = Sample::full();
    let mut node = Node::new(&sample, 5);
    for (network, end) in [("front", 1), ("twin", 2), ("office", 3)] {
        let tunnel = names::tunnel(sample.records.networks[network].number);
        node.kernel.tunnel_ends.insert(tunnel, [[10, 0, 1, end].into()].into());
    }
    let mut notices = |vm| {
        node.add(&names::port(sample.mac(vm)), Kind::Other);
        json!(node.waits(&sample, vm).unwrap().notices)
    };
    let notice = json!({
        "arrived": sample.mac("web1"),
        "network": sample.records.networks["front"].number,
        "addresses": ["10.1.0.2", "fd00:1::2"],
    });
    assert_eq!(notices("web1"), json!([["10.0.1.1", notice]]));
    assert_eq!(notices("pc"), json!([]));
}

#[test]
fn a_new_port_changes_only_elements_however_many_there_are() {
    let mut sample = Sample::full();
    let node = Node::new(&sample, 5);
    let mut sizes = BTreeSet::new();
    for number in 0..30 {
        let before = node.ruleset(&sample);
        sample
            .vm(&format!("vm{number}"), 5, json!([{"network": "front", "groups": ["web"]}]))
            .unwrap();
        let commands = node.ruleset(&sample).commands(Some(&before));
        assert!(
            commands.lines().all(|it| it.starts_with("add element") || it.starts_with("add table")),
            "{commands}"
        );
        sizes.insert((commands.lines().count(), commands.matches(',').count()));
    }
    assert_eq!(sizes.len(), 1, "{sizes:?}");
}

#[test]
fn the_card_with_a_way_out_gets_the_default_route() {
    let mut sample = Sample::full();
    sample.vm("two", 4, json!([{"network": "back"}, {"network": "front"}])).unwrap();
    let mut node = Node::new(&sample, 4);
    sample.records.ports.keys().for_each(|mac| node.add(&names::port(*mac), Kind::Other));
    node.converge(&sample);
    let answers = Scope::new(&node.settings, &sample.catalog(), &node.kernel).answers();
    let ports = answers.ports.values().filter(|port| port.name.as_str() == "two");
    let defaults: BTreeSet<_> =
        ports.map(|port| (port.card, port.addresses[0].is_default)).collect();
    assert_eq!(defaults, [(0, false), (1, true)].into());
    let names: Vec<Vec<&String>> =
        answers.tenants.values().map(|tenant| tenant.names.keys().collect()).collect();
    assert!(names.iter().any(|names| *names == ["twin.twin.internal"]), "{names:?}");
}

#[test]
fn the_responder_owns_no_domain_of_the_site_and_serves_only_permitted_user_data() {
    let mut sample = Sample::full();
    sample.vm("two", 4, json!([{"network": "front"}])).unwrap();
    let (mut node, port) = (Node::new(&sample, 4), names::port(sample.mac("two")));
    node.add(&port, Kind::Other);
    node.converge(&sample);
    let served = |sample: &Sample| {
        let answers = Scope::new(&node.settings, &sample.catalog(), &node.kernel).answers();
        let zones = answers.tenants.values().filter(|it| it.zones.contains("front.internal"));
        (zones.count(), answers.ports[&port].gets_user_data())
    };
    let share = json!({"kind": "nfs", "name": "two", "address": "10.1.0.9/24", "clients": []});
    let public = json!({"trilith.user-data": "public"});
    for (spec, expected) in [
        (json!({"hardware": {"revision": 2}, "labels": {}}), false),
        (json!({"hardware": {}, "labels": {"trilith.user-data": "private"}}), false),
        (json!({"hardware": {}, "labels": public}), true),
        (json!({"hardware": {"no_seed": true}, "labels": public}), false),
        (json!({"hardware": {}, "labels": public, "share": share}), false),
    ] {
        for vm in &mut sample.vms {
            vm.spec.labels = serde_json::from_value(spec["labels"].clone()).unwrap();
            vm.spec.hardware = serde_json::from_value(spec["hardware"].clone()).unwrap();
            vm.spec.share = serde_json::from_value(spec["share"].clone()).unwrap();
        }
        assert_eq!(served(&sample), (1, expected), "{spec}");
    }
    let domain = serde_json::from_value(json!("front.internal")).unwrap();
    sample.records.networks.get_mut("front").unwrap().domain = domain;
    assert_eq!(served(&sample), (0, false));
}

#[test]
fn an_unfiltered_port_learns_and_has_only_the_vlans_that_the_cluster_file_permits() {
    let mut sample = Sample::full();
    sample.network("lab", json!({"trunk": "lan", "vlan": 101})).unwrap();
    let (mut node, mac) = (Node::new(&sample, 4), sample.mac("pc"));
    node.add(&names::port(mac), Kind::Other);
    node.converge(&sample);
    sample.vm("pc", 4, json!([{"network": "office", "unfiltered": {"vlans": [101]}}])).unwrap();
    node.converge(&sample);
    assert!(node.link(&names::port(mac)).learns);
    let link = names::tagged(sample.records.ports[&mac].number, 101);
    let bridge = names::lan(sample.records.networks["lab"].number);
    assert_eq!(node.link(&link).link.master, Some(bridge));
    let fenced = sample.records.unfiltered_links(sample.vms.iter());
    assert_eq!(fenced, BTreeSet::from([names::port(mac), link.clone()]));
    node.settings.site.trunks.get_mut("lan").unwrap().vlans =
        serde_json::from_value(json!(["99-100"])).unwrap();
    node.converge(&sample);
    assert!(!node.kernel.links.contains_key(&link));
}

#[test]
fn only_cards_on_the_shared_link_get_all_multicast() {
    let mut node = Node::new(&Sample::empty(), 4);
    node.add("macvtap3", Kind::Other);
    let step = || Step::AllMulticast("macvtap3".into());
    assert_eq!(node.kernel.multicast_steps(), [step()]);
    node.apply(step());
    assert_eq!(node.kernel.multicast_steps(), []);
}

proptest! {
    #[test]
    fn one_plan_follows_any_change(changes in prop::collection::vec((0..4_u8, 4..6_u16, 0..5_usize, any::<bool>()), 1..8)) {
        let mut sample = Sample::full();
        let mut node = Node::new(&sample, 4);
        for (vm, place, network, has_tap) in changes {
            let (vm, network) = (format!("vm{vm}"), ["front", "back", "twin", "office", "upstream"][network]);
            sample.vm(&vm, place, json!([{"network": network}])).unwrap();
            let tap = names::port(sample.mac(&vm));
            if has_tap && !node.kernel.links.contains_key(&tap) {
                node.add(&tap, Kind::Other);
            }
            node.converge(&sample);
            let is_connected = node.kernel.links.get(&tap).map(|seen| seen.link.master.is_some());
            prop_assert!(is_connected.is_none_or(|it| it == (network != "upstream")));
        }
    }

    #[test]
    fn a_member_that_leaves_a_load_balancer_moves_only_its_own_slots(marks in prop::collection::btree_set(1..1_u32 << 30, 2..6)) {
        let marks = Vec::from_iter(marks);
        let owners: Vec<u32> = (0..256).filter_map(|slot| owner(slot, &marks)).collect();
        for (slot, before) in (0..).zip(&owners).filter(|(_, before)| **before != marks[0]) {
            prop_assert_eq!(owner(slot, &marks[1..]), Some(*before));
        }
        prop_assert!(marks.iter().all(|mark| owners.iter().filter(|it| *it == mark).count() > 100 / marks.len()));
    }
}
