//! Finds the moves that are worth it without a request. They need clearer reasons than [`super::moves()`].
//!
//! Under a steady load they come to an end, because no move gives rise to a more urgent reason than its own.

use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};

use trilith_types::names::{NodeId, VmId};
use trilith_types::status::hosting;

use super::super::account::{self, Account, Need};
use super::super::{Node, spare};
use super::runs;
use super::usage::{FULL, Usage};
use crate::records::format::NEWEST;
use crate::records::stored::vms::STEP;
use crate::vms::Vm;

/// The most nodes that are tried for one VM.
const TARGETS: usize = 8;
/// The pairs of a VM and a node that one search may visit for the reserve. Each move that is tried visits all of them.
const PAIRS: usize = 1_000_000;

/// The state of the cluster.
pub struct Facts<'a> {
    /// All nodes.
    pub nodes: &'a BTreeMap<NodeId, Node<'a>>,
    /// All VMs on record.
    pub vms: &'a BTreeMap<VmId, Vm>,
    /// The measurements of the nodes that have any.
    pub usage: BTreeMap<NodeId, &'a Usage>,
    /// The VMs that have moved recently.
    pub resting: BTreeSet<&'a VmId>,
    /// Whether the VMs of any one node must have room on the others.
    pub keeps_reserve: bool,
}

/// The reason for a move, the most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// The VM may not run on its node.
    Rule,
    /// The new node suits its groups or its number of CPUs better.
    Fit,
    /// The VMs of its node wait for CPUs.
    Cpus,
    /// The new node is much emptier.
    Memory,
}

/// A suggested move.
#[derive(Debug, Clone)]
pub struct Suggestion<'a> {
    /// The VM.
    pub vm: &'a Vm,
    /// Its new node.
    pub to: NodeId,
    /// The kind of its reason.
    pub reason: Reason,
    /// The reason, for people.
    pub text: String,
}

/// A node that answers and is not drained.
struct Host<'a> {
    account: Account<'a>,
    hosting: &'a hosting::Hosting,
    usage: Option<&'a Usage>,
    /// The part of its memory that running VMs take, in thousandths.
    fill: u64,
}

/// A VM that may move.
struct Guest<'a> {
    own: &'a Host<'a>,
    need: Need<'a>,
    /// The rule that its node breaks.
    broken: Option<String>,
    /// [`Account::fit`] of its node, without the VM itself.
    fit: (usize, Reverse<usize>, bool),
    /// Its value in [`Usage::waiting`].
    demand: Option<u64>,
}

impl<'a> Facts<'a> {
    /// The next moves, the most urgent first. No two of them have a node in common.
    pub fn suggestions(&self) -> Vec<Suggestion<'a>> {
        let accounts = account::all(self.nodes, self.vms.values(), |vm| Some(vm.destination()));
        let hosts: BTreeMap<NodeId, Host<'_>> = accounts
            .into_iter()
            .filter_map(|(id, it)| Some((id, Host::new(it, self.usage.get(&id).copied())?)))
            .collect();
        let mut all = Vec::new();
        for vm in self.vms.values().filter(|vm| may_move(vm) && !self.resting.contains(&vm.id)) {
            let guest = hosts.get(&vm.place.node).and_then(|own| Guest::new(vm, own));
            let Some(guest) = guest else { continue };
            for (reason, to) in guest.targets(&hosts) {
                // Busy and large VMs first, and from the fullest node, which needs the fewest moves.
                let rank = (reason, Reverse((guest.demand, guest.own.fill, vm.spec.memory)));
                let text = guest.text(reason, to);
                all.push((rank, Suggestion { vm, to: to.account.id, reason, text }));
            }
        }
        all.sort_by_key(|(rank, _)| *rank);
        // With few nodes, most of the work is for the accounts.
        let mut checks = 0..=PAIRS / (self.vms.len().max(1) * self.nodes.len().max(20));
        let (mut taken, mut chosen) = (BTreeSet::new(), Vec::new());
        for (_, it) in all {
            let ends = [it.vm.place.node, it.to];
            let mut is_safe = || {
                checks.next().is_some() && spare::outlasts_move(self.nodes, self.vms, it.vm, it.to)
            };
            if ends.iter().all(|id| !taken.contains(id)) && (!self.keeps_reserve || is_safe()) {
                taken.extend(ends);
                chosen.push(it);
            }
        }
        chosen
    }
}

/// A VM stays after a failed move, during other work, and with virtual functions, whose links a move interrupts.
fn may_move(vm: &Vm) -> bool {
    let opts_out =
        vm.spec.labels.iter().any(|(key, it)| (key.as_str(), it.as_str()) == ("balance", "off"));
    runs(vm)
        && !opts_out
        && vm.format <= NEWEST
        && vm.moving.is_none()
        && !vm.control.suspended
        && vm.snapshot.as_ref().is_none_or(|it| it.error.is_some())
        && vm.open_disk_work().is_none()
        && vm.spec.functions().next().is_none()
}

