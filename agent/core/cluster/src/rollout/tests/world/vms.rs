//! The VMs on the nodes of the simulated cluster.

use trilith_types::status::hosting::{Hosting, Vm};

use super::*;

const GIB: u64 = 1 << 30;

impl World {
    /// Starts two VMs on a node and gives it free memory: two nodes together have room for the VMs of a third one.
    pub(super) fn furnish(&mut self, node: NodeId) {
        let name = |n: u16| format!("m{node}-{n}");
        let machine = |n| Vm { name: name(n), memory: GIB, cpus: 1, ..Vm::default() };
        let machines: BTreeMap<String, Vm> = (1..=2).map(|n| (name(n), machine(n))).collect();
        self.get(node).report.parts.vms = Some(2);
        self.get(node).report.parts.hosting =
            Some(Hosting { cpus: 4, room: 10 * GIB, vms: machines, ..Hosting::default() });
    }

    /// The VMs on a node.
    pub(super) fn hosts(&mut self, node: NodeId) -> &mut BTreeMap<String, Vm> {
        &mut self.get(node).report.parts.hosting.get_or_insert_default().vms
    }

    /// Ends the VMs of a node that goes down. Before a restart by the rollout, all have moved away.
    pub(super) fn lose_vms(&mut self, node: NodeId) {
        self.hosts(node).clear();
        self.get(node).report.moves = false;
    }

    /// Asserts what must hold for VMs when a node commits to activate.
    pub(super) fn check_vms(&mut self, node: NodeId) {
        assert!(self.hosts(node).is_empty(), "VMs run on the node");
        let arrives = self.nodes.values().any(|it| it.report.moves);
        assert!(!arrives, "a VM may still arrive on the node");
    }

    /// A VM begins to move because a person has requested it. This waits while a node prepares its restart.
    pub(in super::super) fn begin_move(&mut self, node: NodeId) {
        let restarts = self.upgrading.as_ref().is_some_and(|upgrading| !upgrading.activated());
        let may = self.quorate() && !restarts;
        let it = self.get(node);
        it.report.moves |= may && !it.is_silent();
    }

    /// The VM arrives, in the worst case on the node that prepares its restart by now.
    pub(in super::super) fn end_move(&mut self, node: NodeId) {
        let moves = std::mem::take(&mut self.get(node).report.moves);
        let upgrading = self.upgrading.as_ref().filter(|upgrading| !upgrading.activated());
        let to = upgrading.map(|upgrading| upgrading.node);
        let Some(to) = to.filter(|to| moves && *to != node && self.nodes[to].up) else { return };
        if let Some((vm, moved)) = self.hosts(node).pop_first() {
            self.hosts(to).insert(vm, moved);
        }
    }

    /// Moves the first VM whose target node runs. The other VMs move in later steps.
    pub(super) fn move_one(&mut self, node: NodeId, moves: &[Move]) {
        for Move { vm: machine, to, .. } in moves {
            if !self.nodes[&named(to)].up {
                continue;
            }
            if let Some(moved) = self.hosts(node).remove(machine) {
                self.hosts(named(to)).insert(machine.clone(), moved);
                return;
            }
        }
    }
}
