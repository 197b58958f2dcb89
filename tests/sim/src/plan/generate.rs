//! Generates the plan of a seed.
//!
//! Each seed uses a random subset of the kinds of steps and of the units (swarm testing), so that rare combinations are
//! frequent in some runs. Half of the plans are storms of episodes: an action and faults, close together and on the
//! same nodes. A storm seldom lets the cluster recover, so the other half consists of rounds.

use fastrand::Rng;
use trilith_config::cluster_file::NetworkName;

use super::{Action, Event, Fault, Plan, Service, Step, Way, Who};
use crate::ceph;
use crate::cluster::Shape;

pub mod blackouts; // the whole site goes off
mod rounds; // trials that each begin in a cluster at rest

/// The seconds in which the episodes or rounds of a plan begin, for `ci/simulate`.
pub const LENGTH: u64 = 900;

/// The units that are stopped and killed. Those that decide are there several times.
pub const UNITS: [&str; 20] = [
    "controller",
    "controller",
    "controller",
    "controller",
    "keeper",
    "keeper",
    "agent",
    "agent",
    "api",
    "zookeeper",
    "libvirt",
    "drain",
    "updater",
    "health-check",
    "clock",
    "monitor",
    "backup",
    "patroni",
    ceph::MONITOR,
    ceph::OSD,
];

/// Times of the product in milliseconds: the leases, the times until a node is missed, sessions, and watches in Ceph.
const CONSTANTS: [u64; 9] = [1000, 1300, 2000, 4000, 5000, 10_000, 15_000, 30_000, 35_000];

type Make<T> = fn(&mut Generator) -> T;

const FAULTS: [Make<Fault>; 24] = [
    |it| it.cut(1, None, Way::Both),
    |it| it.cut(1, None, Way::Both),
    |it| it.cut(it.plan.cluster.nodes, None, Way::Both),
    |it| it.odd_cut(&[Way::Both, Way::Cable]),
    |it| it.odd_cut(&[Way::Out, Way::In]),
    |it| Fault::Partition { nodes: it.nodes(3), network: it.network() },
    |it| Fault::Delay { node: it.node(), network: it.network(), millis: it.spread(20, 8) },
    |it| Fault::Stop { node: it.node(), unit: it.unit() },
    |it| Fault::Stop { node: it.node(), unit: it.unit() },
    |it| Fault::Kill { node: it.node(), unit: it.unit() },
    |it| Fault::KillQemu { vm: it.vm() },
    |it| Fault::PowerCut { nodes: it.nodes(1), boot: it.boot() },
    |it| Fault::PowerCut { nodes: it.nodes(1), boot: it.boot() },
    |it| Fault::PowerCut { nodes: it.nodes(it.plan.cluster.nodes), boot: it.boot() },
    |it| Fault::Reboot { node: it.node(), boot: it.boot() },
    Generator::clock,
    |_| Fault::Elect,
    |it| Fault::Expire { node: it.node() },
    |it| Fault::Lag { node: it.node(), millis: it.spread(50, 8) },
    |it| Fault::Slow { service: Service::Zookeeper, millis: it.spread(40, 4) },
    Generator::unreliable,
    |it| Fault::Stall { vm: it.vm() },
    |it| Fault::Refuse { node: it.node() },
    |_| Fault::LoseTarget,
];

const ACTIONS: [Make<Action>; 17] = [
    Generator::create,
    |it| Action::Start { vm: it.stopped_vm() },
    Generator::stop,
    |it| Action::Suspend { vm: it.vm() },
    |it| Action::Resume { vm: it.vm() },
    Generator::migrate,
    Generator::migrate,
    Generator::migrate,
    |it| Action::Delete { vm: it.vm() },
    |it| Action::Snapshot { vm: it.vm() },
    Generator::drain,
    Generator::drain,
    |it| Action::Primary { node: it.node() },
    |it| Action::Hold { seconds: it.spread(20, 6) },
    |_| Action::EndHold,
    |_| Action::Backup,
    Generator::rollout,
];

struct Generator {
    rng: Rng,
    plan: Plan,
    units: Vec<&'static str>,
    /// The mean time between two episodes, in milliseconds.
    gap: u64,
    /// The time of the next episode, or of the next step of a round.
    at: u64,
    /// The number of the newest VM.
    newest: u16,
    stopped: Vec<u16>,
    drained: Vec<Who>,
    /// The nodes that the present episode concerns.
    focus: Vec<Who>,
}

