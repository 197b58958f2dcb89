//! Refuses the removal of a node that VMs still depend on.

use crate::cluster::vms::api::VmView;
use crate::types::names::NodeName;
use crate::types::problem::{Problem, problem};

/// The number of VMs that a message names.
const NAMED: usize = 5;

/// Why a node cannot leave the cluster file, with the way out; `None`: no VM is on it or moves there.
pub fn refusal(node: &NodeName, answers: bool, vms: &[VmView]) -> Option<Problem> {
    let needs = |vm: &&VmView| {
        vm.node.as_ref() == Some(node) || vm.moving.as_ref().is_some_and(|it| it.to == *node)
    };
    let mut names = vms.iter().filter(needs).map(|vm| vm.name.as_str()).peekable();
    names.peek()?;
    let first = names.by_ref().take(NAMED).collect::<Vec<_>>().join(", ");
    let more = Some(names.count()).filter(|it| *it > 0).map(|it| format!(" and {it} more"));
    let way = if answers {
        format!("put it back into the file, and run `trilith node {node} drain`")
    } else {
        format!(
            "switch its server off, run `trilith cluster confirm-off {node}`, and use `trilith vm move` or \
             `trilith vm delete` for those that remain"
        )
    };
    let more = more.unwrap_or_default();
    Some(problem(node.as_str(), format!("it still has VMs ({first}{more}): {way}. Then remove it")))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::cluster::records::Table;
    use crate::cluster::vms::api::view::{Nodes, Revision};
    use crate::cluster::vms::decision::tests::{id, started};
    use crate::cluster::vms::moves::requested;
    use crate::types::vms::Power;

    #[test]
    fn the_node_and_the_target_of_a_vm_cannot_be_removed() {
        let name = |number| NodeName::try_from(format!("n{number}")).unwrap();
        let names = (1..=3).map(|number| (id(number), name(number))).collect();
        let nodes = Nodes { names: &names, reports: &Table::default(), alive: &BTreeSet::new() };
        let vms =
            [VmView::new(&requested(&started(Power::On), id(2), 1), Revision::default(), nodes)];
        let text = |node, answers| refusal(&name(node), answers, &vms).map(|it| it.to_string());
        assert!(text(1, false).unwrap().contains("(web1): switch its server off"));
        assert!(text(2, true).unwrap().contains("`trilith node n2 drain`"));
        assert_eq!(text(3, false), None);
    }
}
