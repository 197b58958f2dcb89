//! Replication of VMs to a peer cluster. Times are in seconds since 1970-01-01 UTC.
//!
//! Both clusters have a [`Replica`] for a replicated VM. The *source* runs the VM and sends its changes in *rounds*. The
//! *standby* has a copy of each volume, and a snapshot of all of them after each complete round: a *seal*. Only a seal can
//! start. Each change of the source increases the *epoch*, and a cluster that learns of a higher epoch stops its VM.
//!
//! The API of one coordinator has the connections to a peer, and carries out the [`steps`] of all replicas with that peer.

use trilith_types::names::ClusterName;

use super::vms::Vm;
pub use crate::records::stored::replicas::{
    Copy, Move, Replica, Replicated, Role, Round, Seal, Source, Stage, Terms, WrongState,
};

pub mod api; // requests and answers of the API
pub mod changes; // the rules for changes of replicas and peers
pub mod epochs; // changes of the source
pub mod orders; // requests to `trilith-replica`
pub mod peers; // paired clusters
pub mod promotion; // the VM that a seal becomes
pub mod protocol; // questions between two clusters
pub mod seals; // which rounds a standby accepts, and which seals it keeps
pub mod steps; // the next work for a replica
#[cfg(test)]
mod tests;

impl Vm {
    /// Whether it must neither start nor change, because a peer gets it or has it.
    pub fn is_locked(&self) -> bool {
        self.replicated.as_ref().is_some_and(|it| it.is_locked)
    }

    /// The peer that must be asked for its epoch before the next start.
    pub fn awaited_peer(&self) -> Option<&ClusterName> {
        self.replicated
            .as_ref()
            .filter(|it| it.is_locked || it.permitted <= self.place.starts)
            .map(|it| &it.peer)
    }

    /// Why a person cannot replace this record by another one. A locked VM can only get another node.
    pub fn refuses(&self, new: &Self) -> Option<String> {
        let rest = |vm: &Self| {
            let place = super::vms::Place { node: self.place.node, ..vm.place.clone() };
            Self { place, moving: None, problem: None, ..vm.clone() }
        };
        let peer =
            &self.replicated.as_ref().filter(|it| it.is_locked && rest(self) != rest(new))?.peer;
        Some(format!(
            "{0} cannot start or change, because the cluster {peer} takes it over: see `trilith replica show {0}`",
            self.name
        ))
    }
}
