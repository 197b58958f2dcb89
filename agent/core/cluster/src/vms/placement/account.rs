//! The account of a node's memory, devices and virtual functions, and the filter that decides whether the node can have a
//! VM. Every choice of a node uses both, with its own ranking.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use trilith_types::names::{LabelKey, LabelValue, NetName, NodeId, size};
use trilith_types::networks::functions::{self, Counts};
use trilith_types::status::hosting::{self, Hosting};
use trilith_types::vms::Spec;
use trilith_types::vms::features::Features;

use super::{Node, load, overhead, takes};
use crate::vms::{Vm, Volumes};

/// The largest number of nodes in the reason why a VM cannot move. The record of each such VM has that text.
const NAMED: usize = 8;

/// A VM that needs a node.
#[derive(Clone, Copy)]
pub(super) struct Need<'a> {
    pub(super) name: &'a str,
    pub(super) spec: &'a Spec,
    /// Its memory with the whole [`overhead`], in bytes; 0: it has released its memory.
    pub(super) whole: u64,
    /// The report of its node and its entry there, if it must move while it runs.
    pub(super) running: Option<(&'a Hosting, &'a hosting::Vm)>,
}

/// The free capacity of a node.
#[derive(Clone)]
pub(super) struct Account<'a> {
    pub(super) id: NodeId,
    pub(super) node: Node<'a>,
    /// The memory that is neither used nor reserved, in bytes.
    pub(super) room: u64,
    /// The [`overhead`] of its VMs that `room` does not count, in bytes.
    extra: u64,
    functions: Counts,
    /// The devices that are taken, with the names of their VMs.
    devices: BTreeMap<&'a LabelKey, &'a str>,
    /// The number of VMs of each group that is spread.
    spread: BTreeMap<&'a str, usize>,
    /// The number of VMs of each group that is kept together.
    together: BTreeMap<&'a str, usize>,
}

/// Why a node cannot have a VM. The message follows the name of the node.
#[derive(Debug, thiserror::Error)]
pub(super) enum Objection<'a> {
    #[error("runs no VMs")]
    WithoutVms,
    #[error("has no KVM")]
    NoKvm,
    #[error("lacks {0}, which VMs have")]
    OlderCpu(&'a Features),
    #[error("is drained")]
    Drained,
    #[error("is not one of the requested nodes")]
    NotRequested,
    #[error("does not have the label {0}: {1}")]
    Label(&'a LabelKey, &'a LabelValue),
    #[error("has no device {0} in `vm_devices`")]
    NoDevice(&'a LabelKey),
    #[error("does not answer")]
    Silent,
    #[error("has too few CPUs for VMs: {0}")]
    Cpus(usize),
    #[error("has given its {0} to {1}")]
    Given(&'a LabelKey, &'a str),
    #[error("has too few free `virtual_functions` of the trunk {0}")]
    Functions(NetName),
    #[error("has an older QEMU")]
    OlderQemu,
    #[error("lacks its old machine type, so the VM must be off to move there")]
    MachineType,
    #[error("lacks {0}, so the VM must be off to move there")]
    Features(Features),
    #[error("has another processor")]
    Processor,
    #[error("has {} free", size(*.0))]
    Memory(u64),
}

impl<'a> Need<'a> {
    /// The need of a VM on record that does not have to move while it runs.
    pub(super) fn of(vm: &'a Vm) -> Self {
        let whole =
            if vm.holds_memory() { overhead::whole(&vm.spec, vm.attached.len()) } else { 0 };
        Self { name: vm.name.as_str(), spec: &vm.spec, whole, running: None }
    }

    /// The memory that the VM takes, in bytes. It may still run with more than its description has.
    pub(super) fn takes(&self) -> u64 {
        takes(self.spec).min(self.whole).max(self.running.map_or(0, |(_, vm)| vm.takes()))
    }

    /// The reason why the VM cannot move, from the reason of each node.
    pub(super) fn refusal(&self, all: impl IntoIterator<Item = String>) -> String {
        let mut all = all.into_iter();
        let mut nodes: Vec<String> = all.by_ref().take(NAMED).collect();
        nodes.extend(all.next().map(|_| "the other nodes cannot have it either".into()));
        let nodes =
            if nodes.is_empty() { "there is no other node".into() } else { nodes.join("; ") };
        format!("it needs {} of memory on another node: {nodes}", size(self.takes()))
    }

    /// The virtual functions in its description, or else those that it runs with.
    fn functions(&self, node: Node<'_>) -> Counts {
        let cards = self.spec.functions();
        let needed =
            functions::count(cards.filter_map(|(_, name, _)| node.networks.get(name)?.trunk()));
        self.running.filter(|_| needed.is_empty()).map_or(needed, |(_, vm)| vm.functions.clone())
    }
}

/// The accounts of these nodes. `vms`: all VMs on record. `home`: the node on which one of them counts, if any.
pub(super) fn all<'a>(
    nodes: &BTreeMap<NodeId, Node<'a>>,
    vms: impl Iterator<Item = &'a Vm>,
    home: impl Fn(&Vm) -> Option<NodeId>,
) -> BTreeMap<NodeId, Account<'a>> {
    let mut accounts: BTreeMap<NodeId, Account<'a>> =
        nodes.iter().map(|(id, node)| (*id, Account::new(*id, *node))).collect();
    let mut known = BTreeSet::new();
    for vm in vms {
        known.insert(vm.id.as_str());
        let Some(id) = home(vm).filter(|_| vm.volumes != Volumes::Deleted) else { continue };
        let Some(account) = accounts.get_mut(&id) else { continue };
        // The reported memory is without that of running VMs. Those that will start, move here or grow need it as well.
        let running = account.node.hosting.and_then(|hosting| hosting.vms.get(vm.id.as_str()));
        account.add(&Need::of(vm), running.map_or(0, hosting::Vm::takes));
    }
    for account in accounts.values_mut() {
        let running = account.node.hosting.into_iter().flat_map(|hosting| &hosting.vms);
        for (_, vm) in running.filter(|(id, _)| !known.contains(id.as_str())) {
            account.extra = account.extra.saturating_add(overhead::reported(vm) - vm.takes());
            functions::take(&mut account.functions, &vm.functions);
        }
    }
    accounts
}

