//! Plans that consist of rounds.
//!
//! A round begins in a cluster at rest, with an action. Its faults follow the phases of that action and hit its parties.
//! All of them are present at once, often until the cluster has coped with them. Conditions that the cluster must
//! tolerate hold for the whole run.

use super::{Generator, Make, pick};
use crate::plan::{Action, Cue, Event, Fault, Service, Step, Wait, Way, Who};

/// The longest wait for [`Cue::Coped`], in milliseconds. `vm-stuck` allows less.
const PATIENCE: u64 = 900_000;

type Aim = fn(&mut Generator, Who) -> Fault;

/// The layers of a node, from the top. A fault in a lower one would hide later faults above it.
const LAYERS: [Aim; 3] = [Generator::in_process, Generator::in_network, Generator::in_power];

impl Generator {
    /// Adds the conditions, and rounds that begin within so many milliseconds, besides their waits.
    pub(super) fn rounds(&mut self, end: u64, faults: &[Make<Fault>], actions: &[Make<Action>]) {
        let nodes = self.conditions();
        let mild = pick(&mut self.rng, &[0.1, 0.3, 0.5]);
        while self.at < end {
            self.focus.clear();
            let first = self.plan.steps.len();
            if self.rng.f64() < mild {
                self.mild_round(&nodes);
            } else {
                self.round(&nodes, faults, actions);
            }
            self.hold();
            self.heal(first);
        }
    }

    fn add(&mut self, event: Event, lasts: Option<u64>) {
        self.plan.steps.push(Step { at: self.at, lasts, event });
        self.at += 10;
    }

    /// Adds a fault that lasts until the end of its round, unless it is a reset.
    fn add_fault(&mut self, fault: Fault) {
        let is_reset = matches!(fault, Fault::PowerCut { .. }) && self.rng.u8(..5) < 3;
        self.add(Event::Fault(fault), is_reset.then_some(0));
    }

    fn wait(&mut self, until: Cue, most: u64) {
        self.add(Event::Wait(Wait { until, most }), None);
    }

    /// Adds the conditions of the run, and returns the nodes that take part in it.
    fn conditions(&mut self) -> Vec<u16> {
        let mut nodes: Vec<u16> = (1..=self.plan.cluster.nodes).collect();
        if nodes.len() > 4 && self.rng.u8(..3) == 0 {
            let node = Who::Node(nodes.remove(self.rng.usize(3..nodes.len())));
            if self.rng.bool() {
                self.add(Event::Action(Action::Drain { node }), None);
                self.at += 15_000;
                self.wait(Cue::Rest, 60_000);
            }
            let away = if self.rng.bool() {
                Fault::PowerCut { nodes: vec![node], boot: 10 }
            } else {
                Fault::Cut { nodes: vec![node], network: None, way: Way::Both, stagger: 0 }
            };
            self.add(Event::Fault(away), None);
        }
        let all = [
            (5, Fault::Slow { service: Service::Zookeeper, millis: self.rng.u64(80..=320) }),
            (6, Fault::Stall { vm: self.vm() }),
            (10, Fault::Refuse { node: self.any_node() }),
            (10, Fault::LoseTarget),
        ];
        for (odds, fault) in all {
            if self.rng.u8(..odds) == 0 {
                self.add(Event::Fault(fault), None);
            }
        }
        self.at += 10_000;
        self.wait(Cue::Rest, 120_000);
        nodes
    }

    /// Faults that leave the rules for times in force.
    fn mild_round(&mut self, nodes: &[u16]) {
        for _ in 0..self.rng.u8(1..=3) {
            let fault = match self.rng.u8(..8) {
                0..=2 => self.switch(nodes),
                3 | 4 => Fault::Elect,
                5 => Fault::KillQemu { vm: self.vm() },
                _ => Fault::PowerCut { nodes: vec![self.node()], boot: self.rng.u64(10..=20) },
            };
            self.add_fault(fault);
            self.at += self.rng.u64(..3000);
        }
    }

    /// Cuts the last nodes, which mostly leaves the quorums. Their ports return one after the other.
    fn switch(&mut self, nodes: &[u16]) -> Fault {
        let count = pick(&mut self.rng, &[2, 2, 2, 3]);
        let mut nodes: Vec<Who> = nodes.iter().rev().take(count).copied().map(Who::Node).collect();
        self.rng.shuffle(&mut nodes);
        let stagger = self.rng.u64(..self.plan.cluster.fence_after * 1200);
        Fault::Cut { nodes, network: None, way: Way::Both, stagger }
    }

