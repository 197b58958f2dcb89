//! A cluster file with its open secrets file, for commands that give running nodes new bundles.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::Context as _;
use time::Duration;
use trilith_config::cluster_file::Config;
use trilith_config::edition::Edition;
use trilith_config::operators::{self, Right};
use trilith_config::recovery::{Label, holders};
use trilith_config::secrets::Secret;
use trilith_config::secrets::ceph_key::KeyTypes;
use trilith_config::secrets::services::Entry;
use trilith_node::desired;
use trilith_types::names::{NodeId, SecretName};

use super::replacement::Replacement;
use super::store::ClusterSecrets;
use super::vault::Vault;
use super::{
    Access, Cluster, make, operator, operator_authority, past, recovery, secrets, services, text,
};
use crate::exit::{self, Exit};

/// Lifetime of the certificate with which such a command connects to the nodes. It is never stored.
const LIFE: Duration = Duration::hours(12);

/// A cluster with all secrets that its nodes need.
pub(crate) struct Unlocked<'a> {
    cluster: &'a Cluster,
    vault: Vault,
    secrets: ClusterSecrets,
}

impl Cluster {
    /// Opens the secrets file and creates missing secrets, without saving them yet. If a secret that the cluster file
    /// names is not set, prints its name and returns the exit code.
    pub(crate) fn unlock(&self, access: &Access) -> anyhow::Result<Result<Unlocked<'_>, Exit>> {
        let (vault, mut secrets) = self.open(access)?;
        self.complete(&vault, &mut secrets)?;
        let nodes = self.config.nodes.values();
        let missing = nodes.flat_map(|node| secrets.missing(&self.config, node));
        let missing: BTreeSet<SecretName> = missing.collect();
        if !missing.is_empty() {
            for name in &missing {
                exit::note(&secrets::how_to_set(&self.file, name));
            }
            return Ok(Err(Exit::Failed));
        }
        Ok(Ok(Unlocked { cluster: self, vault, secrets }))
    }

    /// Completes open secrets whose recovery kit has changed, without saving them yet.
    pub(super) fn for_kit(
        &self,
        vault: Vault,
        mut secrets: ClusterSecrets,
    ) -> anyhow::Result<Unlocked<'_>> {
        self.complete(&vault, &mut secrets)?;
        Ok(Unlocked { cluster: self, vault, secrets })
    }

    /// The same, and saves them.
    pub(super) fn save_for_kit(
        &self,
        vault: Vault,
        secrets: ClusterSecrets,
    ) -> anyhow::Result<Unlocked<'_>> {
        let unlocked = self.for_kit(vault, secrets)?;
        unlocked.save().map(|()| unlocked)
    }
}