/// The accounts of these nodes with all VMs on record but one, each on the node where it will be after its move.
pub(super) fn without<'a>(
    vm: &Vm,
    nodes: &BTreeMap<NodeId, Node<'a>>,
    vms: impl Iterator<Item = &'a Vm>,
) -> BTreeMap<NodeId, Account<'a>> {
    all(nodes, vms, |other| (other.id != vm.id).then_some(other.destination()))
}

impl<'a> Account<'a> {
    fn new(id: NodeId, node: Node<'a>) -> Self {
        Self {
            id,
            node,
            room: node.hosting.map_or(0, |hosting| hosting.room),
            extra: 0,
            functions: node.hosting.map_or_default(|hosting| hosting.functions.clone()),
            devices: BTreeMap::new(),
            spread: BTreeMap::new(),
            together: BTreeMap::new(),
        }
    }

    /// Gives a VM its share. `has`: the bytes of it that the node's report counts already.
    pub(super) fn add(&mut self, need: &Need<'a>, has: u64) {
        let (spec, name) = (need.spec, need.name);
        self.room = self.room.saturating_sub(need.takes().saturating_sub(has));
        self.extra = self.extra.saturating_add(need.whole.saturating_sub(need.takes()));
        functions::take(&mut self.functions, &need.functions(self.node));
        self.devices.extend(spec.devices.iter().map(|device| (device, name)));
        if let Some(group) = spec.placement.spread.as_deref() {
            *self.spread.entry(group).or_default() += 1;
        }
        if let Some(group) = spec.placement.together.as_deref() {
            *self.together.entry(group).or_default() += 1;
        }
    }

    /// The part of [`Self::room`] that is left after the whole [`overhead`] of the VMs here.
    pub(super) fn safe(&self) -> u64 {
        self.room.saturating_sub(self.extra)
    }

