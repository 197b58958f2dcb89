//! Changes the list of coordinators on running nodes, one coordinator at a time.
//!
//! ZooKeeper's servers read their list when they start, and restart one after the other, so for some time two lists are
//! in use. Each majority of one list must then have a server in common with each majority of the other. Otherwise there
//! could be two leaders, and the writes of one would be lost. With [1, 2, 3] and [1, 2, 4], for example, 1 and 3 are a
//! majority of the first list, and 2 and 4 one of the second. Lists that differ in a single coordinator always have
//! this property. So each change is divided into such steps, and a step begins when all servers have the list of the
//! step before.

use std::collections::BTreeSet;

use trilith_config::cluster_file::{Config, load_bundled};
use trilith_node::ceph::Ceph;
use trilith_node::ceph::pools::Pools;
use trilith_node::patroni::Patroni;
use trilith_node::var_space::Var;
use trilith_node::zookeeper::ZooKeeper;
use trilith_protocol::discover::sections::Section;
use trilith_types::names::NodeId;
use trilith_types::status::{MemberState, NodeStatus};
use trilith_types::subject::Subject as _;

use super::Alive;

/// The IDs of all coordinators of a cluster file.
pub type Coordinators = BTreeSet<NodeId>;

/// The subjects of the services that coordinators form together, and the names of these services.
const SERVICES: [(&str, &str); 3] =
    [(ZooKeeper::NAME, "ZooKeeper"), (Ceph::NAME, "Ceph's monitor"), (Patroni::NAME, "Postgres")];

/// The lists that lead from one list of coordinators to another. Each differs from the one before in one coordinator.
/// Empty: both are the same.
///
/// Coordinators that do not answer leave first, because they only raise the majority. Then new ones join before others
/// leave, so that a failure in between does no harm.
pub fn steps(before: &Coordinators, after: &Coordinators, alive: &Alive<'_>) -> Vec<Coordinators> {
    let (mut list, mut steps) = (before.clone(), Vec::new());
    let (leaving, gone): (Vec<NodeId>, Vec<NodeId>) =
        before.difference(after).copied().partition(|id| alive.contains_key(id));
    for id in gone {
        list.remove(&id);
        steps.push(list.clone());
    }
    let (mut joining, mut leaving) = (after.difference(before), leaving.into_iter());
    loop {
        let (joins, leaves) = (joining.next(), leaving.next());
        if joins.is_none() && leaves.is_none() {
            return steps;
        }
        if let Some(id) = joins {
            list.insert(*id);
            steps.push(list.clone());
        }
        if let Some(id) = leaves {
            list.remove(&id);
            steps.push(list.clone());
        }
    }
}

/// Describes the change for people, as one line for the lists and one for each effect. Empty: the coordinators stay.
pub fn describe(before: &Config, after: &Config, alive: &Alive<'_>) -> Vec<String> {
    let steps = steps(&before.coordinators, &after.coordinators, alive);
    if steps.is_empty() {
        return Vec::new();
    }
    let name = |id: &NodeId| name(before, after, *id);
    let names = |list: &Coordinators| list.iter().map(name).collect::<Vec<_>>().join(", ");
    let (old, new) = (&before.coordinators, &after.coordinators);
    let mut lines =
        vec![format!("coordinators change from {} to {}, one at a time:", names(old), names(new))];
    lines.extend(new.difference(old).map(|id| {
        if after.is_witness(*id) {
            let name = name(id);
            return format!(
                "{name} joins: it copies the data of ZooKeeper, and gets a Ceph monitor"
            );
        }
        format!(
            "{} joins: it copies the data of ZooKeeper and Postgres, and gets a Ceph monitor and a \
             manager",
            name(id)
        )
    }));
    lines.extend(old.difference(new).map(|id| {
        let name = name(id);
        if alive.contains_key(id) && before.is_witness(*id) {
            format!("{name} leaves: its ZooKeeper and Ceph monitor stop")
        } else if alive.contains_key(id) {
            format!(
                "{name} leaves: its ZooKeeper, Postgres, Ceph monitor and manager stop; its OSDs \
                 and VMs stay"
            )
        } else {
            format!("{name} leaves: it does not answer")
        }
    }));
    if steps.iter().any(|list| list.len() == 2) {
        let pause = "while there are two coordinators, ZooKeeper and Postgres pause for some \
                     seconds when one restarts";
        lines.push(pause.to_owned());
    }
    lines
}

/// The name of a node in one of the cluster files.
pub(super) fn name(before: &Config, after: &Config, id: NodeId) -> String {
    let node = after.node(id).or_else(|| before.node(id));
    node.map_or_else(|| format!("node {id}"), |node| node.name.to_string())
}

