//! Decides whether the watched VMs are ready again, after the upgrade of their former node has ended.

use std::collections::BTreeMap;

use trilith_types::names::{NetName, NodeId, VmId};
use trilith_types::networks::Target;
use trilith_types::problem::{Problem, problem};
use trilith_types::vms::Power;
use trilith_types::vms::startup::Ready;

use super::{Evidence, FORMAT, Halt, Watch, Watched};
use crate::rollout::View;
use crate::vms::{Vm, Volumes};

/// The seconds for which a VM must stay ready. A load balancer keeps the result from the former node until two probes
/// have failed, and a QEMU that crashes runs for a moment.
pub(super) const STEADY_SECONDS: u64 = 20;
/// The seconds that a VM has after a live migration.
pub(super) const MOVE_SECONDS: u64 = 120;
/// The seconds that a VM has after its start. Windows may install updates first.
pub(super) const BOOT_SECONDS: u64 = 900;
/// The largest number of VMs that a halt names.
const NAMED: usize = 10;

/// The times of the watched VMs, in seconds of the deciding node's monotonic clock. They are not stored: another
/// controller begins them again, which can only delay a verdict.
#[derive(Debug, Default)]
pub struct Timers {
    vms: BTreeMap<VmId, Timer>,
    /// The first look, or the last time at which another VM began to run. VMs start in a queue, which may be long.
    progress_at: Option<u64>,
}

#[derive(Debug, Default)]
struct Timer {
    /// The first time at which the VM ran. A crash does not renew it, or a VM that keeps crashing would never fail.
    running_since: Option<u64>,
    /// The start in which the VM is ready, and since when.
    ready_since: Option<(u64, u64)>,
}

/// The state of one watched VM.
enum Outcome {
    /// It is ready, or says nothing about the release any more.
    Done,
    Pending,
    /// Its time is over, with the check that fails.
    Failed(String),
}

/// The watch after one look at its VMs; `None`: it does not change, or another node decides.
pub fn verdict(
    me: NodeId,
    view: &View,
    evidence: &Evidence<'_>,
    timers: &mut Timers,
    now: u64,
) -> Option<Watch> {
    let decides = view.upgrading.is_none() && evidence.decider() == Some(me);
    let is_open = |watch: &&Watch| decides && watch.format == FORMAT && !watch.vms.is_empty();
    let open = view.health.watch.as_ref().filter(is_open);
    let (Some(old), Some(request)) = (open, &view.request) else {
        *timers = Timers::default();
        return None;
    };

    let mut new = Watch { vms: BTreeMap::new(), ..old.clone() };
    let mut failed: Vec<(&Vm, Problem)> = Vec::new();
    for (id, watched) in &old.vms {
        let Some(vm) = evidence.records.vms.get(id).map(|vm| &vm.value) else { continue };
        let Some(watched) = followed(watched, vm) else { continue };
        let node = view.member(vm.place.node).filter(|node| node.has(&old.version));
        if let Some(node) = node {
            match timers.look(vm, &watched, evidence, now) {
                Outcome::Done => continue,
                Outcome::Pending => {}
                Outcome::Failed(why) => {
                    let reason =
                        format!("was ready before the upgrade, but not on {}: {why}", node.name);
                    failed.push((vm, problem(vm.name.as_str(), reason)));
                }
            }
        } else if vm.targets.nodes.is_empty() || timers.without_progress(now) >= BOOT_SECONDS {
            // No migration to an upgraded node is under way. Its present node records it for its own upgrade.
            continue;
        }
        new.vms.insert(id.clone(), watched);
    }

    // The halt waits for the last VM, so that an operator decides once, and knows all of them.
    if !failed.is_empty() && failed.len() == new.vms.len() {
        let awaited = failed.iter().filter(|(vm, _)| vm.spec.upgrade_restart);
        new.excused.extend(awaited.map(|(vm, _)| vm.name.clone()));
        let reasons = shortened(failed.into_iter().map(|(_, reason)| reason).collect());
        new.halt = Some(Halt { request: request.number, reasons });
        new.vms.clear();
    }
    (new != *old).then_some(new)
}

