//! Removes the monitors of former coordinators from Ceph's map, in which they would count for the majority, and selects
//! the coordinator that manages Ceph.

use std::collections::{BTreeMap, BTreeSet};

use trilith_types::status::{MemberState, NodeStatus};
use trilith_types::subject::Subject as _;

use crate::ceph::Ceph;

/// Whether a node manages Ceph: its monitor leads. If the leading monitor belongs to a former coordinator, it is the
/// first coordinator whose monitor is in the quorum.
pub fn manages(status: &NodeStatus) -> bool {
    let Some(ceph) = status.subjects.get(Ceph::NAME) else { return false };
    let (Some(node), Some(leader), Some(values)) =
        (&status.node, &ceph.details.leader, &ceph.details.values)
    else {
        return ceph.details.leads();
    };
    let first = values.members.iter().find(|(_, state)| matches!(state, MemberState::Serves(_)));
    let is_first = first.is_some_and(|(name, _)| *name == node.name);
    ceph.details.leads() || (is_first && !values.members.contains_key(leader))
}

/// The monitor to remove next, while the monitors of all coordinators are in the quorum. `found` are all monitors in
/// Ceph's map, and whether each is in the quorum.
///
/// Usually the monitor has stopped before. Only if a single coordinator remains, the other one is removed while it
/// runs: after its stop there would be no quorum that could remove it.
pub(super) fn former<'a>(
    coordinators: &BTreeSet<String>,
    found: &'a BTreeMap<String, bool>,
) -> Option<&'a String> {
    let is_in_quorum = |name: &String| found.get(name) == Some(&true);
    if coordinators.is_empty() || !coordinators.iter().all(is_in_quorum) {
        return None;
    }
    let others = found.iter().filter(|(name, _)| !coordinators.contains(*name));
    // Monitors that have stopped come first.
    let (name, in_quorum) = others.min_by_key(|(_, in_quorum)| **in_quorum)?;
    (!in_quorum || coordinators.len() == 1).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use trilith_types::status::{Details, NodeIdentity, ServiceRole, SubjectStatus, Values};

    #[test]
    fn a_monitor_is_removed_when_it_has_stopped_or_only_one_coordinator_remains() {
        // Monitors in the quorum are in upper case.
        let next = |coordinators: &str, found: &str| {
            let name = |c: char| c.to_ascii_lowercase().to_string();
            let found = found.chars().map(|c| (name(c), c.is_ascii_uppercase())).collect();
            former(&coordinators.chars().map(name).collect(), &found).cloned()
        };
        assert_eq!(next("abd", "ABcD").as_deref(), Some("c"));
        assert_eq!(next("abd", "ABCD"), None, "it still runs");
        assert_eq!(next("abd", "ABc"), None, "the new one has not joined yet");
        assert_eq!(next("abd", "AbcD"), None, "one is missing");
        assert_eq!(next("a", "ABc").as_deref(), Some("c"), "the one that has stopped comes first");
        assert_eq!(next("a", "AB").as_deref(), Some("b"));
        assert_eq!(next("a", "A"), None);
        assert_eq!(next("", "AB"), None, "the list is unknown");
    }

    #[test]
    fn one_coordinator_manages_ceph() {
        let role = |leads: bool| if leads { ServiceRole::Leader } else { ServiceRole::Peon };
        let status = |name: &str, leader: &str, members: [&str; 2]| {
            let member = |name: &str| (name.to_owned(), MemberState::Serves(role(name == leader)));
            let members = members.map(member).into();
            let details = Details {
                role: Some(role(name == leader)),
                leader: Some(leader.to_owned()),
                ..Details::of(Values { members, ..Values::default() })
            };
            let ceph = SubjectStatus { details, ..SubjectStatus::waiting("", 0) };
            let node = NodeIdentity { cluster: "lab".into(), id: 1, name: name.into() };
            let subjects = [(Ceph::NAME.to_owned(), ceph)].into();
            NodeStatus { node: Some(node), subjects, ..NodeStatus::new("1".into()) }
        };
        assert!(manages(&status("b", "b", ["a", "b"])));
        assert!(!manages(&status("a", "b", ["a", "b"])));
        assert!(manages(&status("a", "c", ["a", "b"])), "c is a former coordinator");
        assert!(!manages(&status("b", "c", ["a", "b"])));
        assert!(!manages(&NodeStatus::new("1".into())));
    }
}
