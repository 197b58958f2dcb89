use trilith_config::bundle::sample as signed;
use trilith_config::secrets::sample;
use trilith_types::names::NodeId;
use trilith_types::yaml;

use super::*;

const HOMELAB: &str = include_str!("../../../../../tests/clusters/valid/homelab.yaml");

fn offer(name: &str, cluster: &str, node: u16) -> Offer {
    let node = NodeId::try_from(node).unwrap();
    let secrets = sample::secrets(&cluster_file::load(cluster).unwrap(), node);
    Offer { name: name.into(), text: signed::bundle(node, cluster, &secrets).unwrap() }
}

fn homelab() -> Vec<Offer> {
    [1, 2, 3].map(|node| offer(&format!("{node}.yaml"), HOMELAB, node)).into()
}

fn machine(mac: &str) -> Machine {
    let link =
        format!("{{name: eth0, kind: nic, mac: '02:00:00:00:00:01', permanent_mac: '{mac}'}}");
    let bond = "{name: bond0, kind: !other bond, mac: '52:54:00:00:03:00'}";
    let links = [link.as_str(), bond].map(|link| yaml::from_str(link).unwrap());
    let firmware = Firmware {
        serial: Some(" SN-7 ".into()),
        uuid: Some("1B4E28BA-2FA1-11D2-883F-0016D3CCA427".into()),
        ..Firmware::default()
    };
    Machine::new(&firmware, &links, None)
}

#[test]
fn a_bundle_is_chosen_by_the_permanent_mac_address_of_a_nic() {
    let offers = homelab();
    let chosen = choose(&machine("52:54:00:00:02:00"), &offers).unwrap();
    assert_eq!(chosen.offer.name, "2.yaml");
    assert_eq!(chosen.mark.to_string(), "by the MAC address 52:54:00:00:02:00");
}

#[test]
fn a_bundle_is_chosen_by_serial_number_or_uuid() {
    let rule = "match: {mac: [\"52:54:00:00:03:00\"]}";
    for (other, words) in [
        ("match: {serial: SN-7}", "by the serial number SN-7"),
        (
            "match: {uuid: 1b4e28ba-2fa1-11d2-883f-0016d3cca427}",
            "by the UUID 1b4e28ba-2fa1-11d2-883f-0016d3cca427",
        ),
    ] {
        let cluster = HOMELAB.replace(rule, other);
        assert_ne!(cluster, HOMELAB);
        let offers = [1, 2, 3].map(|node| offer(&format!("{node}.yaml"), &cluster, node));
        let chosen = choose(&machine("52:54:00:00:00:99"), &offers).unwrap();
        assert_eq!((chosen.offer.name.as_str(), chosen.mark.to_string()), ("3.yaml", words.into()));
    }
}

/// `trilith config check` refuses such a value, but a bundle of an older release can contain it.
#[test]
fn a_value_that_many_machines_have_recognises_none() {
    let id = NodeId::try_from(1).unwrap();
    let secrets = sample::secrets(&cluster_file::load(HOMELAB).unwrap(), id);
    let own = "match: {mac: [\"52:54:00:00:01:00\"]}";
    for shared in [
        "match: {serial: Default string}",
        "match: {uuid: 03000200-0400-0500-0006-000700080009}",
        "match: {mac: [\"be:3a:f2:b6:05:9f\"]}",
    ] {
        let cluster = HOMELAB.replace(own, shared);
        assert_ne!(cluster, HOMELAB);
        assert!(cluster_file::load(&cluster).is_err(), "{shared}");
        let text = signed::bundle(id, &cluster, &secrets).unwrap();
        let offers = [Offer { name: "1.yaml".into(), text }];
        let machine = Machine {
            serial: Some("Default string".into()),
            uuid: Some("03000200-0400-0500-0006-000700080009".into()),
            ..machine("be:3a:f2:b6:05:9f")
        };
        let refusal = choose(&machine, &offers).unwrap_err().to_string();
        assert_eq!(refusal, "none of the 1 bundles is for this machine", "{shared}");
    }
}

#[test]
fn no_bundle_is_chosen_unless_exactly_one_matches() {
    let refusal =
        |mac: &str, offers: &[Offer]| choose(&machine(mac), offers).unwrap_err().to_string();
    let mut offers = homelab();
    assert_eq!(refusal("52:54:00:00:00:99", &offers), "none of the 3 bundles is for this machine");
    assert_eq!(refusal("52:54:00:00:00:99", &[]), "none of the 0 bundles is for this machine");
    // The same node twice, such as from an old copy.
    offers.push(offer("1-old.yaml", HOMELAB, 1));
    assert_eq!(
        refusal("52:54:00:00:01:00", &offers),
        "1.yaml (by the MAC address 52:54:00:00:01:00) and 1-old.yaml (by the MAC address 52:54:00:00:01:00) are both \
         for this machine; leave the value that several servers have out of `match`"
    );
    // A truncated bundle is reported, and does not prevent the choice of another.
    offers.truncate(3);
    offers[2].text.truncate(300);
    assert_eq!(
        refusal("52:54:00:00:03:00", &offers),
        "none of the 3 bundles is for this machine (3.yaml cannot be read as bundles)"
    );
    assert!(choose(&machine("52:54:00:00:02:00"), &offers).is_ok());
}

/// A bundle of a node without `match` is used only if a person gives it to the machine.
#[test]
fn a_node_without_a_match_recognises_no_machine() {
    let cluster = HOMELAB.replace("    match: {mac: [\"52:54:00:00:01:00\"]}\n", "");
    let offers = [offer("1.yaml", &cluster, 1)];
    assert!(choose(&machine("52:54:00:00:01:00"), &offers).is_err());
}
