//! Chooses new nodes for the running VMs of a node that restarts in a rollout.
//!
//! The reports of the nodes decide whether a VM can move, so a rollout also moves VMs that are pinned or have no record.
//! The records decide which node is best: rules and reservations are broken only if no plan is found that keeps them.
//!
//! The largest VM is placed first, on the node with the least room that is enough, which keeps large gaps for large VMs.
//! Nodes that run the new release are preferred, because a VM there does not have to move again.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use trilith_protocol::drain::Move;
use trilith_types::names::{LabelKey, LabelValue, NodeId, VmId, size};
use trilith_types::networks;
use trilith_types::status::hosting::{self, Hosting};
use trilith_types::vms::Spec;

use super::account::{self, Account, Need, Objection};
use super::{Node, overhead};
use crate::records::{Table, Versioned};
use crate::vms::{NodeVms, Vm};

/// The data for rules, reservations and the readiness of VMs. Without any, a rollout goes by the reports alone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Records {
    /// All VMs on record.
    pub vms: Table<VmId, Versioned<Vm>>,
    /// The reports of the nodes about their VMs.
    pub reports: Table<NodeId, NodeVms>,
    /// The nodes that are online for VMs.
    pub alive: BTreeSet<NodeId>,
    /// The networks of the cluster.
    pub networks: Arc<networks::Records>,
    /// The labels of each node.
    pub labels: BTreeMap<NodeId, BTreeMap<LabelKey, LabelValue>>,
    /// The names of each node's devices for VMs.
    pub devices: BTreeMap<NodeId, BTreeSet<LabelKey>>,
    /// [`State::refused`](trilith_protocol::drain::State::refused) of this node in the present rollout.
    pub refused: BTreeMap<String, String>,
}

/// A VM that leaves the node.
struct Leaving<'a> {
    uuid: &'a str,
    stuck: Option<&'a String>,
    /// The node that reports it as well, because it is on its way there.
    arrives: Option<NodeId>,
    /// Its need by its record, if it has one.
    recorded: Need<'a>,
    reported: Need<'a>,
}

/// A node that can get VMs, with its account by the records and by its report alone.
#[derive(Clone)]
struct Target<'a> {
    recorded: Account<'a>,
    reported: Account<'a>,
    is_upgraded: bool,
}

/// The most that a ranking considers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Groups,
    Rules,
    Reports,
}

/// The nodes that come first.
#[derive(Clone, Copy)]
struct Prefer {
    /// Those with room for the whole [`overhead`].
    safe: bool,
    upgraded: bool,
    /// Those with the most room instead of the least.
    empty: bool,
}

/// The preferences, in the order in which they are tried.
const PREFERENCES: [Prefer; 5] = [
    Prefer { safe: true, upgraded: true, empty: false },
    Prefer { safe: true, upgraded: false, empty: false },
    Prefer { safe: false, upgraded: true, empty: false },
    Prefer { safe: false, upgraded: false, empty: false },
    Prefer { safe: true, upgraded: false, empty: true },
];

/// The numbers of VMs that cannot move, of those that restart, of broken rules and reservations, and of VMs that are badly placed
/// in their groups.
type Cost = ((usize, usize), usize, usize);

/// The moves for each node in `sources`, as if it alone restarted. `nodes`: those that can get VMs.
pub(crate) fn plans(
    sources: &BTreeMap<NodeId, &Hosting>,
    nodes: &BTreeMap<NodeId, Node<'_>>,
    upgraded: &BTreeSet<NodeId>,
    records: &Records,
) -> BTreeMap<NodeId, Vms> {
    let vms = &records.vms;
    let mut reporters: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
    for (id, node) in nodes {
        for uuid in node.hosting.into_iter().flat_map(|hosting| hosting.vms.keys()) {
            reporters.entry(uuid.as_str()).or_default().push(*id);
        }
    }
    // The accounts take a look at all VMs, and are the same for each node whose own VMs are not moving.
    let mut shared: Option<Vec<Target<'_>>> = None;
    let mut all = BTreeMap::new();
    for (&from, &own) in sources {
        let elsewhere = |uuid: &str| reporters.get(uuid)?.iter().copied().rfind(|id| *id != from);
        // A record follows its VM only after the move. A VM that has yet to leave counts on no other node, even if a person
        // has requested its move.
        let home = |vm: &Vm| match elsewhere(vm.id.as_str()) {
            Some(node) if node != vm.place.node => Some(node),
            None if own.vms.contains_key(vm.id.as_str()) => Some(from),
            _ => Some(vm.destination()),
        };
        let stays = |vm: &Vm| vm.place.node == from && vm.destination() == from;
        let rests = |uuid: &str| elsewhere(uuid).is_none() && record(uuid, vms).is_none_or(stays);
        let mut others = if own.vms.keys().map(String::as_str).all(rests) {
            shared.get_or_insert_with(|| all_targets(nodes, upgraded, vms, home)).clone()
        } else {
            all_targets(nodes, upgraded, vms, home)
        };
        others.retain(|it| it.reported.id != from);
        all.insert(from, plan_of(own, &others, records, elsewhere));
    }
    all
}