/// The entry of a VM, with the start after a crash; `None`: a person has stopped, restarted, reset, suspended or deleted
/// the VM, or it has restarted after the failure of a node.
fn followed(watched: &Watched, vm: &Vm) -> Option<Watched> {
    let restarts = vm.history.stop.as_ref().is_some_and(|stop| stop.restart);
    let should_run = if restarts { watched.boots } else { vm.power == Power::On };
    let is_deleted = vm.volumes == Volumes::Deleted || vm.kept_until.is_some();
    // Each start begins without resets.
    let was_reset = vm.control.resets != 0 && vm.control.resets != watched.resets;
    if !should_run || is_deleted || was_reset || vm.control.suspended {
        return None;
    }
    if vm.place.starts <= watched.start {
        return Some(watched.clone());
    }
    // The failures of a VM expire before its time for the boot is over, so the entry keeps the start.
    let has_crashed = vm.history.failures > 0;
    has_crashed.then(|| Watched { start: vm.place.starts, boots: true, ..watched.clone() })
}

impl Timers {
    fn without_progress(&mut self, now: u64) -> u64 {
        now.saturating_sub(*self.progress_at.get_or_insert(now))
    }

    /// Notes the state of a VM on an upgraded node.
    fn look(&mut self, vm: &Vm, watched: &Watched, evidence: &Evidence<'_>, now: u64) -> Outcome {
        let without_progress = self.without_progress(now);
        let timer = self.vms.entry(vm.id.clone()).or_default();
        if timer.running_since.is_none() && evidence.running(vm).is_some() {
            timer.running_since = Some(now);
            self.progress_at = Some(now);
        }
        let (waited, limit) = match timer.running_since {
            Some(since) if watched.boots => (now.saturating_sub(since), BOOT_SECONDS),
            Some(since) => (now.saturating_sub(since), MOVE_SECONDS),
            None => (without_progress, BOOT_SECONDS),
        };
        if let Some(why) = failing_check(vm, watched, evidence) {
            timer.ready_since = None;
            return if waited < limit { Outcome::Pending } else { Outcome::Failed(why) };
        }

        let same_start = timer.ready_since.filter(|(start, _)| *start == vm.place.starts);
        let since = same_start.map_or(now, |(_, since)| since);
        timer.ready_since = Some((vm.place.starts, since));
        let has_checks = watched.agent || watched.port || !watched.balancers.is_empty();
        let steady = if has_checks || watched.boots { STEADY_SECONDS } else { 0 };
        if now.saturating_sub(since) >= steady {
            Outcome::Done
        } else if waited < limit + steady {
            Outcome::Pending
        } else {
            Outcome::Failed("it did not stay ready".into())
        }
    }
}

/// The first check that a VM has passed before, still has, and fails now.
fn failing_check(vm: &Vm, watched: &Watched, evidence: &Evidence<'_>) -> Option<String> {
    let Some(seen) = evidence.running(vm) else { return Some("it does not run".into()) };
    if watched.agent && vm.spec.startup.ready == Ready::Agent && !seen.live.agent {
        return Some("its guest agent does not run".into());
    }
    if let Some(port) = vm.spec.startup.port.filter(|_| watched.port)
        && evidence.is_open(vm) != Some(true)
    {
        return Some(format!("no coordinator can connect to {port}"));
    }
    let is_member = |name: &NetName| {
        let target = evidence.records.networks.publics.get(name).map(|public| &public.target);
        let Some(Target::Group(group)) = target else { return false };
        vm.spec.nics.iter().any(|nic| nic.groups.contains(group) && !nic.no_balancer)
    };
    let healthy = evidence.balancers(vm);
    let balancer = watched.balancers.difference(&healthy).find(|name| is_member(name))?;
    Some(format!("it fails the health check of the load balancer {balancer}"))
}

/// The first reasons by the names of their VMs, and the number of the others.
fn shortened(mut reasons: Vec<Problem>) -> Vec<Problem> {
    reasons.sort_by(|one, other| one.object.cmp(&other.object));
    let more = reasons.len().saturating_sub(NAMED);
    reasons.truncate(NAMED);
    reasons.extend((more > 0).then(|| problem("VMs", format!("{more} more are not ready"))));
    reasons
}