    /// An action with faults that descend through the layers of one party. The last one mostly hits another party.
    fn round(&mut self, nodes: &[u16], faults: &[Make<Fault>], actions: &[Make<Action>]) {
        let action = if self.rng.u8(..3) > 0 {
            self.relocate(nodes)
        } else {
            pick(&mut self.rng, actions)(self)
        };
        while self.focus.len() < 2 {
            let vm = self.rng.u16(1..=self.newest);
            let party =
                pick(&mut self.rng, &[Who::Decider, Who::Primary, Who::Leader, Who::Host(vm)]);
            self.focus.push(party);
        }
        self.rng.shuffle(&mut self.focus);
        let mut layers: Vec<Aim> = LAYERS.into_iter().filter(|_| self.rng.u8(..6) > 0).collect();
        if self.rng.u8(..6) == 0 {
            self.rng.shuffle(&mut layers);
        }
        let early = pick(&mut self.rng, &[0_usize, 0, 1, 1, 1, 1, 1, 2]).min(layers.len());
        for index in 0..=layers.len() {
            if index == early {
                self.add(Event::Action(action), None);
                self.first_phase(action);
            }
            let Some(aim) = layers.get(index) else { break };
            let node = match self.party(index + 1 == layers.len()) {
                // Only the request makes the host a source.
                Who::Source(vm) if index < early => Who::Host(vm),
                other => other,
            };
            let fault = aim(self, node);
            self.add_fault(fault);
            if index >= early {
                self.next_phase();
            }
        }
        for _ in 0..pick(&mut self.rng, &[0, 0, 0, 1, 2]) {
            let fault = pick(&mut self.rng, faults)(self);
            self.add_fault(fault);
            self.next_phase();
        }
    }

    /// A move, which is the action with the most parties and phases. Later nodes have fewer other roles.
    fn relocate(&mut self, nodes: &[u16]) -> Action {
        let vm = self.rng.u16(1..=self.plan.vms);
        let to = Who::Node(pick(&mut self.rng, nodes).max(pick(&mut self.rng, nodes)));
        self.focus.extend([Who::Source(vm), to]);
        Action::Move { vm, to: Some(to) }
    }

    fn party(&mut self, is_last: bool) -> Who {
        match self.rng.u8(..12) {
            0 => Who::Decider,
            1 => self.focus[usize::from(!is_last)],
            _ => self.focus[usize::from(is_last)],
        }
    }

    /// Lets an action reach one of its phases.
    fn first_phase(&mut self, action: Action) {
        let makes_qemu = matches!(
            action,
            Action::Move { .. }
                | Action::Create { .. }
                | Action::Start { .. }
                | Action::Drain { .. }
        );
        match self.rng.u8(..8) {
            0..=4 if makes_qemu => self.wait(Cue::Execution, 15_000),
            5 | 6 if makes_qemu => self.wait(Cue::Qemu, 15_000),
            _ => self.at += self.rng.u64(..1500),
        }
    }

    /// Lets a moment pass, or the cluster react to the faults so far.
    fn next_phase(&mut self) {
        let fence = self.plan.cluster.fence_after * 1000;
        match self.rng.u8(..24) {
            0 => self.wait(Cue::Fence, fence + 10_000),
            1 => self.wait(Cue::Offline, 15_000),
            2 => self.wait(Cue::Online, 30_000),
            3 | 4 => self.at += self.pause(),
            _ => self.at += self.rng.u64(..1500),
        }
    }

    fn in_process(&mut self, node: Who) -> Fault {
        let unit = if self.rng.u8(..4) == 0 {
            self.unit()
        } else {
            pick(&mut self.rng, &["controller", "controller", "controller", "agent", "keeper"])
                .to_owned()
        };
        match self.rng.u8(..8) {
            0 => Fault::Kill { node, unit },
            1 => Fault::Expire { node },
            _ => Fault::Stop { node, unit },
        }
    }

    fn in_network(&mut self, node: Who) -> Fault {
        let (nodes, network) = (vec![node], self.network());
        let way = pick(&mut self.rng, &[Way::Both, Way::Cable, Way::Out, Way::In]);
        match self.rng.u8(..8) {
            0 => Fault::Delay { node, network, millis: self.spread(20, 8) },
            1 | 2 => Fault::Cut { nodes, network, way, stagger: 0 },
            _ => Fault::Cut { nodes, network: None, way: Way::Both, stagger: 0 },
        }
    }

    fn in_power(&mut self, node: Who) -> Fault {
        let boot = self.rng.u64(10..=20);
        match self.rng.u8(..4) {
            0 => Fault::Reboot { node, boot },
            _ => Fault::PowerCut { nodes: vec![node], boot },
        }
    }

    /// Keeps the faults of a round for a time, or until the cluster has coped with them.
    fn hold(&mut self) {
        let fence = self.plan.cluster.fence_after * 1000;
        match self.rng.u8(..8) {
            0 => self.at += self.near_constant(),
            1 | 2 => self.at += self.rng.u64(..fence),
            _ => {
                // The VMs of a silent node run on for seconds.
                self.at += self.rng.u64(10_000..20_000);
                self.wait(Cue::Running, fence + 45_000);
                self.wait(Cue::Coped, PATIENCE);
            }
        }
    }

    /// Ends the faults from the step `first` on, in any order, and waits for the cluster.
    fn heal(&mut self, first: usize) {
        let mut last = self.at;
        for step in &mut self.plan.steps[first..] {
            let Event::Fault(fault) = &step.event else { continue };
            if fault.is_instant() || step.lasts.is_some() {
                continue;
            }
            let end = self.at + self.rng.u64(..3000);
            let ports: u64 = match fault {
                Fault::Cut { nodes, stagger, .. } => nodes.iter().skip(1).map(|_| *stagger).sum(),
                _ => 0,
            };
            last = last.max(end + ports);
            step.lasts = Some(end - step.at);
        }
        self.at = last + 2000;
        self.wait(Cue::Rest, 45_000);
        self.wait(Cue::Coped, PATIENCE);
    }
}
