//! The cluster files of simulated clusters, their secrets, and their start.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use trilith_cluster::records::TREE;
use trilith_cluster::vms::NodeVms;
use trilith_config::cluster_file::{self, Config, Node};
use trilith_config::secrets::needs::{Needs, all_named};
use trilith_config::secrets::services::{COORDINATORS, Entry, LibvirtUse, join};
use trilith_config::secrets::{NodeSecrets, Secret};
use trilith_types::names::NodeId;

use crate::world::world;
use crate::{api, ceph, zookeeper};

/// The fingerprint of the certificate of each BMC.
pub const FINGERPRINT: &str = "abababababababababababababababababababababababababababababababab";

/// The longest start of a cluster, after the boots of its servers.
const START: Duration = Duration::from_mins(5);

const NETWORKS: &str = "
links:
  wan: {nic: {name: eno1}}
  core: {nic: {name: eno2}}
  back: {nic: {name: eno3}}
networks:
  upstream:
    link: wan
    ipv4: {subnet: 10.30.0.0/24, gateway: 10.30.0.254, floating: 10.30.0.250}
  cluster:
    link: core
    ipv4: {subnet: 10.30.1.0/24}
  storage:
    link: back
    ipv4: {subnet: 10.30.2.0/24}
";

/// The choices in a cluster file. The nodes are `n1`, `n2` and so on, with these numbers as their IDs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Shape {
    /// The number of nodes. The first three are coordinators; with fewer, only the first one is.
    pub nodes: u16,
    /// The first so many nodes have an OSD.
    pub osds: u16,
    /// The nodes that have a BMC.
    pub bmcs: Vec<u16>,
    /// `availability.fence_after` in seconds.
    pub fence_after: u64,
    /// `availability.boot_time` in seconds.
    pub boot_time: u64,
    /// Whether the nodes behave as in a large cluster, in which hypervisors follow only a part of the records.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_large: bool,
    /// The UPS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ups: Option<Ups>,
    /// Whether the third node is a witness.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
}

/// The kinds of UPS.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Ups {
    /// The cluster only reads its state.
    Reports,
    /// The cluster may also switch its output off and on.
    Switches,
}

impl Shape {
    /// Default settings, a BMC on each node, and OSDs on the first three.
    pub fn plain(nodes: u16) -> Self {
        let bmcs = (1..=nodes).collect();
        Self {
            nodes,
            osds: nodes.min(3),
            bmcs,
            fence_after: 60,
            boot_time: 900,
            is_large: false,
            ups: None,
            witness: false,
        }
    }

    /// The number of coordinators.
    pub fn coordinators(&self) -> u16 {
        if self.nodes < 3 { 1 } else { 3 }
    }

    /// The checked cluster file.
    pub fn config(&self) -> Result<Config> {
        let Self { fence_after, boot_time, .. } = self;
        let coordinators: Vec<u16> = (1..=self.coordinators()).collect();
        let nodes: Vec<String> = (1..=self.nodes).map(|id| self.node(id)).collect();
        let ups = match self.ups {
            None => "",
            Some(Ups::Reports) => "ups: {server: {address: 10.9.1.1}, command: none}\n",
            Some(Ups::Switches) => {
                "ups: {server: {address: 10.9.1.1, user: trilith, secret: ups}}\n"
            }
        };
        let text = format!(
            "version: 1\ncluster: {{name: sim, domain: sim.example.net}}\ncoordinators: {coordinators:?}\n\
             availability: {{fence_after: {fence_after}s, boot_time: {boot_time}s}}\n\
             alerts: {{receivers: {{}}}}\nvms: {{survive: 0}}\n\
             update: {{source: 'https://releases.invalid/', trust: {FINGERPRINT}}}\n\
             ceph: {{pool: {{size: {}}}}}{NETWORKS}{ups}nodes:\n{}\n{}\n",
            self.osds.min(3),
            nodes.join("\n"),
            api::backup_settings(),
        );
        cluster_file::load(&text).map_err(|problems| anyhow!("{problems:?} in\n{text}"))
    }

