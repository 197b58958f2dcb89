//! The VMs that the controller has ordered for this node: starts them, stops them and reports their states.
//!
//! An order permits one start, by its number. A start whose VM has ended, failed or moved away must never be repeated: the
//! VM may run on another node by then. libvirt forgets a VM that has moved, so the agent notes each start before it
//! begins ([`Starts`]). A VM that arrives by a migration has no order at first, so a QEMU without one is ended only
//! if the controller names its start as outdated.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use trilith_types::architecture::Architecture;
use trilith_types::names::{IfName, LabelKey, VmDevice, VmId, VmName};
use trilith_types::networks::functions::Reservations;
use trilith_types::status::{Details, Values};
use trilith_types::subject::{OnFailure, Plan, Subject};
use trilith_types::vms::live::Done;
use trilith_types::vms::{Ended, Order, Orders, Power, RunState, Seen};

use super::definition::{Processor, definition};
use super::live::{self, Action, Hardware, Recent, Running};
use super::login::StorageSecret;

#[cfg(test)]
mod tests;

/// Seconds between two requests to shut down. A VM that is booting may not react to the first one.
pub const AGAIN: u64 = 15;

/// Number of VMs that start one after the other before the states of all are read again.
const AT_ONCE: usize = 4;

/// The VMs of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Vms;

/// Properties of the node that are part of the definitions of its VMs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Desired {
    /// The architecture of the node.
    #[serde(default, skip_serializing)]
    pub architecture: Architecture,
    /// UUID of libvirt's secret with Ceph's key for VMs.
    pub secret: String,
    /// The Ceph user of VMs after a replacement of the keys, which has another secret ([`super::login`]).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The secret with which VMs open their disks. The subject `libvirt` defines it.
    #[serde(skip)]
    pub key: Option<StorageSecret>,
    /// The link of the upstream network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upstream: Option<Upstream>,
    /// The PCI and USB devices that VMs can get, by their names.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub devices: BTreeMap<LabelKey, VmDevice>,
}

impl Desired {
    /// The address of this node on the link that it shares with VMs; `None`: there is no such link.
    pub fn shared(&self) -> Option<IpAddr> {
        self.upstream.as_ref().filter(|upstream| !upstream.bridge)?.address
    }
}

/// The link that connects VMs with the upstream network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Upstream {
    /// Its name in the cluster file.
    pub link: IfName,
    /// Whether it is a bridge.
    pub bridge: bool,
    /// An address that the node has on it, by which the agent finds the interface.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
}

/// The alternative name of the interface that carries the upstream network, unless that is a bridge. The interface has
/// another name on each node, and the definition of a VM must be valid on all of them.
pub const SHARED_LINK: &str = "vm-upstream";

/// The starts that this node has carried out or refused in this boot. Each has the state that is reported once libvirt
/// does not have the VM any more.
pub type Starts = BTreeMap<VmId, Seen>;

/// Observed state of the node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[expect(clippy::struct_excessive_bools, reason = "the observations are independent")]
pub struct Observed {
    /// The kernel's ID of this boot.
    pub boot: String,
    /// The orders; `None`: the controller has written none since it started.
    pub orders: Option<Orders>,
    /// The VMs in libvirt that were started by an order, here or on another node; `None`: libvirt does not answer.
    pub domains: Option<BTreeMap<VmId, Seen>>,
    /// Whether libvirt is about to get [`Desired::key`]: after each start of its daemon, and when the key changes.
    pub awaits_key: bool,
    /// The agent's notes.
    pub starts: Starts,
    /// Seconds since the last request to shut down.
    pub asked: BTreeMap<VmId, u64>,
    /// Whether VMs run under KVM.
    pub kvm: bool,
    /// The width of the node's physical addresses; 0: it is unknown.
    pub address_bits: u8,
    /// Whether KVM can give VMs Intel's extensions for virtualisation.
    pub has_nested_vmx: bool,
    /// The hardware of the VMs that run and can be changed now. A VM cannot be changed while it moves.
    pub hardware: BTreeMap<VmId, Hardware>,
    /// The VMs whose memory was copied to another node by a migration that was then interrupted. They are paused.
    pub stranded: BTreeSet<VmId>,
    /// The recent requests to guest agents.
    pub recent: BTreeMap<VmId, Recent>,
    /// Whether the interface of the upstream network exists, and does not have the name [`SHARED_LINK`].
    pub unnamed: bool,
    /// The virtual functions that are reserved for VMs.
    pub functions: Reservations,
}

/// One change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Give the name [`SHARED_LINK`] to the interface with this address. VMs that move here need it as well.
    NameLink(IpAddr),
    /// Note a start that must not be carried out here any more.
    Note(VmId, Seen),
    /// Remove a VM that has ended from libvirt.
    Forget(VmId),
    /// End a stranded VM as if it had moved. It must not continue here, because it may have run on the other node. If it
    /// does not run there, the controller starts it again.
    Abandon(VmId),
    /// Note the start, then define and start the VM.
    Start {
        /// Its ID.
        vm: VmId,
        /// Its name.
        name: VmName,
        /// The number of the start.
        start: u64,
        /// Its definition for libvirt.
        definition: String,
    },
    /// Ask the OS in the VM to shut down.
    Shutdown(VmId),
    /// End QEMU.
    Cut(VmId),
    /// Change a running VM.
    Change(VmId, Action, Done),
}

