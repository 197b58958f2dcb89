//! The stored types of shutdowns and UPSes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_types::names::{NodeId, NodeName, VmId, VmName};
use trilith_types::vms::{Ended, Orders, Power, RunState, Seen};
use utoipa::ToSchema;

/// Part of the report of a node, from the beginning of its shutdown until its next boot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stopping {
    /// The highest number that a request for a move had when the shutdown began. A VM with a later request has had its try.
    /// `None`: the node moves no more VMs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moves_after: Option<u64>,
}

impl Stopping {
    /// Changes the orders of the node: no VM starts, and those that must shut down are neither suspended nor frozen.
    /// `seen` is `None` while the agent does not answer.
    pub fn restrict(self, orders: &mut Orders, seen: Option<&BTreeMap<VmId, Seen>>) {
        orders.is_closed = true;
        // Until `explain` applies, a VM that was asked to shut down would seem to have decided that, and stay off.
        for (id, order) in orders.vms.iter_mut().filter(|_| self.moves_after.is_none()) {
            // Its start may be under way.
            let is_new =
                seen.is_some_and(|all| all.get(id).is_none_or(|it| it.start < order.start));
            if order.power == Power::On && is_new {
                order.power = Power::Off;
            }
            (order.control.suspended, order.freeze) = (false, None);
        }
    }

    /// Reports the VMs that were asked to shut down as stopped by the node. Otherwise they would stay off.
    pub fn explain(self, seen: &mut BTreeMap<VmId, Seen>) {
        for it in seen.values_mut().filter(|_| self.moves_after.is_none()) {
            if it.state == (RunState::Ended { why: Ended::Shutdown }) {
                it.state = RunState::Ended { why: Ended::Stopped };
            }
        }
    }
}

/// A flaw of the UPS, or of its settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = UpsFlaw)]
pub enum Flaw {
    /// Its battery is worn (`RB`).
    WornBattery,
    /// The mains power bypasses its battery (`BYPASS`).
    Bypass,
    /// It is overloaded (`OVER`).
    Overload,
    /// It has an alarm (`ALARM`).
    Alarm,
    /// It does not offer `ups.command`.
    NoCommand,
    /// The cluster file has no user that may send `ups.command`.
    NoUser,
    /// After that command, it switches off before the nodes are off.
    ShortDelay,
    /// One that this release does not know.
    #[serde(other)]
    Other,
}

/// The nodes that are away on purpose, or whose OSDs have not returned yet.
pub type Absences = BTreeMap<NodeName, Absence>;

/// The absence of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absence {
    /// Its beginning, in seconds since 1970-01-01 UTC.
    pub since: u64,
    /// Whether the flag is set for it, or is about to be.
    pub noout: bool,
}

/// The record of a shutdown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shutdown {
    /// The operator or token that has requested it; `None`: the power has failed.
    pub creator: Option<String>,
    /// Its phase.
    pub phase: Phase,
    /// The beginning of the phase or its last progress, in seconds since 1970-01-01 UTC.
    pub since: u64,
    /// The last time at which the phase was confirmed.
    pub confirmed: u64,
    /// The measure of that progress: the steps that VMs had left, or the charge of the battery.
    pub mark: usize,
    /// The boots that end. A node in another boot has returned.
    pub boots: BTreeMap<NodeId, String>,
    /// The nodes that were online, and so are expected back.
    pub online: BTreeSet<NodeId>,
}

/// The phases of a shutdown, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = ShutdownPhase)]
pub enum Phase {
    /// The VMs shut down, in the reverse order of their starts.
    Vms,
    /// The coordinators send `ups.command`, which switches the output of the UPS off and on.
    Ups,
    /// The nodes go off.
    Nodes,
    /// The site is back, and the VMs wait for the battery.
    Charging,
    /// The VMs start. Those of missing nodes wait for them.
    Return,
}

/// A shutdown of the whole cluster, as the API shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ClusterShutdown)]
pub struct Progress {
    /// The operator or token that has requested it; missing if the power has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub creator: Option<String>,
    /// Its phase.
    pub phase: Phase,
    /// The number of VMs that run.
    pub running: usize,
    /// Those of them that were asked to shut down.
    #[schema(value_type = Vec<String>)]
    pub stopping: Vec<VmName>,
    /// The nodes that were online at the shutdown, and are not now.
    #[schema(value_type = Vec<String>)]
    pub missing: Vec<NodeName>,
}

/// The supply of the site. Of different readings, the last in this order counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Supply {
    /// The UPS does not answer.
    Unknown,
    /// The UPS does not answer, and was on battery before.
    Lost,
    /// It has mains power.
    Mains,
    /// It has mains power, and too little charge for another failure.
    Charging,
    /// The mains power has just failed or returned.
    Unsteady,
    /// It is on battery.
    Battery,
    /// It has been on battery for longer than the cluster file allows.
    Overdue,
    /// Its battery is low, or its server is about to switch it off.
    Critical,
}

/// The state of the UPS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = UpsReading)]
pub struct Reading {
    /// The supply of the site.
    pub supply: Supply,
    /// The seconds that the battery will last; only on battery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runtime: Option<u64>,
    /// The charge of the battery in per cent, rounded down to a multiple of five.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub charge: Option<u8>,
    /// Whether the cluster has a command that makes the UPS switch its output off and on.
    pub can_cycle: bool,
    /// Whether the UPS has accepted that command.
    pub will_cycle: bool,
    /// Why the UPS does not answer, or has refused the command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The seconds that a full battery would last, to within a tenth; only with mains power.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full_runtime: Option<u64>,
    /// Why it would not protect the site.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub flaws: BTreeSet<Flaw>,
}

impl Supply {
    /// Whether the site lacks mains power, as far as that is known.
    pub fn has_failed(self) -> bool {
        matches!(self, Self::Lost | Self::Battery | Self::Overdue | Self::Critical)
    }
}
