//! The rules for states that must not last. Their times begin again with each fault, and with each change of a node.

use std::collections::BTreeMap;
use std::time::Duration;

use trilith_cluster::vms::Vm;
use trilith_types::names::{NodeId, VmId};

use crate::cluster::Shape;
use crate::truth::{Node, Reach, Truth, should_run};

/// The time for a start besides `fence_after`: two minutes until coordinators that have just started miss a node, half a
/// minute until Ceph drops a watch, and a minute in the queue.
const START: Duration = Duration::from_secs(210);
/// The longest pause after a failure of a VM.
const BACKOFF: Duration = Duration::from_mins(5);
/// The slowest ZooKeeper that must be tolerated. With more, a large read outlasts a connection.
const SLOWEST: Duration = Duration::from_millis(320);
/// The number of requests to ZooKeeper, one after the other, that a start may take.
const REQUESTS: u32 = 400;
/// The most stalled VMs. Each node starts only four VMs at a time.
const STALLS: usize = 3;
/// The time after which the overview must show a problem: `alerts.wait`, a minute in the queue, and as much again.
const GRACE: Duration = Duration::from_mins(4);

pub(super) struct Progress {
    shape: Shape,
    /// The state at the last look.
    now: Duration,
    changed: Duration,
    nodes: BTreeMap<NodeId, Node>,
    /// The VMs that could start, and since when.
    waiting: BTreeMap<VmId, Duration>,
    /// The problems that the overview must show, and since when.
    problems: BTreeMap<String, Duration>,
}

/// Gives each present key its earlier time, or else the present one.
fn renew<K: Ord>(
    times: &mut BTreeMap<K, Duration>,
    present: impl Iterator<Item = K>,
    now: Duration,
) {
    let with_time = |key: K| {
        let since = times.get(&key).copied().unwrap_or(now);
        (key, since)
    };
    let renewed = present.map(with_time).collect();
    *times = renewed;
}

impl Progress {
    pub(super) fn new(shape: &Shape) -> Self {
        Self {
            shape: shape.clone(),
            now: Duration::ZERO,
            changed: Duration::ZERO,
            nodes: BTreeMap::new(),
            waiting: BTreeMap::new(),
            problems: BTreeMap::new(),
        }
    }

    /// Notes the present state, and returns the violation for a VM that should have started.
    pub(super) fn look(&mut self, truth: &Truth) -> Option<String> {
        let Truth { now, records, faults, .. } = truth;
        if (self.changed, &self.nodes) != (faults.changed, &truth.nodes) {
            *self = Self {
                changed: faults.changed,
                nodes: truth.nodes.clone(),
                ..Self::new(&self.shape)
            };
        }
        self.now = *now;
        let idle = records
            .vms
            .values()
            .filter(|vm| should_run(vm) && !vm.control.suspended)
            .filter(|vm| !truth.executing.contains_key(&vm.id));
        let idle: Vec<&Vm> = idle.collect();
        renew(&mut self.problems, problems(truth, &idle).into_iter(), *now);
        let down = self.tolerated(truth);
        let can_start = |vm: &&&Vm| {
            !faults.stalled.contains(vm.name.as_str())
                && down.is_some_and(|count| vm.spec.ha || count == 0)
        };
        renew(&mut self.waiting, idle.iter().filter(can_start).map(|vm| vm.id.clone()), *now);
        idle.iter().find_map(|vm| {
            let pause = if vm.history.failures > 0 { BACKOFF } else { Duration::ZERO };
            let limit = Duration::from_secs(self.shape.fence_after) + START + pause + faults.slowness * REQUESTS;
            let Vm { name, place, problem, .. } = vm;
            (*now > *self.waiting.get(&vm.id)? + limit).then(|| {
                format!(
                    "vm-stuck: expected that {name} runs within {limit:.0?}, because the quorums hold and its disk \
                     answers, but it does not execute; its record has n{} and the problem {problem:?}",
                    place.node
                )
            })
        })
    }

    /// The number of nodes that are down, if the cluster must be able to start VMs now.
    fn tolerated(
        &self,
        Truth { nodes, records, faults, has_quorums, is_held, .. }: &Truth,
    ) -> Option<usize> {
        let ids =
            |reach: Reach| nodes.iter().filter(move |(_, it)| it.reach == reach).map(|(id, _)| *id);
        let down = |last: u16| ids(Reach::Isolated).filter(|id| u16::from(*id) <= last).count();
        let Shape { nodes: all, osds, .. } = self.shape;
        let is_protected = |id: NodeId| {
            records.reports.get(&id).and_then(|it| it.keeper.as_ref()).is_some_and(|it| it.protects)
        };
        // Several silent nodes are not fenced while Ceph lacks data.
        let has_data =
            down(osds) <= usize::from(osds >= 3) && (down(all) <= 1 || faults.stalled.is_empty());
        let is_mild =
            !faults.is_severe && faults.slowness <= SLOWEST && faults.stalled.len() <= STALLS;
        let are_clear = ids(Reach::Doubtful).next().is_none()
            && ids(Reach::Isolated).all(is_protected)
            && !ids(Reach::Good).any(|id| records.is_stopping(id));
        let has_room = ids(Reach::Good).any(|id| !records.drained.contains(&id));
        (*has_quorums && !is_held && has_data && is_mild && are_clear && has_room)
            .then(|| down(all))
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// A problem that has lasted for so long that the overview must show it.
    pub(super) fn lasting_problem(&self) -> Option<String> {
        let (text, _) = self.problems.iter().find(|(_, since)| self.now > **since + GRACE)?;
        Some(format!("{text} for more than {GRACE:?}"))
    }
}

/// `idle`: the VMs that should run and do not. A planned restart of a node is no problem.
fn problems(Truth { nodes, records, has_primary, .. }: &Truth, idle: &[&Vm]) -> Vec<String> {
    let mut all: Vec<String> =
        idle.iter().map(|vm| format!("{} has not executed", vm.name)).collect();
    let is_planned = |id: NodeId| records.is_stopping(id) || records.upgrading == Some(id);
    let down = nodes.iter().filter(|(id, it)| it.boot.is_none() && !is_planned(**id));
    all.extend(down.map(|(id, _)| format!("n{id} has been down")));
    // The overview does not miss a primary while a node restarts, or the releases differ.
    let is_complete = nodes.values().all(|it| it.reach == Reach::Good) && records.rollout.is_none();
    all.extend((is_complete && !has_primary).then(|| "there has been no primary".to_owned()));
    all
}