    fn node(&self, id: u16) -> String {
        let mut keys = vec![format!("id: {id}, name: n{id}")];
        if id <= self.osds {
            keys.push("osds: [{disk: {id: osd0}, class: ssd}]".to_owned());
        }
        if id == 3 && self.witness {
            keys.push("witness: true".to_owned());
        }
        if self.bmcs.contains(&id) {
            let login = "user: trilith, secret: bmc, protocol: redfish";
            keys.push(format!(
                "bmc: {{address: 10.9.0.{id}, {login}, fingerprint: {FINGERPRINT}}}"
            ));
        }
        format!("  - {{{}}}", keys.join(", "))
    }
}

/// The cluster file of [`Shape::plain`].
///
/// # Panics
/// No cluster has this number of nodes.
pub fn config(nodes: u16) -> Config {
    Shape::plain(nodes).config().expect("the cluster file is not valid")
}

/// The secrets of a node in a new cluster. A password is `secret-of-NAME`, and no key or certificate is a real one.
pub fn secrets(config: &Config, node: &Node) -> NodeSecrets {
    let secret = |name: &str| Secret::from(format!("secret-of-{name}"));
    let pem =
        |kind: &str| format!("-----BEGIN {kind}-----\nnot a real one\n-----END {kind}-----\n");
    let needs = Needs::of(config, node);
    let mut all = NodeSecrets::blank(&needs);
    all.identity.authority = pem("CERTIFICATE");
    all.identity.certificate = pem("CERTIFICATE");
    all.identity.key = pem("PRIVATE KEY").into();
    all.ceph.fsid = "5f5be4a3-1f1c-4c9b-8a53-0c7e7e9a4b11".into();
    all.ceph.libvirt_uuid = "0d0d7e3e-6b0e-4d7b-9b43-8c2e54f8a9c2".into();
    for (name, key) in &mut all.ceph.keys {
        *key = secret(name);
    }
    all.zookeeper.agent = secret("zookeeper-agent");
    let pair = join(&all.identity.key, &all.identity.certificate);
    all.named.extend([
        (Entry::Libvirt.name(), pair.clone()),
        (Entry::Api.name(), pair),
        (Entry::LibvirtUse.name(), LibvirtUse::Own.word().to_owned().into()),
        (Entry::LibvirtClients.name(), COORDINATORS.to_owned().into()),
    ]);
    let mut passwords = vec![Entry::RecordsReader.name()];
    if needs.coordinator {
        passwords.extend([Entry::RecordsWriter, Entry::BackupKey].map(Entry::name));
        passwords.extend(config.settings.api.is_some().then(|| Entry::PeerKey.name()));
        passwords.extend(all_named(config));
    }
    all.named.extend(passwords.into_iter().map(|name| (name.clone(), secret(&name.to_string()))));
    all
}

/// Switches all servers on, and waits until all nodes are online for VMs.
pub async fn start() -> Result<()> {
    let world = world();
    for server in world.servers.values() {
        server.power_on();
    }
    let boots = world.servers.values().map(|server| server.boot_time.with(|time| *time));
    let limit = world.elapsed() + boots.max().unwrap_or_default() + START;
    loop {
        let missing = offline();
        if missing.is_empty() && ceph::has_quorum() {
            return Ok(());
        }
        ensure!(world.elapsed() < limit, "the cluster has not started; offline nodes: {missing:?}");
        sleep(Duration::from_secs(1)).await;
    }
}

/// The nodes that have no session in ZooKeeper, or have not reported that their libvirt answers in this boot.
pub fn offline() -> Vec<NodeId> {
    let (world, entries) = (world(), zookeeper::entries());
    let is_online = |id: &NodeId| {
        let report = entries.get(&format!("{TREE}/nodes/{id}"));
        let report = report.and_then(|data| serde_json::from_slice::<NodeVms>(data).ok());
        entries.contains_key(&format!("{TREE}/nodes/{id}/alive"))
            && report
                .is_some_and(|it| it.hosting.is_some() && it.boot == world.server(*id).boot_id())
    };
    world.servers.keys().copied().filter(|id| !is_online(id)).collect()
}
