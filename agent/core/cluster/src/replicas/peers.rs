//! Paired clusters. One cluster invites, and the other one joins. Only the second one opens connections, so it can be behind NAT.

use std::collections::BTreeSet;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde::{Deserialize, Serialize};
use trilith_config::secrets::Secret;
use trilith_node::ports::REPLICATION;
use trilith_types::backups::DAY;
use trilith_types::names::{BadValue, ClusterName, Host, NodeId, sha256_hex};

use crate::records::format::FORMAT;
pub use crate::records::stored::replicas::peers::{Peer, PeerRules, WithoutPeer};

/// The beginning of the text of an invitation.
const PREFIX: &str = "trlpeer_";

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
