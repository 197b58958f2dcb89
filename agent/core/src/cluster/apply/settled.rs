//! Whether a node works after a change as well as it did before.

use crate::node::ceph::pools::Pools;
use crate::node::frr::SESSION;
use crate::types::problem::Problem;
use crate::types::status::{NodeStatus, State, SubjectStatus};
use crate::types::subject::Subject as _;

/// The objects of the problems of a service that does not answer. Such a problem replaces all others of its subject.
const OUTAGES: [&str; 6] =
    ["frr.service", "libvirtd", "monitor", "patroni.service", "postgres", "zookeeper.service"];

/// Returns what worked on a node before the change and does not work yet, as lines for people. Empty: the node has
/// settled. Faults from before the change do not count, and neither do the subjects in `ignored`, or BGP sessions with
/// the nodes in `away`. Those of a ring still count, because they are named after their links.
pub fn unsettled(
    before: &NodeStatus,
    now: &NodeStatus,
    ignored: &[&str],
    away: &[String],
) -> Vec<String> {
    let subjects = now.subjects.iter().filter(|(name, _)| !ignored.contains(&name.as_str()));
    let subjects = subjects.filter_map(|(name, subject)| {
        let before = before.subjects.get(name);
        let still_retries = retries(subject) && before.is_some_and(retries);
        let now = if still_retries { last_result(subject) } else { subject.state.clone() };
        let before = before.map_or(State::Converged, last_result);
        news(name, &without(away, &before), &without(away, &now), still_retries)
            .map(|it| format!("{name} {it}"))
    });
    let bundle = now.bundle.problems.iter().map(|problem| format!("bundle: {problem}"));
    subjects.chain(bundle).collect()
}

fn retries(subject: &SubjectStatus) -> bool {
    matches!(subject.state, State::Retry { .. })
}

/// The known problems of a subject as a state, or else its own state.
fn last_result(subject: &SubjectStatus) -> State {
    match subject.problems() {
        None => subject.state.clone(),
        Some([]) => State::Converged,
        Some(problems) => State::Degraded { problems: problems.to_vec() },
    }
}

/// A state without the problems of the sessions with these nodes.
fn without(away: &[String], state: &State) -> State {
    let State::Degraded { problems } = state else { return state.clone() };
    let counts = |it: &&Problem| {
        away.iter().all(|name| it.object.strip_prefix(SESSION) != Some(name.as_str()))
    };
    let problems: Vec<_> = problems.iter().filter(counts).cloned().collect();
    if problems.is_empty() { State::Converged } else { State::Degraded { problems } }
}

