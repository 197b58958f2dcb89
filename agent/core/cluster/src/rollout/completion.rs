//! Ends the upgrade of a node that has finished, must go back, or does not answer any more.

use trilith_types::names::NodeId;
use trilith_types::problem::{Problem, problem};

use super::decision::{locked, paused, unlocked};
use super::node_report::{NodeReport, Work};
use super::{
    GONE, Hours, LOST, Member, Next, NodeUpgrade, Phase, RequestState, Step, View, safety,
};

/// The step of this node for the upgrade in progress, be it its own or that of another node; `None`: the upgrade goes
/// on.
pub(super) fn next(me: NodeId, view: &View, upgrading: &NodeUpgrade) -> Option<Next> {
    if upgrading.node != me {
        return abandoned(me, view, upgrading);
    }
    match &upgrading.phase {
        Phase::Prepares => undo(me, view, upgrading),
        Phase::Activated { boot } => Some(returned(me, view, upgrading, boot)),
    }
}

/// Ends this node's upgrade before it has committed, if the rollout does not want it any more.
fn undo(me: NodeId, view: &View, upgrading: &NodeUpgrade) -> Option<Next> {
    (!goes_on(me, view, upgrading)).then(|| end(me, view, upgrading))
}

/// Whether the rollout still wants this node's upgrade: the request is the one for which it began, the maintenance
/// window is open, and no node has failed.
fn goes_on(me: NodeId, view: &View, upgrading: &NodeUpgrade) -> bool {
    let request = view.request.as_ref().filter(|request| {
        let same = request.number == upgrading.request && request.version == upgrading.version;
        same && request.state == RequestState::Running && !request.without.contains(&me)
    });
    request.is_some_and(|request| {
        let done = view.member(me).is_some_and(|member| member.has(&request.version));
        !done && view.hours == Hours::Open && view.failures(request).is_empty()
    })
}

/// Takes back `noout`, then ends the upgrade.
fn end(me: NodeId, view: &View, upgrading: &NodeUpgrade) -> Next {
    without_noout(me, view, upgrading).unwrap_or_else(|| locked(me, view, Step::End))
}

/// The step that takes back `noout` for the host that is being upgraded; `None`: it is not set, or the rollout has not
/// set it.
pub(super) fn without_noout(me: NodeId, view: &View, upgrading: &NodeUpgrade) -> Option<Next> {
    if !upgrading.noout {
        return None;
    }
    let Some(ceph) = &view.health.ceph else {
        let reason = "its monitors do not answer, so noout cannot be taken back yet";
        return Some(Next::Wait(vec![problem("Ceph", reason.into())]));
    };
    let host = ceph.noout.contains(&upgrading.node).then(|| view.host(upgrading.node))??;
    Some(locked(me, view, Step::TakeBackNoout(host.clone())))
}

/// The step of this node after it has committed: it activates, restarts, waits for the health check, or has finished.
fn returned(me: NodeId, view: &View, upgrading: &NodeUpgrade, boot: &str) -> Next {
    let wait = |why: String| Next::Wait(vec![problem("upgrade", why)]);
    let Some(report) = view.member(me).and_then(|member| member.report.as_ref()) else {
        return wait("this node has not read its own state yet".into());
    };
    let version = &upgrading.version;
    let failed = report.failed_with(version);
    let why = match (&report.work, failed) {
        _ if report.running == *version && report.proven => return end(me, view, upgrading),
        _ if report.running == *version => return wait(format!("this node {}", report.on_trial())),
        (_, Some(failed)) if report.boot != boot => {
            format!("{version} was activated, and {} runs: {}", report.running, failed.why)
        }
        // The power failed in between: only the updater knows whether the release was activated.
        _ if report.boot != boot => match cut_off(report, upgrading) {
            Cut::Before => return end(me, view, upgrading),
            Cut::Asked(next) => return next,
            Cut::Failed(why) => why,
        },
        _ if let Some(next) = back(me, view, upgrading, report) => return next,
        (Work::Idle, _) => return activate(me, view, upgrading),
        // The updater is still busy with its earlier request, to stage the release.
        (Work::Busy(_), _) if report.activates == Some(false) => {
            return activate(me, view, upgrading);
        }
        (Work::Busy(how_far), _) => return wait(format!("{version} is activated: {how_far}")),
        (Work::Refused(why), _) => format!("{version} could not be activated: {why}"),
    };
    let said =
        report.abandoned.as_ref().is_some_and(|abandoned| abandoned.request == upgrading.request);
    if said {
        end(me, view, upgrading)
    } else {
        locked(me, view, Step::Fail { request: upgrading.request, why })
    }
}

