use serde_json::json;
use trilith_cluster::networks::sample::Sample;

use super::*;
use crate::vm_networks::Scope;

fn card(count: usize) -> Card {
    let pci = |number| format!("0000:01:10.{number}").try_into().unwrap();
    Card { link: "trunk0".into(), most: 7, functions: (0..count).map(pci).collect() }
}

/// Node 5 with the VMs `macvtap` and `hostdev`.
fn node() -> (Sample, Settings) {
    let mut sample = Sample::full();
    for mode in ["macvtap", "hostdev"] {
        sample.vm(mode, 5, json!([{"network": "office", "sriov": mode}])).unwrap();
    }
    let settings = Settings::of(&sample.config, sample.config.node(5.try_into().unwrap()).unwrap());
    (sample, settings)
}

#[test]
fn each_card_gets_its_own_function_and_its_settings_before_the_driver() {
    let ((sample, settings), mut reservations) = (node(), Reservations::new());
    let catalog = sample.catalog();
    let mut ask = |owner: &str, vm: &str, mode| {
        let (id, mac) = (&catalog.records.ports[&sample.mac(owner)].vm, sample.mac(vm));
        let (reservation, steps) =
            reserve((id, mac, mode), (&settings, &catalog), &reservations, |_| Some(card(2)))?;
        let number = reservation.number;
        reservations.insert(mac, reservation);
        Ok::<_, String>((number, steps))
    };
    let (number, steps) = ask("macvtap", "macvtap", Sriov::Macvtap).unwrap();
    let begin = [Step::Unbind, Step::Restrict(sample.mac("macvtap"), 100), Step::Bind];
    assert!(number == 0 && steps.starts_with(&begin), "{steps:?}");
    for (owner, vm) in [("hostdev", "macvtap"), ("hostdev", "hostdev"), ("pc", "pc")] {
        assert!(ask(owner, vm, Sriov::Macvtap).unwrap_err().starts_with("the records"));
    }
    assert_eq!(ask("hostdev", "hostdev", Sriov::Hostdev), Ok((1, RELEASE.into())));
    assert!(ask("hostdev", "hostdev", Sriov::Hostdev).unwrap_err().contains("no free"));
}

#[test]
fn only_the_standby_card_is_a_port_of_the_bridge() {
    let (sample, mut settings) = node();
    let (catalog, mut kernel) = (sample.catalog(), Observed::default());
    let link = super::super::tests::Node::new(&sample, 5).kernel.links.remove("trunk0").unwrap();
    kernel.links.insert("trunk0".into(), link);
    let ports = Scope::new(&settings, &catalog, &kernel).ports;
    assert_eq!(["macvtap", "hostdev"].map(|vm| ports.contains_key(&sample.mac(vm))), [false, true]);
    assert_eq!(trunks(&settings, &kernel).count(), 0);
    settings.site.trunks.values_mut().for_each(|trunk| trunk.functions = 4);
    assert!(
        trunks(&settings, &kernel).map(|(_, link, count)| (link, count)).eq([(Some("trunk0"), 4)])
    );
}

#[test]
fn functions_in_use_are_never_created_anew() {
    assert_eq!(must_create(&card(4), 4, true), Ok(false));
    assert_eq!(must_create(&card(2), 4, false), Ok(true));
    assert!(must_create(&card(2), 4, true).unwrap_err().contains("drain"));
    assert!(must_create(&card(0), 8, false).unwrap_err().contains("at most 7"));
    assert!(must_create(&Card::default(), 1, false).unwrap_err().contains("no SR-IOV"));
}

#[test]
fn a_function_is_refused_where_the_node_must_filter_or_answer() {
    let (mut sample, _) = node();
    sample
        .network("lab", json!({"trunk": "lan", "vlan": 101, "subnets": [{"net": "172.16.0.0/24"}]}))
        .unwrap();
    for (network, groups, reason) in [
        ("front", json!([]), "bridged"),
        ("lab", json!([]), "DHCP"),
        ("office", json!(["web"]), "filter"),
    ] {
        let cards = json!([{"network": network, "groups": groups, "sriov": "hostdev"}]);
        assert!(sample.vm("new", 5, cards).unwrap_err().to_string().contains(reason));
    }
}
