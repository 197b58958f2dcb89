//! Whether a node works after a change as well as it did before.

use crate::types::problem::Problem;
use crate::types::status::{NodeStatus, State};

/// Returns what worked on a node before the change and does not work yet, as lines for people. Empty: the node has
/// settled. Faults from before the change do not count, and neither do the subjects in `ignored`.
pub fn unsettled(before: &NodeStatus, now: &NodeStatus, ignored: &[&str]) -> Vec<String> {
    let subjects = now.subjects.iter().filter(|(name, _)| !ignored.contains(&name.as_str()));
    let subjects = subjects.filter_map(|(name, subject)| {
        let before = before.subjects.get(name).map(|it| &it.state);
        news(before, &subject.state).map(|state| format!("{name} {state}"))
    });
    let bundle = now.bundle.problems.iter().map(|problem| format!("bundle: {problem}"));
    subjects.chain(bundle).collect()
}

/// The part of a subject's state that is unfinished, or worse than before.
fn news(before: Option<&State>, now: &State) -> Option<State> {
    match (before, now) {
        (_, State::Converged) => None,
        (Some(State::Degraded { problems: old }), State::Degraded { problems }) => {
            let is_new = |it: &&Problem| old.iter().all(|old| old.object != it.object);
            let new: Vec<_> = problems.iter().filter(is_new).cloned().collect();
            // If no old problem remains, the change has repaired them, and they may have hidden the others.
            (1..problems.len()).contains(&new.len()).then_some(State::Degraded { problems: new })
        }
        (None | Some(State::Converged | State::Degraded { .. }), _)
        | (_, State::Running | State::Waiting { .. }) => Some(now.clone()),
        (Some(_), State::Degraded { .. } | State::Retry { .. }) => None,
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
        assert_eq!(unsettled(&before, &before, &[]), [""; 0]);
        let now = node([State::Running, broken()]);
        assert_eq!(unsettled(&before, &now, &[]), ["network running"]);
        assert_eq!(unsettled(&before, &now, &["network"]), [""; 0]);
        let now = node([broken(), State::Converged]);
        assert_eq!(unsettled(&before, &now, &[]), ["network degraded: sda: not blank"]);
    }

    #[test]
    fn an_old_fault_does_not_hide_a_new_one() {
        let with = |disks: &[&str], reason: &str| {
            let problems = disks.iter().map(|disk| problem(disk, reason.into())).collect();
            node([State::Converged, State::Degraded { problems }])
        };
        let after = |now| unsettled(&with(&["sda"], "is down"), &now, &[]);
        assert_eq!(after(with(&["sda", "sdb"], "is down")), ["osds degraded: sdb: is down"]);
        assert_eq!(after(with(&["sda"], "is still down")), [""; 0]);
        assert_eq!(after(with(&["sdb"], "was hidden")), [""; 0]);
        let failing = node([State::Converged, State::Retry { error: "refused".into(), at: 0 }]);
        assert_eq!(unsettled(&failing, &failing, &[]), [""; 0]);
        assert_eq!(after(failing).len(), 1);
    }
}
