//! Replaces all secrets that lost servers had, or only Ceph's keys, in steps. Each step is followed by new bundles for all other
//! nodes. The secrets file records the present step, so that an interrupted command continues.

use std::collections::BTreeSet;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use trilith_config::cluster_file::Config;
use trilith_config::secrets::ceph_key::KeyTypes;
use trilith_config::secrets::replacement::VM_ENTITIES;
use trilith_config::secrets::services::Entry;
use trilith_config::secrets::{Postgres, Secret};
use trilith_node::ceph::keys::ENTITY;
use trilith_types::names::NodeId;

use super::store::ClusterSecrets;
use super::{authority, make};

#[cfg(test)]
mod tests;

/// The accounts for the records of VMs, each with the entry for its second password.
const RECORDS: [(Entry, Entry); 2] =
    [(Entry::RecordsWriter, Entry::OtherWriter), (Entry::RecordsReader, Entry::OtherReader)];

/// A replacement that has begun.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replacement {
    /// The nodes whose servers are lost. Without any, only Ceph's keys are replaced.
    pub(crate) nodes: BTreeSet<NodeId>,
    /// The last step in the secrets file. The nodes may not have it yet.
    pub(crate) step: Step,
}

/// A step of the replacement. [`Step::about`] describes each one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Step {
    Firewall,
    Passwords,
    Certificates,
    Authority,
    CephKeys,
    VmUser,
    Disks,
}

impl Step {
    /// The steps after the loss of servers.
    const FOR_NODES: [Self; 5] =
        [Self::Firewall, Self::Passwords, Self::Certificates, Self::Authority, Self::Disks];
    /// The steps for Ceph's keys alone.
    const FOR_CEPH: [Self; 3] = [Self::CephKeys, Self::VmUser, Self::Disks];

    /// The description for people.
    fn about(self) -> &'static str {
        match self {
            Self::Firewall => "the firewalls drop packets from the old server",
            Self::Passwords => {
                "new keys for Ceph's daemons and tools, new passwords for Postgres and BGP"
            }
            Self::Certificates => "a new authority signs all certificates",
            Self::Authority => "the old certificates and ZooKeeper passwords end",
            Self::CephKeys => "new keys for Ceph's daemons and tools",
            Self::VmUser => "VMs get a new key for their disks",
            Self::Disks => "the old key for the disks of VMs ends",
        }
    }
}

impl ClusterSecrets {
    /// Returns the replacement that is not complete.
    pub(super) fn replacement(&self) -> Option<Replacement> {
        serde_json::from_str(self.named.get(&Entry::Replacement.name())?.reveal()).ok()
    }

    /// Takes a step. All other nodes must have the step before it; [`Step::Firewall`] can follow any other. New keys of Ceph have
    /// at least these `types`.
    pub(super) fn replace(
        &mut self,
        next: &Replacement,
        types: KeyTypes,
        config: &Config,
        now: OffsetDateTime,
    ) -> Result<()> {
        let newest = format!("{VM_ENTITIES}{}", self.ceph.generation());
        match next.step {
            Step::Firewall => {
                let ids: Vec<_> = next.nodes.iter().map(ToString::to_string).collect();
                self.set(Entry::Lost, ids.join(" ").into());
            }
            Step::Passwords => {
                self.replace_passwords()?;
                self.replace_ceph_keys(types, now)?;
                self.authority.last = None;
                self.authority.next = Some(authority::new(config.name.as_str(), now)?);
            }
            Step::Certificates => {
                self.authority.switch();
                // This includes the SSH host key, from which the key of a pending bundle follows.
                self.nodes.retain(|id, _| !next.nodes.contains(id));
                self.named.retain(|name, _| {
                    let own =
                        |id: &NodeId| [Entry::VarKey, Entry::OsdKey].map(|it| it.of_node(*id));
                    !next.nodes.iter().any(|id| own(id).contains(name))
                });
                self.set(Entry::VmEntity, newest.into());
                self.switch_records();
            }
            Step::Authority => {
                self.authority.last = None;
                self.named.remove(&Entry::FormerAgent.name());
            }
            Step::CephKeys => self.replace_ceph_keys(types, now)?,
            Step::VmUser => self.set(Entry::VmEntity, newest.into()),
            Step::Disks => {
                self.ceph.keys.retain(|name, _| *name == newest || !is_for_disks(name));
                self.named.remove(&Entry::Lost.name());
            }
        }
        self.set(Entry::Replacement, serde_json::to_string(next)?.into());
        // This creates the keys that were removed, and the certificates of a new authority.
        make::complete(self, config, now)
    }