/// The two kinds of plans.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Style {
    /// Episodes that do not wait for each other. They have more faults for the same time.
    Storms,
    /// Rounds, which each begin in a cluster at rest.
    Rounds,
}

impl Style {
    /// The kind of the plan of a seed.
    pub fn of(seed: u64) -> Self {
        Self::draw(&mut Rng::with_seed(seed))
    }

    fn draw(rng: &mut Rng) -> Self {
        if rng.bool() { Self::Rounds } else { Self::Storms }
    }
}

/// The plan of a seed, whose episodes or rounds begin within so many seconds.
pub fn generate(seed: u64, seconds: u64) -> Plan {
    if seed >= blackouts::FIRST {
        return blackouts::generate(seed);
    }
    let mut rng = Rng::with_seed(seed);
    let has_rounds = Style::draw(&mut rng) == Style::Rounds;
    // Rounds need nodes that can fail without the loss of a quorum.
    let (nodes, vms) = if has_rounds {
        (pick(&mut rng, &[3, 4, 5, 5, 5, 5, 6, 6, 7]), pick(&mut rng, &[2, 3, 3, 5, 6]))
    } else {
        (
            pick(&mut rng, &[1, 2, 3, 3, 3, 4, 4, 4, 5, 5, 6, 7]),
            pick(&mut rng, &[1, 2, 3, 5, 8, 8, 12]),
        )
    };
    let cluster = shape(&mut rng, nodes);
    let (faults, actions) = (subset(&mut rng, &FAULTS), subset(&mut rng, &ACTIONS));
    let mut it = Generator {
        units: subset(&mut rng, &UNITS),
        gap: pick(&mut rng, &[1000, 1000, 1500, 3000, 3000, 6000, 15_000, 40_000]),
        at: rng.u64(..5000),
        rng,
        plan: Plan { seed, cluster, vms, steps: Vec::new() },
        newest: vms,
        stopped: Vec::new(),
        drained: Vec::new(),
        focus: Vec::new(),
    };
    if has_rounds {
        it.rounds(seconds * 1000, &faults, &actions);
    }
    while it.at < seconds * 1000 {
        it.episode(it.at, &faults, &actions);
        it.at += it.rng.u64(1..2 * it.gap);
    }
    it.plan.steps.sort_by_key(|step| step.at);
    it.plan
}

fn pick<T: Copy>(rng: &mut Rng, all: &[T]) -> T {
    all[rng.usize(..all.len())]
}

/// At least one of the items.
fn subset<T: Copy>(rng: &mut Rng, all: &[T]) -> Vec<T> {
    let share = pick(rng, &[0.1, 0.2, 0.2, 0.4, 1.0]);
    let first = pick(rng, all);
    all.iter().copied().filter(|_| rng.f64() < share).chain([first]).collect()
}

fn shape(rng: &mut Rng, nodes: u16) -> Shape {
    let share = pick(rng, &[0.0, 0.5, 1.0]);
    Shape {
        nodes,
        osds: if rng.bool() { nodes.min(3) } else { rng.u16(nodes.min(3)..=nodes) },
        bmcs: (1..=nodes).filter(|_| rng.f64() < share).collect(),
        fence_after: pick(rng, &[30, 60, 60, 60, 90]),
        boot_time: pick(rng, &[660, 900]),
        // This draws no number, so the steps of a seed do not depend on it.
        is_large: nodes > 3 && rng.get_seed().is_multiple_of(2),
        ups: None,
        witness: false,
    }
}

impl Generator {
    fn episode(&mut self, mut at: u64, faults: &[Make<Fault>], actions: &[Make<Action>]) {
        self.focus.clear();
        let mut action = self.rng.bool().then(|| pick(&mut self.rng, actions)(self));
        let count = self.rng.u8(u8::from(action.is_none())..=4);
        // The action may follow the first fault, before the cluster has noticed that.
        let before = u8::from(count > 0 && self.rng.u8(..3) == 0);
        for index in 0..=count {
            if let Some(action) = action.take_if(|_| index == before) {
                self.plan.steps.push(Step { at, lasts: None, event: Event::Action(action) });
                at += self.pause();
            }
            if index < count {
                let fault = pick(&mut self.rng, faults)(self);
                let lasts = self.duration(&fault);
                self.plan.steps.push(Step { at, lasts, event: Event::Fault(fault) });
                at += self.pause();
            }
        }
    }

