//! Limits for the lists and maps of a cluster file. The defaults apply to every node, so without limits the check of a
//! small file could take hours. Real clusters are far below these limits.

use trilith_types::names::IfName;

use super::NetworkName;
use super::check::Check;
use super::given::{Given, Table};
use super::problem::error;
use super::raw::{List, RawFamily, RawFile, RawLink};
use super::spots::Spot;

/// Nodes of a cluster. Trilith is designed for a quarter of it.
const MOST_NODES: usize = 4096;

/// Links of a node, and ports of a bond or bridge.
const MOST_LINKS: usize = 128;
const MOST_RING_LINKS: usize = 8;

/// OSD rules and labels of a node. One rule can match many disks.
const MOST_OSDS: usize = 64;
const MOST_LABELS: usize = 64;

/// Racks and static routes of one address family of a network.
const MOST_ROUTES: usize = 256;

/// Whether the file is within all limits. Reports each list or map that is not.
pub(super) fn within(check: Check<'_>, file: &RawFile) -> bool {
    let mut sound = list(check, &file.nodes, MOST_NODES, "nodes");
    sound &= links(check, &file.links);
    for network in NetworkName::ALL.iter().filter_map(|it| file.networks.get()?.get(*it).get()) {
        sound &= list(check, &network.ring, MOST_RING_LINKS, "links of a ring");
        sound &= family(check, &network.ipv4) & family(check, &network.ipv6);
    }
    if let Some(defaults) = file.node_defaults.get() {
        sound &= list(check, &defaults.osds, MOST_OSDS, "OSD rules");
        sound &= table(check, &defaults.labels, MOST_LABELS, "labels");
    }
    for node in file.nodes.get().into_iter().flatten().filter_map(Given::get) {
        sound &= links(check, &node.links);
        sound &= list(check, &node.osds, MOST_OSDS, "OSD rules");
        sound &= table(check, &node.labels, MOST_LABELS, "labels");
    }
    sound
}

fn family<S, A>(check: Check<'_>, family: &Given<RawFamily<S, A>>) -> bool {
    family.get().is_none_or(|it| {
        list(check, &it.routes, MOST_ROUTES, "routes")
            & table(check, &it.racks, MOST_ROUTES, "racks")
    })
}

fn links(check: Check<'_>, links: &Given<Table<IfName, RawLink>>) -> bool {
    let mut sound = table(check, links, MOST_LINKS, "links");
    for (_, link) in links.get().into_iter().flat_map(Table::entries) {
        let Some(RawLink { bond, bridge, .. }) = link.get() else { continue };
        let ports = [bond.get().map(|bond| &bond.ports), bridge.get().map(|bridge| &bridge.ports)];
        for ports in ports.into_iter().flatten() {
            sound &= list(check, ports, MOST_LINKS, "ports");
        }
    }
    sound
}

fn list<T>(check: Check<'_>, list: &List<T>, most: usize, what: &str) -> bool {
    list.at().is_none_or(|(items, spot)| few(check, items.len(), spot, most, what))
}

fn table<K, V>(check: Check<'_>, table: &Given<Table<K, V>>, most: usize, what: &str) -> bool {
    table.at().is_none_or(|(entries, spot)| few(check, entries.0.len(), spot, most, what))
}

fn few(check: Check<'_>, count: usize, spot: Spot, most: usize, what: &str) -> bool {
    if count > most {
        let reason = format!("{count} {what} are more than Trilith supports");
        check.tell(error(spot, reason).help(format!("give at most {most} here")));
    }
    count <= most
}
