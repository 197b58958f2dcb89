//! Moves of VMs that people request, and nodes that are drained.
//!
//! 1. The API chooses the new node and writes the request into the record of the VM ([`requested`]). A VM that is off
//!    needs no more than that.
//! 2. The controller of the VM's node passes the request on to the drain program ([`of_node`]), which live-migrates one VM
//!    after the other, and reports its progress ([`progress`]).
//! 3. [`super::decision`] sees that the VM runs on another node, changes the record accordingly and removes the request. If
//!    the move has failed, the VM stays, and its record has the reason; or it restarts on the new node ([`Fallback`]).
//!
//! A rollout has priority: requested moves wait for it ([`permitted`]). If the rollout itself moves the VM, the request is
//! over, wherever the VM is then.
//!
//! A drained node gets no VMs: neither new ones nor others, also not from a rollout. If a VM has stayed there because its
//! move has failed, the node may start it again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use trilith_protocol::drain::{Move, Progress, State};
use trilith_types::names::{NodeId, NodeName, VmId, VmName};
use trilith_types::vms::Power;

use super::decision::{self, NodeView, View};
use super::placement::rollout::Records;
use super::{Vm, Volumes};
use crate::keepers::Keepers;
use crate::records::format::NEWEST;
pub use crate::records::stored::vms::moves::{Fallback, Moving};

/// What people have requested of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Requests {
    /// Whether the node is drained.
    pub drained: bool,
    /// The VMs that should leave it, in this order.
    pub moves: Vec<Move>,
    /// The keepers and fences, which the rollout needs from the same records.
    pub keepers: Keepers,
    /// The VMs that the rollout may restart, and that are not ready.
    pub starting: BTreeSet<VmName>,
    /// The nodes that lack common CPU features, with these.
    pub missing_features: BTreeMap<NodeId, trilith_types::vms::features::Features>,
    /// The rules and reservations, which the rollout keeps if it can.
    pub records: Arc<Records>,
}

impl Vm {
    /// The request to move the VM, unless it is over.
    pub fn open_move(&self) -> Option<&Moving> {
        self.moving.as_ref().filter(|moving| moving.failed.is_none())
    }

    /// The record with this fallback for its move, if it has one.
    #[must_use]
    pub fn with_fallback(mut self, fallback: Fallback) -> Self {
        if let Some(moving) = &mut self.moving {
            moving.fallback = fallback;
        }
        self
    }

    /// The node on which the VM will be after its move.
    pub fn destination(&self) -> NodeId {
        self.open_move().map_or(self.place.node, |moving| moving.to)
    }
}

/// The record with the request to move the VM to a node, or to stay if it is there. It replaces an earlier request.
#[must_use]
pub fn requested(vm: &Vm, to: NodeId, number: u64) -> Vm {
    let mut next = Vm { moving: None, ..vm.clone() };
    if next.place.start.is_none() {
        next.place.node = to;
    } else if next.place.node != to {
        next.moving = Some(Moving { to, number, failed: None, fallback: Fallback::Stay });
    }
    next
}

/// The requested moves of the VMs that run on a node, for one boot of the node. A VM that is shutting down does not move:
/// it gets its new node once it is off.
pub fn of_node(
    vms: &BTreeMap<VmId, Vm>,
    (node, boot): (NodeId, &str),
    names: &BTreeMap<NodeId, NodeName>,
) -> Vec<Move> {
    let runs = |vm: &&Vm| {
        let start = vm.place.start.as_ref().filter(|start| start.boot == boot);
        let wanted = vm.power == Power::On && vm.volumes != Volumes::Deleted;
        vm.place.node == node && start.is_some() && wanted && vm.format <= NEWEST
    };
    let request = |vm: &Vm| {
        let Moving { to, number, .. } = vm.open_move()?;
        let (id, name, to) = (vm.id.to_string(), vm.name.to_string(), names.get(to)?.clone());
        Some(Move::new(id, name, to, Some(*number)))
    };
    let mut moves: Vec<Move> = vms.values().filter(runs).filter_map(request).collect();
    moves.sort_by(|one, other| (one.number, &one.name).cmp(&(other.number, &other.name)));
    moves
}

