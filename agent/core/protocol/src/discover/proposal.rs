//! Proposes a cluster file with a node for each found server.

use std::collections::BTreeSet;

use trilith_config::cluster_file::{Config, Node};
use trilith_node::hardware_report::quoted;
use trilith_types::machine_marks::MachineMark;
use trilith_types::names::{IfName, NodeId, NodeName, size};

use super::copies::Site;
use super::defaults::Defaults;
use super::disks::Disks;
use super::sections::{Section, has_own_settings, id, without_request};
use super::table::model;
use super::{Found, is_example, is_template, links};

/// The comment above nodes that replace those of the template.
const FOUND: &str = "\
# `trilith discover` has found these servers. CHANGE their names if you like, and check links and disks.
";

/// A cluster file with the found servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// Its text.
    pub text: String,
    /// The name of the node that each server is.
    pub names: Vec<String>,
    /// The number of new nodes.
    pub added: usize,
    /// The number of the template's nodes that are removed because no server was found for them.
    pub missing: usize,
}

/// Why no nodes can be added to a cluster file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The nodes are not in a block list below `nodes:`, one after the other.
    #[error("it needs a line `nodes:` and a list below it")]
    NoList,
    /// A found server would replace a node that a person has edited.
    #[error(
        "{0} has settings of its own, which would be lost, and a MAC address of the template: \
         write the address of its server in `match`, or move the settings to `node_defaults`"
    )]
    Edited(NodeName),
    /// All node IDs are in use.
    #[error("no node ID is left")]
    NoId,
}

/// Adds a node for each server that a cluster file does not have yet. All other lines stay, except
/// the nodes of the template of `trilith cluster init`, and its settings that need more servers.
pub fn propose(text: &str, config: &Config, found: &[Found]) -> Result<Proposal, Refusal> {
    let list = Section::find(text, "nodes").ok_or(Refusal::NoList)?;
    let items: Option<Vec<(NodeId, String)>> =
        list.items().into_iter().map(|item| Some((id(&item)?, item))).collect();
    let items = items.filter(|items| items.len() == config.nodes.len()).ok_or(Refusal::NoList)?;
    let links = config.nodes.values().next().map_or_default(links::names);
    let (mut free, mut names, mut new) = (free(config), Vec::new(), Vec::new());
    let witness = witness(config, found);
    let defaults = Defaults::of(text);
    let shares_disks = shares_disks(config, found, &defaults);
    let entry_of = |head: &str, server: &Found, defaults: &Defaults| {
        entry(head, &links, server, found, shares_disks, defaults)
    };
    for server in found {
        let name = if let Some(node) = server.server.nodes(config).first() {
            node.name.to_string()
        } else if let Some((node, _)) = witness.filter(|(_, it)| *it == server) {
            let head = format!("- id: {}\n  name: {}\n  witness: true", node.id, node.name);
            let all = entry_of(&head, server, &Defaults { chosen: None, ..Defaults::of(text) })
                .into_iter();
            // The rules for OSDs come last.
            new.push((node.id, all.take_while(|it| !it.starts_with("  osds:")).collect()));
            node.name.to_string()
        } else {
            let (id, name) = free.next().ok_or(Refusal::NoId)?;
            new.push((id, entry_of(&format!("- id: {id}\n  name: {name}"), server, &defaults)));
            name
        };
        names.push(name);
    }
    new.sort_by_key(|(id, _)| *id);
    let added = new.len();
    if new.is_empty() {
        return Ok(Proposal { text: text.to_owned(), names, added, missing: 0 });
    }
    let edited = items.iter().filter(|(_, item)| has_own_settings(item));
    if let Some(node) = edited.filter_map(|(id, _)| config.node(*id)).find(|it| is_example(it)) {
        return Err(Refusal::Edited(node.name.clone()));
    }
    let is_kept = |id: &NodeId| config.node(*id).is_some_and(|node| !is_example(node));
    let kept: Vec<(NodeId, String)> = items.into_iter().filter(|(id, _)| is_kept(id)).collect();
    let mut changed = if kept.len() == config.nodes.len() {
        list.before.to_owned()
    } else {
        format!("{}{FOUND}", without_request(list.before))
    };
    changed.push_str(list.key);
    let indent = " ".repeat(list.depth());
    let new = new.into_iter().map(|(id, lines)| (id, indented(&lines, &indent)));
    let mut ids = BTreeSet::new();
    for (id, item) in kept.into_iter().chain(new) {
        ids.insert(id);
        changed.push_str(item.trim_end_matches('\n'));
        changed.push('\n');
    }
    changed.push_str(list.after);
    let mut text = with_coordinators(&changed, config, &ids).unwrap_or(changed);
    // A file with a real node keeps its pools.
    if is_template(config) {
        let small = witness.map(|(_, server)| server);
        let servers = found.iter().filter(|server| Some(*server) != small).collect();
        text = Site { servers, has_witness: small.is_some(), shares_disks, defaults: &defaults }
            .fit(&text);
    }
    Ok(Proposal { text, names, added, missing: config.nodes.len().saturating_sub(ids.len()) })
}

