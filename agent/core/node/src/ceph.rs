//! The coordinator's Ceph monitor and manager: decides when a monitor's store may be created and when the daemons may
//! start.
//!
//! The subject `services` starts the daemons; this subject writes the permit files that their units require. The files
//! are gone after each boot. The monitor's unit creates the store before its first start, from the members listed in
//! the permit (`/usr/lib/trilith/ceph-mon-prepare`). Every store is created from the same monitor map, also that of a
//! joining monitor: it finds the quorum by the other monitors' addresses and takes map and data from there. Joining
//! monitors cannot form a second quorum, because a monitor joins only an existing majority, so that the joining ones
//! are always a minority.
//!
//! A node that is no longer a coordinator keeps its store, with a mark. Its monitor is removed from Ceph's map (subject
//! `pools`), and Ceph never starts a removed monitor again. So if the node becomes a coordinator again, its monitor
//! joins with a new store. The old one is removed only when the other monitors have a quorum.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use trilith_types::names::{NodeId, NodeName};
use trilith_types::problem::{Problem, problem};
use trilith_types::status::values::Data;
use trilith_types::status::{Details, MemberState, ServiceRole, Values};
use trilith_types::subject::{Plan, Subject};

use crate::quorum::restart_lock::{self, Coordinators, Seen};
use crate::quorum::{self, Decision, Others, PeerReport, rejoin};
use rebuild::{Found, Search};

pub mod answer; // answer of a monitor to `mon_status`
pub mod groups; // states of placement groups
pub mod keyrings; // keyrings and the capabilities of keys
pub mod keys; // the keys in the monitors' store
pub mod osds; // OSDs on the disks of a node
pub mod pools; // pools, clients and health of the whole cluster
pub mod rebuild; // OSDs that have lost all monitors
pub mod space; // the free space after the loss of a disk or a node
pub mod survivors; // the monitors that are removed without a quorum
#[cfg(test)]
mod tests;

/// Folder of the monitors' stores, each in a folder `ceph-NAME` (`mon data`).
pub const MONITORS: &str = "/var/lib/ceph/mon";

/// Permit to start the monitor, with the list of all monitors. `ceph-mon@.service` requires and reads it.
pub const MONITOR_PERMIT: &str = "/run/trilith/permits/ceph-mon";

/// Permit to start the manager.
pub const MANAGER_PERMIT: &str = "/run/trilith/permits/ceph-mgr";

/// The file in a store with the names of the monitors that continue alone, for `ceph-mon-prepare`.
pub const SURVIVORS: &str = "survivors";

/// Port of the monitors for version 2 of Ceph's protocol.
const PORT: u16 = 3300;

/// Ceph's monitor and manager on a coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ceph;

/// The monitors of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Desired {
    /// This node.
    pub node: NodeId,
    /// All coordinators; each has a monitor of the same name. Any other node has nothing to do.
    pub members: BTreeMap<NodeId, NodeName>,
    /// Address of each monitor on Ceph's public network.
    pub addresses: BTreeMap<NodeId, IpAddr>,
    /// The cluster's identity, a UUID (`fsid`).
    pub cluster: String,
    /// Whether no other node has a monitor or an OSD.
    #[serde(default)]
    pub is_alone: bool,
}

/// Observed state of the node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Observed {
    /// The stores in [`MONITORS`], by the name of their monitor.
    #[serde(default)]
    pub stores: BTreeMap<String, Store>,
    /// Content of the monitor's permit, if the file exists.
    #[serde(default)]
    pub monitor_permit: Option<String>,
    /// Whether the manager's permit exists.
    #[serde(default)]
    pub manager_permit: bool,
    /// The monitor on this node.
    pub monitor: Monitor,
    /// State of this node's restart lock for Ceph's daemons.
    #[serde(default)]
    pub restart_lock: Seen,
    /// Why this node's OSDs may not stop now (`osd ok-to-stop`). Queried only when nothing else delays the restart.
    #[serde(default)]
    pub objection: Option<String>,
    /// The other coordinators.
    #[serde(default)]
    pub others: Others,
    /// Whether the agent has followed them for less than [`rejoin::GRACE`].
    #[serde(default)]
    pub is_early: bool,
    /// The request to search the disks for OSDs, if the file exists.
    #[serde(default)]
    pub search: Option<Search>,
    /// The result of the search; `None`: there is none yet.
    #[serde(default)]
    pub found: Option<Found>,
}

