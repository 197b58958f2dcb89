//! Converts a pvc-ansible inventory to the text of a cluster file, without any I/O.

use std::collections::BTreeMap;
use std::net::IpAddr;

use anyhow::{Result, anyhow};
use trilith_config::secrets::Secret;
use trilith_types::names::{ClusterName, SecretName, SshKey};
use trilith_types::yaml;

use super::hosts::{Hosts, is_name};
use super::left_out;
use super::networks::Networks;
use super::nodes::Nodes;
use super::variables::{Variable, Variables};

/// The beginning of a comment on something that a person must complete.
const CHANGE: &str = "# CHANGE: ";

const HEAD: &str = "\
# yaml-language-server: $schema=cluster.schema.json
# Converted from a pvc-ansible inventory. Complete every line marked CHANGE, then run
# `trilith config check`. Keep this file in git: the secrets are in secrets.age.
version: 1";

/// The AS number of a PVC cluster whose inventory sets none.
const DEFAULT_ASN: u32 = 65001;

/// One cluster of an inventory.
pub(super) struct Inventory {
    pub(super) hosts: Hosts,
    /// The group of the cluster.
    pub(super) group: String,
    /// Name and text of the files with variables, in order of rising precedence.
    pub(super) files: Vec<(String, String)>,
    /// Files with variables of single hosts, or of other groups that these hosts are in.
    pub(super) unread: Vec<String>,
}

/// The result of a conversion.
#[derive(Debug)]
pub(super) struct Converted {
    pub(super) name: ClusterName,
    /// The cluster file.
    pub(super) text: String,
    /// The secrets that the cluster file names; `None` if the inventory has no usable value.
    pub(super) secrets: BTreeMap<SecretName, Option<Secret>>,
    /// The keys that were left out, by reason.
    left_out: BTreeMap<String, Vec<String>>,
}

impl Converted {
    /// Lists the keys that were left out, and the lines of `file` to complete.
    pub(super) fn report(&self, file: &str) -> String {
        let mut lines = vec!["Left out:".to_owned()];
        for (reason, keys) in &self.left_out {
            lines.push(format!("  {reason}"));
            lines.extend(keys.iter().map(|key| format!("      {key}")));
        }
        lines.push("\nTo complete:".to_owned());
        for (number, line) in (1..).zip(self.text.lines()) {
            let task = line.trim_start().strip_prefix(CHANGE);
            lines.extend(task.map(|task| format!("  {file}:{number}: {task}")));
        }
        lines.join("\n") + "\n"
    }
}

/// Converts a cluster. Values that Trilith does not support are written as they are, so that the
/// check of the cluster file reports them with their lines.
pub(super) fn convert(inventory: &Inventory) -> Result<Converted> {
    let Inventory { hosts, group, files, unread } = inventory;
    let variables = Variables::parse(files)?;
    let root = variables.root();
    let name = root.get("cluster_group").text().unwrap_or_else(|| group.clone());
    let name = name.to_lowercase().replace(['_', '.'], "-");
    let domain = root.get("local_domain").required().text().unwrap_or_default();
    let networks = Networks::read(&root);
    let nodes = Nodes::read(&root, &networks);
    let sections = [
        HEAD.to_owned(),
        format!("cluster:\n  name: {}\n  domain: {}", quoted(&name), quoted(&domain)),
        nodes.coordinators(),
        servers("time", &root.get("ntp_servers")),
        servers("dns", &root.get("recursive_dns_servers")),
        networks.text(),
        nodes.text(),
        networks.trunk(&root),
        size("ceph", "osd_memory", &root.get("pvc_osd_memory_limit")),
        size("zookeeper", "heap", &root.get("pvc_zookeeper_heap_limit")),
        routers(&root, &networks),
        metrics(&root),
        ssh(&root),
    ];
    let sections: Vec<String> = sections.into_iter().filter(|it| !it.is_empty()).collect();
    left_out::explain(&root);
    let strangers = hosts.members(group).into_iter().filter(|host| !nodes.contains(host));
    let others = [
        ("These hosts are not in pvc_nodes.", strangers.map(str::to_owned).collect()),
        ("Variables in the hosts file are not read.", hosts.variables(group)),
        ("Variables of single hosts and other groups are not read: compare them.", unread.clone()),
        ("A file with higher precedence replaces these variables.", variables.replaced.clone()),
    ];
    let others = others.into_iter().filter(|(_, keys)| !keys.is_empty());
    let mut left_out: BTreeMap<_, _> = others.map(|(why, keys)| (why.to_owned(), keys)).collect();
    for (reason, key) in variables.finish()? {
        left_out.entry(reason).or_default().push(key);
    }
    let name = ClusterName::try_from(name).map_err(|_| {
        anyhow!(
            "the cluster's name is not a DNS label: set cluster_group to letters, digits and '-'"
        )
    })?;
    Ok(Converted { name, text: sections.join("\n\n") + "\n", secrets: nodes.secrets()?, left_out })
}