/// The part of a subject's state that is unfinished, or worse than before.
fn news(name: &str, before: &State, now: &State, still_retries: bool) -> Option<State> {
    match (before, now) {
        (State::Degraded { problems: old }, State::Degraded { problems }) => {
            let is_new = |it: &&Problem| old.iter().all(|old| old.object != it.object);
            let new: Vec<_> = problems.iter().filter(is_new).cloned().collect();
            // If no old problem remains, the change has repaired them, and they may have hidden the others. The
            // warnings of a damaged Ceph come and go by themselves.
            let are_more = name != Pools::NAME && (1..problems.len()).contains(&new.len());
            let is_down = new.iter().any(|it| OUTAGES.contains(&it.object.as_str()));
            let fails_anew = still_retries && name != Pools::NAME && !new.is_empty();
            (are_more || is_down || fails_anew).then_some(State::Degraded { problems: new })
        }
        (_, State::Converged)
        | (
            State::Waiting { .. } | State::Retry { .. },
            State::Degraded { .. } | State::Retry { .. },
        ) => None,
        (
            _,
            State::Running | State::Waiting { .. } | State::Degraded { .. } | State::Retry { .. },
        ) => Some(now.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::problem::problem;

    fn node(states: [State; 2]) -> NodeStatus {
        let mut node = NodeStatus::new("1".into());
        for (name, state) in ["network", "osds"].into_iter().zip(states) {
            let subject = SubjectStatus { state, ..SubjectStatus::waiting("", 0) };
            node.subjects.insert(name.into(), subject);
        }
        node
    }

    #[test]
    fn only_new_faults_and_unfinished_work_count() {
        let broken = || State::Degraded { problems: vec![problem("sda", "not blank".into())] };
        let before = node([State::Converged, broken()]);
        assert_eq!(unsettled(&before, &before, &[], &[]), [""; 0]);
        let now = node([State::Running, broken()]);
        assert_eq!(unsettled(&before, &now, &[], &[]), ["network running"]);
        assert_eq!(unsettled(&before, &now, &["network"], &[]), [""; 0]);
        let now = node([broken(), State::Converged]);
        assert_eq!(unsettled(&before, &now, &[], &[]), ["network degraded: sda: not blank"]);
    }

    #[test]
    fn an_old_fault_does_not_hide_a_new_one() {
        let with = |disks: &[&str], reason: &str| {
            let problems = disks.iter().map(|disk| problem(disk, reason.into())).collect();
            node([State::Converged, State::Degraded { problems }])
        };
        let after = |now| unsettled(&with(&["sda"], "is down"), &now, &[], &[]);
        assert_eq!(after(with(&["sda", "sdb"], "is down")), ["osds degraded: sdb: is down"]);
        assert_eq!(after(with(&["sda"], "is still down")), [""; 0]);
        assert_eq!(after(with(&["sdb"], "was hidden")), [""; 0]);
        assert_eq!(after(with(&["monitor"], "no answer")).len(), 1);
        let busy = node([State::Converged, State::Running]);
        assert_eq!(unsettled(&busy, &with(&["sda"], "is down"), &[], &[]).len(), 1);
        let failing = node([State::Converged, State::Retry { error: "refused".into(), at: 0 }]);
        assert_eq!(unsettled(&failing, &failing, &[], &[]), [""; 0]);
        assert_eq!(after(failing).len(), 1);
    }

    /// A node with one subject in this state, whose last plan had problems with these objects.
    fn planned(name: &str, state: &str, objects: &[&str]) -> NodeStatus {
        let problems: Vec<_> = objects.iter().map(|it| problem(it, "fails".into())).collect();
        let (state, last_problems) = match state {
            "running" => (State::Running, Some(problems)),
            "retry" => (State::Retry { error: "refused".into(), at: 0 }, Some(problems)),
            _ => (State::Degraded { problems }, None),
        };
        let subject = SubjectStatus { state, last_problems, ..SubjectStatus::waiting("", 0) };
        NodeStatus { subjects: [(name.into(), subject)].into(), ..NodeStatus::new("1".into()) }
    }

    #[test]
    fn a_busy_or_retrying_subject_is_compared_by_its_problems() {
        for (was, is) in [("running", "degraded"), ("retry", "retry"), ("retry", "degraded")] {
            let before = planned("osds", was, &["sda"]);
            let after = |now: &[&str]| unsettled(&before, &planned("osds", is, now), &[], &[]);
            assert_eq!(after(&["sda"]), [""; 0]);
            assert_eq!(after(&["sda", "sdb"]), ["osds degraded: sdb: fails"]);
            assert_eq!(after(&["sdb"]).len(), usize::from(is == "retry"));
        }
    }

    #[test]
    fn further_warnings_of_a_damaged_ceph_do_not_count() {
        let with = |objects: &[&str]| planned(Pools::NAME, "degraded", objects);
        let (before, now) = (with(&["OSD_DOWN"]), with(&["OSD_DOWN", "PG_DEGRADED"]));
        assert_eq!(unsettled(&before, &now, &[], &[]), [""; 0]);
    }

    #[test]
    fn a_session_with_a_node_that_is_off_does_not_count() {
        let problems = vec![problem(&format!("{SESSION}n4"), "is idle".into())];
        let now = node([State::Degraded { problems }, State::Converged]);
        let before = node([State::Converged, State::Converged]);
        let count = |away: &str| unsettled(&before, &now, &[], &[away.to_owned()]).len();
        assert_eq!(["n4", "n5"].map(count), [0, 1]);
    }
}
