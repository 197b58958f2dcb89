//! Records the VMs that are ready, before a node moves them away or ends them for its upgrade.

use trilith_types::names::NodeId;
use trilith_types::problem::{Problem, problem};
use trilith_types::vms::Power;
use trilith_types::vms::startup::Ready;

use super::{Evidence, Watch, Watched};
use crate::rollout::{Step, View};
use crate::vms::Vm;

/// The precondition of a step in the upgrade of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Baseline {
    /// Nothing: the step may be taken.
    Recorded,
    /// The watch must be replaced by this one.
    Record(Watch),
    /// The state of a VM is not known yet.
    Wait(Problem),
}

/// Decides what this node records before it takes a step. `evidence` is `None` until the records of VMs are read.
pub fn baseline(me: NodeId, step: &Step, view: &View, evidence: Option<&Evidence<'_>>) -> Baseline {
    let commits = matches!(step, Step::Commit { .. });
    let ends_vms_here = commits || matches!(step, Step::Move(_));
    let Some(upgrading) = view.upgrading.as_ref().filter(|_| ends_vms_here) else {
        return Baseline::Recorded;
    };
    let Some(evidence) = evidence else {
        return Baseline::Wait(problem("VMs", "their records are not read yet".into()));
    };
    // Coordinators with an older release would never end the watch.
    if evidence.decider().is_none() {
        return Baseline::Recorded;
    }

    let old = view.health.watch.as_ref().filter(|watch| watch.is_for(&upgrading.version));
    let old = old.cloned().unwrap_or_else(|| Watch::new(upgrading.version.clone()));
    let mut vms = old.vms.clone();
    let all = evidence.records.vms.values().map(|vm| &vm.value);
    for vm in all.filter(|vm| vm.place.node == me) {
        let boots = commits && (vm.spec.upgrade_restart || view.is_alone());
        let is_moving = !vm.targets.nodes.is_empty();
        // A migration pauses its VM, and the record follows it later: only the checks before it count.
        if let Some(watched) = vms.get_mut(&vm.id).filter(|_| is_moving) {
            watched.boots = boots;
            watched.start = vm.place.starts + u64::from(boots);
            continue;
        }
        let lacks_probe = vm.spec.startup.port.is_some() && evidence.is_open(vm).is_none();
        if lacks_probe && evidence.running(vm).is_some() {
            let reason = format!("the coordinators have not probed the port of {} yet", vm.name);
            return Baseline::Wait(problem("VMs", reason));
        }
        vms.remove(&vm.id);
        vms.extend(ready(vm, boots, evidence).map(|watched| (vm.id.clone(), watched)));
    }
    if vms == old.vms { Baseline::Recorded } else { Baseline::Record(Watch { vms, ..old }) }
}

/// The checks that a VM passes; `None`: it is not ready. `boots`: whether it shuts down with its node.
fn ready(vm: &Vm, boots: bool, evidence: &Evidence<'_>) -> Option<Watched> {
    let should_run = vm.power == Power::On && !vm.control.suspended;
    let seen = evidence.running(vm).filter(|_| should_run)?;
    let agent = vm.spec.startup.ready == Ready::Agent;
    let port = vm.spec.startup.port.is_some();
    let passes = (!agent || seen.live.agent) && (!port || evidence.is_open(vm) == Some(true));
    let balancers = evidence.balancers(vm);
    (passes || !balancers.is_empty()).then(|| Watched {
        name: vm.name.clone(),
        start: vm.place.starts + u64::from(boots),
        boots,
        resets: vm.control.resets,
        agent: agent && passes,
        port: port && passes,
        balancers,
    })
}
