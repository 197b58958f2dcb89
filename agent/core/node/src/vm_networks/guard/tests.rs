//! `tests/net/ports.rs` tries the rules on the kernel.

use serde_json::json;
use trilith_cluster::networks::sample::Sample;
use trilith_cluster::vms::Vm;

use super::*;
use crate::vm_networks::kernel::Kind;
use crate::vm_networks::tests::Node;
use crate::vms::definition::macs;

const CAPACITY: u64 = 524_288;

fn guard(node: &Node, sample: &Sample) -> Guard {
    Scope::new(&node.settings, &sample.catalog(), &node.kernel).guard(CAPACITY)
}

#[test]
fn a_new_macvtap_does_not_reset_the_counts_of_connections() {
    let sample = Sample::full();
    let mut node = Node::new(&sample, 1);
    let before = guard(&node, &sample);
    assert_eq!(before.commands(Some(&before)), "");
    node.add("macvtap0", Kind::Other);
    node.kernel.macvtaps.insert("macvtap0".into());
    let commands = guard(&node, &sample).commands(Some(&before));
    let replaced: Vec<&str> = commands.lines().filter(|it| it.starts_with("delete ")).collect();
    assert_eq!(replaced, ["delete table netdev trilith-macvtaps"]);
    assert!(commands.contains("device \"macvtap0\""), "{commands}");
}

#[test]
fn the_ethernet_address_of_a_neighbouring_node_is_protected_unless_a_vm_here_has_it() {
    let sample = Sample::full();
    let mut node = Node::new(&sample, 1);
    let address = *node.settings.protected.addresses.last().unwrap();
    let is_protected =
        |node: &Node| guard(node, &sample).commands(None).contains("02:00:00:00:00:07");
    assert!(!is_protected(&node));
    node.kernel.neighbours.insert(address, MacAddr([2, 0, 0, 0, 0, 7]));
    assert!(is_protected(&node));
    node.kernel.macs.insert("vnet0".into(), MacAddr([0xfe, 0, 0, 0, 0, 7]));
    assert!(!is_protected(&node));
}

#[test]
fn a_finding_names_the_nic_while_its_interface_exists() {
    let (sample, mac) = (Sample::full(), MacAddr([0x52, 1, 2, 3, 4, 5]));
    let mut node = Node::new(&sample, 1);
    node.kernel.macs.insert("macvtap0".into(), mac);
    node.kernel.macs.insert(names::port(mac), MacAddr([0xfe; 6]));
    let catalog = sample.catalog();
    let scope = Scope::new(&node.settings, &catalog, &node.kernel);
    for key in ["macvtap0", &names::port(mac), "52:01:02:03:04:05"] {
        assert_eq!(scope.finding(Offence::Flood, key), Some(Finding::Floods(mac)), "{key}");
    }
    assert_eq!(scope.finding(Offence::Forgery, "macvtap1"), None);
}

#[test]
fn the_table_is_nearly_full_from_four_fifths() {
    let finding = |entries| Occupancy { entries, capacity: 1000 }.finding();
    assert_eq!([finding(799), finding(800)], [None, Some(Finding::TableNearlyFull)]);
}

/// Whether the tap of a VM with these NICs is in the sets `routers` and `confined`. `answers`: the node has its first NIC as
/// the neighbour at the address of the gateway.
fn rights(nics: &[&str], change: fn(&mut Vm), answers: bool) -> [bool; 2] {
    let mut sample = Sample::full();
    sample.vm("new", 4, nics.iter().map(|it| json!({"network": it})).collect()).unwrap();
    let vm = sample.vms.last_mut().unwrap();
    vm.confined = true;
    change(vm);
    let nics = macs(&vm.id, &vm.spec);
    let mut tap = nics[0];
    tap.0[0] = 0xfe;
    let mut node = Node::new(&sample, 4);
    node.kernel.macs.insert("vnet0".into(), tap);
    node.kernel.macs.insert("vnet1".into(), MacAddr([0xfe; 6]));
    let gateway = *node.settings.site.gateways.first().unwrap();
    node.kernel.neighbours.insert(gateway, if answers { nics[0] } else { MacAddr([2; 6]) });
    let commands = guard(&node, &sample).commands(None);
    let [routers, confined] = ["routers", "confined"].map(|name| {
        commands.lines().find(|it| it.starts_with(&format!("set {name} {{ type ifname"))).unwrap()
    });
    assert!(!commands.contains("vnet1") && !routers.contains(&names::port(sample.mac("pc"))));
    for other in &nics[1..] {
        assert_eq!(routers.contains(&names::port(*other)), routers.contains("vnet0"));
    }
    [routers.contains("vnet0"), confined.contains("vnet0")]
}

#[test]
fn a_new_vm_is_a_router_of_the_nodes_only_by_its_label() {
    let label = |vm: &mut Vm| {
        vm.spec.labels = serde_json::from_value(json!({"trilith.router": "on"})).unwrap();
    };
    for nics in [&["upstream"][..], &["upstream", "office"]] {
        assert_eq!(rights(nics, |_| (), true), [false, true]);
        assert_eq!(rights(nics, label, false), [true, false]);
    }
}

#[test]
fn a_vm_of_an_earlier_release_is_a_router_if_it_has_several_nics_and_the_node_uses_it() {
    let old = |vm: &mut Vm| vm.confined = false;
    assert_eq!(rights(&["upstream", "office"], old, true), [true, false]);
    assert_eq!(rights(&["upstream", "office"], old, false), [false, false]);
    assert_eq!(rights(&["upstream"], old, true), [false, false]);
}

#[test]
fn a_confined_vm_neither_claims_nor_mounts_the_nfs_server_of_the_backups() {
    let rules = |servers: &[&str]| {
        let sample = Sample::full();
        let mut node = Node::new(&sample, 1);
        node.settings.site.nfs = servers.iter().map(|it| it.parse().unwrap()).collect();
        guard(&node, &sample).commands(None)
    };
    let is_protected = |text: &str, address: &str| {
        text.lines().any(|it| it.starts_with("set gateways") && it.contains(address))
    };
    assert!(!rules(&[]).contains("dport 2049"));
    let by_address = rules(&["192.0.2.77/32", "2001:db8::77/128"]);
    assert!(is_protected(&by_address, "192.0.2.77") && is_protected(&by_address, "2001:db8::77"));
    let chain = by_address.split_once("chain gateways {").unwrap().1.split_once("\n}").unwrap().0;
    assert!(chain.contains("{ 192.0.2.77/32 } meta l4proto { tcp, udp } th dport 2049 drop"));
    let by_name = rules(&["0.0.0.0/0", "::/0"]);
    assert!(by_name.contains("ip daddr { 0.0.0.0/0 }") && !is_protected(&by_name, " 0.0.0.0"));
}

#[test]
fn the_limit_of_a_destination_comes_before_each_shared_limit() {
    let [(_, node), (_, bridges)] = connections::tables(&BTreeSet::new(), CAPACITY, true);
    for (table, chain, own, shared) in [
        (&node, "chain from_outside {", "jump to_address6", "jump inbound"),
        (&bridges, "chain routed {", "jump to_address6", "jump all_ports"),
        (&bridges, "chain bridged {", "jump to_port", "jump all_ports"),
    ] {
        let rules = table.split_once(chain).unwrap().1.split_once('}').unwrap().0;
        assert!(rules.find(own).unwrap() < rules.find(shared).unwrap(), "{rules}");
    }
}
