//! A cluster file that still has the coordinators from before `trilith cluster survive`.

use std::collections::BTreeSet;

use trilith_node::zookeeper::ZooKeeper;
use trilith_types::names::NodeId;
use trilith_types::problem::Urgency;
use trilith_types::subject::Subject as _;

use super::{Answers, Asked};
use crate::problems::{Attention, Cause};

/// The coordinators in the bundle of ZooKeeper's leader, if they are no majority of those in the cluster file.
pub(super) fn coordinators(answers: &Answers) -> Option<BTreeSet<NodeId>> {
    let statuses = answers.nodes.values().filter_map(Asked::status);
    let mut servers = statuses.filter_map(|status| status.subjects.get(ZooKeeper::NAME));
    let leader = servers.find(|server| server.details.leads())?;
    let members = &leader.details.values.as_ref()?.members;
    let written = || answers.nodes.iter().filter(|(_, asked)| asked.coordinator);
    let present = written().filter(|(_, asked)| members.contains_key(asked.name.as_str()));
    let present: BTreeSet<NodeId> = present.map(|(id, _)| *id).collect();
    let is_minority = !present.is_empty() && present.len() * 2 <= written().count();
    (is_minority && present.len() == members.len()).then_some(present)
}

/// The problem. A cluster that is about to grow from one coordinator has it as well.
pub(super) fn problem(answers: &Answers) -> Option<Attention> {
    let ids: Vec<String> = coordinators(answers)?.iter().map(ToString::to_string).collect();
    let text = "the cluster runs with fewer coordinators than the cluster file has";
    let help = format!(
        "write `coordinators: [{}]` in the cluster file, or add the others: {}",
        ids.join(", "),
        answers.command("apply")
    );
    let problem = Attention::new("coordinators", Urgency::Later, Cause::Bundle, text.into(), help);
    Some(problem.so("the cluster tolerates fewer failures than the file suggests"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::overview::tests::answers;
    use crate::overview::{Answer, QuorumState, overview};
    use trilith_types::status::{Details, MemberState, ServiceRole, Values};

    #[test]
    fn the_quorum_of_a_survivor_has_not_stopped() {
        let mut answers = answers("{nodes: 3, silent: {1: gone, 2: gone}}");
        assert_eq!(overview(&answers).quorums[0].state, QuorumState::Lost);
        assert!(problem(&answers).is_none());
        let survivor = answers.nodes.values_mut().next_back().unwrap();
        let Answer::Status { status, .. } = &mut survivor.answer else { panic!("it is silent") };
        let members = [("n3".to_owned(), MemberState::Serves(ServiceRole::Leader))].into();
        let values = Values { members, ..Values::default() };
        status.subjects.get_mut(ZooKeeper::NAME).unwrap().details =
            Details { role: Some(ServiceRole::Leader), ..Details::of(values) };
        assert_eq!(overview(&answers).quorums[0].state, QuorumState::Whole);
        assert!(problem(&answers).unwrap().help.contains("`coordinators: [3]`"));
    }
}
