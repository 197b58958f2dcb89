//! The shutdown of the whole cluster, and its return. One record says how far it is, so any coordinator continues it.
//!
//! VMs get the request to restart, and no start is permitted until the site is back. So they keep their desired state,
//! whenever the power ends. While the record exists, fencing, recovery and rollouts rest.
//!
//! After a power failure, nodes go off only if the UPS has accepted the command to switch its output off and on. Otherwise
//! they would stay off if the mains returned before the battery is empty.

use std::collections::{BTreeMap, BTreeSet};

use trilith_config::cluster_file::availability::Policy;
use trilith_protocol::shutdown;
use trilith_protocol::shutdown::wait::STALLED;
use trilith_types::names::{NodeId, NodeName};
use trilith_types::vms::Power;

use super::ups::{LOST, Reading, Supply};
use crate::records::format::NEWEST;
pub use crate::records::stored::shutdown::{Phase, Progress, Shutdown};
use crate::records::{Key, Refusal, Snapshot, Transaction, Versioned};
use crate::vms::decision::{NodeView, View, last_started, restarted};
use crate::vms::{NodeVms, Vm, stops};

#[cfg(test)]
mod tests;

/// The seconds that the nodes need after the last VM.
pub(super) const NODES: u64 = 120;
/// The seconds between two confirmations of a phase.
const BEAT: u64 = 5;
/// The seconds for which a UPS may still carry out a command whose answer was lost.
const PENDING: u64 = 180;
/// The seconds in which a battery must gain some charge. A worn one never gets full.
const CHARGING: u64 = 3600;

/// The state from which the coordinator with the lock decides. Its session must be older than any from before an outage.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    /// The VMs and the nodes.
    pub view: &'a View,
    /// The coordinators.
    pub coordinators: &'a BTreeSet<NodeId>,
    /// The UPS; `None`: no coordinator reports one.
    pub ups: Option<&'a Reading>,
    /// The times of the cluster file.
    pub policy: Policy,
    /// The seconds for which the clock has run without a step.
    pub steady: u64,
}

impl Shutdown {
    /// Whether no VM may start.
    pub fn is_closed(&self) -> bool {
        self.phase != Phase::Return
    }

    /// Whether this boot of a node is in this phase.
    pub fn asks(&self, phase: Phase, node: NodeId, boot: &str) -> bool {
        self.phase == phase && self.boots.get(&node).is_some_and(|it| it == boot)
    }

    /// Whether a node that is online has yet to begin its own shutdown.
    pub fn awaits(&self, nodes: &BTreeMap<NodeId, NodeView>) -> bool {
        nodes.iter().any(|(id, node)| {
            node.stays() && node.report.iter().any(|it| self.asks(Phase::Nodes, *id, &it.boot))
        })
    }

    fn new(creator: Option<String>, nodes: &BTreeMap<NodeId, NodeView>, now: u64) -> Self {
        let boot = |(id, it): (&NodeId, &NodeView)| Some((*id, it.report.as_ref()?.boot.clone()));
        Self {
            creator,
            phase: Phase::Vms,
            since: now,
            confirmed: now,
            mark: 0,
            boots: nodes.iter().filter_map(boot).collect(),
            online: nodes.iter().filter(|(_, it)| it.alive).map(|(id, _)| *id).collect(),
        }
    }

    fn advance(&self, mark: usize, now: u64) -> Self {
        Self { mark, since: now, confirmed: now, ..self.clone() }
    }
}

/// The request of a person. It takes over a shutdown that the UPS has begun, so that the site stays off.
pub fn request(records: &Snapshot, creator: &str, now: u64) -> Result<Transaction, Refusal> {
    too_late(records)?;
    let node = |(id, report): (&NodeId, &NodeVms)| {
        let (report, alive) = (Some(report.clone()), records.alive.contains(id));
        (*id, NodeView { report, alive, ..NodeView::default() })
    };
    let nodes = records.nodes.iter().map(node).collect();
    Ok(records.put_at(&Key::shutdown(), &Shutdown::new(Some(creator.to_owned()), &nodes, now)))
}

