//! Adapts an operator's cluster file to containers: replaces or removes everything that the lab does not have, and
//! reports each change with its reason. Roles, quorums, timeouts and the placement of services stay unchanged.
//!
//! Addresses stay as well, so that names, certificates, monitors and sessions are the same as in the real cluster. The
//! lab's networks are namespaces without a connection to the outside, so there is no conflict with the real cluster.
//! The lab itself is the gateway, and a neighbour with an address that no node has.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde::Serialize;
use trilith_config::cluster_file::{
    Config, DiskKind, DiskSelector, FailureDomain, LinkKind, NetworkName, NicChoice, Node, Osd,
    Transport,
};
use trilith_types::names::{ByteSize, IfName, NodeId};
use trilith_types::yaml::{self, Mapping, Value};

/// A cluster file for the lab.
#[derive(Debug)]
pub struct Remapped {
    /// The text of the file.
    pub file: String,
    /// The changes, with their reasons.
    pub changes: Vec<Change>,
}

/// A difference between the operator's cluster file and the lab's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Change {
    /// The changed keys of the cluster file.
    pub keys: String,
    /// The change and its reason.
    pub what: String,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.keys, self.what)
    }
}

/// Creates the lab's cluster file. Returns an error if the cluster cannot be rehearsed.
pub fn remap(text: &str) -> Result<Remapped> {
    let config = trilith_config::cluster_file::load(text)
        .map_err(|problems| anyhow!("the cluster file has errors: {problems:#?}"))?;
    let count = config.coordinators.len();
    ensure!(
        count > 1,
        "{count} coordinator: every quorum is gone while it restarts, so no rollout restarts it"
    );
    ensure!(
        config.nodes.values().any(|node| !node.osds.is_empty()),
        "no node has OSDs: Ceph accepts no writes, and no rollout starts while data is not safe"
    );
    let file = yaml::from_str(text)?;
    let mut remap = Remap { config: &config, file, changes: Vec::new() };
    remap.rings();
    remap.links()?;
    remap.disks()?;
    remap.machines()?;
    remap.outside();
    remap.memory();
    let file = yaml::to_string(&remap.file)?;
    Ok(Remapped { file, changes: remap.changes })
}

struct Remap<'a> {
    config: &'a Config,
    file: Value,
    changes: Vec<Change>,
}

impl<'a> Remap<'a> {
    fn tell(&mut self, keys: &str, what: impl Into<String>) {
        self.changes.push(Change { keys: keys.to_owned(), what: what.into() });
    }

    /// A section of the file; `None` if it does not exist.
    fn section(&mut self, name: &str) -> Option<&mut Mapping> {
        self.file.get_mut(name)?.as_mapping_mut()
    }

    /// A section of the file, created if it does not exist.
    fn own_section(&mut self, name: &str) -> &mut Value {
        let section = &mut self.file[name];
        if !section.is_mapping() {
            *section = Value::Mapping(Mapping::new());
        }
        section
    }

    /// Removes a key from a section. Returns `false` if it did not exist.
    fn leave_out(&mut self, section: &str, key: &str) -> bool {
        self.section(section).is_some_and(|section| section.shift_remove(key).is_some())
    }