/// A monitor's store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Store {
    /// The cluster's identity from the file `cluster`, which is written when the store is complete.
    pub cluster: Option<String>,
    /// Whether the monitor was ever in a quorum: the file `quorum`, which this subject writes.
    pub quorum: bool,
    /// Whether the node was no coordinator since then: the file `former`, which this subject writes.
    pub former: bool,
}

/// State of this node's monitor, as `mon_status` reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Monitor {
    /// The monitor does not answer, with the reason.
    Away(String),
    /// The monitor runs outside the quorum: `probing`, `electing`, `synchronizing`.
    Out(String),
    /// The monitor is in the quorum.
    In {
        /// Leader or peon.
        role: ServiceRole,
        /// The name of the leader.
        leader: String,
        /// The names of all monitors in the quorum.
        quorum: Vec<String>,
    },
}

/// One change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Remove both permits.
    Forbid,
    /// Permit the monitor to start, and to create its store if it has none. The text lists all monitors.
    PermitMonitor(String),
    /// Record that the monitor was in a quorum.
    Settle(NodeName),
    /// Mark the store of the monitor of this name, because the node is no longer a coordinator.
    Retire(String),
    /// Remove this mark: the monitor is in a quorum again.
    Reinstate(NodeName),
    /// Remove a marked store, so that the monitor can join with a new one.
    Discard(NodeName),
    /// Request a search for OSDs on the node's disks.
    Search(Search),
    /// Withdraw that request.
    EndSearch,
    /// Permit the manager to start.
    PermitManager,
    /// Change the state of the restart lock.
    RestartLock(restart_lock::Step),
}

impl Monitor {
    /// The monitor's role in the quorum; `None` outside a quorum.
    pub fn role(&self) -> Option<&ServiceRole> {
        match self {
            Self::In { role, .. } => Some(role),
            Self::Away(_) | Self::Out(_) => None,
        }
    }
}

impl Subject for Ceph {
    const NAME: &'static str = "ceph";
    type Desired = Desired;
    type Observed = Observed;
    type Step = Step;

    fn plan(desired: &Desired, observed: &Observed) -> Plan<Step> {
        let mut plan = Plan::default();
        let permitted = observed.monitor_permit.is_some() || observed.manager_permit;
        plan.steps.extend(search_step(desired, observed));
        let Some(name) = desired.members.get(&desired.node) else {
            plan.steps.extend(permitted.then_some(Step::Forbid));
            plan.steps.extend(retired(desired, observed));
            restart(observed, alone(&observed.restart_lock), &mut plan);
            return plan;
        };
        if let Some(step) = reinstated(desired, observed, name) {
            plan.steps.push(step);
            return plan;
        }
        let store = match data(desired, &observed.stores) {
            Data::Foreign { reason } => {
                plan.steps.extend(permitted.then_some(Step::Forbid));
                let reason = format!("{reason}; the store is not changed, and Ceph is not started");
                plan.problems.push(problem(MONITORS, reason));
                return plan;
            }
            Data::Present { .. } if let Some(problems) = awaited(desired, observed) => {
                plan.problems = problems;
                return plan;
            }
            Data::Founding | Data::Present { .. } => MakeStore::No,
            Data::Empty => match without_store(desired, observed) {
                Decision::Form => MakeStore::ToForm,
                Decision::Join => MakeStore::ToJoin,
                Decision::Wait(reasons) => {
                    plan.steps.extend(permitted.then_some(Step::Forbid));
                    plan.problems.extend(reasons);
                    return plan;
                }
            },
        };
        permit(desired, observed, store, &mut plan);
        keep(desired, observed, name, &mut plan);
        let Desired { node: me, members, .. } = desired;
        let role = observed.monitor.role();
        let table = Coordinators { members, me: *me, role, others: &observed.others };
        let lock = restart_lock::plan(table, &observed.restart_lock);
        plan.problems.extend(lock.problems);
        restart(observed, lock.steps, &mut plan);
        plan
    }