impl Subject for Vms {
    const NAME: &'static str = "vms";
    /// One VM must not keep the others from starting.
    const ON_FAILURE: OnFailure = OnFailure::GoOn;
    type Desired = Desired;
    type Observed = Observed;
    type Step = Step;

    fn object(step: &Step) -> String {
        match step {
            Step::Note(vm, _)
            | Step::Forget(vm)
            | Step::Start { vm, .. }
            | Step::Abandon(vm)
            | Step::Shutdown(vm)
            | Step::Change(vm, ..)
            | Step::Cut(vm) => format!("VM {vm}"),
            Step::NameLink(_) => step.to_string(),
        }
    }

    /// Problems of a single VM are in its state, where its users see them, and never problems of the node.
    fn plan(desired: &Desired, observed: &Observed) -> Plan<Step> {
        let Some(domains) = &observed.domains else { return Plan::default() };
        let arrived = domains.iter().filter(|(vm, seen)| {
            !observed.has_noted(vm, seen.start) || observed.runs_despite_error(vm, seen)
        });
        let mut steps: Vec<Step> =
            arrived.map(|(vm, seen)| Step::Note(vm.clone(), left(seen.start))).collect();
        steps.extend(desired.shared().filter(|_| observed.unnamed).map(Step::NameLink));
        steps.extend(observed.stranded.iter().cloned().map(Step::Abandon));
        steps.extend(domains.iter().filter_map(|(vm, seen)| change(vm, seen, desired, observed)));
        let Some(Orders { vms: orders, hidden, outdated, is_closed, .. }) = observed.orders()
        else {
            return Plan { steps, ..Plan::default() };
        };
        let is_outdated = |(vm, seen): &(&VmId, &Seen)| {
            seen.state.has_qemu() && outdated.get(*vm) == Some(&seen.start)
        };
        steps.extend(domains.iter().filter(is_outdated).map(|(vm, _)| Step::Cut(vm.clone())));
        let over = domains.iter().filter(|(vm, seen)| {
            !seen.state.has_qemu() && orders.get(*vm).is_none_or(|order| order.start > seen.start)
        });
        steps.extend(over.map(|(vm, _)| Step::Forget(vm.clone())));
        let Observed { kvm, address_bits, has_nested_vmx, .. } = *observed;
        let processor = Processor { kvm, hidden, address_bits, has_nested_vmx };
        steps.extend(orders.iter().filter_map(|(vm, order)| match domains.get(vm) {
            Some(seen) if seen.state.has_qemu() => stop(vm, order, seen, observed),
            Some(seen) if seen.start >= order.start => None,
            _ if observed.has_noted(vm, order.start) => None,
            _ if *is_closed || order.power != Power::On => {
                let stopped = RunState::Ended { why: Ended::Stopped };
                Some(Step::Note(vm.clone(), Seen::new(order.start, stopped)))
            }
            _ => Some(start(vm, order, desired, processor)),
        }));
        if observed.awaits_key {
            steps.retain(|it| {
                !matches!(it, Step::Start { .. } | Step::Change(_, Action::Edit(_), _))
            });
        }
        let mut starts = 0;
        steps.retain(|step| {
            starts += usize::from(matches!(step, Step::Start { .. }));
            starts <= AT_ONCE || !matches!(step, Step::Start { .. })
        });
        Plan { steps, ..Plan::default() }
    }

    fn details(_: &Desired, observed: &Observed) -> Details {
        Details::of(Values { vms: observed.states(), ..Values::default() })
    }
}

impl Observed {
    /// The orders, if they are for this boot.
    fn orders(&self) -> Option<&Orders> {
        self.orders.as_ref().filter(|orders| orders.boot == self.boot)
    }

    /// Whether this start, or a later one, is noted.
    fn has_noted(&self, vm: &VmId, start: u64) -> bool {
        self.starts.get(vm).is_some_and(|noted| noted.start >= start)
    }

    /// Whether a start is noted as failed although its VM runs: a daemon that is stopping closes the connection, and completes
    /// the start. With that note, the controller would take the VM for ended after its next move.
    fn runs_despite_error(&self, vm: &VmId, seen: &Seen) -> bool {
        let noted = self.starts.get(vm).filter(|noted| noted.start == seen.start);
        seen.state.has_qemu() && noted.is_some_and(|it| matches!(it.state, RunState::Failed { .. }))
    }