/// Ends a shutdown, or the wait after it. The VMs start again.
pub fn cancel(records: &Snapshot) -> Result<Transaction, Refusal> {
    too_late(records).map(|()| records.delete(&Key::shutdown()))
}

fn too_late(records: &Snapshot) -> Result<(), Refusal> {
    match records.shutdown.as_ref().map(|it| it.value.phase) {
        Some(Phase::Ups | Phase::Nodes) => {
            Err(Refusal::conflict("the servers are being switched off already"))
        }
        Some(Phase::Vms | Phase::Charging | Phase::Return) | None => Ok(()),
    }
}

impl Progress {
    /// The present shutdown, if there is one.
    pub fn of(records: &Snapshot, names: &BTreeMap<NodeId, NodeName>) -> Option<Self> {
        let Shutdown { creator, phase, online, .. } = &records.shutdown.as_ref()?.value;
        let running = || records.all_vms().into_iter().filter(|vm| vm.place.start.is_some());
        let missing = online.iter().filter(|id| !records.alive.contains(id));
        Some(Self {
            creator: creator.clone(),
            phase: *phase,
            running: running().count(),
            stopping: running()
                .filter(|it| it.power != Power::On)
                .map(|it| it.name.clone())
                .collect(),
            missing: missing.filter_map(|id| names.get(id).cloned()).collect(),
        })
    }

    /// The state as text for people.
    pub fn text(&self) -> String {
        let why = self.creator.as_ref();
        let why = why.map_or("the power has failed".into(), |it| format!("{it} has requested it"));
        let missing: Vec<&str> = self.missing.iter().map(NodeName::as_str).collect();
        match self.phase {
            Phase::Vms if self.running == 0 => format!("all VMs are off, because {why}"),
            Phase::Vms => format!("the cluster shuts down, because {why}"),
            Phase::Ups => "all VMs are off, and the cluster sends `ups.command`".into(),
            Phase::Nodes => "the nodes are going off".into(),
            Phase::Charging => "the VMs start when the UPS has mains power and `min_charge`".into(),
            Phase::Return if missing.is_empty() => "the cluster is back from its shutdown".into(),
            Phase::Return => {
                format!("fencing and recovery wait for {} after the shutdown", missing.join(", "))
            }
        }
    }
}

/// The record that should exist now.
pub fn next(record: Option<&Shutdown>, facts: Facts<'_>) -> Option<Shutdown> {
    let (View { now, nodes, .. }, supply) = (facts.view, facts.supply());
    let failure = || facts.is_urgent().then(|| Shutdown::new(None, nodes, *now));
    let Some(it) = record else { return failure() };
    let (returned, majority) = (facts.returned(it), facts.coordinators.len() / 2 + 1);
    let enter = |phase| Some(facts.enter(it, phase));
    let has_power = match supply {
        Some(Supply::Mains | Supply::Charging) => true,
        // A coordinator that has just restarted does not know that the UPS was on battery.
        None | Some(Supply::Unknown) => facts.age(it.since) >= LOST,
        Some(_) => false,
    };
    match it.phase {
        Phase::Vms | Phase::Ups if returned >= majority => enter(Phase::Charging),
        Phase::Vms if it.creator.is_none() && has_power => enter(Phase::Charging),
        Phase::Vms => Some(facts.end_vms(it)),
        Phase::Ups if facts.ups.is_some_and(|it| it.will_cycle) => enter(Phase::Nodes),
        Phase::Ups if has_power && facts.age(it.confirmed) >= PENDING => enter(Phase::Charging),
        Phase::Ups => Some(facts.confirm(it, supply.is_some_and(Supply::has_failed))),
        Phase::Nodes if returned > 0 || (facts.is_late(it) && facts.staying() >= majority) => {
            enter(Phase::Charging)
        }
        Phase::Nodes => Some(facts.confirm(it, it.awaits(nodes) && facts.alive() >= majority)),
        Phase::Charging | Phase::Return if facts.is_urgent() => failure(),
        Phase::Charging => Some(facts.charge(it)),
        Phase::Return => {
            let is_missing = |id| nodes.get(id).is_some_and(|it| !it.is_removed && !it.stays());
            (!facts.is_late(it) && it.online.iter().any(is_missing)).then(|| it.clone())
        }
    }
}

