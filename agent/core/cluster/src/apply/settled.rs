//! Whether a node works after a change as well as it did before.

use trilith_node::ceph::pools::Pools;
use trilith_node::frr::SESSION;
use trilith_types::status::{FaultNames, Faults, NodeStatus, State, SubjectStatus};
use trilith_types::subject::Subject as _;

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
        news(name, before.subjects.get(name), subject, away).map(|it| format!("{name} {it}"))
    });
    let bundle = now.bundle.problems.iter().map(|problem| format!("bundle: {problem}"));
    subjects.chain(bundle).collect()
}

/// The known faults of a subject, without those of the sessions with the nodes in `away`.
fn faults(subject: &SubjectStatus, away: &[String]) -> Option<Faults> {
    let mut faults = subject.faults()?;
    faults.problems.retain(|it| {
        away.iter().all(|name| it.object.strip_prefix(SESSION) != Some(name.as_str()))
    });
    Some(faults)
}

/// The part of a subject's state that is unfinished, or worse than before.
fn news(
    name: &str,
    before: Option<&SubjectStatus>,
    now: &SubjectStatus,
    away: &[String],
) -> Option<State> {
    let old = before.map_or(Some(Faults::default()), |it| faults(it, away));
    // A subject in its first pass has shown no fault yet.
    let is_first = before.is_some_and(|it| it.state == State::Running);
    let old = old.or_else(|| is_first.then(Faults::default));
    match (&now.state, old, faults(now, away)) {
        (State::Converged, ..) | (State::Degraded { .. } | State::Retry { .. }, None, _) => None,
        (State::Degraded { .. }, Some(old), Some(now)) => worse(name, &old.names(), now),
        (State::Retry { .. }, Some(old), Some(now))
            if !old.steps.is_empty() && !now.is_provisional =>
        {
            worse(name, &old.names(), now)
        }
        (
            State::Running | State::Waiting { .. } | State::Degraded { .. } | State::Retry { .. },
            ..,
        ) => Some(now.state.clone()),
    }
}

/// The new faults of a subject, if they count.
fn worse(name: &str, old: &FaultNames, now: Faults) -> Option<State> {
    let had_problems = !old.problems.is_empty();
    // Old faults that the change has repaired may have hidden other problems.
    let were_hidden =
        now.has_repaired(old) || (had_problems && old.problems.is_disjoint(&now.names().problems));
    // The warnings of a damaged Ceph come and go by themselves.
    let are_warnings = name == Pools::NAME && (had_problems || !old.steps.is_empty());
    let Faults { mut problems, steps, .. } = now.since(old);
    if were_hidden || are_warnings {
        problems.retain(|it| OUTAGES.contains(&it.object.as_str()));
    }
    problems.extend(steps);
    (!problems.is_empty()).then_some(State::Degraded { problems })
}

#[cfg(test)]
mod tests {
    use super::*;
    use trilith_types::problem::problem;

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

    /// A node with one subject in this state, whose last plan had these faults.
    fn planned(name: &str, state: &str, faults: Faults) -> NodeStatus {
        let (state, last_faults) = match state {
            "running" => (State::Running, Some(faults)),
            "retry" => (State::Retry { error: "refused".into(), at: 0 }, Some(faults)),
            _ => (State::Degraded { problems: [faults.problems, faults.steps].concat() }, None),
        };
        let subject = SubjectStatus { state, last_faults, ..SubjectStatus::waiting("", 0) };
        NodeStatus { subjects: [(name.into(), subject)].into(), ..NodeStatus::new("1".into()) }
    }

    #[test]
    fn an_old_failure_does_not_hide_steps_whose_effect_is_unknown() {
        let old = trilith_golden::faults(&[], &["sda"]);
        let now = planned("osds", "retry", Faults { is_provisional: true, ..old.clone() });
        assert_eq!(unsettled(&planned("osds", "retry", old), &now, &[], &[]).len(), 1);
    }

    #[test]
    fn a_busy_or_retrying_subject_is_compared_by_its_faults() {
        let with = |state: &str, steps: &[&str]| {
            planned("osds", state, trilith_golden::faults(&[], steps))
        };
        for was in ["running", "retry"] {
            for is in ["retry", "degraded"] {
                let after = |now| unsettled(&with(was, &["sda"]), &with(is, now), &[], &[]);
                assert_eq!(after(&["sda"]), [""; 0]);
                assert_eq!(after(&["sda", "sdb"]), ["osds degraded: sdb: fails"]);
                assert_eq!(after(&["sdb"]).len(), usize::from(is == "retry"));
            }
        }
    }

    #[test]
    fn a_problem_behind_a_repaired_step_does_not_count_unless_it_is_an_outage() {
        let before =
            planned("services", "retry", trilith_golden::faults(&["b.service"], &["/etc/a"]));
        let count = |new: &str| {
            let now =
                planned("services", "degraded", trilith_golden::faults(&["b.service", new], &[]));
            unsettled(&before, &now, &[], &[]).len()
        };
        assert_eq!(["a.service", "frr.service"].map(count), [0, 1]);
    }

    #[test]
    fn further_warnings_of_a_damaged_ceph_do_not_count_and_failed_steps_do() {
        let with = |state: &str, warnings: &[&str], steps: &[&str]| {
            planned(Pools::NAME, state, trilith_golden::faults(warnings, steps))
        };
        let count = |before: &NodeStatus, now| unsettled(before, &now, &[], &[]).len();
        let damaged = with("degraded", &["OSD_DOWN"], &[]);
        assert_eq!(count(&damaged, with("degraded", &["OSD_DOWN", "PG_DEGRADED"], &[])), 0);
        assert_eq!(count(&with("running", &[], &[]), damaged), 1);
        let failing = with("retry", &[], &["set a"]);
        assert_eq!(count(&failing, with("retry", &["PG_DEGRADED"], &["set a"])), 0);
        assert_eq!(count(&failing, with("retry", &[], &["set a", "create b"])), 1);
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
