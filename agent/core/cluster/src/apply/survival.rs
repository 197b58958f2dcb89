//! Decides whether a minority of the coordinators may continue alone, after a person has confirmed that the others are off.
//!
//! The remaining coordinators get a list with only themselves. ZooKeeper, Ceph and Patroni then each elect the member with
//! the most data.

use std::collections::BTreeSet;

use trilith_config::cluster_file::{Config, load_bundled};
use trilith_node::ceph::Ceph;
use trilith_node::reach::Contact;
use trilith_node::zookeeper::ZooKeeper;
use trilith_types::names::NodeId;
use trilith_types::status::values::Data;
use trilith_types::status::{Details, MemberState, NodeStatus, ServiceRole};
use trilith_types::subject::Subject as _;

use super::Alive;
use super::coordinators::{Coordinators, name, with_coordinators};

/// The path of the agent's API that takes the names of the remaining coordinators. The node's monitor restarts, and removes
/// all others from its map, if it has exactly these in its configuration. An empty list changes nothing.
pub const PATH: &str = "/v1/configuration/survive";

/// The coordinators that remain of those in `before`, without the nodes `lost`. If none of these is a coordinator, the list stays
/// the same, so that an interrupted command can be repeated.
///
/// # Errors
///
/// The reason why they must not continue alone, as text for people.
pub fn remaining(
    before: &Config,
    lost: &BTreeSet<NodeId>,
    alive: &Alive<'_>,
) -> Result<Coordinators, String> {
    let name = |id: &NodeId| name(before, before, *id);
    if let Some(id) = lost.iter().find(|id| alive.contains_key(id)) {
        return Err(format!("{} answers: name only nodes that are off", name(id)));
    }
    let rest = &before.coordinators - lost;
    if rest.is_empty() {
        return Err("no coordinator would remain".to_owned());
    }
    if rest.iter().all(|id| before.is_witness(*id)) {
        return Err("only the witness would remain, and it has no disks of VMs".to_owned());
    }
    let changes = rest != before.coordinators;
    if changes && rest.len() * 2 > before.coordinators.len() {
        return Err("most coordinators remain: replace the others with `trilith apply`".to_owned());
    }
    for id in &rest {
        let Some(status) = alive.get(id) else {
            return Err(format!("{} does not answer: start it, or name it as well", name(id)));
        };
        let has_data = |it: &Details| matches!(it.data, Some(Data::Present { .. }));
        if services(status).filter(|it| has_data(it)).count() < SERVICES.len() {
            return Err(format!(
                "{} lacks the data of ZooKeeper or Ceph: switch it off, and name it as well",
                name(id)
            ));
        }
        let with_lost = |it: &Details| {
            let mut members = it.values.iter().flat_map(|values| values.members.keys());
            it.role.is_some() && members.any(|member| lost.iter().any(|id| name(id) == *member))
        };
        let proves_others =
            |service: &str| status.subjects.get(service).is_some_and(|it| with_lost(&it.details));
        if proves_others(Ceph::NAME)
            || (proves_others(ZooKeeper::NAME) && !has_ensemble_of_survivors(before, lost, status))
        {
            return Err(format!("{} is still in a quorum, so another coordinator runs", name(id)));
        }
    }
    Ok(rest)
}

/// Whether the quorum of a node's ZooKeeper server can consist of the survivors alone.
///
/// A node that takes the shorter list back has the lost nodes as members again. Its server still runs with the shorter
/// list, because its restart waits for them, and reports no ensemble meanwhile. Ceph's monitors have no such state: their
/// map changes only after all nodes have kept the list.
fn has_ensemble_of_survivors(
    before: &Config,
    lost: &BTreeSet<NodeId>,
    status: &NodeStatus,
) -> bool {
    let Some(values) = status.values(ZooKeeper::NAME) else { return false };
    let is_silent = |id: &NodeId| {
        let state = values.members.get(&name(before, before, *id));
        state.is_none_or(|it| *it == MemberState::NoAnswer)
    };
    // A silent member is never reported as the leader, so this one is a survivor.
    let has_leader =
        values.members.values().any(|it| *it == MemberState::Serves(ServiceRole::Leader));
    values.ensemble.is_disjoint(lost) && lost.iter().all(is_silent) && has_leader
}

/// The contacts that a node must still have during the trial of a bundle. `reached` are those from before the trial.
/// `before` and `after` are the texts of both cluster files.
///
/// Other nodes do not count if the bundle only gives up the majority of the coordinators. All of them may be off, and
/// a node that has just failed still counts as reached while the kernel has its MAC address.
pub fn required_contacts(
    mut reached: BTreeSet<Contact>,
    before: &str,
    after: &str,
) -> BTreeSet<Contact> {
    if only_gives_up_majority(before, after) {
        reached.retain(|contact| !matches!(contact, Contact::Nodes(_)));
    }
    reached
}

/// Whether at most half of the coordinators remain, and both cluster files are otherwise the same.
fn only_gives_up_majority(before: &str, after: &str) -> bool {
    let (Ok(old), Ok(new)) = (load_bundled(before), load_bundled(after)) else { return false };
    let rest = &new.coordinators;
    let shortened = |text: &str| with_coordinators(text, rest).map(|it| it.1);
    rest.is_subset(&old.coordinators)
        && rest.len() * 2 <= old.coordinators.len()
        && shortened(before).is_some_and(|config| Some(config) == shortened(after))
}

