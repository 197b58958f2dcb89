//! Parts of the status of a node, for the tests of the decisions that read it.

use trilith_types::problem::problem;
use trilith_types::status::{Details, Faults, NodeStatus};

/// Returns the faults of a subject whose problems and unfinished steps have these objects.
pub fn faults(problems: &[&str], steps: &[&str]) -> Faults {
    let all = |objects: &[&str]| objects.iter().map(|it| problem(it, "fails".into())).collect();
    Faults { problems: all(problems), steps: all(steps), is_provisional: false }
}

/// Returns the status with all texts for people replaced.
pub fn reworded(status: &NodeStatus) -> NodeStatus {
    let mut status = status.clone();
    for subject in status.subjects.values_mut() {
        let Details { members, more, .. } = &mut subject.details;
        members
            .values_mut()
            .chain(more.values_mut())
            .for_each(|text| *text = "3 cups of tea".into());
    }
    status
}
