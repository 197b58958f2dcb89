//! Explains the cluster file for one node: every derived value with its derivation. Golden tests compare the text word
//! by word.

mod api; // the name of the API, its certificate, and OIDC
mod backups; // targets and schedules
mod dns; // the names of VMs in the site's DNS
mod hardware; // BMC, disks, reserved CPUs and memory
mod host; // routes, units, files
mod monitoring; // alerts and the history
mod network; // links, networks, addresses
mod pvc; // PVC's clients and names
mod services; // server numbers, names, routing, settings
mod ups; // the UPS of the site
mod vm_networks; // trunks, tunnels and exits for the networks of VMs

use std::fmt;

use serde::Serialize;
use trilith_config::cluster_file::{Config, Node, Role};
use trilith_types::names::NodeId;

/// Everything derived for one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Explanation {
    /// The node's ID.
    pub node: NodeId,
    /// The facts by subject, in the order in which a node starts its parts.
    pub sections: Vec<Section>,
}

/// Facts on one subject.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Section {
    /// The subject.
    pub title: String,
    /// The facts.
    pub facts: Vec<Fact>,
}

/// One derived value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Fact {
    /// Name of the value.
    pub name: String,
    /// The derived value.
    pub value: String,
    /// The derivation of the value.
    pub because: String,
}

impl Explanation {
    /// The same without the long list of units and files.
    #[must_use]
    pub fn without_files(mut self) -> Self {
        self.sections.retain(|section| section.title != host::UNITS_AND_FILES);
        self
    }
}

/// Explains a node; `None` if the cluster has no such node.
pub fn explain(config: &Config, id: NodeId) -> Option<Explanation> {
    let node = config.node(id)?;
    let mut sections = vec![identity(config, node)];
    sections.extend(network::links(node));
    sections.extend(network::networks(config, node));
    sections.extend(host::routes(config, id));
    sections.push(vm_networks::vm_networks(config));
    sections.extend(config.settings.dns.as_ref().map(dns::dns));
    sections.extend(config.settings.api.as_ref().map(api::api));
    sections.extend(pvc::pvc(&config.settings.pvc));
    sections.extend(backups::backups(&config.settings.backups));
    sections.push(hardware::hardware(node));
    sections.extend(config.settings.ups.as_ref().map(|it| ups::ups(it, node)));
    sections.extend(services::services(config, node));
    sections.extend(host::services(config, id));
    sections.push(services::settings(config));
    sections.push(monitoring::monitoring(config));
    Some(Explanation { node: id, sections })
}

fn fact(name: impl Into<String>, value: impl fmt::Display, because: impl Into<String>) -> Fact {
    Fact { name: name.into(), value: value.to_string(), because: because.into() }
}

/// A fact about a setting with a default.
fn setting<T: fmt::Display + PartialEq>(name: &str, value: &T, default: &T) -> Fact {
    fact(name, value, if value == default { "Trilith's default" } else { "given" })
}

fn section(title: impl Into<String>, facts: Vec<Fact>) -> Section {
    Section { title: title.into(), facts }
}

/// Formats a list as `a, b, c`, or `nothing` if it is empty.
fn list<T: ToString>(items: impl IntoIterator<Item = T>, nothing: &str) -> String {
    let words: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    if words.is_empty() { nothing.to_owned() } else { words.join(", ") }
}

/// The value as it is written in the cluster file.
fn word(value: &impl Serialize) -> String {
    let value = serde_json::to_value(value).unwrap_or_default();
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn identity(config: &Config, node: &Node) -> Section {
    let role = match node.role {
        Role::Coordinator => format!("node {} is one of coordinators", node.id),
        Role::Hypervisor => format!("node {} is not one of coordinators", node.id),
    };
    let name = format!("{}.{}", node.name, config.domain);
    let recognised = &node.matches;
    let mut facts = vec![
        fact("id", node.id, "given"),
        fact("name", name, "name given, in cluster.domain"),
        fact("role", node.role, role),
    ];
    facts.extend(recognised.macs.iter().map(|mac| fact("match", format!("MAC {mac}"), "given")));
    let serial = recognised.serial.iter();
    facts.extend(serial.map(|serial| fact("match", format!("serial number {serial}"), "given")));
    let uuid = recognised.uuid.iter();
    facts.extend(uuid.map(|uuid| fact("match", format!("UUID {uuid}"), "given")));
    let tpm = recognised.tpm.iter();
    facts.extend(tpm.map(|tpm| fact("match", format!("TPM {tpm}"), "given")));
    if facts.len() == 3 {
        let because =
            "no match is given: the node needs its node bundle on its boot medium or disk";
        facts.push(fact("match", "nothing", because));
    }
    section(format!("node {} of cluster {}", node.id, config.name), facts)
}
