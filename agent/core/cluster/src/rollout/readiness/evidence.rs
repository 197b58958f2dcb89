//! The present results of the checks of a VM.
//!
//! [`NodeVms::ready`] is of no use here: it keeps a port that was open once until the next start of its VM. So the
//! coordinators probe the ports again, and each result names the place of the VM when the probes began.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use trilith_types::names::{MacAddr, NetName, NodeId, VmId};
use trilith_types::vms::{RunState, Seen};

use crate::rollout::View;
use crate::vms::placement::rollout::Records;
use crate::vms::{NodeVms, Vm};

/// The port of a VM, in one start and on one node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Port {
    /// The VM.
    pub vm: VmId,
    /// Its node.
    pub node: NodeId,
    /// The number of its start.
    pub start: u64,
    /// The address of its `--ready`.
    pub address: SocketAddr,
}

/// The last result for a [`Port`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// [`Port::node`].
    pub node: NodeId,
    /// [`Port::start`].
    pub start: u64,
    /// Whether the coordinator could connect.
    pub is_open: bool,
}

/// The results of one coordinator. They are in ZooKeeper for as long as its session lasts.
pub type Probes = BTreeMap<VmId, Probe>;

/// The ports that the coordinators probe now: those on the node that is being upgraded, and those of watched VMs.
pub fn ports(view: &View, records: &Records) -> BTreeSet<Port> {
    let upgrading = view.upgrading.as_ref().map(|upgrading| upgrading.node);
    let is_watched =
        |vm: &Vm| view.health.watch.as_ref().is_some_and(|watch| watch.vms.contains_key(&vm.id));
    let port = |vm: &Vm| {
        let address = vm.spec.startup.port?;
        let start = vm.place.start.as_ref()?.number;
        let is_needed = Some(vm.place.node) == upgrading || is_watched(vm);
        is_needed.then(|| Port { vm: vm.id.clone(), node: vm.place.node, start, address })
    };
    records.vms.values().filter_map(|vm| port(&vm.value)).collect()
}

/// The observations of all VMs.
#[derive(Debug)]
pub struct Evidence<'a> {
    pub(super) records: &'a Records,
    /// The results of the coordinators that answer.
    probes: BTreeMap<NodeId, &'a Probes>,
}

impl<'a> Evidence<'a> {
    /// Joins the records with the results of the coordinators, and leaves out those of silent ones.
    pub fn new(view: &View, records: &'a Records, probes: &'a BTreeMap<NodeId, Probes>) -> Self {
        let answers = |id: NodeId| view.member(id).is_some_and(|member| member.silent.is_none());
        let probes = probes.iter().map(|(id, probes)| (*id, probes));
        Self { records, probes: probes.filter(|(id, _)| answers(*id)).collect() }
    }

    /// The coordinator that decides about the watched VMs; `None`: no coordinator answers whose release can.
    pub(super) fn decider(&self) -> Option<NodeId> {
        self.probes.keys().next().copied()
    }

    /// The report of a VM's node, if that node answers and the VM may run in its present boot.
    fn report(&self, vm: &Vm) -> Option<&'a NodeVms> {
        let start = vm.place.start.as_ref()?;
        let report = self.records.reports.get(&vm.place.node)?;
        (report.boot == start.boot && self.records.alive.contains(&vm.place.node)).then_some(report)
    }

    /// The state of a VM, if it runs on the node and in the start that its record names.
    pub(super) fn running(&self, vm: &Vm) -> Option<&'a Seen> {
        let seen = self.report(vm)?.vms.get(&vm.id)?;
        (seen.start == vm.place.starts && seen.state == RunState::Running).then_some(seen)
    }

    /// Whether any coordinator reaches the port of a VM in its present place; `None`: a result is still missing.
    pub(super) fn is_open(&self, vm: &Vm) -> Option<bool> {
        let mut result = Some(false);
        for probes in self.probes.values() {
            let is_present = |it: &&Probe| it.node == vm.place.node && it.start == vm.place.starts;
            match probes.get(&vm.id).filter(is_present) {
                Some(probe) if probe.is_open => return Some(true),
                Some(_) => {}
                None => result = None,
            }
        }
        result
    }

    /// The load balancers of which a VM is a healthy member, by the report of its node.
    pub(super) fn balancers(&self, vm: &Vm) -> BTreeSet<NetName> {
        let ports = &self.records.networks.ports;
        let is_own = |mac: &MacAddr| ports.get(mac).is_some_and(|port| port.vm == vm.id);
        let healthy = self.report(vm).into_iter().flat_map(|report| &report.networks.healthy);
        healthy.filter(|(_, macs)| macs.iter().any(is_own)).map(|(name, _)| name.clone()).collect()
    }
}
