//! A simulated cluster of three nodes. The decisions of the controller and the plans of the agents are the real ones.
//! Nodes restart, VMs crash and move, controllers and agents stop in the middle of their work, and orders and reports
//! arrive late. Nodes are cut off, and Ceph forgets their watches. People move VMs and drain nodes. As in ZooKeeper, a write fails if the
//! record has changed since it was read.

use std::collections::BTreeSet;
use std::mem::{swap, take};

use trilith_node::vms::live::Hardware;
use trilith_node::vms::orders::{Desired, Observed, Starts, Step as AgentStep, Vms, left};
use trilith_protocol::drain;
use trilith_types::subject::Subject as _;

use super::*;
use crate::vms::targets::Permits;

mod requests; // requested moves, and drained nodes

const NODES: u16 = 3;
const VMS: u16 = 4;

/// A node with its libvirt, its agent and its part of the controller.
#[derive(Debug, Default)]
struct Node {
    up: bool,
    /// Whether it reaches neither ZooKeeper nor Ceph.
    is_cut_off: bool,
    boots: u64,
    orders: Option<Orders>,
    /// The orders before, which a node reads again from a ZooKeeper server that is behind.
    older: Option<Orders>,
    domains: BTreeMap<VmId, Seen>,
    starts: Starts,
    /// The state of the program that moves VMs.
    drain: drain::State,
    /// The moves of a rollout, and those that may begin.
    leaving: BTreeMap<VmId, NodeId>,
    permits: Option<Permits>,
    report: Option<NodeVms>,
}

impl Node {
    fn observed(&self, boot: String) -> Observed {
        let (orders, starts) = (self.orders.clone(), self.starts.clone());
        Observed {
            boot,
            orders,
            starts,
            domains: Some(self.domains.clone()),
            ..Observed::default()
        }
    }

    /// Whether the VM runs here. `paused`: or is paused, as while it moves.
    fn has(&self, vm: &VmId, paused: bool) -> bool {
        self.domains.get(vm).is_some_and(|seen| {
            seen.state == RunState::Running || (paused && seen.state == RunState::Paused)
        })
    }

    /// QEMU ends. libvirt forgets a VM that was about to arrive.
    fn end(&mut self, vm: &VmId, why: Ended) {
        match self.domains.get(vm) {
            Some(Seen { start, state: RunState::Running, .. }) => {
                let ended = Seen::new(*start, RunState::Ended { why });
                self.domains.insert(vm.clone(), ended);
            }
            Some(Seen { state: RunState::Paused, .. }) => _ = self.domains.remove(vm),
            _ => {}
        }
    }
}

#[derive(Debug)]
struct World {
    seed: u64,
    random: u64,
    /// Whether anything fails.
    faults: bool,
    now: u64,
    vms: BTreeMap<VmId, Vm>,
    nodes: BTreeMap<NodeId, Node>,
    /// Steps of the controller, each with the record from which it follows.
    decided: Vec<(Vm, Step)>,
    open: BTreeMap<VmId, u64>,
    /// A VM that moves, with its old and its new node.
    moving: Option<(VmId, NodeId, NodeId)>,
    drained: BTreeSet<NodeId>,
    /// Number of requests to move a VM.
    requests: u64,
    decisions: i64,
}

