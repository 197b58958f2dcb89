//! The VMs that a rollout has touched: it waits for those that have restarted, and afterwards those with broken rules move back
//! ([`balance::repairs`]).

use std::collections::{BTreeMap, BTreeSet};

use trilith_cluster::records::{Key, Snapshot, Transaction};
use trilith_cluster::vms::decision::{NodeView, View};
use trilith_cluster::vms::placement::balance::{self, Repaired};
use trilith_cluster::vms::{Vm, moves};
use trilith_node::render::rollout::settings::Settings;
use trilith_types::names::{VmId, VmName};

use super::failures::Failures;
use super::lead;
use super::stopping::last_number;
use crate::departures::Departures;

/// The VMs that a rollout may restart, and that are not ready.
pub(super) fn starting(
    settings: &Settings,
    records: &Snapshot,
    vms: &BTreeMap<VmId, Vm>,
) -> BTreeSet<VmName> {
    let vms = vms.iter().filter(|(_, vm)| vm.spec.upgrade_restart && !vm.control.suspended);
    let mut vms: BTreeMap<VmId, Vm> = vms.map(|(id, vm)| (id.clone(), vm.clone())).collect();
    if vms.is_empty() {
        return BTreeSet::new();
    }
    let failures = Failures::read(&settings.nodes, records, lead::now());
    // The rollout waits for a missing node itself, unless it leaves that node out.
    vms.retain(|_, vm| !failures.missed.contains(&vm.place.node));
    View { vms, nodes: failures.views(), ..View::default() }.unready()
}

/// The moves after the last rollout.
pub(super) struct Repairs {
    departures: Departures,
    /// The VMs that have had a move since, also on request of a person. They get no other.
    tried: BTreeSet<VmId>,
}

impl Repairs {
    pub(super) fn new(departures: Departures) -> Self {
        Self { departures, tried: BTreeSet::new() }
    }

    /// The records with requests for moves, or else the note that the rollout needs no more. Moves free memory for others, so
    /// they are planned until none is left.
    pub(super) fn round(
        &mut self,
        failures: &Failures<'_>,
        view: &View,
        records: &Snapshot,
    ) -> (Vec<Vm>, Option<Transaction>) {
        let key = Key::repaired();
        let is_due = |it: &u64| *it != records.repaired.0 && records.readable(&key).is_ok();
        let Some(rollout) = self.departures.completed().filter(is_due) else {
            self.tried.clear();
            return (Vec::new(), None);
        };
        // The last node of the rollout may not be online for VMs yet.
        let is_known = |id| {
            view.nodes.get(id).is_some_and(NodeView::stays)
                || failures.missed.contains(id)
                || !failures.reports.contains_key(id)
        };
        let moving = || view.vms.values().filter(|vm| vm.open_move().is_some());
        self.tried.extend(moving().map(|vm| vm.id.clone()));
        if failures.is_held {
            return (Vec::new(), None);
        }
        let number = last_number(records).wrapping_add(1);
        let targets = balance::repairs(&failures.places(&view.drained), &view.vms, &self.tried);
        let request = |(id, to)| Some(moves::requested(view.vms.get(&id)?, to, number));
        let placed: Vec<Vm> = targets.into_iter().filter_map(request).collect();
        let is_active = |vm: &Vm| view.nodes.get(&vm.place.node).is_some_and(|node| node.alive);
        let is_done =
            placed.is_empty() && !moving().any(is_active) && failures.entries.keys().all(is_known);
        (placed, is_done.then(|| records.put_at(&key, &Repaired(rollout))))
    }
}