    /// The milliseconds between two steps of an episode.
    fn pause(&mut self) -> u64 {
        match self.rng.u8(..8) {
            0 => self.rng.u64(..50),
            1..=3 => self.rng.u64(..1500),
            4..=6 => self.rng.u64(..12_000),
            _ => self.near_constant(),
        }
    }

    /// Long faults are rare in dense plans, where they would add up to a cluster that does nothing.
    fn duration(&mut self, fault: &Fault) -> Option<u64> {
        let is_reset = matches!(fault, Fault::PowerCut { .. }) && self.rng.u8(..3) == 0;
        if is_reset {
            return Some(0);
        }
        if fault.is_instant() || (fault.is_tolerable() && self.rng.u64(..600_000) < self.gap) {
            return None;
        }
        loop {
            let time = match self.rng.u8(..8) {
                0 => self.spread(50, 14),
                1 => self.plan.cluster.fence_after * self.rng.u64(500..3000),
                2 if self.rng.u8(..8) == 0 => self.near(self.plan.cluster.boot_time * 1000),
                _ => self.near_constant(),
            };
            if time <= 4 * self.gap || self.rng.u64(..time) < 2 * self.gap {
                return Some(time);
            }
        }
    }

    fn near_constant(&mut self) -> u64 {
        let fence = self.plan.cluster.fence_after * 1000;
        let all = [&CONSTANTS[..], &[fence - 15_000, fence, fence, fence + 30_000]].concat();
        let constant = pick(&mut self.rng, &all);
        self.near(constant)
    }

    fn near(&mut self, value: u64) -> u64 {
        value * self.rng.u64(850..=1150) / 1000
    }

    /// A value from `least` to `least << doublings`, where each doubling is equally likely.
    fn spread(&mut self, least: u64, doublings: u8) -> u64 {
        let low = least << self.rng.u8(..doublings);
        self.rng.u64(low..2 * low)
    }

    fn boot(&mut self) -> u64 {
        match self.rng.u64(..10_000 + self.gap / 20) {
            ..8500 => self.rng.u64(10..=20),
            8500..9980 => self.rng.u64(20..=130),
            _ => self.rng.u64(10..=600),
        }
    }

    fn unit(&mut self) -> String {
        pick(&mut self.rng, &self.units).to_owned()
    }

    fn network(&mut self) -> Option<NetworkName> {
        let (cluster, storage) = (Some(NetworkName::Cluster), Some(NetworkName::Storage));
        pick(
            &mut self.rng,
            &[None, cluster, cluster, storage, storage, Some(NetworkName::Upstream)],
        )
    }

    fn any_node(&mut self) -> Who {
        Who::Node(self.rng.u16(1..=self.plan.cluster.nodes))
    }

    /// A node, which is mostly one that the episode concerns already.
    fn node(&mut self) -> Who {
        if !self.focus.is_empty() && self.rng.u8(..4) > 0 {
            return pick(&mut self.rng, &self.focus);
        }
        let node = match self.rng.u8(..8) {
            0 => Who::Primary,
            1 => Who::Decider,
            2 => Who::Leader,
            3 | 4 => Who::Host(self.rng.u16(1..=self.newest)),
            _ => self.any_node(),
        };
        self.focus.push(node);
        node
    }

    /// Up to `most` nodes. Several ones are often neighbours, as on one switch.
    fn nodes(&mut self, most: u16) -> Vec<Who> {
        let (all, count) = (self.plan.cluster.nodes, self.rng.u16(most.min(2)..=most));
        if count == 1 || self.rng.u8(..3) == 0 {
            return (0..count).map(|_| self.node()).collect();
        }
        let mut nodes: Vec<Who> = (1..=all).rev().take(count.into()).map(Who::Node).collect();
        self.rng.shuffle(&mut nodes);
        self.focus.extend(&nodes);
        nodes
    }

    fn vm(&mut self) -> u16 {
        let vm = self.rng.u16(1..=self.newest);
        self.focus.push(Who::Host(vm));
        vm
    }

    fn stopped_vm(&mut self) -> u16 {
        let vm = self.stopped.pop().unwrap_or_else(|| self.rng.u16(1..=self.newest));
        self.focus.push(Who::Host(vm));
        vm
    }

    fn cut(&mut self, most: u16, network: Option<NetworkName>, way: Way) -> Fault {
        let nodes = self.nodes(most);
        let stagger =
            if nodes.len() > 1 && self.rng.u8(..3) > 0 { self.near_constant() } else { 0 };
        Fault::Cut { nodes, network, way, stagger }
    }

