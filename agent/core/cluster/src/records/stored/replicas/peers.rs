//! The stored types of peer clusters.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_types::names::{ClusterName, NodeId};
use utoipa::ToSchema;

/// The record of a peer. It has no secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// The format of the record.
    pub format: u16,
    /// Its name in this cluster.
    pub name: ClusterName,
    /// The [`fingerprint`] of its public key; `None`: it has not joined.
    pub key: Option<String>,
    /// The [`fingerprint`] of the secret of its unused invitation, and the time at which that ends.
    pub invitation: Option<(String, u64)>,
    /// Its addresses as `HOST:PORT`; empty: it opens the connections.
    pub addresses: Vec<String>,
    /// The coordinator that has the connections.
    pub node: Option<NodeId>,
    /// Why it does not answer.
    pub problem: Option<String>,
    /// The choices of the operator.
    pub rules: PeerRules,
    /// The client that has created the last invitation, followed by its sponsors.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inviters: Vec<String>,
    /// The boots of coordinators that no outage of this site separates from its last answer.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub boots: BTreeSet<String>,
}

/// How this cluster treats a peer and its VMs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct PeerRules {
    /// The network here for each network of the peer; `none` removes the card.
    pub networks: BTreeMap<String, String>,
    /// The pool here for each pool of the peer. Disks from other pools go to `machines`.
    pub pools: BTreeMap<String, String>,
    /// Whether the peer may move its VMs here, which starts them.
    pub moves: bool,
    /// What a VM with a replica there does if it should start and the peer does not answer.
    pub without_peer: WithoutPeer,
}

/// What a replicated VM does if it should start and its peer does not answer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum WithoutPeer {
    /// It starts after 10 seconds, except after an outage of this whole site.
    #[default]
    Start,
    /// It waits for the peer.
    Wait,
}