    /// Whether a node is or was a coordinator. The key of its manager stays in the secrets file.
    pub(super) fn was_coordinator(&self, config: &Config, id: NodeId) -> bool {
        config.node(id).is_none_or(|it| self.ceph.keys.contains_key(&format!("mgr.{}", it.name)))
    }

    /// Replaces the key of the backups, if there is one. The new key begins with the old one, so it opens older files too.
    pub(super) fn replace_backup_key(&mut self) -> Result<()> {
        if let Some(key) = self.named.get_mut(&Entry::BackupKey.name()) {
            *key = Secret::from(format!("{} {}", key.reveal(), make::password()?.reveal()));
        }
        Ok(())
    }

    /// Exchanges the two passwords of each account for the records of VMs.
    fn switch_records(&mut self) {
        for (used, other) in RECORDS.map(|(used, other)| (used.name(), other.name())) {
            let new = self.named.remove(&other);
            let old = new.and_then(|new| self.named.insert(used, new));
            self.named.extend(old.map(|old| (other, old)));
        }
    }

    fn replace_passwords(&mut self) -> Result<()> {
        let Postgres { superuser, replication, rewind } = &mut self.postgres;
        let all = [superuser, replication, rewind, &mut self.bgp];
        for password in all.into_iter().chain(&mut self.zookeeper.patroni) {
            *password = make::password()?;
        }
        let former = std::mem::replace(&mut self.zookeeper.agent, make::password()?);
        self.set(Entry::FormerAgent, former);
        for (_, other) in RECORDS {
            self.set(other, make::password()?);
        }
        Ok(())
    }

    /// Replaces the keys that no VM uses, and adds the next user for VMs.
    fn replace_ceph_keys(&mut self, types: KeyTypes, now: OffsetDateTime) -> Result<()> {
        let used = KeyTypes::in_use(&self.ceph.keys);
        let new = |entity: &str| make::ceph_key(types.of(entity).max(used.of(entity)), now);
        for (entity, key) in self.ceph.keys.iter_mut().filter(|(name, _)| !is_for_disks(name)) {
            *key = new(entity)?;
        }
        let next = format!("{VM_ENTITIES}{}", self.ceph.generation() + 1);
        self.ceph.keys.insert(next.clone(), new(&next)?);
        Ok(())
    }

    fn set(&mut self, entry: Entry, value: Secret) {
        self.named.insert(entry.name(), value);
    }
}

impl Replacement {
    /// The present step and all later ones, with their descriptions.
    pub(crate) fn remaining(&self) -> impl Iterator<Item = (Step, String)> {
        let all: &[Step] = if self.nodes.is_empty() { &Step::FOR_CEPH } else { &Step::FOR_NODES };
        let steps = (1..).zip(all).filter(|(_, step)| **step >= self.step);
        steps.map(|(number, step)| {
            (*step, format!("step {number} of {}: {}", all.len(), step.about()))
        })
    }

    /// The message for a command that must wait for the end of this replacement.
    pub(crate) fn unfinished(&self) -> String {
        if self.nodes.is_empty() {
            return "Ceph's keys are being replaced: complete `trilith cluster replace-ceph-keys` first".into();
        }
        let ids: Vec<_> = self.nodes.iter().map(ToString::to_string).collect();
        format!(
            "a server is being replaced: complete `trilith cluster replace-node {}` first",
            ids.join(" ")
        )
    }
}

/// Whether running VMs may use this entity of Ceph.
fn is_for_disks(entity: &str) -> bool {
    entity == ENTITY || entity.starts_with(VM_ENTITIES)
}