impl Unlocked<'_> {
    /// Creates a certificate with the right to change the cluster. The nodes log the name of its owner.
    pub(crate) fn admin(&self) -> anyhow::Result<Secret> {
        let user = std::env::var("SUDO_USER").or_else(|_| std::env::var("USER")).ok();
        let subject = operators::subject(Right::Upgrade, user.as_deref());
        let subject = subject.or_else(|| operators::subject(Right::Upgrade, None));
        let subject = subject.context("an operator needs a name")?;
        let pair = make::person(&self.secrets.operator_signer(), &subject, LIFE, super::now())?;
        Ok(pair.with_authority(&self.secrets.authority))
    }

    /// Returns the key of the backups, or a new one in its place, without saving it yet.
    pub(crate) fn backup_key(&mut self, replace: bool) -> anyhow::Result<Secret> {
        if replace {
            self.secrets.replace_backup_key()?;
        }
        let key = self.secrets.named.get(&Entry::BackupKey.name()).cloned();
        key.context("there is no key yet: add a target to `backups.targets` in the cluster file")
    }

    /// Saves the secrets.
    pub(crate) fn save(&self) -> anyhow::Result<()> {
        self.vault.save(&self.secrets)
    }

    /// Returns the addresses at which a node may be reached: the present ones, and former ones.
    pub(crate) fn addresses(&self, id: NodeId) -> Vec<IpAddr> {
        services::addresses(&self.secrets, id)
    }

    /// Returns the fingerprint of a node's secrets. `None`: the cluster file does not have this node.
    pub(crate) fn fingerprint(&self, config: &Config, id: NodeId) -> Option<String> {
        Some(self.secrets.share(config, config.node(id)?)?.fingerprint())
    }

    /// Whether the cluster has a recovery code.
    pub(crate) fn has_recovery_code(&self) -> bool {
        recovery::has_code(&self.secrets)
    }

    /// Returns the label of the recovery kit that a node gets with this form of the cluster file.
    pub(crate) fn kit_label(&self, config: &Config, id: NodeId) -> Option<Label> {
        let label = || recovery::label(&self.cluster.text, &self.secrets).ok().flatten();
        holders(config).contains(&id).then(label).flatten()
    }

    /// Returns the paths of the files with signing keys that the recovery kit gets.
    pub(super) fn kit_keys(&self) -> anyhow::Result<Vec<String>> {
        recovery::kept(&self.secrets)
    }

    /// Whether a bundle has been made from these secrets, so that nodes may run.
    pub(crate) fn has_bundles(&self) -> bool {
        self.secrets.named.contains_key(&Entry::Edition.name())
    }

    /// Whether another copy of the secrets file has made a node's bundle, so that this one may be outdated.
    pub(crate) fn is_from_another_copy(&self, edition: &str) -> bool {
        Edition::parse(edition).is_some_and(|it| past::is_from_another_copy(&self.secrets, it))
    }

    /// Returns the IDs of the nodes that have left the cluster.
    pub(crate) fn removed_nodes(&self) -> BTreeSet<NodeId> {
        past::removed_nodes(&self.secrets)
    }

    /// Remembers the nodes that leave the cluster with the next bundles, and forgets those that return.
    pub(crate) fn note_removed_nodes(&mut self, running: impl IntoIterator<Item = NodeId>) {
        let mut removed = self.removed_nodes();
        removed.extend(running);
        removed.retain(|id| self.cluster.config.node(*id).is_none());
        past::store_removed_nodes(&mut self.secrets, &removed);
    }

    /// Returns the fingerprint of the password of BGP.
    pub(crate) fn bgp_fingerprint(&self) -> String {
        self.secrets.bgp.fingerprint()
    }

    /// Creates the secrets that are missing for a changed form of the cluster file, without saving them yet.
    pub(crate) fn complete(&mut self, config: &Config) -> anyhow::Result<()> {
        make::complete(&mut self.secrets, config, super::now())
    }

    /// Saves the secrets, and creates the bundles of these nodes, all with the same new edition.
    pub(crate) fn bundles(&mut self, nodes: &[NodeId]) -> anyhow::Result<Vec<(NodeId, Secret)>> {
        let cluster = self.cluster;
        self.bundles_of(cluster, nodes)
    }

    /// Like [`Self::bundles`], with a changed form of the cluster file.
    pub(crate) fn bundles_of(
        &mut self,
        cluster: &Cluster,
        nodes: &[NodeId],
    ) -> anyhow::Result<Vec<(NodeId, Secret)>> {
        let now = super::now().unix_timestamp().cast_unsigned();
        let edition = past::next_edition(&mut self.secrets, now);
        // Save the secrets before handing out the bundles, so that a key that a node has is never lost.
        self.vault.save(&self.secrets)?;
        let nodes = nodes.iter().filter_map(|id| cluster.config.node(*id));
        // The kit has the operator's file, also while the nodes get a step towards it.
        let kit = recovery::kit(&self.cluster.text, &self.secrets, edition)?;
        let bundle = |node| text(cluster, node, &self.secrets, edition, kit.as_ref());
        nodes.map(|node| Ok((node.id, Secret::from(bundle(node)?)))).collect()
    }
}

impl Unlocked<'_> {
    /// Returns the replacement of servers that is not complete.
    pub(crate) fn replacement(&self) -> Option<Replacement> {
        self.secrets.replacement()
    }

    /// Takes a step of a replacement, without saving it yet. New keys of Ceph have at least the type `kind`.
    pub(crate) fn replace(&mut self, next: &Replacement, types: KeyTypes) -> anyhow::Result<()> {
        self.secrets.replace(next, types, &self.cluster.config, super::now())
    }

    /// Records that all nodes have the last step.
    pub(crate) fn end_replacement(&mut self) -> anyhow::Result<()> {
        self.secrets.named.remove(&Entry::Replacement.name());
        self.vault.save(&self.secrets)
    }

    /// Whether nodes still accept the operator certificates from before a recovery.
    pub(crate) fn has_lost_operators(&self) -> bool {
        self.secrets.has_lost_operators()
    }

    /// Forgets the authority of these certificates, without saving yet. All nodes must trust the next one.
    pub(crate) fn end_lost_operators(&mut self) -> anyhow::Result<()> {
        operator_authority::switch(&mut self.secrets, super::now())
    }

    /// Whether a node is or was a coordinator.
    pub(crate) fn was_coordinator(&self, id: NodeId) -> bool {
        self.secrets.was_coordinator(&self.cluster.config, id)
    }

    /// Returns the hash of the keys that Ceph's monitors should have.
    pub(crate) fn ceph_hash(&self) -> Option<String> {
        let config = &self.cluster.config;
        let share = self.secrets.share(config, config.coordinator_nodes().next()?)?;
        Some(desired::keys(config, &share).hash())
    }

    /// Lets the operator's certificate beside the cluster file trust exactly the present authorities.
    pub(crate) fn update_operator_file(&self) -> anyhow::Result<()> {
        operator::trust(&self.cluster.file.with_file_name(operator::FILE), &self.secrets.authority)
    }
}