/// Whether a server with one disk gets an OSD on it: in a new cluster that lacks disks for three
/// copies, and beside nodes that have such an OSD. Elsewhere it is a hypervisor without storage.
fn shares_disks(config: &Config, found: &[Found], defaults: &Defaults) -> bool {
    let has_more = |found: &&Found| {
        !Disks::new(&found.server.disks).for_ceph(&found.server.late_drivers, defaults).is_empty()
    };
    let mut osds = config.nodes.values().flat_map(|node| &node.osds);
    osds.any(|osd| osd.system_size.is_some())
        || (is_template(config) && found.iter().filter(has_more).count() < 3)
}

/// The witness of the template, and the new server with the least memory. `None`: there are not
/// enough servers for all nodes of the template.
fn witness<'a>(config: &'a Config, found: &'a [Found]) -> Option<(&'a Node, &'a Found)> {
    let examples: Vec<&Node> = config.nodes.values().filter(|node| is_example(node)).collect();
    let new: Vec<&Found> = found.iter().filter(|it| it.server.nodes(config).is_empty()).collect();
    let node = examples.iter().find(|node| node.witness && new.len() >= examples.len())?;
    Some((node, new.into_iter().rev().min_by_key(|it| it.server.memory)?))
}

/// The IDs and names for new nodes: those of the template's nodes, then those after the highest
/// one. Gaps stay, because they are the IDs of removed nodes.
fn free(config: &Config) -> impl Iterator<Item = (NodeId, String)> {
    let examples = config.nodes.values().filter(|node| is_example(node) && !node.witness);
    let examples = examples.map(|node| (node.id, node.name.to_string()));
    let first = config.nodes.values().next().map_or("hv", |node| node.name.as_str());
    let stem = first.trim_end_matches(|c: char| c.is_ascii_digit());
    let last = config.nodes.keys().next_back().map_or(0, |id| u16::from(*id));
    let ids = (last..=u16::MAX).skip(1).filter_map(|id| NodeId::try_from(id).ok());
    let more = ids.map(move |id| (id, format!("{stem}{id}")));
    let is_free = move |name: &str| !config.nodes.values().any(|node| node.name.as_str() == name);
    examples.chain(more.filter(move |(_, name)| is_free(name)))
}

/// The entry of a new node, without indentation. `head`: its ID and name.
fn entry(
    head: &str,
    links: &[&IfName],
    found: &Found,
    all: &[Found],
    shares_disk: bool,
    defaults: &Defaults,
) -> Vec<String> {
    let server = &found.server;
    let (model, memory) = (model(server), size(server.memory));
    let mut text = vec![format!("# {model}: {} CPUs, {memory} of memory", server.cpus)];
    text.extend(head.lines().map(str::to_owned));
    text.push(format!("  match: {{{}}}", marks(found, all)));
    text.push("  links:".to_owned());
    text.extend(links::lines(links, found).into_iter().map(|line| format!("    {line}")));
    text.extend(
        Disks::new(&server.disks)
            .rules(&server.late_drivers, shares_disk, defaults)
            .into_iter()
            .map(|line| format!("  {line}")),
    );
    text
}

/// The values that recognise a server. Values that another server has as well are left out.
fn marks(found: &Found, all: &[Found]) -> String {
    let machine = found.server.machine();
    let others: Vec<_> =
        all.iter().filter(|other| *other != found).map(|other| other.server.machine()).collect();
    let cards = found.server.cards.iter().filter(|card| !card.usb).filter_map(|card| card.mac);
    let cards = cards.filter(|mac| MachineMark::Mac(*mac).objection().is_none());
    let macs: Vec<String> = cards
        .filter(|mac| !others.iter().any(|other| other.macs.contains(mac)))
        .map(|mac| format!("\"{mac}\""))
        .collect();
    let macs = (!macs.is_empty()).then(|| format!("mac: [{}]", macs.join(", ")));
    let serial = machine.serial.as_deref().filter(|serial| {
        let is_unique = MachineMark::Serial(serial).objection().is_none();
        is_unique && !others.iter().any(|other| other.serial.as_deref() == Some(*serial))
    });
    let serial = serial.map(|serial| format!("serial: {}", quoted(serial)));
    let uuid = machine.uuid.as_deref().filter(|uuid| {
        let is_unique = MachineMark::Uuid(uuid).objection().is_none();
        is_unique && macs.is_none() && serial.is_none()
    });
    let uuid = uuid.map(|uuid| format!("uuid: {}", quoted(uuid)));
    [macs, serial, uuid].into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn indented(lines: &[String], indent: &str) -> String {
    let line = |line: &String| format!("{indent}{line}\n");
    lines.iter().map(line).collect()
}

/// Removes coordinators that are no nodes any more. Their number stays odd. `None`: all are nodes.
fn with_coordinators(text: &str, config: &Config, ids: &BTreeSet<NodeId>) -> Option<String> {
    let mut left: Vec<NodeId> = config.coordinators.intersection(ids).copied().collect();
    if left.len() == config.coordinators.len() {
        return None;
    }
    if left.is_empty() {
        left.extend(ids.first());
    } else if left.len().is_multiple_of(2) {
        left.pop();
    }
    let Section { before, after, .. } = Section::find(text, "coordinators")?;
    let left = left.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    Some(format!("{before}coordinators: [{left}]\n{after}"))
}