impl<'a> Host<'a> {
    fn new(account: Account<'a>, usage: Option<&'a Usage>) -> Option<Self> {
        let hosting = account.node.hosting.filter(|_| !account.node.drained)?;
        let taken: u64 = hosting.vms.values().map(hosting::Vm::takes).sum();
        let fill = taken.saturating_mul(1000).div_ceil(taken.saturating_add(hosting.room).max(1));
        Some(Self { account, hosting, usage, fill })
    }

    fn is_short(&self) -> bool {
        self.usage.is_some_and(|it| !it.waiting.is_empty())
    }

    /// Whether it is known to have CPUs for this further demand, although its report ignores small changes.
    fn can_serve(&self, demand: u64) -> bool {
        let used = if self.hosting.vms.is_empty() { Some(0) } else { self.usage.map(|it| it.used) };
        let most = (FULL - STEP) * self.hosting.cpus as u64;
        !self.account.is_busy() && used.is_some_and(|used| used.saturating_add(demand) <= most)
    }
}

impl<'a> Guest<'a> {
    fn new(vm: &'a Vm, own: &'a Host<'a>) -> Option<Self> {
        let seen = own.hosting.vms.get(vm.id.as_str()).filter(|it| it.stuck.is_none())?;
        let (rivals, Reverse(partners), is_narrow) = own.account.fit(&vm.spec);
        Some(Self {
            own,
            need: Need { running: Some((own.hosting, seen)), ..Need::of(vm) },
            broken: account::exclusions(&vm.spec, own.account.node)
                .first()
                .map(ToString::to_string),
            fit: (rivals.saturating_sub(1), Reverse(partners.saturating_sub(1)), is_narrow),
            demand: own.usage.and_then(|it| it.waiting.get(&seen.name)).copied(),
        })
    }

    /// The nodes that are better than its own, the best first.
    fn targets<'b>(&self, hosts: &'b BTreeMap<NodeId, Host<'b>>) -> Vec<(Reason, &'b Host<'b>)> {
        let others = hosts.values().filter(|it| it.account.id != self.own.account.id);
        let mut all: Vec<_> = others
            .filter(|it| it.account.safe() >= self.need.whole)
            .filter_map(|it| Some((self.reason(it)?, it)))
            .collect();
        all.sort_by_cached_key(|(reason, it)| {
            (*reason, it.account.fit(self.need.spec), it.is_short(), Reverse(it.account.room))
        });
        all.into_iter()
            .filter(|(_, it)| it.account.objections(&self.need).is_empty())
            .take(TARGETS)
            .collect()
    }

    fn reason(&self, to: &Host<'_>) -> Option<Reason> {
        if self.broken.is_some() {
            return Some(Reason::Rule);
        }
        match (to.account.fit(self.need.spec).cmp(&self.fit), self.demand) {
            (Ordering::Less, _) => Some(Reason::Fit),
            (Ordering::Greater, _) => None,
            (Ordering::Equal, Some(demand)) => to.can_serve(demand).then_some(Reason::Cpus),
            (Ordering::Equal, None) => {
                // Its own use is not reported, so the highest possible one counts.
                let demand = self.own.usage?.used.min(u64::from(self.need.spec.cpus) * 100);
                let is_emptier = 3 * to.fill < 2 * self.own.fill
                    && self.own.hosting.vms.len() > 1
                    && to.account.room >= self.own.account.room + 2 * self.need.takes();
                (is_emptier && to.can_serve(demand)).then_some(Reason::Memory)
            }
        }
    }

    fn text(&self, reason: Reason, to: &Host<'_>) -> String {
        let (old, new) = (self.own.account.node.name, to.account.node.name);
        let (rivals, partners, _) = to.account.fit(self.need.spec);
        match reason {
            Reason::Rule => format!("{old} {}", self.broken.as_deref().unwrap_or_default()),
            Reason::Fit if rivals < self.fit.0 => format!("{old} has too many VMs of its group"),
            Reason::Fit if partners < self.fit.1 => format!("it belongs with VMs on {new}"),
            Reason::Fit => format!("it has more CPUs than {old}"),
            Reason::Cpus => format!("the VMs on {old} have waited for CPUs for ten minutes"),
            Reason::Memory => {
                let (high, low) = (self.own.fill / 10, to.fill / 10);
                format!("VMs take {high} % of the memory of {old}, and {low} % of that of {new}")
            }
        }
    }
}

#[cfg(test)]
mod tests;
