//! Decides whether a coordinator with data may start its member of a service after a boot.
//!
//! `trilith cluster survive` lets a minority continue. The lost servers still have the old list, and together they are its
//! majority: once repaired, they would form a second cluster and run VMs a second time. So a coordinator first asks the
//! others. A silent one may just be dead, and is therefore awaited only for [`GRACE`].

use std::collections::BTreeMap;
use std::time::Duration;

use trilith_types::names::{NodeId, NodeName};
use trilith_types::problem::{Problem, problem};
use trilith_types::status::Details;
use trilith_types::status::values::Data;

use super::{Others, PeerReport};

/// The time after a boot in which the other coordinators can answer. A switch can block a port for 50 seconds.
pub const GRACE: Duration = Duration::from_mins(1);

/// The reasons to wait; empty: the member may start. `is_early`: [`GRACE`] is not over.
pub fn objections(
    members: &BTreeMap<NodeId, NodeName>,
    me: NodeId,
    others: &Others,
    is_early: bool,
) -> Vec<Problem> {
    let Some(own_name) = members.get(&me) else { return Vec::new() };
    let mut reasons = Vec::new();
    for (id, name) in members.iter().filter(|(id, _)| **id != me) {
        let reason = match others.get(id).and_then(checked) {
            Some(details) if has_left_out(details, own_name) => {
                "has continued without this coordinator, which waits for the new cluster file"
            }
            // A quorum with this member exists already.
            Some(details) if details.role.is_some() => return Vec::new(),
            None if is_early => {
                "is awaited for up to a minute, because it may have continued without this coordinator"
            }
            Some(_) | None => continue,
        };
        reasons.push(problem(name.as_str(), reason.into()));
    }
    reasons
}

/// The report of a coordinator that has checked its data.
fn checked(report: &PeerReport) -> Option<&Details> {
    match report {
        PeerReport::Says(details) => details.data.is_some().then_some(details),
        PeerReport::Silent(_) => None,
    }
}

/// Whether a coordinator has data, and a list of members without this name.
fn has_left_out(details: &Details, name: &NodeName) -> bool {
    let names = &details.member_names;
    matches!(details.data, Some(Data::Present { .. }))
        && !names.is_empty()
        && names.iter().all(|it| it != name.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::Facts;
    use trilith_types::status::{
        MemberState, NodeIdentity, NodeStatus, ServiceRole, SubjectStatus, Values,
    };

    /// The report as another agent gets it.
    fn report(members: &str, role: Option<ServiceRole>) -> PeerReport {
        let members = members.split(' ').map(|name| (name.to_owned(), MemberState::NoAnswer));
        let values = Values { members: members.collect(), ..Values::default() };
        let data = Some(Data::Present { cluster: "lab".into() });
        let details = Details { data, role, ..Details::of(values) };
        let subject = SubjectStatus { details, ..SubjectStatus::waiting("", 0) };
        let status = NodeStatus {
            node: Some(NodeIdentity { cluster: "lab".into(), id: 2, name: "any".into() }),
            subjects: [("ceph".to_owned(), subject)].into(),
            ..NodeStatus::new("1".into())
        };
        PeerReport::Says(Box::new(Facts::of(&status, "boot").unwrap().details("ceph")))
    }

    #[test]
    fn repaired_coordinators_form_no_quorum_beside_the_survivor() {
        let id = |number: u16| NodeId::try_from(number).unwrap();
        let members = [1, 2, 3].map(|it| (id(it), NodeName::try_from(format!("n{it}")).unwrap()));
        let members = BTreeMap::from(members);
        let silent = PeerReport::Silent("no route".into());
        let booted = report("n1 n2 n3", None);
        let serving = report("n1 n2 n3", Some(ServiceRole::Leader));
        for (second, third, is_early, awaited) in [
            (&booted, &report("n3", Some(ServiceRole::Leader)), false, "n3"),
            (&booted, &report("n3", None), false, "n3"),
            (&booted, &silent, true, "n3"),
            (&booted, &PeerReport::Says(Box::default()), true, "n3"),
            (&silent, &silent, true, "n2 n3"),
            (&booted, &silent, false, ""),
            (&booted, &booted, true, ""),
            (&silent, &serving, true, ""),
        ] {
            let others = [(id(2), second.clone()), (id(3), third.clone())].into();
            let reasons = objections(&members, id(1), &others, is_early);
            let names: Vec<&str> = reasons.iter().map(|it| it.object.as_str()).collect();
            assert_eq!(names.join(" "), awaited, "{others:?} {is_early}");
        }
    }
}
