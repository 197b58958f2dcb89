//! The measures against full pools.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_types::names::VmId;
use trilith_types::vms::Power;

use super::Vm;

/// The measures that are in force.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Measures {
    /// The OSDs whose flag `noout` is set here, or is about to be.
    pub held: BTreeSet<u64>,
    /// The VMs that were suspended here, each with the number of its start.
    pub paused: BTreeMap<VmId, u64>,
}

impl Measures {
    /// Whether a VM is suspended because a pool is full.
    pub fn pauses(&self, vm: &Vm) -> bool {
        vm.control.suspended
            && running_start(vm).is_some_and(|start| self.paused.get(&vm.id) == Some(&start))
    }
}

/// The number of the start of a VM that should run.
pub(crate) fn running_start(vm: &Vm) -> Option<u64> {
    vm.place.start.as_ref().filter(|_| vm.power == Power::On).map(|start| start.number)
}
