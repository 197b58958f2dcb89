//! Refuses the removal of a node that VMs still depend on.

use trilith_types::names::NodeName;
use trilith_types::problem::{Problem, problem};
use trilith_types::vms::Power;

use crate::vms::api::{ViewState, VmView};

/// The number of VMs that a message names.
const NAMED: usize = 5;

/// Why a node cannot leave the cluster file, with the way out; `None`: no VM is on it or moves there.
pub fn refusal(node: &NodeName, answers: bool, vms: &[VmView]) -> Option<Problem> {
    let needs = |vm: &&VmView| {
        vm.node.as_ref() == Some(node) || vm.moving.as_ref().is_some_and(|it| it.to == *node)
    };
    let mut names = vms.iter().filter(needs).map(|vm| vm.name.as_str()).peekable();
    let example = *names.peek()?;
    let first = names.by_ref().take(NAMED).collect::<Vec<_>>().join(", ");
    let more = Some(names.count()).filter(|it| *it > 0).map(|it| format!(" and {it} more"));
    let way = if vms.iter().filter(needs).all(is_stopped) {
        format!(
            "they are stopped, but would start there, so move each of them, as with `trilith vm move {example}`"
        )
    } else if answers {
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

/// Whether a VM is known to be off. Lists show no node for it, although it keeps one.
fn is_stopped(vm: &VmView) -> bool {
    vm.state == ViewState::Off && vm.power != Power::On && !vm.unknown && vm.moving.is_none()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::records::Table;
    use crate::vms::api::view::{Nodes, Revision};
    use crate::vms::decision::tests::{id, started};
    use crate::vms::moves::requested;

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

    #[test]
    fn refusal_for_a_stopped_vm_names_the_command_that_moves_it() {
        let name = NodeName::try_from("n1".to_owned()).unwrap();
        let names = [(id(1), name.clone())].into();
        let nodes = Nodes { names: &names, reports: &Table::default(), alive: &BTreeSet::new() };
        let mut vm = started(Power::Off);
        vm.place.start = None;
        let vms = [VmView::new(&vm, Revision::default(), nodes)];
        let text = refusal(&name, false, &vms).unwrap().to_string();
        assert!(text.contains("they are stopped"), "{text}");
        assert!(text.contains("`trilith vm move web1`"), "{text}");
    }
}