    fn odd_cut(&mut self, ways: &[Way]) -> Fault {
        let (most, network) = (pick(&mut self.rng, &[1, 1, 1, 4]), self.network());
        let way = pick(&mut self.rng, ways);
        self.cut(most, network, way)
    }

    fn clock(&mut self) -> Fault {
        let millis = self.spread(500, 20).cast_signed() * pick(&mut self.rng, &[-1, 1]);
        Fault::Clock { node: self.node(), millis }
    }

    fn unreliable(&mut self) -> Fault {
        let percent = pick(&mut self.rng, &[2, 10, 50]);
        match self.rng.u8(..3) {
            0 => Fault::Slow { service: Service::Ceph, millis: self.spread(50, 10) },
            1 => Fault::LoseAnswers { service: Service::Ceph, percent },
            _ => Fault::LoseAnswers { service: Service::Zookeeper, percent },
        }
    }

    fn create(&mut self) -> Action {
        if self.newest >= 2 * self.plan.vms + 4 {
            return Action::Delete { vm: self.vm() };
        }
        self.newest += 1;
        self.focus.extend([Who::Host(self.newest), Who::Decider]);
        Action::Create { vm: self.newest }
    }

    /// Stops a VM, or starts a stopped one, so that most VMs run.
    fn stop(&mut self) -> Action {
        if !self.stopped.is_empty() && self.rng.u8(..3) > 0 {
            return Action::Start { vm: self.stopped_vm() };
        }
        let vm = self.vm();
        self.stopped.push(vm);
        Action::Stop { vm }
    }

    fn migrate(&mut self) -> Action {
        let (vm, to) = (self.rng.u16(1..=self.newest), self.any_node());
        let to = (self.rng.u8(..5) > 0).then_some(to);
        self.focus.extend([Who::Source(vm), to.unwrap_or(Who::Host(vm))]);
        Action::Move { vm, to }
    }

    /// Drains a node or ends a drain, so that most nodes can have VMs.
    fn drain(&mut self) -> Action {
        if self.rng.usize(..3) < 2 * self.drained.len()
            && let Some(node) = self.drained.pop()
        {
            return Action::Undrain { node };
        }
        let node = self.any_node();
        self.focus.push(node);
        self.drained.push(node);
        Action::Drain { node }
    }

    /// A single coordinator cannot restart without an outage.
    fn rollout(&mut self) -> Action {
        match self.rng.u8(..5) {
            _ if self.plan.cluster.coordinators() == 1 => Action::Backup,
            0 => Action::Abort,
            _ => Action::Upgrade,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::plan::line;

    fn has_waits(plan: &Plan) -> bool {
        plan.steps.iter().any(|step| matches!(step.event, Event::Wait(_)))
    }

    #[test]
    fn only_tolerable_faults_outlast_their_rounds() {
        let plans = (0..).map(|seed| generate(seed, LENGTH)).filter(has_waits);
        for Step { lasts, event, .. } in plans.take(20).flat_map(|plan| plan.steps) {
            let Event::Fault(fault) = event else { continue };
            assert!(lasts.is_some() || fault.is_instant() || fault.is_tolerable(), "{fault:?}");
        }
    }

    #[test]
    fn only_rounds_wait() {
        for seed in 0..40 {
            let waits =
                generate(seed, 60).steps.iter().any(|it| matches!(it.event, Event::Wait(_)));
            assert_eq!(waits, Style::of(seed) == Style::Rounds, "seed {seed}");
        }
    }

    #[test]
    fn plans_are_valid_and_survive_yaml() {
        for seed in 0..40 {
            let plan = generate(seed, 60);
            assert_eq!(Plan::parse(&plan.yaml()).unwrap(), plan);
        }
    }

    #[test]
    fn all_kinds_occur_and_most_storms_have_few_of_them() {
        let kind = |step: &Step| line(&step.event).split([',', '}']).next().unwrap().to_owned();
        let kinds = |plan: Plan| plan.steps.iter().map(kind).collect();
        let storms = (0..).map(|seed| generate(seed, 200)).filter(|plan| !has_waits(plan));
        let all: Vec<BTreeSet<String>> = storms.take(100).map(kinds).collect();
        assert_eq!(all.iter().flatten().collect::<BTreeSet<_>>().len(), 17 + 16);
        assert!(all.iter().filter(|kinds| kinds.len() < 15).count() > 40);
    }
}
