//! Decides the next step of one node in a rollout.

use trilith_types::names::NodeId;
use trilith_types::problem::{Problem, problem};

use super::health::Ceph;
use super::node_report::{NodeReport, Work};
use super::{
    Hours, Member, Next, NodeUpgrade, Phase, Request, RequestState, Step, View, completion, order,
    safety,
};

/// Decides what this node does now, given its view of the cluster. Every view has an answer.
pub fn next(me: NodeId, view: &View) -> Next {
    let Some(member) = view.member(me) else {
        return unlocked(me, view, Next::Rest);
    };
    // An upgrade that has begun is finished first, whatever the request is by now.
    if let Some(upgrading) = &view.upgrading
        && let Some(next) = completion::next(me, view, upgrading)
    {
        return next;
    }
    let Some(request) = &view.request else { return unlocked(me, view, Next::Rest) };
    if request.state == RequestState::Aborted {
        return unlocked(me, view, aborted(member, request));
    }
    if let Some(upgrading) = view.upgrading.as_ref().filter(|upgrading| upgrading.node == me) {
        return prepare(me, view, request, upgrading);
    }
    let next = stage(me, view, request).unwrap_or_else(|| begin(me, view, request, member));
    // Only the upgrade of this node needs the lock.
    match next {
        Next::Do(Step::Begin(_)) => next,
        next => unlocked(me, view, next),
    }
}

/// Whether the decision of this node can depend on the state of Ceph. That is so for two nodes at most, and for none when the
/// rollout is complete.
pub fn needs_ceph(me: NodeId, view: &View) -> bool {
    let is_running = view.request.as_ref().is_some_and(|it| it.state == RequestState::Running);
    match &view.upgrading {
        Some(upgrading) => upgrading.node == me || completion::next(me, view, upgrading).is_some(),
        None => is_running && order::sequence(view).first() == Some(&me),
    }
}

/// Whether the decision of any node can depend on its VMs and their targets. That is not so between rollouts.
pub fn needs_vms(view: &View) -> bool {
    let is_open = |it: &Request| it.state != RequestState::Aborted && !view.is_over(it);
    view.upgrading.is_some() || view.request.as_ref().is_some_and(is_open)
}

/// Decides what a node does that cannot read its own state or does not understand the records in ZooKeeper. It cannot
/// finish an upgrade, so it releases the lock; the other nodes act in its place once it has not answered for long
/// enough.
pub fn blind(me: NodeId, lock: Option<NodeId>) -> Next {
    if lock == Some(me) { Next::Do(Step::Unlock) } else { Next::Rest }
}

/// Returns `next` if this node does not hold the lock; otherwise releases the lock first.
pub(super) fn unlocked(me: NodeId, view: &View, next: Next) -> Next {
    if view.lock == Some(me) { Next::Do(Step::Unlock) } else { next }
}

/// Returns `step` if this node holds the lock; otherwise takes the lock first, or waits for its holder.
pub(super) fn locked(me: NodeId, view: &View, step: Step) -> Next {
    match view.lock {
        Some(holder) if holder == me => Next::Do(step),
        None => Next::Do(Step::Lock),
        Some(holder) => Next::Wait(vec![problem("lock", format!("node {holder} holds it"))]),
    }
}

/// The remaining action after a rollout was aborted: withdraw its request from the updater, so that no download
/// continues. The request may still be that of an earlier rollout. One that did not come from a rollout stays.
fn aborted(member: &Member, request: &Request) -> Next {
    let is_old = |rollout: u64| rollout <= request.number;
    match &member.report {
        Some(report) if report.told_for.is_some_and(is_old) && report.activates == Some(false) => {
            Next::Do(Step::Withdraw(request.version.clone()))
        }
        _ => Next::Rest,
    }
}

/// The step that stages the release on this node. `None`: it is staged, or this node needs none.
fn stage(me: NodeId, view: &View, request: &Request) -> Option<Next> {
    let member = view.member(me)?;
    let meant = !request.without.contains(&me);
    if !meant || member.has(&request.version) {
        return None;
    }
    if !view.failures(request).is_empty() {
        return Some(view.halted(request));
    }
    if request.state == RequestState::Paused {
        return Some(Next::Wait(vec![paused(request)]));
    }
    let report = member.report.as_ref()?;
    if ready(report, request) {
        return None;
    }
    let wait = |why: String| Some(Next::Wait(vec![problem(member.name.as_str(), why)]));
    // The updater may have refused the request of an earlier rollout only because that one allowed no further try.
    let is_earlier = report.told_for.is_some_and(|rollout| rollout < request.number);
    match &report.work {
        Work::Busy(how_far) => wait(format!("stages {}: {how_far}", request.version)),
        Work::Refused(why) if !is_earlier => {
            wait(format!("cannot stage {}: {why}", request.version))
        }
        Work::Idle | Work::Refused(_) => {
            let again = once_more(member, request);
            Some(Next::Do(Step::Stage { version: request.version.clone(), again }))
        }
    }
}

/// Whether the release has failed here and the operator allows another try.
fn once_more(member: &Member, request: &Request) -> bool {
    let failed = member.report.as_ref().and_then(|report| report.failed_with(&request.version));
    request.again && failed.is_some()
}

pub(super) fn paused(request: &Request) -> Problem {
    problem("rollout", format!("paused by {}", request.who))
}

