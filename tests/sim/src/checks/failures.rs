//! The rules for fences, power cuts and the ends of guests, which depend on the time for which a node was silent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use trilith_cluster::fencing::Fence;
use trilith_cluster::vms::Vm;
use trilith_types::names::{NodeId, VmId};

use crate::cluster::Shape;
use crate::node::{End, Why};
use crate::truth::{Reach, Records, Truth};

/// The time in which the deciding controller must learn that a node is back, if nothing delays the reports.
const RECOVERY: Duration = Duration::from_secs(10);
/// The error of times that are measured once a second, from a keeper's last request.
const ERROR: Duration = Duration::from_secs(3);
/// The time after which the coordinators miss a node. It is a part of `fence_after`.
const LEASE: Duration = Duration::from_secs(5);
/// The time for which the controller may act on records that have changed.
const OUTDATED: Duration = Duration::from_mins(1);
/// The time after a long fault in which its consequences may end a guest.
const AFTERMATH: Duration = Duration::from_mins(5);

#[derive(Default)]
pub(super) struct Failures {
    fence_after: Duration,
    boot_time: Duration,
    /// The time of the last look.
    last: Duration,
    /// The time until which guests may shut down for the shutdown of the cluster.
    closing: Duration,
    nodes: BTreeMap<NodeId, History>,
    /// The last silence of each node that has certainly been noticed, and the time by which its end was.
    returns: BTreeMap<NodeId, (Silence, Duration)>,
    /// The fenced boots so far.
    fenced: BTreeSet<String>,
    /// The name of each VM, and the number of its ends that requests explain.
    vms: BTreeMap<VmId, (String, usize)>,
}

#[derive(Default)]
struct History {
    silence: Option<Silence>,
    /// The last time at which the node may have had a QEMU.
    needed: Duration,
    /// The last time at which it was not drained.
    undrained: Duration,
    /// The time until which its guests may end without a request.
    excused: Duration,
}

/// A time in which the deciding controller may take a node for silent.
#[derive(Clone, Copy)]
struct Silence {
    began: Duration,
    /// The time until which the node has been isolated from the beginning.
    isolated: Duration,
    /// The last time at which the node was not in reach, or reports may have been late.
    doubted: Duration,
    /// Whether the controller has had timely reports throughout.
    is_observed: bool,
}

/// Whether the records allow a QEMU on a node.
fn may_have_qemu(id: NodeId, records: &Records) -> bool {
    let names = |vm: &Vm| {
        (vm.place.node == id && vm.place.start.is_some()) || vm.targets.nodes.contains(&id)
    };
    let mut reported = records.reports.get(&id).into_iter().flat_map(|report| report.vms.values());
    records.vms.values().any(names) || reported.any(|seen| seen.state.has_qemu())
}

impl Failures {
    pub(super) fn new(shape: &Shape) -> Self {
        let [fence_after, boot_time] =
            [shape.fence_after, shape.boot_time].map(Duration::from_secs);
        Self { fence_after, boot_time, ..Self::default() }
    }

    /// Notes the present state, and checks the new fences.
    pub(super) fn look(&mut self, truth: &Truth) -> Vec<String> {
        for (id, node) in &truth.nodes {
            self.follow(*id, node.reach, truth);
        }
        for (id, vm) in &truth.records.vms {
            self.vms.entry(id.clone()).or_insert_with(|| (vm.name.to_string(), 0));
        }
        self.last = truth.now;
        if truth.records.shutdown.is_some() {
            self.closing = truth.now + AFTERMATH;
        }
        let mut violations = Vec::new();
        for (id, fence) in &truth.records.fences {
            // A fence without a boot only takes stray addresses off the blocklist.
            if !fence.boot.is_empty() && self.fenced.insert(fence.boot.clone()) {
                violations.extend(self.fence(*id, fence, truth));
            }
        }
        violations
    }

