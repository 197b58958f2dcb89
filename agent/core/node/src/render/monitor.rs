//! Renders the settings of the monitor. Only coordinators get the secrets of receivers and of the history.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::monitoring::{Alerts, History};
use trilith_config::cluster_file::{self, NetworkName, Role};
use trilith_config::secrets::Secret;
use trilith_types::names::{
    Channel, ClusterName, NodeId, NodeName, SecretName, Source, sha256_hex,
};

use super::tls::{self, Names};
use super::{Facts, patroni};
use crate::ceph::keyrings::keyring;
use crate::network::desired::address;
use crate::services::owned::monitor::{SECRETS, UNIT};
use crate::services::{Desired, DesiredUnit, File, Owner};

/// The settings, in JSON.
pub const SETTINGS: &str = "/run/trilith/monitor/settings.json";
/// The socket on which the monitor answers the API of its node.
pub const SOCKET: &str = "/run/trilith-monitor/monitor.sock";
/// The last measurements, in the text format of Prometheus.
pub const METRICS: &str = "/run/trilith-monitor/metrics";
/// The last overview of the cluster, in JSON.
pub const OVERVIEW: &str = "/run/trilith-monitor/overview.json";

const USER: &str = "trilith-monitor";
/// The Ceph client that reads the state of the cluster.
const ENTITY: &str = "client.trilith";

/// All settings of the monitor.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The cluster's name.
    pub cluster: ClusterName,
    /// This node.
    pub node: NodeId,
    /// Every node of the cluster.
    pub nodes: BTreeMap<NodeId, Node>,
    /// When and where alerts are sent.
    pub alerts: Alerts,
    /// The secrets of the receivers.
    pub secrets: BTreeMap<SecretName, Secret>,
    /// The limits of the history.
    pub history: History,
    /// The port of Postgres, and the password for the history.
    pub postgres: Option<(u16, Secret)>,
    /// The place of the published releases.
    pub releases: Option<Source>,
    /// The cluster's channel among them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub channel: Option<Channel>,
}

/// A node of the cluster file.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Node {
    /// Its short name.
    pub name: NodeName,
    /// The name in its certificate.
    pub host: String,
    /// Whether it is a coordinator.
    pub coordinator: bool,
    /// Whether it is a witness.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
    /// Its address on the cluster network.
    pub address: IpAddr,
    /// Its address on the upstream network.
    pub upstream: Option<IpAddr>,
}

/// The monitor, on every node. It reads its settings only when it starts.
pub fn desired(facts: Facts<'_>) -> Desired {
    let owner = Owner::new(USER, USER);
    let mut desired = tls::apart(&facts.secrets.identity, SECRETS, &owner, &Names::USUAL);
    if let Some(key) = facts.secrets.ceph.keys.get(ENTITY).filter(|_| facts.coordinates()) {
        desired.files.insert(
            format!("{SECRETS}/ceph.{ENTITY}.keyring"),
            File::secret(keyring(ENTITY, key), owner.clone()),
        );
    }
    // Serializing plain values cannot fail.
    let text = serde_json::to_string_pretty(&settings(facts)).unwrap_or_default();
    desired.files.insert(SETTINGS.into(), File::secret(text + "\n", owner));
    desired
        .units
        .insert(UNIT, DesiredUnit::default().restarts_on(format!("{SECRETS}/")).needs(SETTINGS));
    desired
}

/// The ID under which a cluster sends traps of version 3: Net-SNMP's enterprise number, and octets that follow from the
/// cluster's name (RFC 3411, 5).
pub fn snmp_engine(cluster: &ClusterName) -> String {
    format!("0x80001f8805{:.16}", sha256_hex(cluster.as_str().as_bytes()))
}

fn settings(facts: Facts<'_>) -> Settings {
    let node = |node: &cluster_file::Node| {
        let entry = Node {
            name: node.name.clone(),
            host: facts.full_name(node),
            coordinator: node.role == Role::Coordinator,
            witness: node.witness,
            address: address(node, NetworkName::Cluster)?,
            upstream: address(node, NetworkName::Upstream),
        };
        Some((node.id, entry))
    };
    let all = &facts.config.settings;
    let secret = |name: &SecretName| Some((name.clone(), facts.secrets.named.get(name)?.clone()));
    Settings {
        cluster: facts.config.name.clone(),
        node: facts.node.id,
        nodes: facts.config.nodes.values().filter_map(node).collect(),
        alerts: all.alerts.clone(),
        secrets: all.alerts.secrets().filter_map(secret).collect(),
        history: all.history,
        postgres: facts
            .secrets
            .postgres
            .as_ref()
            .map(|it| (all.postgres.port, patroni::history_password(it))),
        releases: all.update.as_ref().map(|it| it.source.clone()),
        channel: all.update.as_ref().map(|it| it.channel.clone()),
    }
}
