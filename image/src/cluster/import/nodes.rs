//! Converts the variable `pvc_nodes`, with the management controllers and system disks.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow};
use trilith_config::secrets::Secret;
use trilith_types::names::SecretName;

use super::convert::quoted;
use super::left_out::BMC;
use super::networks::{Networks, address};
use super::variables::Variable;

const HEAD: &str = "\
# A node without `system_disk` runs from memory. Disks with data of PVC stay untouched until `wipe`
# or `overwrite` names them, which destroys the data.
nodes:";

/// The nodes of a cluster.
pub(super) struct Nodes(Vec<Node>);

struct Node {
    id: u32,
    name: String,
    is_coordinator: bool,
    bmc: Option<Bmc>,
    /// The other lines of the node's entry, without indentation.
    lines: Vec<String>,
}

struct Bmc {
    address: String,
    user: String,
    /// The password, or the name of the variable from which it could not be read.
    password: Result<String, String>,
}

impl Nodes {
    /// Reads all nodes.
    pub(super) fn read(root: &Variable<'_>, networks: &Networks) -> Self {
        let entries = root.get("pvc_nodes").required().items();
        let nodes = entries.iter().filter_map(|entry| node(root, entry, networks)).collect();
        let ipmi = root.get("ipmi");
        for entry in [ipmi.get("users").entries(), ipmi.get("hosts").entries()].concat() {
            entry.skip("No node uses these entries to reach its management controller.");
        }
        let tuning = root.get("cpu_tuning").get("nodes");
        tuning.skip("CPU tuning is off, or every node has its own numbers.");
        for server in root.get("bootstrap").entries() {
            let config = server.get("config").entries();
            for key in config {
                key.skip("Nodes boot an image, without PVC's installer.");
            }
            server.get("bmc").skip(BMC);
        }
        Self(nodes)
    }

    /// Whether a host of the hosts file is a node.
    pub(super) fn contains(&self, host: &str) -> bool {
        self.0.iter().any(|node| node.name.eq_ignore_ascii_case(short(host)))
    }

    /// Returns the section `coordinators`.
    pub(super) fn coordinators(&self) -> String {
        let ids = self.0.iter().filter(|it| it.is_coordinator).map(|it| it.id.to_string());
        format!(
            "# IDs of the nodes that run ZooKeeper, the Ceph monitors and Patroni.\n\
             coordinators: [{}]",
            ids.collect::<Vec<_>>().join(", ")
        )
    }

    fn bmcs(&self) -> impl Iterator<Item = (u32, &Bmc)> {
        self.0.iter().filter_map(|node| Some((node.id, node.bmc.as_ref()?)))
    }

    /// Returns the name of a password: `bmc` for the first, else after the first node that has it.
    fn secret_name(&self, bmc: &Bmc) -> String {
        match self.bmcs().enumerate().find(|(_, (_, other))| other.password == bmc.password) {
            Some((1.., (id, _))) => format!("bmc-{id}"),
            _ => "bmc".to_owned(),
        }
    }

    /// Returns the passwords of the management controllers.
    pub(super) fn secrets(&self) -> Result<BTreeMap<SecretName, Option<Secret>>> {
        let named = |(_, bmc): (u32, &Bmc)| {
            let name = SecretName::try_from(self.secret_name(bmc)).map_err(|it| anyhow!("{it}"))?;
            Ok((name, bmc.password.clone().ok().map(Secret::from)))
        };
        self.bmcs().map(named).collect()
    }

    /// Returns the section `nodes`.
    pub(super) fn text(&self) -> String {
        let mut lines = vec![HEAD.to_owned()];
        for node in &self.0 {
            let name = quoted(&node.name.to_lowercase());
            lines.push(format!("  - id: {}\n    name: {name}", node.id));
            lines.extend(node.bmc.as_ref().map(|bmc| {
                let (address, user) = (quoted(&bmc.address), quoted(&bmc.user));
                let secret = self.secret_name(bmc);
                format!("    bmc: {{address: {address}, user: {user}, secret: {secret}}}")
            }));
            lines.extend(node.lines.iter().map(|line| format!("    {line}")));
        }
        lines.join("\n")
    }
}

fn short(host: &str) -> &str {
    host.split('.').next().unwrap_or(host)
}

