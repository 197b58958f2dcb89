//! The problems of pools without free space.

use std::collections::BTreeSet;

use trilith_node::ceph::space::{Pressure, Room};
use trilith_types::problem::Urgency;

use super::Answers;
use crate::problems::{Attention, Cause, list};

pub(super) fn problems(answers: &Answers) -> Vec<Attention> {
    answers.observed.rooms().filter_map(|(pool, room)| problem(answers, pool, room)).collect()
}

fn problem(answers: &Answers, pool: &str, room: &Room) -> Option<Attention> {
    let (urgency, state, consequence) = match room.pressure {
        Pressure::Full => (Urgency::Outage, "is full", "its VMs cannot write until there is room"),
        Pressure::Critical => {
            (Urgency::Outage, "is full", "its VMs are paused until there is room")
        }
        Pressure::High | Pressure::Low if room.spare == 0 => (
            Urgency::Risk,
            "is nearly full",
            "imports, restores, replicas and scheduled snapshots wait; VMs pause when it is full",
        ),
        Pressure::High | Pressure::Low if room.stops_snapshots() => (
            Urgency::Risk,
            "has no free space",
            "imports and scheduled snapshots wait; deleted snapshots free nothing while copies are missing",
        ),
        Pressure::High | Pressure::Low if room.free == 0 => {
            (Urgency::Risk, "has no free space", "imports and clones wait; VMs run on")
        }
        Pressure::High | Pressure::Low if room.held.is_empty() => return None,
        Pressure::High | Pressure::Low => {
            (Urgency::Risk, "lacks copies", "a further loss may stop VMs")
        }
    };
    let mut parts = vec![format!("the pool {pool} {state}")];
    parts.extend(without_rebuild(room));
    let largest = answers.observed.largest.get(pool).filter(|all| !all.is_empty());
    parts.extend(largest.map(|all| format!("the largest: {}", all.join(", "))));
    let mut help = format!("add disks, or delete data: {}", answers.command("pool usage"));
    if room.spare > 0 && room.free == 0 {
        help += "; or decline the room for rebuilds with `ceph: {rebuild_reserve: false}`";
    }
    let problem =
        Attention::new(&format!("pool {pool}"), urgency, Cause::Space, parts.join("; "), help);
    Some(problem.so(consequence).about([state]))
}

/// The loss that Ceph does not or could not rebuild.
fn without_rebuild(room: &Room) -> Option<String> {
    let held: Vec<String> = room.held.iter().map(|osd| format!("osd.{osd}")).collect();
    if !held.is_empty() {
        return Some(format!("Ceph does not rebuild {}", joined(&held)));
    }
    let (what, nodes) = if room.needed_disks.is_empty() {
        ("the data", &room.needed_nodes)
    } else {
        ("a lost disk", &room.needed_disks)
    };
    (!nodes.is_empty()).then(|| format!("Ceph could not rebuild {what} of {}", joined(nodes)))
}

/// The nodes with a disk whose data Ceph could not rebuild; `None`: there are none.
pub(super) fn needed_disks(answers: &Answers) -> Option<String> {
    let nodes: BTreeSet<&String> =
        answers.observed.rooms().flat_map(|(_, it)| &it.needed_disks).collect();
    (!nodes.is_empty()).then(|| joined(nodes))
}

fn joined<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    list(&names.into_iter().map(String::as_str).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::super::tests::answers;
    use super::super::{Overview, Workload, overview};
    use super::*;
    use trilith_node::ceph::space::Space;
    use trilith_node::ceph::space::sample::{SampleOsd, osds, replies};

    fn with(osds: &[SampleOsd]) -> Overview {
        let mut answers = answers("nodes: 3");
        let node = *answers.nodes.keys().next().unwrap();
        let rooms = Space::read(replies(osds)).unwrap().rooms();
        answers.observed.vitals.entry(node).or_default().rooms = rooms;
        answers.observed.workload = Some(Workload::default());
        answers.observed.largest.insert("machines".into(), vec!["VM db (1.0 TiB)".into()]);
        overview(&answers)
    }

    fn problem(overview: &Overview) -> Option<&Attention> {
        overview.attention.iter().find(|it| it.id == "pool-machines")
    }

    #[test]
    fn the_status_warns_before_a_disk_dies_that_ceph_could_not_rebuild() {
        assert_eq!(problem(&with(&osds(&[&[1000, 1000][..]; 3], 40))), None);
        let mut all = osds(&[&[1000, 1000][..]; 3], 55);
        let overview = with(&all);
        let expected = "the pool machines has no free space; Ceph could not rebuild a lost disk of n1, n2 and n3; \
                        the largest: VM db (1.0 TiB)";
        assert_eq!(problem(&overview).unwrap().text, expected);
        assert!(!overview.resilience.safe);
        assert!(
            overview.resilience.text.contains("no room to rebuild"),
            "{:?}",
            overview.resilience
        );
        all[5] = SampleOsd { is_up: false, noout: true, ..all[5].clone() };
        assert!(problem(&with(&all)).unwrap().text.contains("Ceph does not rebuild osd.5"));
    }

    #[test]
    fn a_full_pool_is_an_outage() {
        let overview = with(&osds(&[&[1000][..]; 3], 94));
        let problem = problem(&overview).unwrap();
        assert_eq!(problem.urgency, Urgency::Outage);
        assert!(problem.consequence.contains("paused") && problem.text.contains("VM db"));
    }
}
