//! Status that the agents exchange over the cluster network: identity of the node, and the state and details of each
//! subject.
//!
//! It is a part of the node's status without values that change continuously (counters, times), so that every change is
//! worth sending. Times of different machines are never compared.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::{Config, Metrics, NetworkName, Node};
use trilith_config::operators;
use trilith_types::names::{DomainName, NodeId, NodeName};
use trilith_types::status::{Details, NodeStatus, State};

#[cfg(test)]
mod tests;

/// The TCP port of the agents on the cluster network.
pub const PORT: u16 = 29810;

/// The version of [`Facts`] that this release supports. New fields do not need a new version: a reader ignores unknown
/// fields.
pub const VERSION: u32 = 1;

/// Status that one agent sends to the others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    /// The version of this format.
    pub version: u32,
    /// The cluster's name.
    pub cluster: String,
    /// The node's ID.
    pub node: NodeId,
    /// ID of the current boot (`/proc/sys/kernel/random/boot_id`). It changes when the machine restarts.
    pub boot: String,
    /// The agent's version.
    pub agent: String,
    /// The state of every subject, by name.
    pub subjects: BTreeMap<String, Health>,
}

/// State of one subject of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// The state's name ([`State::name`]).
    pub state: String,
    /// The problems, as text for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Data, role and further details.
    #[serde(default, skip_serializing_if = "Details::is_empty")]
    pub details: Details,
}

impl Facts {
    /// Extracts the facts from the node's status; `None` while the machine has no node bundle.
    pub fn of(status: &NodeStatus, boot: &str) -> Option<Self> {
        let identity = status.node.as_ref()?;
        let health = |(name, subject): (&String, &trilith_types::status::SubjectStatus)| {
            let reason = match &subject.state {
                State::Degraded { .. } | State::Waiting { .. } | State::Retry { .. } => {
                    Some(subject.state.to_string())
                }
                State::Running | State::Converged => None,
            };
            let mut details = subject.details.clone();
            // The lag changes with every transaction, so it is read only on the node itself.
            details.lag = None;
            details.more.clear();
            details.values = None;
            // The other nodes report their own state.
            details.member_names = std::mem::take(&mut details.members).into_keys().collect();
            details.leader = None;
            (name.clone(), Health { state: subject.state.name().into(), reason, details })
        };
        Some(Self {
            version: VERSION,
            cluster: identity.cluster.clone(),
            node: NodeId::try_from(identity.id).ok()?,
            boot: boot.into(),
            agent: status.version.clone(),
            subjects: status.subjects.iter().map(health).collect(),
        })
    }

    /// Details of one subject; empty for an unknown one.
    pub fn details(&self, subject: &str) -> Details {
        self.subjects.get(subject).map_or_default(|health| health.details.clone())
    }
}

/// A node that this one may connect to or be contacted by.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// Its ID.
    pub id: NodeId,
    /// Its short name.
    pub name: NodeName,
    /// The name in its certificate, `NAME.DOMAIN`.
    pub host: String,
    /// Its addresses on the cluster network, in the order in which they are tried.
    pub addresses: Vec<std::net::IpAddr>,
}

/// The nodes that this one exchanges status with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Members {
    /// This node.
    pub me: Peer,
    /// Every other node of the cluster. Each may query this one.
    pub others: BTreeMap<NodeId, Peer>,
    /// The nodes that this one queries: the other coordinators. Querying all nodes would cost each node a connection
    /// for every node of the cluster.
    pub followed: Vec<NodeId>,
    /// This node's addresses for operators, on the upstream network.
    pub operators: Vec<std::net::IpAddr>,
    /// The addresses and port on which this node serves its metrics. Empty: the cluster file names no network for them.
    pub metrics: Vec<SocketAddr>,
}

impl Members {
    /// Reads the nodes from the cluster file; `None` if the cluster has no such node.
    pub fn new(config: &Config, id: NodeId) -> Option<Self> {
        let me = peer(config, id)?;
        let others = config.nodes.keys().filter(|other| **other != id);
        let others = others.filter_map(|other| Some((*other, peer(config, *other)?))).collect();
        let followed = config.coordinators.iter().copied().filter(|other| *other != id).collect();
        let node = config.node(id)?;
        let (operators, metrics) = (operators::addresses(node), metrics(config, node));
        Some(Self { me, others, followed, operators, metrics })
    }

    /// The IDs of all nodes of the cluster.
    pub fn ids(&self) -> BTreeSet<NodeId> {
        self.others.keys().copied().chain([self.me.id]).collect()
    }
}

/// The addresses on which a node serves its metrics.
fn metrics(config: &Config, node: &Node) -> Vec<SocketAddr> {
    let Metrics { network, port } = config.settings.metrics;
    let network = network.and_then(|name| node.network(name));
    let addresses = network.into_iter().flat_map(|network| &network.addresses);
    addresses.map(|address| SocketAddr::new(address.address.addr(), port)).collect()
}

fn peer(config: &Config, id: NodeId) -> Option<Peer> {
    let node = config.node(id)?;
    let network = node.network(NetworkName::Cluster)?;
    let addresses = network.addresses.iter().map(|address| address.address.addr()).collect();
    Some(Peer { id, name: node.name.clone(), host: host(&node.name, &config.domain), addresses })
}

/// The full name of a node, as in its certificate.
fn host(name: &NodeName, domain: &DomainName) -> String {
    format!("{name}.{domain}")
}
