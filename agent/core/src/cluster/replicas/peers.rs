//! Paired clusters. One cluster invites, and the other one joins. Only the second one opens connections, so it can be behind NAT.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::cluster::vms::FORMAT;
use crate::config::secrets::Secret;
use crate::node::render::ports::REPLICATION;
use crate::types::backups::DAY;
use crate::types::names::{BadValue, ClusterName, Host, NodeId, sha256_hex};

/// The beginning of the text of an invitation.
const PREFIX: &str = "trlpeer_";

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

/// The content of an invitation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    /// The name of the cluster that invites.
    pub cluster: ClusterName,
    /// Its addresses.
    pub addresses: Vec<String>,
    /// The [`fingerprint`] of its public key.
    pub key: String,
    /// The secret with which one cluster can join.
    pub secret: Secret,
}

/// SHA-256 in hexadecimal digits.
pub fn fingerprint(data: &[u8]) -> String {
    sha256_hex(data)
}

/// Completes a host or an IP address, with or without a port, to `HOST:PORT`.
///
/// # Errors
/// It is none of these.
pub fn address(text: &str) -> Result<String, BadValue> {
    use std::net::{IpAddr, SocketAddr};
    let ip =
        text.trim_matches(['[', ']']).parse().map(|ip: IpAddr| SocketAddr::new(ip, REPLICATION));
    if let Ok(address) = ip.or_else(|_| text.parse()) {
        return Ok(address.to_string());
    }
    let (host, port) =
        text.split_once(':').map_or((text, Ok(REPLICATION)), |(host, port)| (host, port.parse()));
    match (Host::try_from(host.to_owned()), port) {
        (Ok(host), Ok(port)) => Ok(format!("{host}:{port}")),
        _ => Err(BadValue(format!(
            "{text:?} is no address: write a host and optionally a port, such as dr.example.net:{REPLICATION}"
        ))),
    }
}

impl Peer {
    /// A peer that is neither invited nor paired.
    pub fn new(name: ClusterName) -> Self {
        let problem = Some("it has not connected yet".into());
        Self {
            format: FORMAT,
            name,
            key: None,
            invitation: None,
            addresses: Vec::new(),
            node: None,
            problem,
            rules: PeerRules::default(),
            inviters: Vec::new(),
            boots: BTreeSet::new(),
        }
    }

    /// Replaces its key by an invitation, which is valid for a day. Its replicas and rules stay.
    pub fn invite(&mut self, secret: &Secret, now: u64) {
        let invitation = Some((fingerprint(secret.reveal().as_bytes()), now + DAY));
        *self = Self {
            invitation,
            node: self.node,
            rules: self.rules.clone(),
            ..Self::new(self.name.clone())
        };
    }

    /// Whether this is the secret of its valid invitation.
    pub fn is_invited(&self, secret: &Secret, now: u64) -> bool {
        let given = fingerprint(secret.reveal().as_bytes());
        self.invitation.as_ref().is_some_and(|(own, end)| {
            now < *end && verify_slices_are_equal(own.as_bytes(), given.as_bytes()).is_ok()
        })
    }

    /// The coordinator that should work for it, among those that answer.
    pub fn runner(&self, alive: &BTreeSet<NodeId>) -> Option<NodeId> {
        self.node.filter(|it| alive.contains(it)).or(alive.first().copied())
    }
}

impl Invitation {
    /// The text that a person brings to the other cluster.
    pub fn text(&self) -> Secret {
        format!("{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(serde_json::json!(self).to_string()))
            .into()
    }

    /// Reads that text, also after a mail program has broken its line.
    ///
    /// # Errors
    /// It is incomplete, or something else.
    pub fn parse(text: &str) -> Result<Self, BadValue> {
        let text: String = text.chars().filter(char::is_ascii_graphic).collect();
        let bytes = text.strip_prefix(PREFIX).and_then(|it| BASE64_URL_SAFE_NO_PAD.decode(it).ok());
        bytes.and_then(|it| serde_json::from_slice(&it).ok()).ok_or_else(|| {
            BadValue(format!("this is no complete invitation: copy the whole line from `trilith peer invite`, which begins with {PREFIX}"))
        })
    }
}