fn node(root: &Variable<'_>, entry: &Variable<'_>, networks: &Networks) -> Option<Node> {
    let id = entry.get("node_id").required().number();
    let name = short(&entry.get("hostname").required().text()?).to_owned();
    let is_coordinator = entry.get("is_coordinator").flag().unwrap_or(false);
    entry.get("router_id").skip("Trilith derives the router ID of a node.");
    let (bmc, mut lines) = (bmc(root, entry, &name), Vec::new());
    if bmc.as_ref().is_some_and(|bmc| !bmc.address.contains(['.', ':'])) {
        lines.push("# CHANGE: write the IP address or the full DNS name in `bmc` above".into());
    }
    lines.extend(addresses(entry, id?, networks));
    if let Some(cpus) = reserve(root, entry) {
        lines.push("# CHANGE: halve the reserved CPUs if a core has only one thread".into());
        lines.push(format!("reserve: {{cpus: {cpus}}}"));
    }
    let disk = system_disk(root, &name);
    lines.extend(disk.as_ref().map(|rule| format!("system_disk: {{{rule}}}")));
    lines.push(format!("# CHANGE: enter a MAC address and the disks of {}", quoted(&name)));
    lines.push("# match: {mac: [\"MAC\"]}".into());
    lines.extend(disk.is_none().then(|| "# system_disk: {serial: SERIAL}".into()));
    lines.push("# osds: [{disk: {serial: SERIAL}}]".into());
    Some(Node { id: id?, name, is_coordinator, bmc, lines })
}

/// Returns the lines for the addresses that do not follow from the node ID.
fn addresses(entry: &Variable<'_>, id: u32, networks: &Networks) -> Vec<String> {
    let mut lines = vec!["networks:".to_owned()];
    for core in &networks.cores {
        let (name, variable) = (core.name, entry.get(&format!("{}_ip", core.name)));
        if core.same_as.is_some() {
            variable.skip("A network with `same_as` has the addresses of the other network.");
        } else if let Some(text) = variable.text() {
            let by_id = core.subnet.network().to_bits().checked_add(id);
            let own = if text == "by-id" { None } else { address(&variable) };
            let own = own.filter(|own| Some(own.to_bits()) != by_id);
            lines.extend(own.map(|own| format!("  {name}: {{ipv4: {{address: {own}}}}}")));
        } else {
            lines.push(format!(
                "  # CHANGE: no {name} address in PVC: check that subnet + {id} is free"
            ));
            lines.push(format!("  {name}: {{}}"));
        }
    }
    if lines.len() == 1 { Vec::new() } else { lines }
}

fn bmc(root: &Variable<'_>, entry: &Variable<'_>, name: &str) -> Option<Bmc> {
    let [host, user, password] = ["host", "user", "password"].map(|key| {
        let flat = entry.get(&format!("ipmi_{key}"));
        if flat.is_defined() { flat } else { entry.get("ipmi").get(key) }
    });
    let shared = |key| root.get("ipmi").get("users").get("pvc").get(key);
    let user = if user.is_defined() { user } else { shared("username") };
    let password = if password.is_defined() { password } else { shared("password") };
    // Only /etc/hosts on PVC's nodes may have the name, so the address that belongs to it is used.
    let (listed, given) = (root.get("ipmi").get("hosts").get(name), host.text());
    let is_listed = given.is_none() || given == listed.get("hostname").text();
    let address = is_listed.then(|| listed.get("address").text()).flatten().or(given);
    for key in ["hostname", "address", "netmask", "gateway", "channel"] {
        listed.get(key).skip(BMC);
    }
    if let (Some(address), Some(user)) = (address, user.text()) {
        return Some(Bmc { address, user, password: password.password() });
    }
    let keys = ["ipmi", "ipmi_host", "ipmi_user", "ipmi_password"].map(|key| entry.get(key));
    for variable in keys.iter().chain([&listed]) {
        variable.reject("A management controller needs an address and a user: write `bmc`.");
    }
    None
}

/// Returns the number of reserved logical CPUs. PVC counts cores; two threads each are assumed.
fn reserve(root: &Variable<'_>, entry: &Variable<'_>) -> Option<u64> {
    let (shared, own) = (root.get("cpu_tuning"), entry.get("cpu_tuning"));
    if shared.get("enabled").flag() != Some(true) {
        own.skip("CPU tuning is off, or every node has its own numbers.");
        return None;
    }
    let cores = |key| own.get(key).number().or_else(|| shared.get("nodes").get(key).number());
    let cores: u64 = ["system_cpus", "osd_cpus"].into_iter().filter_map(cores).map(u64::from).sum();
    (cores > 0).then_some(2 * cores)
}

/// Returns the rule for the system disk, if the variable `bootstrap` has a stable name for it.
fn system_disk(root: &Variable<'_>, name: &str) -> Option<String> {
    let host = |server: &Variable<'_>| server.get("node").get("hostname").text();
    let mut servers = root.get("bootstrap").entries();
    servers.retain(|server| host(server).is_some_and(|host| short(&host) == name));
    let disks = servers.first()?.get("config").get("system_disks");
    let only = if let [only] = disks.items().as_slice() { only.text() } else { None };
    let rule = ["id", "path"].iter().find_map(|key| {
        let name = only.as_ref()?.strip_prefix(&format!("/dev/disk/by-{key}/"))?;
        Some(format!("{key}: {}", quoted(name)))
    });
    if rule.is_none() {
        disks
            .reject("Only one name in /dev/disk/by-id or by-path identifies a system disk safely.");
    }
    rule
}
