//! Checks the Ethernet address and the rate limit of a card, and unfiltered ports.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use trilith_node::vm_networks::names;
use trilith_node::vms::definition::macs;
use trilith_types::names::{MacAddr, NodeName};
use trilith_types::networks::{Kind, Network, Records};
use trilith_types::vms::{Nic, UPSTREAM};

use crate::networks::ports::PortChanges as _;
use crate::records::Refusal::{self, Conflict, Wrong};
use crate::records::stored::vms::Vm;

/// The rate limits in bytes per second. The burst of one second must hold a frame of 64 KiB from segmentation offload, and
/// the kernel's arithmetic overflows at about twice the highest.
const RATES: RangeInclusive<u64> = (128 << 10)..=(8 << 30);

/// The reason why a card is refused.
pub fn fault(nic: &Nic, networks: &Records) -> Option<String> {
    if let Some(reason) = nic.mac.and_then(bad_address) {
        return Some(reason);
    }
    if nic.network != UPSTREAM {
        return networks.check_card(nic).err().map(|refusal| refusal.to_string());
    }
    let plain = Nic { mac: nic.mac, model: nic.model, down: nic.down, ..Nic::new(UPSTREAM) };
    let reason = "a card in `upstream` has no groups, given addresses or virtual function, no rate limit and no unfiltered \
        port: use a network from `trilith network create`";
    (*nic != plain).then(|| reason.to_owned())
}

/// The reason why no card can have this Ethernet address.
pub fn bad_address(mac: MacAddr) -> Option<String> {
    if mac.0[0] & 1 == 1 || mac.0 == [0; 6] {
        return Some(format!(
            "{mac} is no unicast Ethernet address: choose one with an even first byte, and not only zeros"
        ));
    }
    (mac.0[..3] == names::gateway(0).0[..3]).then(|| {
        format!("{mac} is reserved for the gateways of managed networks: choose another address")
    })
}

/// Refuses a card with the Ethernet address of a node.
pub fn check_nodes(vms: &[&Vm], nodes: &BTreeMap<MacAddr, NodeName>) -> Result<(), Refusal> {
    let mut cards = vms.iter().flat_map(|vm| &vm.spec.nics);
    cards.find_map(|nic| nodes.get_key_value(&nic.mac?)).map_or(Ok(()), |(mac, node)| {
        Err(Conflict(format!("the node {node} has the Ethernet address {mac}: choose another one")))
    })
}

/// The address that libvirt gives the interface of a card. A bridge forwards no frames to it.
pub(super) fn tap_address(MacAddr(mut bytes): MacAddr) -> MacAddr {
    bytes[0] = if bytes[0] == 0xfe { 0xfa } else { 0xfe };
    MacAddr(bytes)
}

/// The tagged VLANs of a card.
fn vlans(nic: &Nic) -> impl Iterator<Item = u16> {
    nic.unfiltered.iter().flat_map(|it| &it.vlans).copied()
}

/// The unfiltered ports in the records of networks.
#[easy_ext::ext(UnfilteredPorts)]
pub impl Records {
    /// The links by which the frames from the unfiltered ports of these VMs enter a bridge.
    fn unfiltered_links<'a>(&self, vms: impl Iterator<Item = &'a Vm>) -> BTreeSet<String> {
        let routers = vms.filter(|vm| vm.spec.nics.iter().any(|nic| nic.unfiltered.is_some()));
        let cards = routers.flat_map(|vm| vm.spec.nics.iter().zip(macs(&vm.id, &vm.spec)));
        let mut links = BTreeSet::new();
        for (nic, mac) in cards.filter(|(nic, _)| nic.unfiltered.is_some()) {
            links.insert(names::port(mac));
            if let Some(port) = self.ports.get(&mac) {
                links.extend(vlans(nic).map(|id| names::tagged(port.number, id)));
            }
        }
        links
    }
}

