//! Decides whether a coordinator is too ill to be the primary. Safety does not depend on this: it
//! only keeps the floating addresses on a node that can serve requests.

use trilith_node::var_space::FOLDER;
use trilith_types::status::{State, SubjectStatus};

use super::Millis;

/// The time between two checks.
pub const PERIOD: Millis = 2500;
/// The time for which checks must fail without a break. A restart of a service, or an election,
/// takes less.
const ILL_AFTER: Millis = 10_000;

/// The results of one check.
#[derive(Debug, Clone, Copy)]
pub struct Check<'a> {
    /// Whether the API of this node answers.
    pub api: bool,
    /// Whether the controller has a session in ZooKeeper.
    pub session: bool,
    /// The agent's subjects `var` and `ceph`; `None`: the agent does not answer.
    pub subjects: Option<(&'a SubjectStatus, &'a SubjectStatus)>,
}

impl Check<'_> {
    /// The first thing that is wrong, as text for people. Causes come before their effects.
    pub fn finding(self) -> Option<&'static str> {
        let Some((var, ceph)) = self.subjects else { return Some("its agent does not answer") };
        let is_full = match &var.state {
            State::Degraded { problems } => problems.iter().any(|problem| problem.object == FOLDER),
            _ => false,
        };
        let findings = [
            (is_full, "its /var is almost full"),
            (!self.session, "it has no connection to ZooKeeper"),
            (ceph.details.role.is_none(), "its Ceph monitor is not in the quorum"),
            (!self.api, "its API does not answer"),
        ];
        findings.into_iter().find_map(|(applies, text)| applies.then_some(text))
    }
}

/// Tracks for how long the checks have failed.
#[derive(Debug, Default)]
pub struct Health {
    /// The time since which every check has had a finding.
    failing_since: Option<Millis>,
}

impl Health {
    /// Takes the finding of a check. Returns it if the node now counts as ill.
    pub fn note<T>(&mut self, finding: Option<T>, now: Millis) -> Option<T> {
        self.failing_since = finding.as_ref().map(|_| self.failing_since.unwrap_or(now));
        finding.filter(|_| self.failing_since.is_some_and(|since| now >= since + ILL_AFTER))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use trilith_types::status::ServiceRole;

    #[test]
    fn only_findings_without_a_break_make_a_node_ill() {
        let mut health = Health::default();
        let checks =
            [(Some(1), 0), (None, 9), (Some(2), 10), (Some(3), 19), (Some(4), 20), (None, 21)];
        let results = checks.map(|(finding, second)| health.note(finding, second * 1000));
        assert_eq!(results, [None, None, None, None, Some(4), None]);
    }

    #[test]
    fn each_fault_is_named() {
        let plain = json!({
            "state": "converged", "since": 0, "has_converged": true, "has_settled": true,
            "steps_applied": 0, "passes": 1, "last_pass_us": 0,
        });
        let plain: SubjectStatus = serde_json::from_value(plain).unwrap();
        let [full, one_disk] = [FOLDER, "mirror"].map(|object| {
            let problems = vec![trilith_types::problem::problem(object, String::new())];
            SubjectStatus { state: State::Degraded { problems }, ..plain.clone() }
        });
        // A monitor in the quorum reports a problem while another one is missing.
        let mut monitor = full.clone();
        monitor.details.role = Some(ServiceRole::Leader);
        let well = Check { api: true, session: true, subjects: Some((&plain, &monitor)) };
        assert_eq!(well.finding(), None);
        assert_eq!(Check { subjects: Some((&one_disk, &monitor)), ..well }.finding(), None);
        for (check, word) in [
            (Check { api: false, ..well }, "API"),
            (Check { session: false, ..well }, "ZooKeeper"),
            (Check { subjects: None, ..well }, "agent"),
            (Check { subjects: Some((&plain, &plain)), ..well }, "Ceph"),
            (Check { subjects: Some((&full, &plain)), ..well }, "/var"),
        ] {
            assert!(check.finding().unwrap().contains(word), "{word}");
        }
    }
}
