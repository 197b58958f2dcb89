//! Chooses the NICs for the links of a new node.

use trilith_config::cluster_file::{LinkKind, NetworkName, Node};
use trilith_types::names::IfName;

use super::{Card, Found};

/// The links of a node that are NICs. Those of the upstream network come first.
pub(super) fn names(node: &Node) -> Vec<&IfName> {
    let mut names = Vec::new();
    for network in NetworkName::ALL.into_iter().filter_map(|name| node.network(name)) {
        add_below(node, &network.link, &mut names);
    }
    for link in node.links.keys() {
        add_below(node, link, &mut names);
    }
    names
}

/// Adds a link, or the NICs below it.
fn add_below<'a>(node: &'a Node, link: &IfName, names: &mut Vec<&'a IfName>) {
    let Some((name, link)) = node.links.get_key_value(link) else { return };
    match link.kind {
        LinkKind::Nic(_) if names.contains(&name) => {}
        LinkKind::Nic(_) => names.push(name),
        LinkKind::Bond(_) | LinkKind::Vlan { .. } | LinkKind::Bridge { .. } => {
            link.lower().iter().for_each(|lower| add_below(node, lower, names));
        }
    }
}

/// The links of a new node, as lines for the cluster file: each of these names with a card, and all
/// other cards with carrier. The first name gets the card through which the server was found.
pub(super) fn lines(names: &[&IfName], found: &Found) -> Vec<String> {
    let with_mac = found.server.cards.iter().filter(|card| card.mac.is_some());
    let mut cards: Vec<&Card> = with_mac.collect();
    cards.sort_by_key(|card| (card.usb, !card.carrier, card.address != Some(found.address)));
    let connected = cards.iter().filter(|card| card.carrier && !card.usb).count();
    let cards = cards.into_iter().take(connected.max(names.len())).enumerate();
    let line = |(at, card): (usize, &Card)| {
        let name = names.get(at).map_or_else(|| format!("nic{at}"), ToString::to_string);
        let mac = card.mac?;
        Some(format!("{name}: {{nic: {{mac: \"{mac}\"}}}} # {}", about(card)))
    };
    cards.filter_map(line).collect()
}

/// Describes a card for people: its name and its speed.
pub(super) fn about(card: &Card) -> String {
    match card.speed {
        _ if !card.carrier => format!("{}, no cable", card.name),
        None => card.name.to_string(),
        Some(speed) if speed >= 1000 && speed.is_multiple_of(1000) => {
            format!("{}, {} Gbit/s", card.name, speed / 1000)
        }
        Some(speed) if speed >= 1000 => {
            format!("{}, {}.{} Gbit/s", card.name, speed / 1000, speed % 1000 / 100)
        }
        Some(speed) => format!("{}, {speed} Mbit/s", card.name),
    }
}