    fn follow(&mut self, id: NodeId, reach: Reach, truth: &Truth) {
        let (Truth { now, records, faults, .. }, last) = (truth, self.last);
        let (now, history) = (*now, self.nodes.entry(id).or_default());
        if reach != Reach::Good {
            history.silence.get_or_insert(Silence {
                began: last,
                isolated: last,
                doubted: now,
                is_observed: true,
            });
        }
        if let Some(silence) = &mut history.silence {
            let is_timely = truth.has_quorums && !faults.delays_reports;
            silence.is_observed &=
                is_timely && records.reports.get(&id).is_some_and(|it| it.keeper.is_some());
            if reach != Reach::Good || !is_timely {
                silence.doubted = now;
            }
            if reach == Reach::Isolated && silence.isolated == last {
                silence.isolated = now;
            }
            // The start of the cluster is no fault.
            if !silence.began.is_zero() && now + ERROR >= silence.began + self.fence_after {
                history.excused = now + AFTERMATH;
            }
        }
        let over = history.silence.take_if(|it| now >= it.doubted + RECOVERY);
        if let Some(over) =
            over.filter(|it| it.is_observed && it.isolated >= it.began + 2 * LEASE + ERROR)
        {
            self.returns.insert(id, (over, now));
        }
        if may_have_qemu(id, records) {
            history.needed = now;
        }
        if !records.drained.contains(&id) {
            history.undrained = now;
        }
        if faults.going_down.contains(&id)
            || records.fences.contains_key(&id)
            || records.upgrading == Some(id)
        {
            history.excused = history.excused.max(now + ERROR);
        }
    }

    fn silent_for(&self, id: NodeId) -> Duration {
        let silence = self.nodes.get(&id).and_then(|history| history.silence);
        silence.map_or_default(|it| self.last.saturating_sub(it.began))
    }

    fn fence(&self, id: NodeId, fence: &Fence, truth: &Truth) -> Option<String> {
        let (history, now, limit) = (self.nodes.get(&id)?, truth.now, self.fence_after);
        if now > history.needed + OUTDATED {
            let time = now.saturating_sub(history.needed);
            return Some(format!(
                "fence-needless: expected no fence for n{id}, which has had no VM for {time:.0?}"
            ));
        }
        if fence.power.is_some() {
            let runs = truth.nodes.get(&id)?.boot.as_ref() == Some(&fence.boot);
            return runs.then(|| {
                format!("fence-early: n{id} is fenced as switched off, but that boot still runs")
            });
        }
        let silent = self.silent_for(id);
        if silent + ERROR < limit {
            let seen = format!("n{id} is fenced after at most {silent:.0?}");
            return Some(format!("fence-early: expected a silence of {limit:?}, but {seen}"));
        }
        let own = history.silence?;
        let (other, (back, _)) = self.returns.iter().find(|(_, (other, noticed))| {
            let is_together =
                other.began.abs_diff(own.began) <= LEASE && own.isolated >= other.isolated;
            is_together && now >= *noticed + ERROR && now + LEASE + ERROR < other.isolated + limit
        })?;
        Some(format!(
            "fence-storm: n{other} fell silent with n{id}, and its return should restart the delay of {limit:?}, but \
             n{id} is fenced {:.0?} after it",
            now.saturating_sub(back.isolated)
        ))
    }

    /// Checks a cut by the BMC of a node. A controller that was stopped cannot take back a command that it was sending.
    pub(super) fn cut(&self, id: NodeId, truth: &Truth) -> Option<String> {
        let history = self.nodes.get(&id).filter(|_| !truth.faults.delays_reports)?;
        let (drained, silent) = (truth.now.saturating_sub(history.undrained), self.silent_for(id));
        if drained > OUTDATED {
            let seen = format!("its BMC has cut n{id}, which has been drained for {drained:.0?}");
            return Some(format!(
                "power-drained: expected that a drained node keeps its power, but {seen}"
            ));
        }
        (silent + ERROR < self.boot_time).then(|| {
            let seen = format!("its BMC has cut n{id} after at most {silent:.0?}");
            format!("power-early: expected a silence of {:?}, but {seen}", self.boot_time)
        })
    }

    /// Checks the end of a guest. `stops`: the number of requests so far that may end the VM with a name.
    pub(super) fn end(
        &mut self,
        End { vm, node, time, why }: &End,
        stops: impl Fn(&str) -> usize,
    ) -> Option<String> {
        let (name, explained) = self.vms.get_mut(vm)?;
        if matches!(why, Why::Killed | Why::Abandoned) || *time <= self.nodes.get(node)?.excused {
            return None;
        }
        if *why != Why::ServerDown && *time < self.closing {
            return None;
        }
        if *why != Why::ServerDown && *explained < stops(name) {
            *explained += 1;
            return None;
        }
        Some(format!(
            "vm-ended: expected that {name} runs on, but it has ended on n{node} ({why:?}) without a request, a reboot, a \
             fence or a silence of {:?}",
            self.fence_after
        ))
    }
}