    /// The number of VMs here from which a VM should keep apart.
    pub(super) fn rivals(&self, spec: &Spec) -> usize {
        spec.placement.spread.as_deref().and_then(|it| self.spread.get(it)).copied().unwrap_or(0)
    }

    /// The number of VMs here with which a VM should run together.
    pub(super) fn partners(&self, spec: &Spec) -> usize {
        let group = spec.placement.together.as_deref();
        group.and_then(|it| self.together.get(it)).copied().unwrap_or(0)
    }

    /// How well the node suits the groups and the CPUs of a VM; lower is better.
    pub(super) fn fit(&self, spec: &Spec) -> (usize, Reverse<usize>, bool) {
        let is_narrow = self.node.hosting.is_none_or(|it| usize::from(spec.cpus) > it.cpus);
        (self.rivals(spec), Reverse(self.partners(spec)), is_narrow)
    }

    /// Whether its CPUs were [busy](load::BUSY) in the last hour.
    pub(super) fn is_busy(&self) -> bool {
        self.node.load >= load::BUSY
    }

    /// All reasons why the node cannot have a VM. A lack of memory comes last.
    pub(super) fn objections<'b>(&'b self, need: &Need<'b>) -> Vec<Objection<'b>> {
        let mut all = exclusions(need.spec, self.node);
        let given = |device: &'b LabelKey| {
            self.devices.get(device).copied().map(|name| Objection::Given(device, name))
        };
        all.extend(need.spec.devices.iter().find_map(given));
        let needed = need.functions(self.node);
        all.extend(
            functions::shortage(&self.functions, &needed).cloned().map(Objection::Functions),
        );
        if let Some(((own, vm), other)) = need.running.zip(self.node.hosting) {
            all.extend(obstacle(own, vm, other));
        }
        all.extend((self.room < need.takes()).then_some(Objection::Memory(self.room)));
        all
    }
}

/// The reasons why a VM may not run on a node, whichever other VMs are there.
pub(super) fn exclusions<'a>(spec: &'a Spec, node: Node<'a>) -> Vec<Objection<'a>> {
    let rules = &spec.placement;
    let is_requested = rules.nodes.is_empty() || rules.nodes.contains(node.name);
    let label = rules.labels.iter().find(|(key, value)| node.labels.get(*key) != Some(*value));
    let small = node.hosting.filter(|hosting| !hosting.can_run(spec.cpus.into()));
    let missing = node.hosting.map(|hosting| &hosting.missing_features);
    let all = [
        node.without_vms.then_some(Objection::WithoutVms),
        node.hosting.and_then(|hosting| hosting.without_kvm.as_ref()).map(|_| Objection::NoKvm),
        missing.filter(|features| !features.is_empty()).map(Objection::OlderCpu),
        node.drained.then_some(Objection::Drained),
        (!is_requested).then_some(Objection::NotRequested),
        label.map(|(key, value)| Objection::Label(key, value)),
        spec.devices.difference(node.devices).next().map(Objection::NoDevice),
        node.hosting.is_none().then_some(Objection::Silent),
        small.map(|hosting| Objection::Cpus(hosting.cpus)),
    ];
    all.into_iter().flatten().collect()
}

/// Why a running VM cannot move from its node to another one.
fn obstacle<'a>(own: &Hosting, vm: &hosting::Vm, other: &Hosting) -> Option<Objection<'a>> {
    if other.qemu < own.qemu {
        return Some(Objection::OlderQemu);
    }
    if !other.has_machine_type(vm) {
        return Some(Objection::MachineType);
    }
    let missing = own.missing_features(vm, other);
    if !missing.is_empty() {
        return Some(Objection::Features(missing));
    }
    (vm.passthrough && !own.has_same_processor(other)).then_some(Objection::Processor)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vms::decision::tests::started;
    use trilith_types::vms::Power;

    #[test]
    fn a_refusal_names_only_the_first_nodes() {
        let vm = started(Power::On);
        let text = |nodes| Need::of(&vm).refusal((1..=nodes).map(|it| format!("n{it} is full")));
        assert!(text(8).ends_with("n8 is full"));
        assert!(text(1000).ends_with("n8 is full; the other nodes cannot have it either"));
    }
}