impl World {
    fn new(seed: u64) -> Self {
        let record = |number: u16| {
            let id = VmId::try_from(format!("00000000-0000-4000-8000-{number:012}")).unwrap();
            let place = Place { node: super::id(number % NODES + 1), start: None, starts: 0 };
            (id.clone(), Vm { id, place, volumes: Volumes::Wanted, ..vm(Power::On) })
        };
        Self {
            seed,
            random: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15),
            faults: true,
            now: 1000,
            vms: (0..VMS).map(record).collect(),
            nodes: (1..=NODES).map(|n| (id(n), Node { up: true, ..Node::default() })).collect(),
            decided: Vec::new(),
            open: BTreeMap::new(),
            moving: None,
            drained: BTreeSet::new(),
            requests: 0,
            decisions: 0,
        }
    }

    /// A pseudo-random number below a limit.
    fn pick(&mut self, limit: u16) -> u16 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        u16::try_from(self.random % u64::from(limit)).unwrap()
    }

    /// Whether something fails this time, as it does once in `times`.
    fn fails(&mut self, times: u16) -> bool {
        self.faults && self.pick(times) == 0
    }

    fn pick_node(&mut self) -> NodeId {
        id(self.pick(NODES) + 1)
    }

    fn pick_vm(&mut self) -> Option<VmId> {
        let number = self.pick(VMS);
        self.vms.keys().nth(number.into()).cloned()
    }

    fn boot(&self, node: NodeId) -> String {
        format!("{node}-{}", self.nodes[&node].boots)
    }

    fn happen(&mut self) {
        match self.pick(22) {
            0..=3 => self.decide(),
            4..=7 => self.act(),
            8..=10 => {
                let node = self.pick_node();
                self.obey(node);
            }
            11 | 12 => {
                let node = self.pick_node();
                self.report(node);
            }
            13 => self.begin_any_move(),
            14 => self.end_move(),
            15 if self.fails(3) || self.nodes.values().any(|node| !node.up) => {
                let node = self.pick_node();
                self.restart(node);
            }
            16 => self.disturb(),
            17 => self.ask_for_a_move(),
            18 | 19 => {
                let node = self.pick_node();
                self.begin_requested_move(node);
            }
            20 => {
                let (node, is_cut_off) = (self.pick_node(), self.fails(3));
                self.nodes.get_mut(&node).unwrap().is_cut_off = is_cut_off;
            }
            _ => self.ask_for_something(),
        }
    }

    /// The controller decides from what it sees now.
    fn decide(&mut self) {
        let node = |(id, node): (&NodeId, &Node)| {
            let alive = node.up && !node.is_cut_off;
            (*id, NodeView { report: node.report.clone(), alive, ..NodeView::default() })
        };
        let nodes = self.nodes.iter().map(node).collect();
        let (vms, open) = (self.vms.clone(), take(&mut self.open));
        self.decisions += 1;
        let (now, transaction) = (self.now, self.decisions);
        let view = View { vms, transaction, nodes, open, now, ..View::default() };
        let with_record = |step: Step| {
            let vm = match &step {
                Step::Create(vm) | Step::Ask(vm) | Step::Remove(vm) | Step::Snapshot(vm) => vm,
                Step::Write(vm) => &vm.id,
            };
            (view.vms[vm].clone(), step)
        };
        self.decided = next(&view).into_iter().map(with_record).collect();
    }

    /// The controller carries out its steps, perhaps long after the decision, and perhaps only some of them.
    fn act(&mut self) {
        for (before, step) in take(&mut self.decided) {
            if self.fails(8) {
                return;
            }
            if self.vms.get(&before.id) != Some(&before) {
                continue;
            }
            match step {
                Step::Create(vm) if self.fails(4) => {
                    self.vms.insert(vm, failed(&before, "no image", self.now));
                }
                Step::Create(vm) => _ = self.vms.insert(vm, created(&before)),
                Step::Ask(vm) => {
                    let watches = |node: &&Node| node.has(&vm, true) && !node.is_cut_off;
                    let open = self.nodes.values().filter(watches).count();
                    self.open.insert(vm, u64::try_from(open).unwrap());
                }
                Step::Write(vm) => _ = self.vms.insert(vm.id.clone(), *vm),
                Step::Snapshot(vm) if self.fails(4) => {
                    self.vms.insert(vm, snapshots::failed(&before, "the pool is full", self.now));
                }
                Step::Snapshot(vm) => {
                    let runs = self.nodes.values().any(|node| node.has(&vm, true));
                    assert!(!runs || !before.rolls_back(), "{self:#?}");
                    self.vms.insert(vm, snapshots::done(&before));
                }
                Step::Remove(vm) => {
                    assert!(!self.nodes.values().any(|node| node.has(&vm, true)), "{self:#?}");
                    self.vms.remove(&vm);
                }
            }
        }
    }

    /// The agent of a node carries out its plan, perhaps with old orders, and perhaps only some steps.
    fn obey(&mut self, id: NodeId) {
        let (late, behind, boot) = (self.fails(3), self.fails(12), self.boot(id));
        let Some(node) = self.nodes.get_mut(&id).filter(|node| node.up) else { return };
        if behind {
            swap(&mut node.orders, &mut node.older);
        } else if !late && !node.is_cut_off {
            let is_quiet = self.moving.as_ref().is_none_or(|(_, from, _)| *from != id);
            node.permits = Some(Permits::of(&self.vms, id, &requests::names()));
            node.older = node.orders.replace(Orders {
                inquiries: targets::inquiries(&self.vms, id, is_quiet),
                ..orders(&self.vms, id, &boot, Features::default())
            });
        }
        for step in Vms::plan(&Desired::default(), &node.observed(boot)).steps {
            if self.fails(10) {
                return;
            }
            self.carry_out(id, step);
        }
    }

    fn carry_out(&mut self, id: NodeId, step: AgentStep) {
        let (refuses, stops, ignores) = (self.fails(6), self.fails(10), self.fails(2));
        let Some(node) = self.nodes.get_mut(&id) else { return };
        match step {
            AgentStep::Note(vm, seen) => _ = node.starts.insert(vm, seen),
            AgentStep::NameLink(_) | AgentStep::Change(..) => panic!("no order requests this"),
            AgentStep::Forget(vm) | AgentStep::Abandon(vm) => _ = node.domains.remove(&vm),
            AgentStep::Start { vm, start, .. } => {
                node.starts.insert(vm.clone(), left(start));
                if refuses {
                    let state = RunState::Failed { error: "no memory".into() };
                    node.starts.insert(vm, Seen::new(start, state));
                } else if !stops {
                    node.domains.insert(vm, Seen::new(start, RunState::Running));
                }
            }
            AgentStep::Shutdown(vm) if !ignores => node.end(&vm, Ended::Shutdown),
            AgentStep::Shutdown(_) => {}
            AgentStep::Cut(vm) => node.end(&vm, Ended::Stopped),
        }
    }

    fn report(&mut self, id: NodeId) {
        let boot = self.boot(id);
        let Some(node) = self.nodes.get_mut(&id).filter(|node| node.up && !node.is_cut_off) else {
            return;
        };
        let running = node.domains.keys().filter(|vm| node.has(vm, false));
        let hardware = running.map(|vm| (vm.clone(), Hardware::default())).collect();
        let observed = Observed { hardware, ..node.observed(boot.clone()) };
        let details = Vms::details(&Desired::default(), &observed);
        let vms = details.values.and_then(|values| values.vms).unwrap();
        let (name, hosting) = (format!("n{id}").try_into().unwrap(), None);
        let moving = moves::progress(&self.vms, &node.drain);
        let features = Features::default();
        node.report = Some(NodeVms {
            networks: trilith_types::networks::catalog::Report::default(),
            on_trial: false,
            format: NEWEST,
            name,
            boot,
            hosting,
            features,
            load: 0,
            usage: None,
            balancing_waits: None,
            vms,
            moving,
            leaving: node.leaving.clone(),
            ready: BTreeMap::new(),
            keeper: None,
            server: crate::fencing::bmc::Server::default(),
            stopping: None,
            upstream: crate::upstream::Upstream::default(),
        });
    }

    /// A VM begins to move: it is paused on its new node until its memory is complete.
    fn begin_move(&mut self, vm: VmId, to: NodeId) {
        if self.moving.is_some() || !self.nodes[&to].up {
            return;
        }
        let from = self.nodes.iter().find(|(id, node)| **id != to && node.has(&vm, false));
        let Some((from, start)) = from.map(|(id, node)| (*id, node.domains[&vm].start)) else {
            return;
        };
        if !self.may_move(&vm, from, to) {
            return;
        }
        let arriving = Seen::new(start, RunState::Paused);
        self.nodes.get_mut(&to).unwrap().domains.insert(vm.clone(), arriving);
        self.moving = Some((vm, from, to));
    }

    /// The VM goes on at its new node, and its old one forgets it, if it still runs there.
    fn end_move(&mut self) {
        let Some((vm, from, to)) = self.moving.take() else { return };
        let arrived = self.nodes[&from].has(&vm, false) && self.nodes[&to].has(&vm, true);
        let (from, to) = if arrived { (from, to) } else { (to, from) };
        self.nodes.get_mut(&from).unwrap().domains.remove(&vm);
        if arrived {
            let there = &mut self.nodes.get_mut(&to).unwrap().domains;
            there.get_mut(&vm).unwrap().state = RunState::Running;
        }
    }

    /// A node goes down with all its VMs, or it is up again.
    fn restart(&mut self, id: NodeId) {
        if !self.nodes[&id].up {
            self.nodes.get_mut(&id).unwrap().up = true;
            return;
        }
        if let Some((vm, _, to)) = self.moving.take_if(|(_, from, to)| *from == id || *to == id) {
            self.nodes.get_mut(&to).unwrap().domains.remove(&vm);
        }
        let node = self.nodes.get_mut(&id).unwrap();
        let (boots, report) = (node.boots + 1, node.report.take());
        *node = Node { boots, report, ..Node::default() };
    }

    /// A VM crashes or shuts down by itself.
    fn disturb(&mut self) {
        let why = if self.pick(3) == 0 { Ended::Shutdown } else { Ended::Crashed };
        let (vm, node) = (self.pick_vm(), self.pick_node());
        if let Some(vm) = vm.filter(|vm| self.nodes[&node].has(vm, false)) {
            self.nodes.get_mut(&node).unwrap().end(&vm, why);
        }
    }

    /// Time passes, and a person changes a VM.
    fn ask_for_something(&mut self) {
        self.now += u64::from(self.pick(120));
        let (kind, vm) = (self.pick(30), self.pick_vm());
        let Some(id) = vm else { return };
        let Some(vm) = self.vms.get_mut(&id) else { return };
        match kind {
            0..=5 => vm.power = Power::On,
            6..=9 => vm.power = Power::Off,
            10 => vm.power = Power::Cut,
            11..=13 => *vm = restarted(vm),
            14 => vm.volumes = Volumes::Deleted,
            15 | 16 => {
                let action = if kind == 15 { Action::Take } else { Action::Rollback };
                let snapshot = vm.new_snapshot("monday".to_owned().try_into().unwrap(), self.now);
                if snapshots::refusal(vm, action).is_none() {
                    *vm = snapshots::begun(vm, action, snapshot);
                }
            }
            _ => {}
        }
    }

    fn check(&self) {
        let mut running: BTreeMap<&VmId, u16> = BTreeMap::new();
        for (vm, seen) in self.nodes.values().flat_map(|node| &node.domains) {
            *running.entry(vm).or_default() += u16::from(seen.state == RunState::Running);
        }
        let twice = running.values().any(|nodes| *nodes > 1);
        assert!(!twice, "with seed {}, a VM runs twice: {self:#?}", self.seed);
    }

    /// Nothing fails any more, and all nodes are up.
    fn settle(&mut self) {
        self.faults = false;
        self.end_move();
        self.nodes.values_mut().for_each(|node| (node.up, node.is_cut_off) = (true, false));
        self.nodes.values_mut().for_each(|node| node.leaving.clear());
        for round in 0..120 {
            self.now += 10;
            // After a move has failed, a person drains the node again.
            for node in self.drained.clone().into_iter().filter(|_| round % 30 == 0) {
                self.drain(node);
            }
            self.decide();
            self.act();
            for node in (1..=NODES).map(id) {
                self.obey(node);
                self.begin_requested_move(node);
                self.end_move();
                self.report(node);
            }
            self.check();
        }
        for vm in self.vms.values() {
            let nodes = self.nodes.iter().filter(|(_, node)| node.has(&vm.id, true));
            let nodes: Vec<NodeId> = nodes.map(|(id, _)| *id).collect();
            let wanted = if vm.power == Power::On { vec![vm.place.node] } else { Vec::new() };
            assert_eq!((&nodes, vm.volumes), (&wanted, Volumes::Ready), "{}: {self:#?}", vm.id);
            let settles = vm.open_move().is_none() && !self.drained.contains(&vm.place.node);
            assert!(settles && vm.targets == Targets::default(), "{}: {self:#?}", vm.id);
        }
    }
}

#[test]
fn no_vm_ever_runs_twice_and_all_run_in_the_end() {
    for seed in 1..=60 {
        let mut world = World::new(seed);
        for _ in 0..2000 {
            world.happen();
            world.check();
        }
        world.settle();
    }
}