/// Checks the rate limit and the unfiltered port of a card. Each tagged VLAN must be a network, and so cannot be one of
/// the nodes.
pub(super) fn check_port(records: &Records, nic: &Nic, network: &Network) -> Result<(), Refusal> {
    if nic.rate != 0 && !RATES.contains(&nic.rate) {
        return Err(Wrong("the rate limit of a card is 128 KiB to 8 GiB per second".into()));
    }
    if nic.unfiltered.is_none() {
        return Ok(());
    }
    let name = &network.name;
    let Kind::Bridged { trunk, vlan } = &network.kind else {
        return Err(Wrong(format!(
            "an unfiltered port needs a bridged network, and {name} is managed"
        )));
    };
    let reason = match vlans(nic).find(|id| records.beside(network, *id).is_none()) {
        Some(id) if Some(id) == *vlan => {
            format!("the card has VLAN {id} without a tag, as its network {name}: leave it out")
        }
        Some(id) => format!(
            "no network has VLAN {id} of the trunk {trunk}: run `trilith network create NAME --trunk {trunk} --vlan {id}`"
        ),
        None if nic.groups.is_empty() => return Ok(()),
        None => "an unfiltered port has no security groups: leave them out".to_owned(),
    };
    Err(Wrong(reason))
}

/// Whether a card is in a network, with or without a tag.
pub(super) fn reaches(records: &Records, nic: &Nic, name: &str) -> bool {
    let own = records.networks.get(nic.network.as_str());
    let mut tagged = vlans(nic).filter_map(|id| records.beside(own?, id));
    nic.network == name || tagged.any(|it| it.name.as_str() == name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use trilith_types::yaml;

    use super::*;
    use crate::networks::changes::ObjectChanges as _;
    use crate::networks::ports::check_macs;
    use crate::networks::sample::{Sample, name};

    fn sample() -> Sample {
        let mut sample = Sample::full();
        sample.network("lab", json!({"trunk": "lan", "vlan": 101})).unwrap();
        sample
    }

    #[test]
    fn wrong_cards_are_refused_with_the_reason() {
        let records = sample().records;
        for (card, reason) in [
            ("upstream, mac: '00:50:56:00:00:01', model: e1000e, down: true", "None"),
            ("front, mac: 'fe:00:00:00:00:01', rate: 1000000", "None"),
            ("office, unfiltered: {vlans: [101]}", "None"),
            ("upstream, mac: '01:00:5e:00:00:01'", "no unicast"),
            ("upstream, mac: '00:00:00:00:00:00'", "no unicast"),
            ("front, mac: '02:74:72:00:27:10'", "gateways"),
            ("upstream, unfiltered: {}", "no unfiltered port"),
            ("front, unfiltered: {}", "is managed"),
            ("office, unfiltered: {vlans: [100]}", "without a tag"),
            ("office, unfiltered: {vlans: [7, 101]}", "no network has VLAN 7"),
            ("office, unfiltered: {}, groups: [web]", "no security groups"),
            ("office, unfiltered: {}, sriov: macvtap", "virtual function"),
            ("front, rate: 1", "128 KiB"),
        ] {
            let nic: Nic = yaml::from_str(&format!("{{network: {card}}}")).unwrap();
            let found = format!("{:?}", fault(&nic, &records));
            assert!(found.contains(reason), "{card}: {found}");
        }
    }

    #[test]
    fn addresses_of_nodes_and_of_interfaces_are_refused() {
        let mut sample = sample();
        let mac = tap_address(sample.mac("web1"));
        sample.vm("new", 4, json!([{"network": "upstream", "mac": mac}])).unwrap();
        let all: Vec<_> = sample.vms.iter().collect();
        let (old, new) = all.split_at(all.len() - 1);
        assert!(check_macs(new, &all).is_err());
        let nodes = BTreeMap::from([(mac, NodeName::try_from("n1".to_owned()).unwrap())]);
        assert!(check_nodes(old, &nodes).is_ok() && check_nodes(new, &nodes).is_err());
    }

    #[test]
    fn a_network_stays_while_a_router_has_its_tag() {
        let mut sample = sample();
        sample.vm("pc", 4, json!([{"network": "office", "unfiltered": {"vlans": [101]}}])).unwrap();
        let all: Vec<_> = sample.vms.iter().collect();
        assert!(sample.records.remove_network(&name("lab"), &all).is_err());
    }

    #[test]
    fn a_card_changes_its_network_unless_it_would_lose_a_public_address() {
        let mut sample = sample();
        sample.public("db", json!({"vm": "db"})).unwrap();
        sample.vm("db", 5, json!([{"network": "front"}])).unwrap();
        let port = &sample.records.ports[&sample.mac("db")];
        assert_eq!(json!(port.addresses), json!(["10.1.0.4", "fd00:1::4"]));
        for network in ["twin", "office", "upstream"] {
            let refusal = sample.vm("db", 5, json!([{"network": network}])).unwrap_err();
            assert!(refusal.to_string().contains("public address db"), "{refusal}");
        }
    }
}