/// The subjects whose data a coordinator needs.
const SERVICES: [&str; 2] = [ZooKeeper::NAME, Ceph::NAME];

fn services(status: &NodeStatus) -> impl Iterator<Item = &Details> {
    SERVICES.iter().filter_map(|name| Some(&status.subjects.get(*name)?.details))
}

/// Whether ZooKeeper and Ceph's monitor of a coordinator have a quorum.
pub fn has_quorums(status: &NodeStatus) -> bool {
    services(status).filter(|it| it.role.is_some()).count() == SERVICES.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vms::decision::tests::id;
    use trilith_config::cluster_file::NetworkName;
    use trilith_types::status::{SubjectStatus, Values};

    const LAB: &str = include_str!("../../../../../tests/clusters/valid/lab.yaml");

    fn status(data: Data, role: Option<ServiceRole>) -> NodeStatus {
        let members =
            ["n1", "n2", "n3"].map(|name| (name.to_owned(), MemberState::NoAnswer)).into();
        let details = Details {
            data: Some(data),
            role,
            ..Details::of(Values { members, ..Values::default() })
        };
        let subject = SubjectStatus { details, ..SubjectStatus::waiting("", 0) };
        let subjects = SERVICES.map(|name| (name.to_owned(), subject.clone())).into();
        NodeStatus { subjects, ..NodeStatus::new("1".into()) }
    }

    #[test]
    fn the_trial_of_a_survivor_needs_no_answer_from_other_nodes() {
        let all = BTreeSet::from([Contact::Nodes(NetworkName::Upstream), Contact::Gateway4]);
        let required = |after: &str| required_contacts(all.clone(), LAB, after);
        let with = |list: &[u16]| {
            let list: Coordinators = list.iter().copied().map(id).collect();
            with_coordinators(LAB, &list).unwrap().0
        };
        assert_eq!(required(&with(&[3])), BTreeSet::from([Contact::Gateway4]));
        assert_eq!(required(LAB), all);
        assert_eq!(required(&with(&[2, 3])), all, "most coordinators remain");
        assert_eq!(required(&with(&[4])), all, "n4 was no coordinator");
        let moved = with(&[3]).replace("10.30.1.0/24", "10.30.2.0/24");
        assert_eq!(required(&moved), all, "a network changes as well");
    }

    #[test]
    fn a_quorum_of_the_survivors_alone_does_not_prevent_a_repeat() {
        use MemberState::{NoAnswer, Serves};
        use ServiceRole::{Follower, Leader};
        let lab = load_bundled(LAB).unwrap();
        let data = Data::Present { cluster: "lab".into() };
        let continues = |role: ServiceRole, first: MemberState, ensemble: &[u16], monitor| {
            let members = [("n1", first), ("n2", NoAnswer), ("n3", Serves(role.clone()))];
            let values = Values {
                members: members.map(|(name, state)| (name.to_owned(), state)).into(),
                ensemble: ensemble.iter().copied().map(id).collect(),
                ..Values::default()
            };
            let mut node = status(data.clone(), monitor);
            node.subjects.get_mut(ZooKeeper::NAME).unwrap().details =
                Details { data: Some(data.clone()), role: Some(role), ..Details::of(values) };
            remaining(&lab, &[id(1), id(2)].into(), &[(id(3), &node)].into()).is_ok()
        };
        assert!(continues(Leader, NoAnswer, &[], None), "the restart waits for the lost nodes");
        assert!(continues(Leader, NoAnswer, &[3], None));
        assert!(!continues(Leader, NoAnswer, &[1, 2, 3], None), "another server votes");
        assert!(!continues(Follower, NoAnswer, &[], None), "another server leads");
        assert!(!continues(Leader, Serves(Follower), &[], None), "n1 answers the survivor");
        assert!(!continues(Leader, NoAnswer, &[], Some(Leader)), "another monitor votes");
    }

    #[test]
    fn only_a_minority_with_data_and_without_a_quorum_continues() {
        let lab = load_bundled(LAB).unwrap();
        let data = Data::Present { cluster: "lab".into() };
        let (alone, empty) = (status(data.clone(), None), status(Data::Empty, None));
        let serving = status(data, Some(ServiceRole::Leader));
        let decide = |lost: &[u16], node: u16, status: &NodeStatus| {
            remaining(&lab, &lost.iter().copied().map(id).collect(), &[(id(node), status)].into())
        };
        assert_eq!(decide(&[1, 2], 3, &alone), Ok([id(3)].into()));
        assert_eq!(decide(&[1, 2, 4], 3, &alone), Ok([id(3)].into()));
        for (refusal, reason) in [
            (decide(&[2, 3], 3, &alone), "n3 answers"),
            (decide(&[1, 2, 3], 4, &alone), "no coordinator"),
            (decide(&[1], 3, &alone), "most coordinators remain"),
            (decide(&[1, 2], 4, &alone), "n3 does not answer"),
            (decide(&[1, 2], 3, &empty), "lacks the data"),
            (decide(&[1, 2], 3, &serving), "still in a quorum"),
        ] {
            assert!(refusal.clone().unwrap_err().contains(reason), "{refusal:?}");
        }
    }
}
