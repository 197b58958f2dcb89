//! The problems of clocks and time servers.

use std::collections::BTreeMap;

use trilith_protocol::clock::Fault;
use trilith_types::names::NodeName;
use trilith_types::problem::Urgency;

use super::Answers;
use crate::problems::{Attention, Cause, list};

/// One problem for each fault, with all nodes that have it. Only coordinators need to reach the time servers.
pub(super) fn problems(answers: &Answers) -> Vec<Attention> {
    let mut groups: BTreeMap<Fault, Vec<&NodeName>> = BTreeMap::new();
    for (id, asked) in &answers.nodes {
        let fault = answers.observed.vitals.get(id).and_then(|it| it.clock);
        if let Some(fault) = fault.filter(|it| asked.coordinator || *it == Fault::Unconfirmed) {
            groups.entry(fault).or_default().push(&asked.name);
        }
    }
    groups.into_iter().map(|(fault, nodes)| problem(fault, &nodes)).collect()
}

fn problem(fault: Fault, nodes: &[&NodeName]) -> Attention {
    let all = list(&nodes.iter().map(|it| it.as_str()).collect::<Vec<_>>());
    let (id, urgency, text, help) = match fault {
        Fault::NoServer => (
            "time servers silent",
            Urgency::Later,
            format!("no time server answers {all}"),
            "check `time.servers` in the cluster file, and that UDP port 123 is open",
        ),
        Fault::ServersDiffer => (
            "time servers differ",
            Urgency::Risk,
            format!("the time servers have another time than {all}"),
            "correct them; if they are right, run `systemctl restart chrony` on all coordinators",
        ),
        Fault::Unconfirmed => (
            "clocks differ",
            Urgency::Risk,
            format!("most coordinators do not confirm the clock of {all}"),
            "start all coordinators, and compare the clocks with `chronyc sources` on the node",
        ),
    };
    Attention::new(id, urgency, Cause::Clock, text, help.to_owned()).on(nodes.iter().copied())
}
