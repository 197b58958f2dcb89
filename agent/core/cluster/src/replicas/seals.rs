//! Decides which rounds a standby accepts, and which seals it keeps. Nothing from the peer is trusted.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use trilith_node::ceph::space::ADVICE;
use trilith_protocol::volumes::snapshots::REPLICA;
use trilith_types::backups::DAY;
use trilith_types::names::{BadValue, ClusterName};
use trilith_types::vms::{Firmware, volumes};

use super::peers::Peer;
use super::protocol::Offer;
use super::{Replica, Role, Seal, Terms};
use crate::backups::SavedVm;
use crate::backups::restore::SEED;
use crate::records::format::NEWEST;
use crate::vms::api::check::MOST_DEVICES;
use crate::vms::pools::PoolList;

/// The shortest and the longest time between two rounds, in seconds.
pub const EVERY: RangeInclusive<u64> = 60..=7 * DAY;
/// The most replicated VMs with one peer.
pub const MOST: usize = 500;
/// The largest record of a seal in bytes. All seals of a VM are in one entry of ZooKeeper.
const LARGEST: usize = 48 << 10;
/// The largest disk in bytes. The list of its blocks is one message.
const LARGEST_PART: u64 = 64 << 40;

impl SavedVm {
    /// The names of all parts, each with its pool.
    pub fn parts(&self) -> BTreeMap<String, &str> {
        let spec = &self.record.spec;
        let disks = spec.numbered_disks().map(|(at, it)| (it.part(at), it.pool()));
        let attached = self.volumes.iter().map(|it| (volumes::separate(&it.id), it.pool.as_str()));
        let small = [(SEED, true), ("uefi", spec.firmware == Firmware::Uefi), ("tpm", spec.tpm)];
        let small = small.into_iter().filter(|it| it.1).map(|it| (it.0.to_owned(), volumes::POOL));
        disks.chain(attached).chain(small).collect()
    }

    /// The names of all volumes in Ceph.
    pub fn volume_names(&self) -> Vec<String> {
        self.parts().keys().map(|part| volumes::part(&self.record.id, part)).collect()
    }
}

impl Offer {
    /// Checks the values that become names or sizes in Ceph.
    ///
    /// # Errors
    /// One of them is invalid.
    pub fn check(&self) -> Result<(), BadValue> {
        let Seal { name, vm, sizes, .. } = &self.seal;
        if vm.record.format > NEWEST {
            return Err(BadValue("the VM needs a newer release there".into()));
        }
        let is_valid = trilith_protocol::volumes::snapshots::target(name) == Some(REPLICA)
            && (&vm.record.id, &vm.record.name) == (&self.terms.id, &self.terms.name)
            && vm.parts().keys().eq(sizes.keys())
            && vm.record.spec.disks.len().max(vm.volumes.len()) <= MOST_DEVICES
            && sizes.values().all(|size| *size <= LARGEST_PART)
            && serde_json::json!(self.seal).to_string().len() <= LARGEST;
        is_valid.then_some(()).ok_or_else(|| {
            BadValue("the VM has a disk of more than 64 TiB, or its description is invalid".into())
        })
    }
}

impl Replica {
    /// Checks that a peer may send rounds with these terms.
    ///
    /// # Errors
    /// It may not. The message is for the operator of that peer.
    pub fn accepts(&self, peer: &ClusterName, terms: &Terms) -> Result<(), BadValue> {
        let (name, epoch) = (&self.terms.name, self.terms.epoch);
        Err(BadValue(match &self.role {
            _ if self.peer != *peer => {
                "it replicates a VM with this ID with another cluster".into()
            }
            _ if !EVERY.contains(&terms.every) || terms.epoch > u64::from(u32::MAX) => {
                "the terms are invalid".into()
            }
            Role::Standby if terms.epoch >= epoch => return Ok(()),
            Role::Standby => format!(
                "its replica has the higher epoch {epoch}: to begin again, run `trilith replica remove {name}` there"
            ),
            Role::Superseded { .. } => {
                format!("it still has its own {name}: run `trilith replica demote {name}` there")
            }
            Role::Source(_) | Role::Promoting(_) => {
                format!("it is the source of {name} itself, with epoch {epoch}")
            }
            Role::HandingOver { .. } | Role::Demoting | Role::Removing => {
                "its replica is not ready yet".into()
            }
        }))
    }

    /// Chooses the pools for the new parts of a round, and forgets those that no seal needs.
    pub fn choose_pools(&mut self, peer: &Peer, seal: &Seal) {
        self.pools.retain(|part, _| {
            self.seals.iter().chain([seal]).any(|it| it.sizes.contains_key(part))
        });
        for (part, theirs) in seal.vm.parts() {
            let pool = peer.rules.pools.get(theirs).map_or(volumes::POOL, String::as_str);
            self.pools.entry(part).or_insert_with(|| pool.to_owned());
        }
    }

    /// Why its pools take no more data.
    pub fn lacks_room(&self, all: &PoolList) -> Option<String> {
        let mut own = all.pools.iter().filter(|it| self.pools.values().any(|own| *own == it.name));
        let full = own.find(|pool| pool.spare == 0);
        let full = full.map(|pool| format!("the pool {} is nearly full: {ADVICE}", pool.name));
        full.or_else(|| self.pools.values().find_map(|it| all.lacks(it)))
    }

    /// Adds the seal of a complete round. The two newest seals stay, and the first one of each of the last three hours and
    /// days that have one. These are hours of this cluster, so a peer cannot push out good seals by many bad ones.
    pub fn seal(&mut self, terms: Terms, mut seal: Seal) {
        if self.seals.iter().any(|it| it.name == seal.name) {
            return;
        }
        (seal.is_own, seal.created) =
            (false, self.seals.last().map_or(0, |it| it.created).max(seal.created));
        (self.terms, self.problem) = (terms, None);
        self.seals.push(seal);
        let firsts = |span: u64| {
            let groups =
                self.seals.chunk_by(move |one, other| one.created / span == other.created / span);
            groups.rev().take(3).filter_map(<[_]>::first)
        };
        let kept = self
            .seals
            .iter()
            .rev()
            .take(2)
            .chain(firsts(3600))
            .chain(firsts(DAY))
            .map(|it| it.name.clone());
        let kept: BTreeSet<String> =
            kept.chain(self.copies.iter().map(|it| it.seal.clone())).collect();
        self.seals.retain(|it| kept.contains(&it.name));
    }
}