/// The records of the VMs whose turn it is to shut down. One that the battery would not outlast does not wait for its turn.
/// One that writes beyond its time is switched off when the nodes need the rest of the battery.
pub fn requests(record: Option<&Shutdown>, facts: Facts<'_>) -> Vec<Vm> {
    let Some(record) = record.filter(|it| it.phase == Phase::Vms) else { return Vec::new() };
    let is_stalled = facts.is_stalled(record);
    let is_stopping = |vm: &Vm| {
        let asked = vm.history.stop.as_ref().and_then(|stop| stop.since);
        asked.is_some_and(|since| facts.age(since) < facts.patience(vm))
    };
    let turn = last_started(facts.running().filter(|vm| facts.answers(vm) || is_stopping(vm)));
    let is_due = |vm: &&Vm| {
        let is_pressed = facts.runtime().is_some_and(|it| it <= vm.spec.shutdown_seconds() + NODES);
        is_stalled || is_pressed || !facts.answers(vm) || turn.contains(&vm.id)
    };
    let asked = facts.running().filter(|vm| vm.power == Power::On).filter(is_due).map(restarted);
    let overdue = facts.running().filter(|vm| facts.endangers_nodes(vm));
    asked.chain(overdue.map(|vm| Vm { power: Power::Cut, ..vm.clone() })).collect()
}

/// The seconds for the shutdown of these VMs and of the nodes. Each class takes the longest time of its VMs.
pub(super) fn duration<'a>(vms: impl Iterator<Item = &'a Vm>) -> u64 {
    let mut classes: BTreeMap<u8, u64> = BTreeMap::new();
    for Vm { spec, .. } in vms {
        let longest = classes.entry(spec.startup.class).or_default();
        *longest = spec.shutdown_seconds().max(*longest);
    }
    classes.values().sum::<u64>() + NODES
}

impl<'a> Facts<'a> {
    fn supply(self) -> Option<Supply> {
        self.ups.map(|it| it.supply)
    }

    /// The seconds of power that are left; `None`: enough, as far as is known.
    fn runtime(self) -> Option<u64> {
        let ups = self.ups.filter(|it| it.supply.has_failed())?;
        ups.runtime.or(matches!(ups.supply, Supply::Lost | Supply::Critical).then_some(0))
    }

    /// Whether the shutdown must begin.
    fn is_urgent(self) -> bool {
        let needed = || duration(self.running());
        self.supply() >= Some(Supply::Overdue) || self.runtime().is_some_and(|it| it <= needed())
    }

