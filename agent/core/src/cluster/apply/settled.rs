//! Whether a node works after a change as well as it did before.

use crate::node::ceph::pools::Pools;
use crate::node::frr::SESSION;
use crate::types::problem::Problem;
use crate::types::status::{NodeStatus, State};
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
        let before =
            before.subjects.get(name).map_or(State::Converged, |it| without(away, &it.state));
        news(name, &before, &without(away, &subject.state)).map(|state| format!("{name} {state}"))
    });
    let bundle = now.bundle.problems.iter().map(|problem| format!("bundle: {problem}"));
    subjects.chain(bundle).collect()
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
fn news(name: &str, before: &State, now: &State) -> Option<State> {
    match (before, now) {
        (State::Degraded { problems: old }, State::Degraded { problems }) => {
            let is_new = |it: &&Problem| old.iter().all(|old| old.object != it.object);
            let new: Vec<_> = problems.iter().filter(is_new).cloned().collect();
            // If no old problem remains, the change has repaired them, and they may have hidden the others. The
            // warnings of a damaged Ceph come and go by themselves.
            let are_more = name != Pools::NAME && (1..problems.len()).contains(&new.len());
            let is_down = new.iter().any(|it| OUTAGES.contains(&it.object.as_str()));
            (are_more || is_down).then_some(State::Degraded { problems: new })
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
    use crate::types::status::SubjectStatus;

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

    #[test]
    fn a_session_with_a_node_that_is_off_does_not_count() {
        let problems = vec![problem(&format!("{SESSION}n4"), "is idle".into())];
        let now = node([State::Degraded { problems }, State::Converged]);
        let before = node([State::Converged, State::Converged]);
        let count = |away: &str| unsettled(&before, &now, &[], &[away.to_owned()]).len();
        assert_eq!(["n4", "n5"].map(count), [0, 1]);
    }
}