    /// Calls `act` for each node, with its parsed configuration and its section of the file.
    fn each_node(
        &mut self,
        mut act: impl FnMut(&'a Node, &mut Mapping) -> Result<()>,
    ) -> Result<()> {
        let nodes = self.file["nodes"].as_sequence_mut().context("no list of nodes")?;
        for node in nodes {
            let node = node.as_mapping_mut().context("a node that is no map")?;
            let id = node.get("id").and_then(node_id).context("a node without an ID")?;
            act(self.config.node(id).context("a node that is not in the cluster")?, node)?;
        }
        Ok(())
    }

    /// Replaces each ring by a switch, on which the clients of the rehearsal reach the nodes.
    fn rings(&mut self) {
        let networks = self.config.nodes.values().take(1).flat_map(|node| &node.networks);
        for ring in networks.filter(|network| network.is_ring()) {
            if let Some(own) = self.file["networks"][ring.name.as_str()].as_mapping_mut() {
                own.shift_remove("ring");
                own.insert("link".into(), ring.link.as_str().into());
            }
            let what = "replaced by a switch: the clients of the rehearsal are not in the ring";
            self.tell(&format!("networks.{}.ring", ring.name), what);
        }
    }

    /// Replaces every link that carries a core network by a NIC of its own. This host's kernel may not support bonds,
    /// VLANs and bridges, and the lab has no switches for their other ends.
    fn links(&mut self) -> Result<()> {
        if self.config.nodes.values().all(has_plain_nics) {
            return Ok(());
        }
        let mut told = BTreeSet::new();
        self.each_node(|node, own| {
            let mut links = Mapping::new();
            for (number, name) in carriers(node).into_iter().enumerate() {
                let link = node.links.get(name).context("a network on no link")?;
                let mut nic = Mapping::new();
                nic.insert("mac".into(), mac(node, number).into());
                let mut plain = Mapping::new();
                plain.insert("nic".into(), nic.into());
                plain.insert("mtu".into(), u32::from(link.mtu).into());
                links.insert(name.as_str().into(), plain.into());
                told.insert(format!("{name} ({})", kind(&link.kind)));
            }
            own.insert("links".into(), links.into());
            Ok(())
        })?;
        if let Some(file) = self.file.as_mapping_mut() {
            file.shift_remove("links");
        }
        let told: Vec<String> = told.into_iter().collect();
        self.tell(
            "links",
            format!("each becomes a virtual network card with the same MTU: {}", told.join(", ")),
        );
        Ok(())
    }

    /// Reduces the number of OSDs to the minimum: a rollout always restarts a whole node with all its OSDs.
    fn disks(&mut self) -> Result<()> {
        if self.config.nodes.values().flat_map(|node| &node.osds).all(is_plain) {
            return Ok(());
        }
        let (mut before, mut after) = (0, 0);
        let ceph = &self.config.settings.ceph;
        let apart = ceph.failure_domain == FailureDomain::Osd;
        let most = if apart { ceph.pool.size.into() } else { 1 };
        self.each_node(|node, own| {
            let mut osds = Vec::new();
            for rule in &node.osds {
                let count = usize::from(rule.count.get()) * usize::from(rule.per_disk.get());
                let (first, few) = (osds.len(), count.min(most));
                before += count;
                osds.extend((first..first + few).map(|number| osd(number, class(rule))));
            }
            after += osds.len();
            own.insert("osds".into(), osds.into());
            Ok(())
        })?;
        self.leave_out("node_defaults", "osds");
        let why = if most == 1 { "one for each rule" } else { "each on its own" };
        self.tell(
            "osds",
            format!(
                "{before} OSDs are replaced by {after} on files of this machine, {why}: a rollout restarts whole nodes"
            ),
        );
        Ok(())
    }

    /// Removes settings of physical servers.
    fn machines(&mut self) -> Result<()> {
        for (key, why) in [
            ("match", "every node gets its bundle directly"),
            ("bmc", "containers have no management controller"),
            ("outlets", "containers have no power supplies"),
            ("system_disk", "nodes are not installed; a folder replaces the slots"),
            ("mirror_disk", "nodes are not installed"),
            ("var_disk", "/var is a folder on this machine"),
            ("wipe", "no disk of this machine is erased"),
            ("reserve", "no VMs run here"),
        ] {
            let mut found = self.leave_out("node_defaults", key);
            self.each_node(|_, own| {
                found |= own.shift_remove(key).is_some();
                Ok(())
            })?;
            if found {
                self.tell(key, format!("removed: {why}"));
            }
        }
        Ok(())
    }

    /// Replaces or removes servers outside the cluster, which the lab's isolated network cannot reach.
    fn outside(&mut self) {
        let upstream = self.config.networks.get(NetworkName::Upstream);
        let subnets = upstream.map_or_default(|network| network.subnets.as_slice());
        let gateways = subnets.iter().filter_map(|it| it.gateway.filter(|at| it.net.contains(at)));
        let gateway: Option<Value> = gateways.map(|it| it.to_string().into()).next();
        for key in ["time", "dns"] {
            let servers = self.file.get(key).and_then(|it| it.get("servers")).cloned();
            let ours = gateway.iter().cloned().collect::<Vec<_>>();
            if servers.is_none_or(|servers| servers == Value::Sequence(ours.clone())) {
                continue;
            }
            if gateway.is_some() {
                self.own_section(key)["servers"] = ours.into();
                self.tell(key, "replaced by the gateway: the containers reach no server outside");
            } else {
                self.leave_out(key, "servers");
                self.tell(key, "removed: the containers reach no server outside");
            }
        }
        if self.leave_out("dns", "publish") {
            self.tell("dns.publish", "removed: the containers do not reach this server");
        }
        if self.leave_out("frr", "peers") {
            self.tell("frr.peers", "removed: the containers do not reach these routers");
        }
        if self.leave_out("logging", "remote") {
            self.tell("logging.remote", "removed: the containers do not reach the log server");
        }
        if self.file.as_mapping_mut().and_then(|file| file.shift_remove("backups")).is_some() {
            self.tell("backups", "removed: the containers do not reach the targets");
        }
        if self.file.as_mapping_mut().and_then(|file| file.shift_remove("api")).is_some() {
            self.tell("api", "removed: the containers reach no authority and no provider");
        }
        self.update();
        self.tell("ssh.keys", "replaced by a new key");
        self.tell("secrets", "replaced by new ones: the secrets file is not read");
    }

    fn update(&mut self) {
        let window = self.leave_out("update", "window");
        let update = self.own_section("update");
        update["source"] = "https://releases.invalid/".into();
        update["trust"] = "5".repeat(64).into();
        self.tell(
            "update.source, update.trust",
            "replaced: the releases are on this machine, and nothing is downloaded",
        );
        if window {
            self.tell(
                "update.window",
                "removed: the rollout does not wait for a maintenance window",
            );
        }
    }

    /// Reduces the memory of services, because the lab does not have the cluster's data.
    fn memory(&mut self) {
        let settings = &self.config.settings;
        let (heap, buffers) = (settings.zookeeper.heap, settings.postgres.shared_buffers);
        for (section, key, now, enough) in [
            ("zookeeper", "heap", heap, ByteSize::mib(256)),
            ("postgres", "shared_buffers", buffers, ByteSize::mib(128)),
        ] {
            if now > enough {
                self.own_section(section)[key] = enough.to_string().into();
                let what = format!("{enough} instead of {now}: your data is not here");
                self.tell(&format!("{section}.{key}"), what);
            }
        }
    }
}

/// Reads a node ID in any spelling that a cluster file may have: `1`, `"1"` or `1.0`.
fn node_id(value: &Value) -> Option<NodeId> {
    let text = match value {
        Value::Number(number) => number.to_string(),
        Value::String(text) => text.clone(),
        _ => return None,
    };
    let number: u16 = text.strip_suffix(".0").unwrap_or(&text).parse().ok()?;
    NodeId::try_from(number).ok()
}

/// Whether the lab can provide all links of a node unchanged, as NICs.
fn has_plain_nics(node: &Node) -> bool {
    let plain = |kind: &LinkKind| matches!(kind, LinkKind::Nic(NicChoice::Mac(_)));
    node.links.len() == carriers(node).len() && node.links.values().all(|link| plain(&link.kind))
}

/// The links that carry core networks, without duplicates.
fn carriers(node: &Node) -> Vec<&IfName> {
    let mut names: Vec<&IfName> = Vec::new();
    for network in &node.networks {
        if !names.contains(&&network.link) {
            names.push(&network.link);
        }
    }
    names
}

/// A locally administered MAC address that no other NIC of the lab has.
fn mac(node: &Node, number: usize) -> String {
    let id = u16::from(node.id);
    format!("52:54:02:{:02x}:{:02x}:{number:02x}", id >> 8, id & 0xff)
}

fn kind(kind: &LinkKind) -> String {
    let all = |names: &[IfName]| names.iter().map(IfName::as_str).collect::<Vec<_>>().join(" and ");
    match kind {
        LinkKind::Nic(_) => "a NIC".into(),
        LinkKind::Bond(bond) => format!("a bond of {}", all(&bond.ports)),
        LinkKind::Vlan { parent, id } => format!("VLAN {} of {parent}", u16::from(*id)),
        LinkKind::Bridge { ports, .. } if ports.is_empty() => "a bridge".into(),
        LinkKind::Bridge { ports, .. } => format!("a bridge of {}", all(ports)),
    }
}

/// Whether the lab can provide this disk unchanged: it must be selected by a name that the lab can assign.
fn is_plain(osd: &Osd) -> bool {
    let DiskSelector { id, path, .. } = &osd.disk;
    let name = DiskSelector { id: id.clone(), path: path.clone(), ..DiskSelector::default() };
    let named = id.is_some() != path.is_some() && osd.disk == name;
    let alone = osd.count.get() == 1 && osd.per_disk.get() == 1 && osd.system_size.is_none();
    named && alone && osd.class.is_some() && osd.db.is_none() && !osd.encrypted
}

/// The device class that Ceph would give to the real disk.
fn class(rule: &Osd) -> DiskKind {
    let nvme = rule.disk.transport == Some(Transport::Nvme);
    let fallback = if nvme { DiskKind::Nvme } else { DiskKind::Ssd };
    rule.class.or(rule.disk.kind).unwrap_or(fallback)
}

fn osd(number: usize, class: DiskKind) -> Value {
    let mut disk = Mapping::new();
    disk.insert("id".into(), format!("lab-osd{number}").into());
    let mut osd = Mapping::new();
    osd.insert("disk".into(), disk.into());
    osd.insert("class".into(), class.to_string().into());
    osd.into()
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;
    use std::fs;

    use super::*;
    use crate::artifact;
    use crate::lab::Plan;

    /// Compares each valid sample with tests/clusters/rehearsed. `TRILITH_BLESS=1` updates those files.
    #[test]
    fn every_sample_can_be_rehearsed() {
        let golden = trilith_golden::repository("tests/clusters/rehearsed");
        let mut failed = Vec::new();
        let mut seen = 0;
        for entry in fs::read_dir(artifact::cluster("")).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_none_or(|it| it != "yaml") {
                continue;
            }
            seen += 1;
            let remapped = remap(&fs::read_to_string(&path).unwrap()).unwrap();
            let config = trilith_config::cluster_file::load(&remapped.file)
                .unwrap_or_else(|problems| panic!("{}: {problems:#?}", path.display()));
            Plan::wires(&config).unwrap_or_else(|error| panic!("{}: {error:#}", path.display()));
            let mut text = String::new();
            for change in &remapped.changes {
                writeln!(text, "# {change}").unwrap();
            }
            text += &remapped.file;
            let file = golden.join(path.file_name().unwrap());
            failed.extend(trilith_golden::compare(file, &text).err());
        }
        assert!(seen >= 5, "{seen} samples");
        assert!(failed.is_empty(), "{}", failed.join("\n"));
    }