/// Begins the upgrade of this node, or waits for what prevents it.
fn begin(me: NodeId, view: &View, request: &Request, member: &Member) -> Next {
    if request.without.contains(&me) {
        return Next::Rest;
    }
    // Upgraded nodes report this too, because no other node is left after the last one.
    if view.is_resumable(request) {
        return view.halted(request);
    }
    if let Some(reason) = view.awaited_vms(request) {
        return Next::Wait(vec![reason]);
    }
    if member.has(&request.version) {
        return Next::Rest;
    }
    let mut reasons = others_are_ready(me, view, request);
    reasons.extend(safety::lost_features(view, &request.version));
    if let Hours::Closed(why) = &view.hours {
        reasons.push(problem("window", why.clone()));
    }
    if let Some(upgrading) = &view.upgrading {
        reasons.push(problem("upgrade", whose(view, upgrading)));
    } else if let Some(first) = order::sequence(view).first().filter(|first| **first != me) {
        reasons.push(problem("order", format!("node {first} comes first")));
    }
    if reasons.is_empty() {
        // Checked last: while other nodes come first, these reasons change with each of their restarts.
        reasons = safety::against(view, me);
        // Such a VM may have restarted with the last node, and have its partner on this one.
        let starting = view.health.starting.iter().filter(|name| !view.is_excused(request, name));
        reasons.extend(starting.map(|name| problem("VMs", format!("{name} is not ready"))));
    }
    if !reasons.is_empty() {
        return Next::Wait(reasons);
    }
    let noout = view
        .health
        .ceph
        .as_ref()
        .is_some_and(|ceph| has_osds(ceph, me) && !ceph.noout.contains(&me));
    let upgrading = NodeUpgrade {
        node: me,
        request: request.number,
        version: request.version.clone(),
        again: once_more(member, request),
        noout,
        phase: Phase::Prepares,
    };
    locked(me, view, Step::Begin(upgrading))
}

fn whose(view: &View, upgrading: &NodeUpgrade) -> String {
    let unnamed = view.member(upgrading.node).is_none();
    let unnamed = if unnamed { ", which this cluster file does not name" } else { "" };
    format!("it is node {}'s{unnamed}", upgrading.node)
}

/// Reasons to wait for other nodes: each node that the rollout does not skip must answer, run a proven release and have
/// staged the new one.
fn others_are_ready(me: NodeId, view: &View, request: &Request) -> Vec<Problem> {
    let reason = |(id, member): (NodeId, &Member)| {
        let why = match (&member.report, &member.silent) {
            (_, Some(silent)) if id != me => format!("is silent: {}", silent.why),
            (None, _) => "has not reported anything yet".into(),
            (Some(report), _) if !report.proven => report.on_trial(),
            (Some(report), _) if !ready(report, request) => not_staged(report, request),
            (Some(_), _) => return None,
        };
        Some(problem(member.name.as_str(), why))
    };
    view.meant(request).filter_map(reason).collect()
}

/// The step that moves VMs off this node; `None`: no VM has to leave, or there is no other node. If a VM cannot be moved, the rollout stops, because
/// an operator must look at it.
fn moves(me: NodeId, view: &View, upgrading: &NodeUpgrade) -> Option<Step> {
    let machines = view.health.vms.get(&me).filter(|_| !view.is_alone());
    let machines = machines.filter(|it| usize::try_from(it.running) != Ok(it.restarts.len()))?;
    match view.member(me).and_then(|member| member.report.as_ref()).map(|report| &report.moving) {
        Some(Work::Refused(why)) => {
            Some(Step::Fail { request: upgrading.request, why: why.clone() })
        }
        Some(Work::Busy(_) | Work::Idle) | None => Some(Step::Move(machines.moves.clone())),
    }
}

fn ready(report: &NodeReport, request: &Request) -> bool {
    report.running >= request.version || report.staged.as_ref() == Some(&request.version)
}

fn not_staged(report: &NodeReport, request: &Request) -> String {
    match (&report.work, &report.trouble) {
        (Work::Idle, Some(why)) => format!("has not staged {} yet: {why}", request.version),
        (Work::Idle, None) => format!("has not staged {} yet", request.version),
        (Work::Busy(how_far), _) => format!("stages {}: {how_far}", request.version),
        (Work::Refused(why), _) => format!("cannot stage {}: {why}", request.version),
    }
}

fn has_osds(ceph: &Ceph, me: NodeId) -> bool {
    ceph.osds.get(&me).is_some_and(|count| *count > 0)
}

/// Prepares this node for activation. [`completion::next`] has found no reason to end its upgrade.
fn prepare(me: NodeId, view: &View, request: &Request, upgrading: &NodeUpgrade) -> Next {
    let mut against = safety::against(view, me);
    against.extend(others_are_ready(me, view, request));
    against.extend(safety::requested_moves(view));
    if !against.is_empty() {
        // These reasons may pass soon, as a switchover does; until then `noout` is not left set. After a power cut, the
        // updater must be asked again what is staged.
        let asked = || stage(me, view, request);
        let next = completion::without_noout(me, view, upgrading).or_else(asked);
        return next.unwrap_or(Next::Wait(against));
    }
    if let Some(patroni) = &view.health.patroni
        && safety::leads(patroni, me)
        && patroni.members.len() > 1
        && let Ok(to) = safety::successor(view, patroni, me)
        && let (Some(from), Some(to)) = (view.member(me), view.member(to))
    {
        return locked(me, view, Step::Switch { from: from.name.clone(), to: to.name.clone() });
    }
    if let Some(step) = moves(me, view, upgrading) {
        return locked(me, view, step);
    }
    if let Some(step) = completion::with_noout(me, view, upgrading) {
        return locked(me, view, step);
    }
    match view.member(me).and_then(|member| member.report.as_ref()) {
        Some(report) => locked(me, view, Step::Commit { boot: report.boot.clone() }),
        None => {
            Next::Wait(vec![problem("upgrade", "this node has not read its own state yet".into())])
        }
    }
}