/// The first service of a coordinator that does not work; `None`: all work.
pub(super) fn idle(status: &NodeStatus, is_witness: bool) -> Option<&'static str> {
    let works = |subject: &str| {
        (is_witness && subject == Patroni::NAME)
            || status.subjects.get(subject).is_some_and(|subject| subject.details.role.is_some())
    };
    SERVICES.into_iter().find(|(subject, _)| !works(subject)).map(|(_, service)| service)
}

/// Why the next step must wait for a coordinator that has this list; `None`: it works with the list.
pub fn unfinished(status: &NodeStatus, list: &Coordinators, is_witness: bool) -> Option<String> {
    let ensemble = status.values(ZooKeeper::NAME).map(|values| &values.ensemble);
    if ensemble != Some(list) {
        return Some("ZooKeeper has not restarted with the new list yet".to_owned());
    }
    if let Some(service) = idle(status, is_witness) {
        return Some(format!("{service} does not work yet"));
    }
    // The monitor of the second coordinator must be removed before it stops: one of two monitors has no majority.
    let ceph = status.values(Pools::NAME).and_then(|values| values.ceph.as_ref());
    let is_alone = ceph.is_some_and(|ceph| ceph.monitors.all == 1);
    let waits = list.len() == 1 && !is_alone;
    waits.then(|| "Ceph has not removed the monitor of the former coordinator yet".to_owned())
}

/// A sign of progress while this node copies the database: a text that changes with each percent of `/var`. Patroni
/// reports no amount. A copy that begins again repeats the texts.
pub fn copied(status: &NodeStatus) -> Option<&String> {
    // Of other members, a node knows only the role.
    let copying = MemberState::from("creating replica");
    status.values(Patroni::NAME).filter(|it| it.members.values().any(|state| *state == copying))?;
    status.subjects.get(Var::NAME)?.details.more.get("free")
}

/// The text of a cluster file with another list of coordinators, and its content. `None`: the key `coordinators` does
/// not begin a line of the file.
pub fn with_coordinators(text: &str, list: &Coordinators) -> Option<(String, Config)> {
    let Section { before, after, .. } = Section::find(text, "coordinators")?;
    let ids: Vec<String> = list.iter().map(ToString::to_string).collect();
    let text = format!("{before}coordinators: [{}]\n{after}", ids.join(", "));
    let config = load_bundled(&text).ok().filter(|config| config.coordinators == *list)?;
    Some((text, config))
}

#[cfg(test)]
mod tests {
    use super::*;
    use trilith_node::var_space::{Desired, Observed};
    use trilith_types::status::{Details, ServiceRole, SubjectStatus, Values, values};

    fn list(ids: &[u16]) -> Coordinators {
        ids.iter().map(|id| NodeId::try_from(*id).unwrap()).collect()
    }

    /// Whether a majority of one list and a majority of the other can have no member in common.
    fn can_split(one: &Coordinators, other: &Coordinators) -> bool {
        (0..1_u32 << one.len()).any(|mask| {
            let members = one.iter().enumerate().filter(|(at, _)| (mask >> at) & 1 == 1);
            let members: Coordinators = members.map(|(_, id)| *id).collect();
            let rest = other.difference(&members).count();
            members.len() > one.len() / 2 && rest > other.len() / 2
        })
    }

    fn path(before: &[u16], after: &[u16], silent: &[u16]) -> Vec<Coordinators> {
        let status = NodeStatus::new("1".into());
        let silent = list(silent);
        let alive = (1..=9_u16).map(|id| NodeId::try_from(id).unwrap());
        let alive = alive.filter(|id| !silent.contains(id)).map(|id| (id, &status)).collect();
        steps(&list(before), &list(after), &alive)
    }

    #[test]
    fn two_majorities_always_have_a_common_member() {
        assert!(can_split(&list(&[1, 2, 3]), &list(&[1, 2, 4])), "this needs more than one step");
        assert!(can_split(&list(&[1, 2, 3]), &list(&[1, 2, 3, 4, 5])));
        for (before, after, silent) in [
            (&[1, 2, 3][..], &[1, 2, 4][..], &[][..]),
            (&[1, 2, 3], &[1, 2, 4], &[3]),
            (&[1], &[1, 2, 3], &[]),
            (&[1], &[2], &[]),
            (&[1, 2, 3], &[1], &[]),
            (&[1, 2, 3], &[1, 2, 3, 4, 5], &[]),
            (&[1, 2, 3, 4, 5], &[1, 2, 3], &[4, 5]),
            (&[1, 2, 3, 4, 5], &[5, 6, 7], &[2]),
            (&[1, 2, 3], &[4, 5, 6, 7, 8], &[]),
        ] {
            let mut present = list(before);
            for next in path(before, after, silent) {
                assert!(!can_split(&present, &next), "{present:?} to {next:?}");
                let working = |all: &Coordinators| all.difference(&list(silent)).count();
                assert!(working(&present) > present.len() / 2, "{present:?} has no majority");
                present = next;
            }
            assert_eq!(present, list(after));
        }
    }