    fn lab(change: impl FnOnce(&mut Value)) -> String {
        let text = fs::read_to_string(artifact::cluster("lab.yaml")).unwrap();
        let mut file: Value = yaml::from_str(&text).unwrap();
        change(&mut file);
        yaml::to_string(&file).unwrap()
    }

    #[test]
    fn a_cluster_file_for_the_lab_keeps_nodes_and_networks() {
        let remapped = remap(&lab(|_| {})).unwrap();
        let keys: Vec<&str> = remapped.changes.iter().map(|change| change.keys.as_str()).collect();
        assert_eq!(keys, ["update.source, update.trust", "ssh.keys", "secrets"]);
        let (before, after) = (
            trilith_config::cluster_file::load(&lab(|_| {})).unwrap(),
            trilith_config::cluster_file::load(&remapped.file).unwrap(),
        );
        assert_eq!(before.nodes, after.nodes);
        assert_eq!(before.networks, after.networks);
    }

    #[test]
    fn a_cluster_that_cannot_be_rehearsed_is_refused_with_the_reason() {
        let one = lab(|file| file["coordinators"] = Value::Sequence(vec![1.into()]));
        let error = remap(&one).unwrap_err().to_string();
        assert!(error.starts_with("1 coordinator: every quorum is gone"), "{error}");
        let none = lab(|file| file["node_defaults"]["osds"] = Value::Sequence(Vec::new()));
        let error = remap(&none).unwrap_err().to_string();
        assert!(error.starts_with("no node has OSDs"), "{error}");
    }

    #[test]
    fn osd_failure_domain_keeps_one_osd_per_copy() {
        let file = lab(|file| {
            let rule = &mut file["node_defaults"]["osds"][0];
            rule["disk"] = Value::Mapping(Mapping::new());
            rule["disk"]["kind"] = "hdd".into();
            rule["count"] = 8.into();
            file["ceph"]["failure_domain"] = "osd".into();
        });
        let remapped = remap(&file).unwrap();
        let config = trilith_config::cluster_file::load(&remapped.file).unwrap();
        assert!(config.nodes.values().all(|node| node.osds.len() == 3), "{}", remapped.file);
    }
}
