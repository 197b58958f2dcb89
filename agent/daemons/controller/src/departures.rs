//! Writes the request of the drain program. The rollout chooses the moves, and each begins only after the record of its VM
//! names the new node ([`trilith_cluster::vms::targets`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::targets::Permits;
use trilith_protocol::drain::{Move, Request};
use trilith_types::names::{NodeId, NodeName, VmId};

use crate::host::{self, HostError};

/// The moves from this node, shared by the rollout and the part for VMs.
#[derive(Clone, Default)]
pub(crate) struct Departures {
    state: Arc<Mutex<State>>,
    news: Arc<Notify>,
}

#[derive(Default)]
struct State {
    wanted: Option<Request>,
    /// `None`: the records were not read yet.
    permits: Option<Permits>,
    /// The VMs that must not be slowed down, and those that may restart.
    steady: BTreeSet<String>,
    optional: BTreeSet<String>,
    /// The number of the last rollout, if it is complete.
    completed: Option<u64>,
    is_calm: bool,
    balancing_waits: Option<String>,
}

impl Departures {
    /// Replaces the moves that should happen. Without any, a migration that has begun is still completed.
    pub(crate) fn request(&self, wanted: Option<Request>) -> Result<(), HostError> {
        let mut state = self.state();
        if state.wanted != wanted {
            state.wanted = wanted;
            self.news.notify_one();
        }
        state.write()
    }

    /// Replaces the moves that may begin, and the settings of their VMs.
    pub(crate) fn permit(
        &self,
        permits: Permits,
        vms: &BTreeMap<VmId, Vm>,
    ) -> Result<(), HostError> {
        let with = |has: fn(&Vm) -> bool| {
            vms.values().filter(|vm| has(vm)).map(|vm| vm.id.to_string()).collect()
        };
        let mut state = self.state();
        (state.steady, state.optional) =
            (with(|vm| !vm.spec.throttle), with(|vm| vm.spec.upgrade_restart));
        state.permits = Some(permits);
        state.write()
    }

    /// Notes the number of the last rollout, if it is complete, and the value of [`Self::is_calm`].
    pub(crate) fn complete(&self, rollout: Option<u64>, is_calm: bool) {
        let mut state = self.state();
        (state.completed, state.is_calm) = (rollout, is_calm);
    }

    /// Whether it is known that no rollout is under way.
    pub(crate) fn is_calm(&self) -> bool {
        self.state().is_calm
    }

    /// Notes why no automatic move begins, for the report of this node.
    pub(crate) fn pause_balancing(&self, why: Option<&str>) {
        let mut state = self.state();
        if state.balancing_waits.as_deref() != why {
            state.balancing_waits = why.map(str::to_owned);
            self.news.notify_one();
        }
    }

    /// The value of [`Self::pause_balancing`].
    pub(crate) fn balancing_waits(&self) -> Option<String> {
        self.state().balancing_waits.clone()
    }

    /// The value of [`Self::complete`].
    pub(crate) fn completed(&self) -> Option<u64> {
        self.state().completed
    }

    /// The VMs that should move, with their new nodes.
    pub(crate) fn leaving(&self, names: &BTreeMap<NodeId, NodeName>) -> BTreeMap<VmId, NodeId> {
        let target = |it: &Move| {
            let (node, _) = names.iter().find(|(_, name)| **name == it.to)?;
            Some((VmId::try_from(it.vm.clone()).ok()?, *node))
        };
        self.state().wanted.iter().flat_map(|it| &it.moves).filter_map(target).collect()
    }

    /// Waits until [`Self::leaving`] or [`Self::balancing_waits`] may have changed. Cancel-safe.
    pub(crate) async fn changed(&self) {
        self.news.notified().await;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn write(&self) -> Result<(), HostError> {
        let Some(mut request) = self.wanted.clone() else { return host::stay() };
        request.moves.retain(|it| self.permits.as_ref().is_some_and(|permits| permits.allow(it)));
        for it in &mut request.moves {
            (it.steady, it.optional) =
                (self.steady.contains(&it.vm), self.optional.contains(&it.vm));
        }
        host::drain(&request)
    }
}
