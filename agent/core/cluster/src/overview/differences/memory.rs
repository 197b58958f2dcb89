//! Nodes whose VMs have been promised more memory than the node has for them.

use trilith_types::names::size;
use trilith_types::problem::Urgency;

use crate::problems::{Cause, Difference};
use crate::vms::changes::{Cluster, places};
use crate::vms::placement::excess::{self, Excess};

/// One difference for each such node.
pub fn all(cluster: Cluster<'_>) -> Vec<Difference> {
    let (nodes, vms) = (places::nodes(cluster), cluster.records.all_vms());
    excess::all(&nodes, &vms).into_iter().map(problem).collect()
}

fn problem(Excess { node, bytes, relief }: Excess<'_>) -> Difference {
    let (advice, command) = match relief {
        Some((vm, to)) => (format!("move {vm} to {to}"), format!("vm move {vm} --to {to}")),
        None => ("none can move, so stop one or give it less".to_owned(), "vm list".to_owned()),
    };
    let text =
        format!("{node}: its VMs need {} more memory than it has for them: {advice}", size(bytes));
    let it = Difference::new(&format!("memory {node}"), Cause::Pressure, &text, &command);
    let it = it.so(Urgency::Risk, "if they use all of it, the kernel ends a VM");
    // A rollout fills nodes on purpose, and moves the VMs back.
    Difference { awaits_rollout: true, ..it.lasting("", 0).on([node]) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::format::NEWEST;
    use crate::vms::changes::tests::World;
    use crate::vms::decision::tests::id;

    #[test]
    fn an_overfull_node_is_a_problem_with_its_remedy() {
        let mut world = World::new(NEWEST);
        assert!(all(world.cluster()).is_empty());
        let own = world.records.nodes.get_mut(&id(2)).unwrap().hosting.as_mut().unwrap();
        (own.room, own.deficit) = (0, 1 << 30);
        let found = all(world.cluster());
        assert_eq!(found.len(), 1);
        let (node, text) = (&found[0].problem.nodes[0], &found[0].problem.text);
        assert!(text.contains("more memory than it has for them: none can move"), "{text}");
        let moved = problem(Excess { node, bytes: 1 << 30, relief: Some(("db", node)) });
        assert_eq!(moved.problem.help, format!("vm move db --to {node}"));
    }
}
