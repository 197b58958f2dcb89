//! Moves that people and rollouts request in the simulated cluster, and drained nodes.

use trilith_protocol::drain::{Next, Progress, Request, Seen as Found, next as choose};
use trilith_types::names::NodeName;
use trilith_types::status::hosting::{self, Hosting};
use trilith_types::yaml;

use super::*;
use crate::vms::placement;

fn name(node: NodeId) -> NodeName {
    format!("n{node}").try_into().unwrap()
}

pub(super) fn names() -> BTreeMap<NodeId, NodeName> {
    (1..=NODES).map(id).map(|id| (id, name(id))).collect()
}

impl World {
    /// A rollout decides to move a VM, or tries to begin the move that it has decided.
    pub(super) fn begin_any_move(&mut self) {
        let (Some(vm), to) = (self.pick_vm(), self.pick_node()) else { return };
        let Some(node) = self.nodes.values_mut().find(|node| node.has(&vm, false)) else { return };
        match node.leaving.remove(&vm) {
            Some(to) if !self.drained.contains(&to) => self.begin_move(vm, to),
            _ => _ = node.leaving.insert(vm, to),
        }
    }

    /// Whether the controller of a node passes a move on, by the records that it has read last.
    pub(super) fn may_move(&self, vm: &VmId, from: NodeId, to: NodeId) -> bool {
        let it = yaml::from_str(&format!("{{machine: {vm}, name: a, to: n{to}}}")).unwrap();
        self.nodes[&from].permits.as_ref().is_some_and(|permits| permits.allow(&it))
    }

    /// A person moves a VM, drains a node, or ends that.
    pub(super) fn ask_for_a_move(&mut self) {
        let (kind, node, vm) = (self.pick(4), self.pick_node(), self.pick_vm());
        match (kind, vm) {
            (0, _) => self.drain(node),
            (1, _) => _ = self.drained.remove(&node),
            (_, Some(vm)) if !self.drained.contains(&node) => self.request(&vm, node),
            _ => {}
        }
    }

    fn request(&mut self, vm: &VmId, to: NodeId) {
        self.requests += 1;
        let vm = self.vms.get_mut(vm).unwrap();
        let restarts = self.requests.is_multiple_of(3);
        let fallback = if restarts { Fallback::Restart } else { Fallback::Stay };
        *vm = moves::requested(vm, to, self.requests).with_fallback(fallback);
    }

    /// A person drains a node, which has no effect if a VM cannot move. One node always remains.
    pub(super) fn drain(&mut self, node: NodeId) {
        if self.nodes.keys().all(|other| *other == node || self.drained.contains(other)) {
            return;
        }
        let hosting = |node: &Node| {
            let running = node.domains.keys().filter(|vm| node.has(vm, true));
            let vms = running.map(|vm| (vm.to_string(), hosting::Vm::default())).collect();
            Hosting { cpus: 1, room: 1 << 40, vms, ..Hosting::default() }
        };
        let up = self.nodes.iter().filter(|(_, node)| node.up);
        let hostings: BTreeMap<NodeId, Hosting> =
            up.map(|(id, node)| (*id, hosting(node))).collect();
        let names = names();
        let (labels, devices, networks) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
        let nodes = names.iter().map(|(id, name)| {
            let (hosting, drained) = (hostings.get(id), self.drained.contains(id));
            (
                *id,
                placement::Node {
                    name,
                    labels: &labels,
                    devices: &devices,
                    networks: &networks,
                    hosting,
                    drained,
                    without_vms: false,
                    load: 0,
                },
            )
        });
        let found = placement::moves::drain(node, &nodes.collect(), &self.vms);
        if found.stuck.is_empty() {
            self.drained.insert(node);
            found.targets.iter().for_each(|(vm, to)| self.request(vm, *to));
        }
    }

    /// The program that moves the VMs of a node begins with one of them, or finds out that it cannot move.
    pub(super) fn begin_requested_move(&mut self, from: NodeId) {
        let (fails, boot) = (self.fails(4), self.boot(from));
        let names = names();
        let moves = moves::of_node(&self.vms, (from, &boot), &names);
        let request = Request { rollout: None, moves };
        let Some(node) = self.nodes.get_mut(&from).filter(|node| node.up) else { return };
        let running = node.domains.keys().filter(|vm| node.has(vm, false));
        let seen = running.map(|vm| (vm.to_string(), Found::Here)).collect();
        let Next::Go(it) = choose(&request, &node.drain, &seen) else { return };
        if fails {
            let number = it.number.unwrap();
            let failed = Progress { number, percent: 0, failed: Some("no".into()) };
            node.drain.moves.insert(it.vm.clone(), failed);
            return;
        }
        let to = names.iter().find(|(_, name)| **name == it.to).map(|(id, _)| *id);
        self.begin_move(VmId::try_from(it.vm.clone()).unwrap(), to.unwrap());
    }
}