    fn details(desired: &Desired, observed: &Observed) -> Details {
        if !desired.members.contains_key(&desired.node) {
            return Details::default();
        }
        let (role, leader, quorum) = match &observed.monitor {
            Monitor::In { role, leader, quorum } => {
                (Some(role.clone()), Some(leader.clone()), quorum.as_slice())
            }
            Monitor::Away(_) | Monitor::Out(_) => (None, None, [].as_slice()),
        };
        let state = |(id, name): (&NodeId, &NodeName)| {
            let state = match observed.others.get(id) {
                _ if leader.as_deref() == Some(name.as_str()) => {
                    MemberState::Serves(ServiceRole::Leader)
                }
                _ if quorum.iter().any(|member| member == name.as_str()) => {
                    MemberState::Serves(ServiceRole::Peon)
                }
                _ if *id == desired.node => MemberState::OutOfQuorum,
                Some(witness) => witness.state(),
                None => MemberState::NoAnswer,
            };
            (name.to_string(), state)
        };
        let members = desired.members.iter().map(state).collect();
        let data = data(desired, &observed.stores);
        let has_osds = observed.found.as_ref().map(Found::has_osds);
        let has_only_osds = data == Data::Empty && has_osds == Some(true);
        let values = Values { members, ..Values::default() };
        // The others form a cluster if this node reports that it is empty, so it must have searched its disks.
        let data = (data != Data::Empty || has_osds == Some(false)).then_some(data);
        let restart_lock = Some(observed.restart_lock.stand);
        Details { data, has_only_osds, role, leader, restart_lock, ..Details::of(values) }
    }
}

/// Why a monitor with a store may not start yet in this boot; `None`: it may.
fn awaited(desired: &Desired, observed: &Observed) -> Option<Vec<Problem>> {
    let Observed { others, is_early, .. } = observed;
    let objections = rejoin::objections(&desired.members, desired.node, others, *is_early);
    (observed.monitor_permit.is_none() && !objections.is_empty()).then_some(objections)
}

/// Decides for a coordinator without a store. It forms a cluster only if its disks have no OSD of this one.
fn without_store(desired: &Desired, observed: &Observed) -> Decision {
    let decision = quorum::decide(&desired.members, desired.node, &observed.others);
    let others_have_data =
        observed.others.values().any(|it| matches!(it.data(), Some(Data::Present { .. })));
    let own = match &observed.found {
        _ if others_have_data => return decision,
        Some(found) if !found.has_osds() => return decision,
        Some(found) => found.problem(&search(desired)),
        None => "the node searches its disks for OSDs of this cluster".into(),
    };
    let mut reasons = vec![problem("monitor", own)];
    if let Decision::Wait(more) = decision {
        reasons.extend(more);
    }
    Decision::Wait(reasons)
}

/// The step that keeps a search going while a coordinator has no store.
fn search_step(desired: &Desired, observed: &Observed) -> Option<Step> {
    let is_due = desired.members.contains_key(&desired.node) && observed.stores.is_empty();
    let wanted = is_due.then(|| search(desired));
    (wanted != observed.search).then(|| wanted.map_or(Step::EndSearch, Step::Search))
}

