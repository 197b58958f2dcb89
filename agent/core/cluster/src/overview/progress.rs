//! The rollout in the overview.

use serde::{Deserialize, Serialize};
use trilith_types::names::{NodeId, NodeName};
use trilith_types::problem::{Problem, problem};
use trilith_types::status::values::Share;
use trilith_types::version::Version;

use super::{NodeState, Overview};
use crate::rollout::{Member, Next, Request, RequestState, View, next, order};

/// The last rollout.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Rollout {
    /// Its state.
    pub state: RolloutState,
    /// Its release; `None`: there is no rollout, or it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub version: Option<Version>,
    /// The nodes that have the release, of those that the rollout does not skip.
    #[serde(default)]
    pub done: Share,
    /// The node that is being upgraded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub upgrading: Option<NodeName>,
    /// Why it has stopped, or why the next node waits.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reasons: Vec<Problem>,
    /// Whether VMs that are not ready have stopped it, so that `trilith upgrade --resume` continues it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub resumable: bool,
}

/// The state of a rollout.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RolloutState {
    /// No coordinator reports whether there is a rollout.
    #[default]
    Unknown,
    /// There is no rollout, or the last one is complete.
    Idle,
    /// It continues.
    Running,
    /// It waits for a person: VMs cannot move off the next node.
    Blocked,
    /// An operator has paused it.
    Paused,
    /// An operator has ended it, and some nodes have its release.
    Aborted,
    /// A failure has stopped it.
    Halted,
}

impl Rollout {
    /// Derives the state of the rollout.
    pub(super) fn of(view: Option<&View>) -> Self {
        let Some(view) = view else { return Self::default() };
        let idle = Self { state: RolloutState::Idle, ..Self::default() };
        let request = view.request.as_ref().filter(|request| !view.is_over(request));
        let Some(request) = request else { return idle };
        let done = done(view, request);
        let upgrading = view.upgrading.as_ref().and_then(|it| view.nodes.get(&it.node));
        let upgrading = upgrading.map(|member| member.name.clone());
        let (state, reasons) = match request.state {
            RequestState::Running => running(view, request),
            RequestState::Paused => (RolloutState::Paused, Vec::new()),
            RequestState::Aborted if done.of == 0 && upgrading.is_none() => return idle,
            RequestState::Aborted => (RolloutState::Aborted, Vec::new()),
        };
        let resumable = state == RolloutState::Halted && view.is_resumable(request);
        Self { state, version: Some(request.version.clone()), done, upgrading, reasons, resumable }
    }
}

fn done(view: &View, request: &Request) -> Share {
    let count = |counts: &dyn Fn(&Member) -> bool| {
        let nodes = view.meant(request).filter(|(_, member)| counts(member)).count();
        u64::try_from(nodes).unwrap_or(u64::MAX)
    };
    Share {
        of: count(&|member: &Member| member.has(&request.version)),
        all: count(&|_: &Member| true),
    }
}

/// Whether a rollout continues, and why it does not or why the next node waits.
fn running(view: &View, request: &Request) -> (RolloutState, Vec<Problem>) {
    let failures = view.failures(request);
    if !failures.is_empty() {
        return (RolloutState::Halted, failures);
    }
    if let Some(reason) = view.awaited_vms(request) {
        return (RolloutState::Running, vec![reason]);
    }
    let first = order(view).first().map(|place| place.node);
    let Some(first) = first.filter(|_| view.upgrading.is_none()) else {
        return (RolloutState::Running, Vec::new());
    };
    let stuck = stuck(view, first);
    if !stuck.is_empty() {
        return (RolloutState::Blocked, stuck);
    }
    match next(first, view) {
        Next::Wait(reasons) | Next::Halted(reasons) => (RolloutState::Running, reasons),
        Next::Do(_) | Next::Rest => (RolloutState::Running, Vec::new()),
    }
}

/// The VMs that cannot move off a node, with the reasons.
fn stuck(view: &View, node: NodeId) -> Vec<Problem> {
    let vms = view.health.vms.get(&node).filter(|_| !view.is_alone());
    let stuck = vms.into_iter().flat_map(|vms| &vms.stuck);
    stuck.map(|(name, why)| problem(name, format!("cannot move: {why}"))).collect()
}

/// Whether all nodes that can run VMs have kept this release, and no rollout is under way.
pub fn is_settled(overview: &Overview, release: &str) -> bool {
    let mut nodes = overview.nodes.iter().filter(|it| !it.witness);
    overview.rollout.state == RolloutState::Idle
        && nodes.all(|it| it.release.as_deref() == Some(release) && it.state == NodeState::Ready)
}