    /// The states of all VMs. Those that have just arrived are left out until they are noted: the controller may order a
    /// start that it has seen here.
    fn states(&self) -> Option<BTreeMap<VmId, Seen>> {
        let domains = self.domains.as_ref()?.iter();
        let mut states: BTreeMap<VmId, Seen> = domains
            .filter(|(vm, seen)| self.has_noted(vm, seen.start))
            .map(|(vm, seen)| (vm.clone(), seen.clone()))
            .collect();
        for vm in self.orders().into_iter().flat_map(|orders| orders.vms.keys()) {
            let Some(noted) = self.starts.get(vm) else { continue };
            if states.get(vm).is_none_or(|seen| !says_more(seen, noted)) {
                states.insert(vm.clone(), noted.clone());
            }
        }
        for (vm, inquiry) in self.orders().into_iter().flat_map(|orders| &orders.inquiries) {
            if self.can_answer(vm, inquiry.start) {
                let seen = states.entry(vm.clone()).or_insert_with(|| left(inquiry.start));
                seen.live.answered = Some(inquiry.number);
            }
        }
        Some(states)
    }

    /// Whether the state of a start is settled: the VM has no QEMU here, or it runs, is noted and does not move. The adapter
    /// reads the orders before it asks libvirt.
    fn can_answer(&self, vm: &VmId, start: u64) -> bool {
        match self.domains.as_ref().and_then(|domains| domains.get(vm)) {
            Some(seen) if seen.state.has_qemu() => {
                self.has_noted(vm, start) && self.hardware.contains_key(vm)
            }
            Some(_) => true,
            // A start that is ordered and has not begun must not be reported as ended.
            None => self.orders().is_none_or(|orders| !orders.vms.contains_key(vm)),
        }
    }
}

/// The state of a start whose VM is not in libvirt any more.
pub fn left(start: u64) -> Seen {
    Seen::new(start, RunState::Ended { why: Ended::Moved })
}

/// Whether libvirt's state of a VM is newer or more precise than the agent's note. For a failed start, only the note has
/// the error.
fn says_more(seen: &Seen, noted: &Seen) -> bool {
    let failed = matches!(noted.state, RunState::Failed { .. });
    seen.state.has_qemu() || seen.start > noted.start || (seen.start == noted.start && !failed)
}

/// The step that starts a VM, or notes why it does not start.
fn start(vm: &VmId, order: &Order, desired: &Desired, processor: Processor<'_>) -> Step {
    let start = order.start;
    match definition(vm, order, desired, processor) {
        Ok(definition) => {
            Step::Start { vm: vm.clone(), name: order.name.clone(), start, definition }
        }
        Err(error) => Step::Note(vm.clone(), Seen::new(start, RunState::Failed { error })),
    }
}

/// The step that changes a running VM.
fn change(id: &VmId, seen: &Seen, desired: &Desired, observed: &Observed) -> Option<Step> {
    let recent = observed.recent.get(id).copied();
    let order = observed.orders().and_then(|orders| orders.vms.get(id));
    let order = order.filter(|order| order.start == seen.start && order.power != Power::Cut);
    let Some(hardware) = observed.hardware.get(id) else {
        let runs = seen.state == RunState::Running;
        let (action, done) = live::thaw(&seen.live, recent, order).filter(|_| runs)?;
        return Some(Step::Change(id.clone(), action, done));
    };
    let vm = Running { id, live: &seen.live, hardware, recent };
    let plug = || live::plug(vm, &observed.boot, &observed.functions);
    live::next(vm, order, desired)
        .or_else(plug)
        .map(|(action, done)| Step::Change(id.clone(), action, done))
}

/// The step that stops a running VM, if it should be off.
fn stop(vm: &VmId, order: &Order, seen: &Seen, observed: &Observed) -> Option<Step> {
    match order.power {
        _ if seen.start != order.start => None,
        Power::On => None,
        Power::Off => {
            let waits = observed.asked.get(vm).is_some_and(|seconds| *seconds < AGAIN);
            (!waits).then(|| Step::Shutdown(vm.clone()))
        }
        Power::Cut => Some(Step::Cut(vm.clone())),
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Note(vm, seen) => write!(f, "note start {} of VM {vm}", seen.start),
            Self::Forget(vm) => write!(f, "remove VM {vm}, which has ended, from libvirt"),
            Self::Start { vm, name, start, definition: _ } => {
                write!(f, "start VM {name} ({vm}), start {start}")
            }
            Self::Abandon(vm) => write!(f, "end VM {vm}, whose move was interrupted at its end"),
            Self::Shutdown(vm) => write!(f, "ask VM {vm} to shut down"),
            Self::NameLink(address) => write!(f, "name the link with {address} {SHARED_LINK}"),
            Self::Change(vm, action, done) => {
                // The agent holds back a step with the same text as the last one.
                let (changes, resets) = (done.control.changes, done.control.resets);
                write!(f, "{action} VM {vm} (change {changes}, reset {resets})")?;
                done.plugged
                    .iter()
                    .try_for_each(|it| write!(f, " with the functions of process {it}"))
            }
            Self::Cut(vm) => write!(f, "switch VM {vm} off"),
        }
    }
}