/// Formats a text as a YAML string, in quotes where they are needed.
pub(super) fn quoted(text: &str) -> String {
    let is_text = matches!(yaml::from_str(text), Ok(yaml::Value::String(_)));
    if is_name(text) && is_text { text.to_owned() } else { serde_json::json!(text).to_string() }
}

fn servers(section: &str, list: &Variable<'_>) -> String {
    let all: Vec<String> = list.items().iter().filter_map(|it| Some(quoted(&it.text()?))).collect();
    if all.is_empty() {
        let task = format!("the inventory has no {}: enter your servers", list.key());
        return format!("{CHANGE}{task}\n# {section}: {{servers: [ADDRESS]}}");
    }
    format!("{section}:\n  servers: [{}]", all.join(", "))
}

/// Converts a number of bytes, or a size with the binary unit K, M or G.
fn size(section: &str, key: &str, variable: &Variable<'_>) -> String {
    let Some(text) = variable.text().map(|text| text.to_uppercase()) else { return String::new() };
    let units = [("G", 1_u64 << 30), ("M", 1 << 20), ("K", 1 << 10), ("", 1)];
    let bytes = units.iter().find_map(|(unit, factor)| {
        text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(*factor)
    });
    let Some(bytes) = bytes else {
        variable.fail("must be a number of bytes, or a size such as 512M");
        return String::new();
    };
    let unit = units.iter().find(|(_, factor)| *factor > 1 && bytes.is_multiple_of(*factor));
    let size =
        unit.map_or(bytes.to_string(), |(unit, factor)| format!("{}{unit}i", bytes / factor));
    format!("{section}:\n  {key}: {size}B")
}

fn routers(root: &Variable<'_>, networks: &Networks) -> String {
    let peer = |router: &Variable<'_>| {
        let address: IpAddr = router.parsed("an IP address")?;
        let multihop = if networks.is_upstream(address) { "" } else { ", multihop: true" };
        Some(format!("\n    - {{address: {}{multihop}}}", quoted(&address.to_string())))
    };
    let peers: String = root.get("pvc_routers").items().iter().filter_map(peer).collect();
    match (root.get("pvc_asn").number(), peers.is_empty()) {
        (None, true) => String::new(),
        (Some(asn), true) => format!("frr:\n  asn: {asn}"),
        (asn, false) => format!(
            "# BGP routers, in the same AS as the cluster. Add `bfd: false` to those without BFD.\n\
             frr:\n  asn: {}\n  peers:{peers}",
            asn.unwrap_or(DEFAULT_ASN)
        ),
    }
}

fn metrics(root: &Variable<'_>) -> String {
    if root.get("enable_prometheus_exporters").flag() == Some(false) {
        return String::new();
    }
    "# Port and names of the metrics differ from those of PVC.\nmetrics:\n  network: upstream"
        .into()
}

fn ssh(root: &Variable<'_>) -> String {
    // The comment of a key does not identify it.
    let same = |a: &str, b: &str| a.split_whitespace().take(2).eq(b.split_whitespace().take(2));
    let mut keys: Vec<String> = Vec::new();
    for user in root.get("admin_users").items() {
        for key in ["name", "uid", "shell"] {
            user.get(key).skip("Nodes have no personal accounts: all SSH keys log in as root.");
        }
        let removed: Vec<_> =
            user.get("removed").items().iter().filter_map(Variable::text).collect();
        for item in user.get("keys").items() {
            let Some(key) = item.text() else { continue };
            if removed.iter().any(|it| same(it, &key)) {
                item.reject("The inventory also lists these SSH keys as removed.");
            } else if SshKey::try_from(key.clone()).ok().as_ref().is_none_or(SshKey::is_ecdsa) {
                item.reject("Only valid public SSH keys without options are converted.");
            } else if !keys.iter().any(|it| same(it, &key)) {
                keys.push(key);
            }
        }
    }
    if keys.is_empty() {
        return format!("{CHANGE}enter a public key, or SSH is off\n# ssh: {{keys: [KEY]}}");
    }
    let keys: Vec<String> = keys.iter().map(|key| format!("    - {}", quoted(key))).collect();
    format!("# SSH keys that may log in as root.\nssh:\n  keys:\n{}", keys.join("\n"))
}