/// Ends the upgrade of a node that has committed, while the updater has only staged the release. This is for a rollout
/// that was stopped meanwhile, and for a restart that is not safe any more. It is possible as long as no release is on
/// trial, and complete when the updater has confirmed that it will not activate.
fn back(me: NodeId, view: &View, upgrading: &NodeUpgrade, report: &NodeReport) -> Option<Next> {
    let staged = report.proven && report.staged.as_ref() == Some(&upgrading.version);
    // Nodes with an older release do not report whether the updater may activate.
    let told = report.activates.filter(|_| staged)?;
    if goes_on(me, view, upgrading) && safety::against(view, me).is_empty() {
        return None;
    }
    Some(match (told, &report.work) {
        (false, _) => end(me, view, upgrading),
        // The updater may be about to read its request. The request can be withdrawn only when the updater shows that
        // it has read it, because only then can it confirm the withdrawal.
        (true, Work::Idle) => {
            let reason = format!(
                "the updater has not confirmed the request to activate {} yet",
                upgrading.version
            );
            Next::Wait(vec![problem("upgrade", reason)])
        }
        (true, Work::Busy(_) | Work::Refused(_)) => {
            Next::Do(Step::Withdraw(upgrading.version.clone()))
        }
    })
}

/// Asks the updater to activate, after `noout` is set again if another node has taken it back since the commit.
fn activate(me: NodeId, view: &View, upgrading: &NodeUpgrade) -> Next {
    let (version, again) = (upgrading.version.clone(), upgrading.again);
    let step = with_noout(me, view, upgrading).unwrap_or(Step::Activate { version, again });
    locked(me, view, step)
}

/// The step that sets `noout` for this node; `None`: it is set, or the rollout does not have to set it.
pub(super) fn with_noout(me: NodeId, view: &View, upgrading: &NodeUpgrade) -> Option<Step> {
    let unset = view.health.ceph.as_ref().is_some_and(|ceph| !ceph.noout.contains(&me));
    let member = view.member(me).filter(|_| upgrading.noout && unset)?;
    Some(Step::SetNoout(member.name.clone()))
}

/// The result of an activation that was interrupted: an older release runs, and no failure is recorded.
enum Cut {
    /// The release was not activated. It is still staged.
    Before,
    /// The result is not known yet: ask the updater, wait for its answer, or wait until the boot loader has tried the
    /// release.
    Asked(Next),
    /// The updater refused the release.
    Failed(String),
}

fn cut_off(report: &NodeReport, upgrading: &NodeUpgrade) -> Cut {
    let version = &upgrading.version;
    let wait = |why: String| Cut::Asked(Next::Wait(vec![problem("upgrade", why)]));
    match &report.work {
        _ if !report.proven => {
            let running = &report.running;
            wait(format!("{running} runs although {version} is still on trial: restart this node"))
        }
        _ if report.staged.as_ref() == Some(version) => Cut::Before,
        // After a boot, the updater reports nothing until it is asked.
        Work::Idle => {
            let (version, again) = (version.clone(), upgrading.again);
            Cut::Asked(Next::Do(Step::Stage { version, again }))
        }
        Work::Busy(how_far) => wait(format!(
            "the power failed, and the updater checks whether {version} is staged: {how_far}"
        )),
        Work::Refused(why) => {
            Cut::Failed(format!("{version} was activated, and refused since: {why}"))
        }
    }
}

/// Acts for another node that cannot end its own upgrade: takes back what that node has set. If the node may have
/// activated, its upgrade record stays, so that no other node begins until it has come back or an operator skips it.
/// The time limits also hold for a node that the cluster file does not have, because this node's file may be older than
/// that node's.
fn abandoned(me: NodeId, view: &View, upgrading: &NodeUpgrade) -> Option<Next> {
    let owner = view.member(upgrading.node);
    let limit = if upgrading.activated() { GONE } else { LOST };
    let lost = view.silence(upgrading.node).is_some_and(|silence| silence.seconds >= limit);
    if !lost || heir(view, upgrading) != Some(me) {
        return None;
    }
    if let Some(next) = without_noout(me, view, upgrading) {
        return Some(next);
    }
    let left_out =
        view.request.as_ref().is_some_and(|request| request.without.contains(&upgrading.node));
    if owner.is_none() || left_out || !upgrading.activated() {
        return Some(locked(me, view, Step::End));
    }
    Some(unlocked(me, view, Next::Halted(reasons(view))))
}

fn reasons(view: &View) -> Vec<Problem> {
    let gone = view.gone().into_iter();
    let stopped =
        view.request.iter().filter(|request| request.state == RequestState::Paused).map(paused);
    gone.chain(stopped).collect()
}

/// The node that acts for the one that is being upgraded. If two nodes choose themselves, the lock decides.
fn heir(view: &View, upgrading: &NodeUpgrade) -> Option<NodeId> {
    let answers = |member: &Member| member.silent.is_none() && member.report.is_some();
    let other = |(id, member): &(&NodeId, &Member)| **id != upgrading.node && answers(member);
    let mut others: Vec<_> =
        view.nodes.iter().filter(other).map(|(id, member)| (!member.coordinator, *id)).collect();
    others.sort_unstable();
    others.first().map(|(_, id)| *id)
}
