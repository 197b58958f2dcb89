//! The keepers of the coordinators as a quorum. Without leases from most of them, the VMs of all nodes stand still. So
//! rollouts and `trilith apply` interrupt no coordinator whose keeper is needed, and wait for fences to be completed.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::Config;
use trilith_types::names::{NodeId, NodeName};
use trilith_types::problem::{Problem, problem};

use super::fencing::{self, Availability, Fence, Nodes};

/// The state of keepers and fences.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Keepers {
    /// Whether the records have yet to be read.
    pub is_unknown: bool,
    /// For each coordinator, whether it grants leases. None does if the cluster uses no leases.
    pub grants: BTreeMap<NodeId, bool>,
    /// The nodes whose fence has begun and is not complete. A complete one lasts as long as its node is away.
    pub fencing: BTreeSet<NodeId>,
    /// Whether the whole cluster shuts down, or is not back yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_closing: bool,
}

impl Keepers {
    /// The state from the reports of the coordinators, and from the records of fences.
    pub fn of(coordinators: &Nodes<'_>, fences: &BTreeMap<NodeId, Fence>) -> Self {
        let missed = fencing::missed(coordinators);
        let works = coordinators.iter().map(|(id, node)| {
            // Until all nodes have turned fencing off, their VMs still need leases.
            let grants = node.keeper().is_some_and(|it| it.protects || it.fencing_off);
            (*id, node.alive && grants && !missed.contains(id))
        });
        Self::new(works, fences)
    }

    /// The state from an answer of the API.
    pub fn shown(state: &Availability, config: &Config) -> Self {
        let works = config.coordinator_nodes().map(|node| (node.id, grants(state, &node.name)));
        let fences = config
            .nodes
            .values()
            .filter_map(|node| Some((node.id, state.fences.get(&node.name)?.clone())));
        Self::new(works, &fences.collect())
    }

    fn new(works: impl Iterator<Item = (NodeId, bool)>, fences: &BTreeMap<NodeId, Fence>) -> Self {
        let open = fences
            .iter()
            .filter(|(_, it)| it.storage.is_none() || it.network.or(it.power).is_none());
        Self {
            is_unknown: false,
            is_closing: false,
            grants: works.map(|(id, works)| (id, works && !fences.contains_key(&id))).collect(),
            fencing: open.map(|(id, _)| *id).collect(),
        }
    }

    /// The reasons against an interruption of this node. A keeper that grants nothing may always be interrupted.
    pub fn against(&self, node: NodeId, name: impl Fn(NodeId) -> String) -> Vec<Problem> {
        let open = |id: &NodeId| problem(name(*id).as_str(), "its fence is not complete".into());
        let quorum = self.shortage(node, &name).map(|reason| problem("keepers", reason));
        let closing = || problem("cluster", "its shutdown is not over".into());
        quorum
            .into_iter()
            .chain(self.is_closing.then(closing))
            .chain(self.fencing.iter().map(open))
            .collect()
    }

    fn shortage(&self, node: NodeId, name: impl Fn(NodeId) -> String) -> Option<String> {
        if self.is_unknown {
            return Some("their state is not known yet".into());
        }
        self.grants.get(&node).filter(|grants| **grants)?;
        let missing = self.grants.iter().filter(|(_, grants)| !**grants);
        let missing: Vec<String> = missing.map(|(id, _)| name(*id)).collect();
        let all = self.grants.len();
        let (there, needed) = (all - missing.len() - 1, all / 2 + 1);
        (there < needed && !missing.is_empty()).then(|| {
            format!(
                "without this node {there} of {all} grant leases, and {needed} are needed: check trilith-keeper on {}",
                missing.join(", ")
            )
        })
    }
}

/// Whether a coordinator grants leases. One whose cluster file turns fencing off is unprotected, but still grants them.
fn grants(state: &Availability, name: &NodeName) -> bool {
    let is_off = state.fencing_off.as_ref().is_some_and(|others| !others.contains(name));
    !state.silent.contains(name) && (is_off || !state.unprotected.contains(name))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::fencing::Node;
    use crate::records::stored::vms::NodeVms;
    use crate::vms::decision::tests::id;

    /// The nodes of four that must wait, with these states of the three keepers and this fence of node 4.
    fn waiting(keepers: [&Value; 3], fence: Option<Fence>) -> Vec<u16> {
        let reports: [NodeVms; 3] = keepers.map(|keeper| {
            serde_json::from_value(json!({"name": "n", "boot": "b", "vms": {}, "keeper": keeper}))
                .unwrap()
        });
        let node = |report| Node { coordinator: true, alive: true, report: Some(report) };
        let nodes = (1..).map(id).zip(reports.iter().map(node)).collect();
        let state = Keepers::of(&nodes, &fence.into_iter().map(|it| (id(4), it)).collect());
        (1..=4).filter(|it| !state.against(id(*it), |id| id.to_string()).is_empty()).collect()
    }

    #[test]
    fn coordinators_wait_while_another_keeper_grants_nothing() {
        let (well, misses) = (json!({"protects": true}), json!({"protects": true, "silent": [2]}));
        let idle = json!({});
        assert!(waiting([&well; 3], None).is_empty());
        assert_eq!(waiting([&misses, &well, &misses], None), [1, 3], "it hangs");
        assert_eq!(waiting([&well, &well, &idle], None), [1, 2], "it has no orders yet");
        assert!(waiting([&idle, &idle, &Value::Null], None).is_empty(), "no leases are used");
        let off = json!({"fencing_off": true});
        assert_eq!(waiting([&off, &off, &idle], None), [1, 2], "others may still need them");
    }

    #[test]
    fn coordinator_that_has_turned_fencing_off_does_not_hold_up_the_next() {
        let names = ["n1", "n2"].map(|it| NodeName::try_from(it.to_owned()).unwrap());
        let (unprotected, fencing_off) = (names.to_vec(), Some(names[1..].to_vec()));
        let state = Availability { unprotected, fencing_off, ..Availability::default() };
        assert_eq!(names.map(|it| grants(&state, &it)), [true, false]);
    }

    #[test]
    fn all_nodes_wait_until_a_fence_is_complete() {
        let (well, open) =
            (json!({"protects": true}), Fence { network: Some(1), ..Fence::default() });
        assert_eq!(waiting([&well; 3], Some(open.clone())), [1, 2, 3, 4]);
        assert!(waiting([&well; 3], Some(Fence { storage: Some(2), ..open })).is_empty());
    }
}
