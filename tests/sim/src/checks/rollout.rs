//! The rule `rollout-ignores-vm`.

use trilith_cluster::records::TREE;
use trilith_cluster::vms::Vm;
use trilith_types::names::NodeId;
use trilith_types::vms::startup::Ready;

use crate::node::vms::{broken, is_broken};
use crate::truth::{Truth, should_run};

/// Follows the VM that the new release breaks.
#[derive(Default)]
pub(super) struct Rollout(Option<Drained>);

/// The last upgrade of a node on which the VM was ready.
#[derive(Clone, Copy)]
struct Drained {
    node: NodeId,
    request: u64,
    start: u64,
}

impl Rollout {
    pub(super) fn look(&mut self, truth: &Truth) -> Option<String> {
        let Truth { records, executing, faults, .. } = truth;
        let last = self.0.take();
        // Other faults and the requests of people can have the same effects as the release.
        let is_undisturbed = |vm: &&Vm| {
            should_run(vm) && !vm.control.suspended && vm.open_move().is_none() && !faults.is_severe
        };
        let vm = records.vms.get(&broken()?).filter(is_undisturbed)?;
        let request = records.rollout.as_ref()?.number;
        self.0 = last.filter(|last| last.request == request && last.start == vm.place.starts);
        let node = *executing.get(&vm.id)?;

        let is_next = |last: Drained| records.upgrading.is_some_and(|next| next != last.node);
        let repaired = records.entries.get(&format!("{TREE}/repaired"));
        let is_complete = repaired.is_some_and(|data| *data == request.to_string().into_bytes());
        let goes_on = self.0.take_if(|last| is_next(*last) || is_complete).is_some();
        if is_broken(node, &vm.id) {
            return goes_on.then(|| {
                format!("rollout-ignores-vm: expected a halt, because {} is not ready on n{node}, but the rollout goes on", vm.name)
            });
        }
        let seen = records.reports.get(&node).and_then(|report| report.vms.get(&vm.id));
        let is_ready =
            vm.spec.startup.ready == Ready::Agent && seen.is_some_and(|it| it.live.agent);
        if is_ready && records.upgrading == Some(node) {
            self.0 = Some(Drained { node, request, start: vm.place.starts });
        }
        None
    }
}
