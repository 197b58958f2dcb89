//! The secrets that a node bundle contains: only those that its node needs. The secrets of the whole cluster stay in
//! the secrets file, with the operator.

pub mod ceph_key; // the types and the format of Ceph's keys
pub mod certificate; // X.509 certificates and their keys
mod check; // checks the secrets of a bundle
pub mod needs; // the secrets that a node needs
pub mod redact; // removes secrets from texts
pub mod replacement; // entries for the replacement of a server
#[cfg(any(test, feature = "samples"))]
pub mod sample; // secrets for tests
pub mod sealing; // encrypts secrets for records
pub mod services; // secrets that were added after the format of the bundle was fixed

pub use check::check;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_types::names::SecretName;
use trilith_types::yaml;

use super::recovery::Kit;
pub use crate::secret::Secret;
use needs::Needs;

/// All secrets of one node. Secrets that the node does not need are left out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeSecrets {
    /// The node's certificate and key for connections between nodes.
    pub identity: Identity,
    /// Ceph's ID and keys.
    pub ceph: Ceph,
    /// The passwords of the ZooKeeper accounts.
    pub zookeeper: ZooKeeper,
    /// The passwords of the Postgres accounts, on coordinators only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub postgres: Option<Postgres>,
    /// The password of the BGP sessions inside the cluster (TCP MD5, RFC 2385).
    pub bgp: Secret,
    /// The node's SSH host key, an OpenSSH private key file (ed25519).
    pub ssh_host_key: Secret,
    /// The secrets that the cluster file refers to and this node uses, such as the passwords of upstream routers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub named: BTreeMap<SecretName, Secret>,
    /// The recovery kit, on its [holders](super::recovery::holders). It is a comment in a bundle, and no part of the fingerprint.
    #[serde(skip)]
    pub recovery: Option<Kit>,
}

impl NodeSecrets {
    /// A fingerprint of all secrets (SHA-256 in base64), with which an operator finds out whether the node has the present
    /// ones. It covers long random keys, so the shorter secrets in it cannot be guessed from it.
    pub fn fingerprint(&self) -> String {
        // Plain values can always be serialised.
        Secret::from(yaml::to_string(self).unwrap_or_default()).fingerprint()
    }

    /// A template with all entries that a node needs, and empty values.
    pub fn blank(needs: &Needs) -> Self {
        let blank = || Secret::from(String::new());
        Self {
            identity: Identity {
                authority: String::new(),
                certificate: String::new(),
                key: blank(),
            },
            ceph: Ceph {
                fsid: String::new(),
                keys: needs.ceph.iter().map(|entity| (entity.clone(), blank())).collect(),
                libvirt_uuid: String::new(),
            },
            zookeeper: ZooKeeper { agent: blank(), patroni: needs.coordinator.then(blank) },
            postgres: needs.coordinator.then(|| Postgres {
                superuser: blank(),
                replication: blank(),
                rewind: blank(),
            }),
            bgp: blank(),
            ssh_host_key: blank(),
            named: needs.named.iter().map(|name| (name.clone(), blank())).collect(),
            recovery: None,
        }
    }
}

/// A certificate with its key and authority, all in PEM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    /// The certificates of the cluster's authority: two while the authority is being replaced, otherwise one.
    pub authority: String,
    /// The node's certificate. Its subject alternative names are the node's name, with and without the cluster's
    /// domain, and all its core addresses. It is valid for clients and servers.
    pub certificate: String,
    /// Its private key (PKCS #8).
    pub key: Secret,
}

/// The secrets of Ceph.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ceph {
    /// The ID of the Ceph cluster (fsid), a UUID.
    pub fsid: String,
    /// The keys by entity, in base64 as in a keyring. Coordinators have `mon.`, `client.admin` and every `mgr.NAME`;
    /// nodes with disks for OSDs have `client.bootstrap-osd`; every node has `client.libvirt` and `client.trilith`.
    pub keys: BTreeMap<String, Secret>,
    /// The UUID of the libvirt secret that contains the key of `client.libvirt`.
    pub libvirt_uuid: String,
}

/// The secrets of ZooKeeper: passwords of digest accounts. Each account owns the records that it creates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ZooKeeper {
    /// The password of `trilith`, the agents' account.
    pub agent: Secret,
    /// The password of `patroni`, on coordinators only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub patroni: Option<Secret>,
}

/// The secrets of Postgres.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Postgres {
    /// The password of `postgres`.
    pub superuser: Secret,
    /// The password of `replicator`.
    pub replication: Secret,
    /// The password of `rewinder`, which rewinds a former leader (`pg_rewind(1)`).
    pub rewind: Secret,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_does_not_print_a_secret() {
        let secret = Secret::from("swordfish".to_owned());
        assert_eq!(format!("{secret:?}"), "Secret(…)");
        assert_eq!(secret.reveal(), "swordfish");
    }
}