fn search(desired: &Desired) -> Search {
    Search {
        cluster: desired.cluster.clone(),
        name: desired.members.get(&desired.node).map_or_default(NodeName::to_string),
        monitors: monitors(desired),
        is_alone: desired.is_alone,
    }
}

/// Marks the stores on a node that is not a coordinator.
fn retired(desired: &Desired, observed: &Observed) -> impl Iterator<Item = Step> {
    let stores = observed.stores.iter().filter(move |(_, store)| {
        store.cluster.as_ref() == Some(&desired.cluster) && !store.former
    });
    stores.map(|(name, _)| Step::Retire(name.clone()))
}

/// The step for the marked store of a node that is a coordinator again. While the others have no quorum, the store
/// stays in use: the monitor may still be in their map, and be needed for the quorum.
fn reinstated(desired: &Desired, observed: &Observed, name: &NodeName) -> Option<Step> {
    observed.stores.get(name.as_str()).filter(|store| store.former)?;
    if matches!(observed.monitor, Monitor::In { .. }) {
        return Some(Step::Reinstate(name.clone()));
    }
    let decision = quorum::decide(&desired.members, desired.node, &observed.others);
    let others_serve = quorum::serve(&observed.others);
    (others_serve && decision == Decision::Join).then(|| Step::Discard(name.clone()))
}

/// Restart lock of a node with OSDs and without a monitor. It takes no part in the vote of the coordinators: it
/// restarts its OSDs when Ceph reports that all data stays available. If two such nodes restart at once, some data may
/// be unavailable for a few seconds.
fn alone(Seen { stand, due, .. }: &Seen) -> Vec<restart_lock::Step> {
    match (due, stand.holds) {
        (true, false) => vec![restart_lock::Step::Permit],
        (false, true) => vec![restart_lock::Step::Revoke],
        (true, true) | (false, false) => Vec::new(),
    }
}

/// Adds the steps of the restart lock to the plan. While Ceph objects to stopping the OSDs, the step that permits the
/// restart is left out, and the other nodes wait.
fn restart(observed: &Observed, mut steps: Vec<restart_lock::Step>, plan: &mut Plan<Step>) {
    if let Some(objection) = &observed.objection
        && steps.contains(&restart_lock::Step::Permit)
    {
        steps.retain(|step| *step != restart_lock::Step::Permit);
        plan.problems.push(problem("osds", format!("cannot restart the OSDs yet: {objection}")));
    }
    plan.steps.extend(steps.into_iter().map(Step::RestartLock));
}

/// State of the monitor's data, as reported to the other nodes.
pub fn data(desired: &Desired, stores: &BTreeMap<String, Store>) -> Data {
    let foreign = |reason: String| Data::Foreign { reason };
    let own = desired.members.get(&desired.node).map(NodeName::as_str);
    if let Some(other) = stores.keys().find(|name| Some(name.as_str()) != own) {
        return foreign(format!(
            "there is a store of the monitor {other}, which is not this node's"
        ));
    }
    match own.and_then(|own| stores.get(own)) {
        None => Data::Empty,
        Some(Store { cluster: None, .. }) => {
            foreign("there is a store without the file `cluster`, so its cluster is unknown".into())
        }
        Some(Store { cluster: Some(cluster), .. }) if *cluster != desired.cluster => foreign(
            format!("the store belongs to the cluster {cluster}, not to {}", desired.cluster),
        ),
        Some(Store { quorum: true, .. }) => Data::Present { cluster: desired.cluster.clone() },
        Some(Store { quorum: false, .. }) => Data::Founding,
    }
}

/// Whether the monitor's unit may create a store. A store that was removed while the permit exists is not created again
/// without a new decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MakeStore {
    ToForm,
    ToJoin,
    No,
}

/// Writes the permit of the monitor if it is missing or outdated.
fn permit(desired: &Desired, observed: &Observed, store: MakeStore, plan: &mut Plan<Step>) {
    let permit = permission(desired, store);
    if observed.monitor_permit.as_ref() != Some(&permit) {
        plan.steps.push(Step::PermitMonitor(permit));
    }
}