fn record<'a>(uuid: &str, vms: &'a Table<VmId, Versioned<Vm>>) -> Option<&'a Vm> {
    let id = VmId::try_from(uuid.to_owned()).ok()?;
    vms.get(&id).map(|it| &it.value)
}

/// The nodes with their accounts. `home`: the node on which a VM on record counts.
fn all_targets<'a>(
    nodes: &BTreeMap<NodeId, Node<'a>>,
    upgraded: &BTreeSet<NodeId>,
    vms: &'a Table<VmId, Versioned<Vm>>,
    home: impl Fn(&Vm) -> Option<NodeId>,
) -> Vec<Target<'a>> {
    let recorded = account::all(nodes, vms.values().map(|it| &it.value), home).into_values();
    let reported = account::all(nodes, std::iter::empty(), |_| None).into_values();
    let targets = recorded.zip(reported).map(|(recorded, reported)| {
        let is_upgraded = upgraded.contains(&recorded.id);
        Target { recorded, reported, is_upgraded }
    });
    targets.collect()
}

/// The moves of the VMs in the report `own`. `elsewhere`: another node that reports the VM with this UUID.
fn plan_of(
    own: &Hosting,
    targets: &[Target<'_>],
    Records { vms, refused, .. }: &Records,
    elsewhere: impl Fn(&str) -> Option<NodeId>,
) -> Vms {
    let spec = |vm: &hosting::Vm| Spec::new(u16::try_from(vm.cpus).unwrap_or(u16::MAX), vm.memory);
    let specs: Vec<Spec> = own.vms.values().map(spec).collect();
    let leaving = own.vms.iter().zip(&specs).map(|((uuid, vm), spec)| {
        let (name, whole, running) = (vm.name.as_str(), overhead::reported(vm), Some((own, vm)));
        let reported = Need { name, spec, whole, running };
        let recorded = record(uuid, vms).map_or(reported, |it| Need { running, ..Need::of(it) });
        let arrives = elsewhere(uuid.as_str());
        Leaving {
            uuid,
            stuck: vm.stuck.as_ref().or(refused.get(uuid)),
            arrives,
            recorded,
            reported,
        }
    });
    let mut leaving: Vec<Leaving<'_>> = leaving.collect();
    // VMs that may restart get the room that the others leave.
    leaving.sort_by_key(|Leaving { uuid, recorded, reported, .. }| {
        (recorded.spec.upgrade_restart, Reverse(reported.spec.memory), reported.name, *uuid)
    });
    cheapest(&leaving, targets)
}

/// The first of the plans with the lowest cost. A scope is tried only if it can lower that cost.
fn cheapest<'a>(leaving: &[Leaving<'a>], targets: &[Target<'a>]) -> Vms {
    let (mut best, mut lowest): (Vms, Cost) = (Vms::default(), ((usize::MAX, 0), 0, 0));
    let fixed = || leaving.iter().filter(|vm| vm.stuck.is_some());
    let restarts = fixed().filter(|vm| vm.recorded.spec.upgrade_restart).count();
    let stuck = (fixed().count() - restarts, restarts);
    for (scope, enough) in [
        (Scope::Groups, (stuck, 0, 0)),
        (Scope::Rules, (stuck, 0, usize::MAX)),
        (Scope::Reports, (stuck, usize::MAX, usize::MAX)),
    ] {
        for prefer in PREFERENCES {
            if lowest <= enough {
                return best;
            }
            let (vms, cost) = assign(leaving, targets.to_vec(), scope, prefer);
            if cost < lowest {
                (best, lowest) = (vms, cost);
            }
        }
    }
    best
}