    fn running(self) -> impl Iterator<Item = &'a Vm> {
        self.view.vms.values().filter(|vm| vm.place.start.is_some() && vm.format <= NEWEST)
    }

    fn answers(self, vm: &Vm) -> bool {
        self.view.nodes.get(&vm.place.node).is_some_and(|node| node.alive)
    }

    fn count(self, holds: impl Fn(NodeId, &NodeView) -> bool) -> usize {
        let nodes = &self.view.nodes;
        self.coordinators
            .iter()
            .filter(|id| nodes.get(id).is_some_and(|it| holds(**id, it)))
            .count()
    }

    fn alive(self) -> usize {
        self.count(|_, node| node.alive)
    }

    fn staying(self) -> usize {
        self.count(|_, node| node.stays())
    }

    /// The number of coordinators that have booted since.
    fn returned(self, it: &Shutdown) -> usize {
        self.count(|id, node| node.report.iter().any(|own| it.boots.get(&id) != Some(&own.boot)))
    }

    /// The seconds since a time. A step of the clock ends no wait.
    fn age(self, time: u64) -> u64 {
        self.view.now.abs_diff(time).min(self.steady)
    }

    /// Whether a phase has lasted for as long as a server needs for its boot.
    fn is_late(self, it: &Shutdown) -> bool {
        self.age(it.since) >= self.policy.boot_time.as_duration().as_secs()
    }

    /// The seconds for which the end of a VM is awaited.
    fn patience(self, vm: &Vm) -> u64 {
        let silent = self.policy.fence_after.as_duration().as_secs();
        let limit = vm.spec.shutdown_seconds();
        if self.answers(vm) {
            shutdown::allowance(limit, stops::is_writing(vm, self.view)) + STALLED
        } else {
            limit + silent
        }
    }

    /// Whether a VM has used up its time, and the battery has only the time of the nodes left.
    fn endangers_nodes(self, vm: &Vm) -> bool {
        let stop = vm.history.stop.as_ref().filter(|_| vm.power == Power::Off);
        let time = stop.and_then(|stop| stop.since.zip(stop.limit));
        time.is_some_and(|(since, limit)| self.age(since) >= limit)
            && self.runtime().is_some_and(|runtime| runtime <= NODES)
    }

    /// Whether no VM has been asked or has ended for longer than any may take.
    fn is_stalled(self, it: &Shutdown) -> bool {
        self.running().all(|vm| self.age(it.since) >= self.patience(vm))
    }

    fn end_vms(self, it: &Shutdown) -> Shutdown {
        let unasked = self.running().filter(|vm| vm.power == Power::On).count();
        let steps = self.running().count() + unasked;
        if steps > 0 && steps != it.mark {
            // The record is large, and all nodes follow it.
            let is_due = it.mark == 0 || self.view.now.abs_diff(it.confirmed) >= BEAT;
            return if is_due { it.advance(steps, self.view.now) } else { it.clone() };
        }
        match self.ups {
            _ if unasked > 0 || !self.is_stalled(it) => it.clone(),
            _ if it.creator.is_some() => self.enter(it, Phase::Nodes),
            Some(ups) if ups.can_cycle && ups.supply.has_failed() => self.enter(it, Phase::Ups),
            _ => it.clone(),
        }
    }

    fn charge(self, it: &Shutdown) -> Shutdown {
        let charge = self.ups.and_then(|it| it.charge).map_or(it.mark, usize::from);
        let waits = match self.supply() {
            Some(Supply::Mains) => false,
            // The coordinator with the cable, or the NUT server, may still boot.
            None | Some(Supply::Unknown) => it.creator.is_none() && !self.is_late(it),
            Some(Supply::Charging) if charge > it.mark => return it.advance(charge, self.view.now),
            Some(Supply::Charging) => self.age(it.since) < CHARGING,
            Some(_) => true,
        };
        if waits { it.clone() } else { self.enter(it, Phase::Return) }
    }

    /// The record at the beginning of a phase, with the present boots.
    fn enter(self, it: &Shutdown, phase: Phase) -> Shutdown {
        let mut next = Shutdown::new(it.creator.clone(), &self.view.nodes, self.view.now);
        next.online.extend(&it.online);
        Shutdown { phase, ..next }
    }

    fn confirm(self, it: &Shutdown, holds: bool) -> Shutdown {
        let is_due = holds && self.view.now.abs_diff(it.confirmed) >= BEAT;
        Shutdown { confirmed: if is_due { self.view.now } else { it.confirmed }, ..it.clone() }
    }
}

/// A node's memory of the record, for one session in ZooKeeper.
#[derive(Debug, Default)]
pub struct Signal {
    is_known: bool,
    /// The creation and the version of the record at the first look.
    first: Option<(i64, i32)>,
}

impl Signal {
    /// Whether this boot of a node must end now. The record counts only once it has changed in this session: a node that was
    /// cut off finds it again when the others return, and must stay on then.
    pub fn look(&mut self, record: Option<&Versioned<Shutdown>>, node: NodeId, boot: &str) -> bool {
        let present = record.map(|it| (it.created, it.version));
        if !self.is_known {
            *self = Self { is_known: true, first: present };
        }
        present != self.first && record.is_some_and(|it| it.value.asks(Phase::Nodes, node, boot))
    }
}