/// The progress of the requested moves, for the report of the node that carries them out.
pub fn progress(vms: &BTreeMap<VmId, Vm>, state: &State) -> BTreeMap<VmId, Progress> {
    let known = vms.iter().filter_map(|(id, vm)| {
        let number = vm.open_move()?.number;
        let progress = state.moves.get(id.as_str()).filter(|it| it.number == number)?;
        Some((id.clone(), progress.clone()))
    });
    known.collect()
}

/// The record of a running VM after its move has failed, if it has.
pub(super) fn followed(mut vm: Vm, view: &View) -> Vm {
    let report = view.nodes.get(&vm.place.node).and_then(|node| node.report.as_ref());
    let progress = report.and_then(|report| report.moving.get(&vm.id));
    let Some(moving) = vm.moving.as_mut().filter(|moving| moving.failed.is_none()) else {
        return vm;
    };
    let progress = progress.filter(|progress| progress.number == moving.number);
    let failed = progress.and_then(|progress| progress.failed.clone());
    if !view.is_member(moving.to) {
        moving.failed = Some("the cluster file does not have that node any more".into());
    } else if view.nodes.get(&moving.to).and_then(NodeView::stopping).is_some() {
        moving.failed = Some("that node shuts down".into());
    } else if moving.fallback == Fallback::Stay || !view.is_alive(moving.to) {
        // On a node that does not answer, the VM could not start either.
        moving.failed = failed;
    } else if failed.is_some() && vm.power == Power::On {
        // The request stays, so that the VM gets its new node once it is off.
        return decision::restarted(&vm);
    }
    vm
}

/// Ends the request for a VM that is off: its next start is on the new node, if that one answers and does not shut down.
pub(super) fn settle(vm: &mut Vm, view: &View) {
    let target = vm.open_move().map(|moving| moving.to);
    vm.moving = None;
    if let Some(to) = target.filter(|to| view.stays(*to)) {
        vm.place.node = to;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vms::decision::tests::{id, vm};
    use crate::vms::{Place, Start};

    /// A VM that runs on node 1.
    fn running() -> Vm {
        let start = Some(Start { boot: "boot1".into(), number: 3 });
        Vm { place: Place { node: id(1), start, starts: 3 }, ..vm(Power::On) }
    }

    #[test]
    fn a_vm_that_is_off_gets_its_new_node_at_once() {
        let off = requested(&vm(Power::Off), id(2), 7);
        assert_eq!((off.place.node, off.moving), (id(2), None));
        let moving = requested(&running(), id(2), 7);
        assert_eq!((moving.place.node, moving.destination()), (id(1), id(2)));
        assert_eq!(requested(&moving, id(1), 8), running(), "it stays");
    }

    #[test]
    fn a_node_moves_the_vms_that_run_there() {
        let names = [(id(2), NodeName::try_from("n2".to_owned()).unwrap())].into();
        let moves = |vm: Vm, boot| of_node(&[(vm.id.clone(), vm)].into(), (id(1), boot), &names);
        let vm = requested(&running(), id(2), 7);
        let found = moves(vm.clone(), "boot1");
        assert_eq!((found[0].to.as_str(), found[0].number), ("n2", Some(7)));
        assert!(moves(vm.clone(), "boot2").is_empty(), "the node has restarted");
        assert!(moves(Vm { power: Power::Off, ..vm }, "boot1").is_empty());
        assert!(moves(running(), "boot1").is_empty());
    }

    #[test]
    fn progress_is_reported_only_for_the_present_request() {
        let vm = requested(&running(), id(2), 7);
        let reported = |number| {
            let done = Progress { number, percent: 40, failed: None };
            let state = State { moves: [(vm.id.to_string(), done)].into(), ..State::default() };
            progress(&[(vm.id.clone(), vm.clone())].into(), &state).len()
        };
        assert_eq!((reported(7), reported(6)), (1, 0));
    }
}