/// Assigns each VM to a node.
fn assign<'a>(
    leaving: &[Leaving<'a>],
    mut targets: Vec<Target<'a>>,
    scope: Scope,
    prefer: Prefer,
) -> (Vms, Cost) {
    let running = u32::try_from(leaving.len()).unwrap_or(u32::MAX);
    let (mut plan, mut rules) = (Vms { running, ..Vms::default() }, 0);
    for vm in leaving {
        let name = vm.reported.name.to_owned();
        let has_partners = targets.iter().any(|it| it.recorded.partners(vm.recorded.spec) > 0);
        let able = targets.iter_mut().filter(|it| vm.stuck.is_none() && it.can_have(vm));
        let Some(best) = able.min_by_key(|it| it.rank(vm, scope, prefer)) else {
            let list =
                if vm.recorded.spec.upgrade_restart { &mut plan.restarts } else { &mut plan.stuck };
            list.insert(name, vm.stuck.cloned().unwrap_or_else(|| refusal(vm, &targets)));
            continue;
        };
        let to = best.reported.node.name.clone();
        if vm.arrives.is_none() {
            let mut reasons = broken_rules(&best.recorded, &vm.recorded);
            rules += reasons.len();
            reasons.extend(broken_groups(&best.recorded, vm.recorded.spec, has_partners));
            plan.broken
                .extend(reasons.iter().map(|why| format!("{name} moves to {to}, which {why}")));
            best.recorded.add(&vm.recorded, 0);
            best.reported.add(&vm.reported, 0);
        }
        plan.moves.push(Move::new(vm.uuid.to_owned(), name, to, None));
    }
    let cost = ((plan.stuck.len(), plan.restarts.len()), rules, plan.broken.len() - rules);
    (plan, cost)
}

impl Target<'_> {
    /// Whether the VM can move here, whatever the records are. One that is on its way keeps its target. One that is emulated
    /// already loses nothing without KVM, so a cluster can return to a release that has no `vms.emulation`.
    fn can_have(&self, vm: &Leaving<'_>) -> bool {
        let is_emulated = vm.reported.running.is_some_and(|(own, _)| own.without_kvm.is_some());
        let is_moot =
            |objection: &Objection<'_>| is_emulated && matches!(objection, Objection::NoKvm);
        match vm.arrives {
            Some(id) => id == self.reported.id,
            None => self.reported.objections(&vm.reported).iter().all(is_moot),
        }
    }

    /// The node with the lowest rank gets the VM. Reserved memory is taken last, because that can overfill a node.
    fn rank(&self, vm: &Leaving<'_>, scope: Scope, prefer: Prefer) -> impl Ord + use<> {
        let (account, need) = match scope {
            Scope::Groups | Scope::Rules => (&self.recorded, &vm.recorded),
            Scope::Reports => (&self.reported, &vm.reported),
        };
        (
            account.room < need.takes(),
            account.objections(need).len(),
            (scope == Scope::Groups).then(|| account.fit(need.spec)),
            prefer.safe && account.safe() < need.whole,
            prefer.upgraded && !self.is_upgraded,
            if prefer.empty { u64::MAX - account.room } else { account.room },
            account.id,
        )
    }
}

/// The rules and reservations that a VM breaks on a node.
fn broken_rules(account: &Account<'_>, need: &Need<'_>) -> Vec<String> {
    let text = |objection: &Objection<'_>| match objection {
        Objection::Memory(room) => format!("has only {} that is not reserved", size(*room)),
        other => other.to_string(),
    };
    account.objections(need).iter().map(text).collect()
}

/// The groups of a VM that a node does not suit. `has_partners`: whether any node has VMs to run together with.
fn broken_groups(account: &Account<'_>, spec: &Spec, has_partners: bool) -> Vec<String> {
    let spread = spec.placement.spread.iter().filter(|_| account.rivals(spec) > 0);
    let is_alone = has_partners && account.partners(spec) == 0;
    let together = spec.placement.together.iter().filter(|_| is_alone);
    spread
        .map(|group| format!("has another VM with `--spread {group}`"))
        .chain(together.map(|group| format!("has no other VM with `--together {group}`")))
        .collect()
}

/// Why no node can have a VM.
fn refusal(vm: &Leaving<'_>, targets: &[Target<'_>]) -> String {
    if targets.is_empty() {
        return "no other node answers with a proven release and its free memory".into();
    }
    vm.reported.refusal(targets.iter().filter_map(|Target { reported, .. }| {
        let why = reported.objections(&vm.reported).into_iter().next()?;
        Some(format!("{} {why}", reported.node.name))
    }))
}

#[cfg(test)]
mod tests;

/// The VMs on a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Vms {
    /// How many run.
    pub running: u32,
    /// Those that cannot move while they run, or have nowhere to go, with the reason.
    pub stuck: BTreeMap<String, String>,
    /// Those of such VMs that may shut down with the node instead, with the reason.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub restarts: BTreeMap<String, String>,
    /// The target nodes of the other VMs.
    pub moves: Vec<Move>,
    /// The rules and reservations that these moves break, as sentences.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub broken: Vec<String>,
}