/// Plans the steps after the monitor's permit: record its first quorum, then permit the manager.
fn keep(desired: &Desired, observed: &Observed, name: &NodeName, plan: &mut Plan<Step>) {
    match &observed.monitor {
        Monitor::In { .. } => {
            let store = observed.stores.get(name.as_str());
            let unsettled = store.is_some_and(|store| !store.quorum);
            plan.steps.extend(unsettled.then(|| Step::Settle(name.clone())));
            plan.steps.extend((!observed.manager_permit).then_some(Step::PermitManager));
        }
        Monitor::Away(reason) => plan.problems.push(problem("monitor", reason.clone())),
        Monitor::Out(state) => {
            let reason = format!("the monitor is not in a quorum; its state is {state}");
            plan.problems.push(problem("quorum", reason));
            plan.problems.extend(missing(desired, observed));
        }
    }
}

/// The other monitors that do not answer or are in no quorum, as problems.
fn missing<'a>(desired: &'a Desired, observed: &'a Observed) -> impl Iterator<Item = Problem> + 'a {
    let others = desired.members.iter().filter(|(id, _)| **id != desired.node);
    others.filter_map(|(id, name)| match observed.others.get(id)? {
        PeerReport::Silent(reason) => {
            Some(problem(name.as_str(), format!("no answer from its agent: {reason}")))
        }
        PeerReport::Says(details) if details.role.is_some() => None,
        witness @ PeerReport::Says(_) => {
            Some(problem(name.as_str(), format!("its monitor is {}", witness.state())))
        }
    })
}

/// The monitors with their addresses, as arguments for `monmaptool`.
fn monitors(desired: &Desired) -> String {
    let monitors = desired.members.iter().filter_map(|(id, name)| {
        let address = match desired.addresses.get(id)? {
            IpAddr::V4(v4) => v4.to_string(),
            IpAddr::V6(v6) => format!("[{v6}]"),
        };
        Some(format!("{name}=[v2:{address}:{PORT}/0]"))
    });
    monitors.collect::<Vec<_>>().join(" ")
}

/// The permit as the monitor's unit reads it (systemd.exec(5), `EnvironmentFile=`).
fn permission(desired: &Desired, store: MakeStore) -> String {
    let monitors = monitors(desired);
    let make = match store {
        MakeStore::ToForm => "MAKE_STORE=yes\n",
        MakeStore::ToJoin => "MAKE_STORE=yes\nCLUSTER_EXISTS=yes\n",
        MakeStore::No => "",
    };
    format!("FSID={}\nMONITORS=\"{monitors}\"\n{make}", desired.cluster)
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Forbid => write!(f, "remove the permits to start monitor and manager"),
            Self::PermitMonitor(text) if text.contains("MAKE_STORE") => {
                write!(f, "permit the monitor to create its store and to start")
            }
            Self::PermitMonitor(_) => write!(f, "permit the monitor to start"),
            Self::Settle(name) => {
                write!(f, "record in {MONITORS}/ceph-{name} that the monitor was in a quorum")
            }
            Self::Retire(name) => {
                write!(f, "mark {MONITORS}/ceph-{name}: this node is no longer a coordinator")
            }
            Self::Reinstate(name) => {
                write!(f, "remove the mark of {MONITORS}/ceph-{name}: the monitor is in a quorum")
            }
            Self::Discard(name) => write!(
                f,
                "remove {MONITORS}/ceph-{name}: the monitor was removed from Ceph and joins with a new store"
            ),
            Self::Search(_) => write!(f, "search the disks for OSDs of this cluster"),
            Self::EndSearch => write!(f, "end the search for OSDs"),
            Self::RestartLock(step) => step.fmt(f),
            Self::PermitManager => write!(f, "permit the manager to start"),
        }
    }
}