    #[test]
    fn silent_coordinators_leave_first_and_new_ones_join_before_others_leave() {
        assert_eq!(path(&[1, 2, 3], &[1, 2, 4], &[]), [list(&[1, 2, 3, 4]), list(&[1, 2, 4])]);
        assert_eq!(path(&[1, 2, 3], &[1, 2, 4], &[3]), [list(&[1, 2]), list(&[1, 2, 4])]);
        assert_eq!(path(&[1, 2, 3], &[1], &[]), [list(&[1, 3]), list(&[1])]);
        assert_eq!(path(&[1], &[1, 2, 3], &[]), [list(&[1, 2]), list(&[1, 2, 3])]);
        assert!(path(&[1, 2, 3], &[1, 2, 3], &[3]).is_empty());
    }

    #[test]
    fn only_the_list_of_coordinators_changes_in_the_text() {
        const LAB: &str = include_str!("../../../../../tests/clusters/valid/lab.yaml");
        let (text, config) = with_coordinators(LAB, &list(&[1, 2, 3, 4])).unwrap();
        assert_eq!(text, LAB.replace("coordinators: [1, 2, 3]", "coordinators: [1, 2, 3, 4]"));
        assert_eq!(config.coordinators, list(&[1, 2, 3, 4]));
        let block = LAB.replace("coordinators: [1, 2, 3]", "coordinators:\n- 1\n- 2\n- 3");
        assert_eq!(with_coordinators(&block, &list(&[1, 2])).unwrap().1.coordinators.len(), 2);
        assert_eq!(with_coordinators(LAB, &list(&[1, 9])), None, "there is no node 9");
    }

    #[test]
    fn a_step_is_complete_when_the_services_work_with_the_new_list() {
        let status = |ensemble: &[u16], monitors: u64, idle: &str| {
            let mut status = NodeStatus::new("1".into());
            for (name, _) in SERVICES {
                let values = Values { ensemble: list(ensemble), ..Values::default() };
                let role = (name != idle).then_some(ServiceRole::Leader);
                let details = Details { role, ..Details::of(values) };
                let subject = SubjectStatus { details, ..SubjectStatus::waiting("", 0) };
                status.subjects.insert(name.to_owned(), subject);
            }
            let all = values::Share { of: monitors, all: monitors };
            let ceph = values::Ceph {
                daemons_know_aes256k: false,
                knows_aes256k: false,
                health: "HEALTH_OK".into(),
                checks: [].into(),
                findings: [].into(),
                monitors: all,
                managers: all,
                osds: all,
                osds_in: 0,
                down_osds: [].into(),
                placement_groups: [].into(),
                pools: Vec::new(),
                space: None,
            };
            let details = Details::of(Values { ceph: Some(ceph), ..Values::default() });
            let pools = SubjectStatus { details, ..SubjectStatus::waiting("", 0) };
            status.subjects.insert(Pools::NAME.to_owned(), pools);
            status
        };
        let new = list(&[1, 2, 4]);
        assert_eq!(unfinished(&status(&[1, 2, 4], 4, ""), &new, false), None);
        let reason = unfinished(&status(&[1, 2, 3], 3, ""), &new, false).unwrap();
        assert!(reason.contains("has not restarted"), "{reason}");
        let reason = unfinished(&status(&[1, 2, 4], 3, Patroni::NAME), &new, false).unwrap();
        assert_eq!(reason, "Postgres does not work yet");
        assert_eq!(unfinished(&status(&[1, 2, 4], 3, Patroni::NAME), &new, true), None);
        assert!(unfinished(&status(&[1], 2, ""), &list(&[1]), false).is_some(), "two monitors");
        assert_eq!(unfinished(&status(&[1], 1, ""), &list(&[1]), false), None);
    }

    #[test]
    fn a_growing_copy_of_the_database_is_progress() {
        let sign = |state: &str, free| {
            let members = [("n4".to_owned(), MemberState::from(state))].into();
            let space = Observed { size: 100, free, ..Observed::default() };
            let mut status = NodeStatus::new("1".into());
            for (name, details) in [
                (Patroni::NAME, Details::of(Values { members, ..Values::default() })),
                (Var::NAME, Var::details(&Desired::default(), &space)),
            ] {
                let subject = SubjectStatus { details, ..SubjectStatus::waiting("", 0) };
                status.subjects.insert(name.to_owned(), subject);
            }
            copied(&status).cloned()
        };
        assert_ne!(sign("creating replica", 80), sign("creating replica", 79));
        assert_eq!(sign("stopped", 79), None);
    }
}
