//! The content of the secrets file: every secret of a cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::{Config, Node};
use trilith_config::secrets::needs::{Needs, all_named};
use trilith_config::secrets::replacement::VM_ENTITIES;
use trilith_config::secrets::{Ceph, Identity, NodeSecrets, Postgres, Secret, ZooKeeper};
use trilith_types::names::{ClusterName, NodeId, SecretName};

use super::services;

/// The only version of the format that this program reads and writes.
pub(crate) const VERSION: u32 = 1;

/// Every secret of a cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClusterSecrets {
    pub(crate) version: u32,
    /// The age recipients who can decrypt the file. It is encrypted for them again when it is saved. Empty: it is
    /// encrypted with a passphrase, and again with the same one.
    pub(crate) recipients: Vec<String>,
    /// Name of the cluster.
    pub(crate) cluster: ClusterName,
    pub(crate) authority: Authority,
    /// The read-only operator certificate.
    pub(crate) operator: KeyPair,
    pub(crate) nodes: BTreeMap<NodeId, NodeOwn>,
    /// The keys of all Ceph users, among others.
    pub(crate) ceph: Ceph,
    pub(crate) zookeeper: ZooKeeper,
    pub(crate) postgres: Postgres,
    pub(crate) bgp: Secret,
    /// The private SSH key for root that `trilith cluster init` creates, in OpenSSH format. The new cluster file
    /// contains its public key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ssh_admin: Option<Secret>,
    /// The secrets that the cluster file names, and the entries of [`services`].
    pub(crate) named: BTreeMap<SecretName, Secret>,
}

/// A certificate and its key, both in PEM format.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct KeyPair {
    pub(crate) certificate: String,
    pub(crate) key: Secret,
}

impl KeyPair {
    /// Returns the key, the certificate and the trusted authorities in one text: the content of an operator certificate
    /// file.
    pub(crate) fn with_authority(&self, authority: &Authority) -> Secret {
        self.trusting(&authority.trusted())
    }

    /// Returns the key, the certificate and the certificates of these authorities in one text.
    pub(crate) fn trusting(&self, authorities: &str) -> Secret {
        let Self { certificate, key } = self;
        Secret::from(format!("{}{certificate}{authorities}", key.reveal()))
    }
}

/// The certificate authority. It is replaced in three steps, each followed by new bundles for all nodes: nodes trust
/// the next one, the next one signs, nodes no longer trust the last one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Authority {
    /// The authority that signs certificates.
    pub(crate) current: KeyPair,
    /// The authority that will sign next. Nodes already trust it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) next: Option<KeyPair>,
    /// The certificate of the previous authority. Nodes still trust it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last: Option<String>,
}

/// The secrets of a single node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NodeOwn {
    pub(crate) identity: KeyPair,
    pub(crate) ssh_host_key: Secret,
}

impl Authority {
    /// Lets the next authority sign. Returns whether there was one.
    pub(super) fn switch(&mut self) -> bool {
        let Some(next) = self.next.take() else { return false };
        self.last = Some(std::mem::replace(&mut self.current, next).certificate);
        true
    }

    /// Returns the certificates of all trusted authorities, in PEM format.
    pub(crate) fn trusted(&self) -> String {
        let next = self.next.as_ref().map(|next| next.certificate.as_str());
        let all = [Some(self.current.certificate.as_str()), next, self.last.as_deref()];
        all.into_iter().flatten().collect()
    }
}

impl ClusterSecrets {
    /// Returns the secrets for the bundle of one node. `None` if the secrets file has no keys for this node yet. Secrets
    /// that the cluster file names and that are not set are left out; [`ClusterSecrets::missing`] lists them.
    pub(crate) fn share(&self, config: &Config, node: &Node) -> Option<NodeSecrets> {
        let needs = Needs::of(config, node);
        let NodeOwn { identity, ssh_host_key } = self.nodes.get(&node.id)?.clone();
        let Ceph { fsid, keys, libvirt_uuid } = &self.ceph;
        let keys = keys
            .iter()
            .filter(|(entity, _)| needs.ceph.contains(*entity) || entity.starts_with(VM_ENTITIES));
        let all = all_named(config);
        let named = self.named.iter().filter(|(name, _)| needs.coordinator && all.contains(*name));
        let named = named.map(|(name, secret)| (name.clone(), secret.clone()));
        Some(NodeSecrets {
            identity: Identity {
                authority: self.authority.trusted(),
                certificate: identity.certificate,
                key: identity.key,
            },
            ceph: Ceph {
                fsid: fsid.clone(),
                keys: keys.map(|(entity, key)| (entity.clone(), key.clone())).collect(),
                libvirt_uuid: libvirt_uuid.clone(),
            },
            zookeeper: ZooKeeper {
                agent: self.zookeeper.agent.clone(),
                patroni: self.zookeeper.patroni.clone().filter(|_| needs.coordinator),
            },
            postgres: needs.coordinator.then(|| self.postgres.clone()),
            bgp: self.bgp.clone(),
            ssh_host_key,
            named: named.chain(services::share(self, node)).collect(),
            recovery: None,
        })
    }

    /// Returns the secrets that the cluster file names for this node and that are not set.
    pub(crate) fn missing(&self, config: &Config, node: &Node) -> Vec<SecretName> {
        let named = Needs::of(config, node).named;
        named.into_iter().filter(|name| !self.named.contains_key(name)).collect()
    }
}
