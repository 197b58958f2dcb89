//! The start of newly installed nodes: what `trilith apply` waits for, how long, and which commands follow.
//!
//! Only the work of the new nodes is awaited. Other problems are named at the end, and delay nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use trilith_node::ceph::osds::Osds;
use trilith_types::names::{NodeId, NodeName};
use trilith_types::subject::Subject as _;

use super::{Answers, DataState, Node, NodeState, Overview, Quorum, QuorumState};

/// The time without progress for a server that reboots. Its firmware alone can take ten minutes.
const REBOOT: Duration = Duration::from_mins(15);
/// The same for a service that starts.
const SERVICE: Duration = Duration::from_mins(10);
/// The same for any other problem of a new node. Most end within seconds, but slow disks take longer.
const OTHER: Duration = Duration::from_mins(5);
/// The same for a node that refuses a disk. That needs a person.
const REFUSAL: Duration = Duration::from_mins(1);

/// The wait for new nodes.
#[derive(Debug, Clone, Default)]
pub struct Startup {
    /// The new nodes, each with the number of OSDs that its rules ask for.
    new: BTreeMap<NodeId, u64>,
    /// All that was ever awaited.
    seen: BTreeSet<String>,
    /// The part of it that has happened. Only the first time is progress, so a service that flaps extends nothing.
    done: BTreeSet<String>,
    /// The time of the last progress.
    progressed: Duration,
    /// Whether the last overview left nothing to wait for.
    was_complete: bool,
}

/// The result of one overview. Each text continues "waiting until".
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The wait goes on.
    Wait {
        /// All that is awaited.
        open: Vec<String>,
        /// The part of it that is awaited for the first time.
        news: Vec<String>,
    },
    /// The new nodes work, as far as the other nodes let them.
    Done,
    /// These have not happened, and nothing else has for too long.
    Stalled(Vec<String>),
}

impl Startup {
    /// Begins to wait for these nodes, each with the number of OSDs that its rules ask for.
    pub fn new(new: BTreeMap<NodeId, u64>) -> Self {
        Self { new, ..Self::default() }
    }

    /// Judges the answers and their overview. `now`: the time since the beginning of the wait.
    pub fn judge(&mut self, answers: &Answers, overview: &Overview, now: Duration) -> Verdict {
        let awaited = self.awaited(answers, overview);
        let open: Vec<String> = awaited.keys().cloned().collect();
        let news: Vec<String> =
            open.iter().filter(|it| !self.seen.contains(*it)).cloned().collect();
        let before = self.done.len();
        self.done.extend(self.seen.iter().filter(|it| !awaited.contains_key(*it)).cloned());
        self.seen.extend(news.iter().cloned());
        if self.done.len() > before || !news.is_empty() {
            self.progressed = now;
        }
        // Between two steps, an agent can look ready for a moment.
        let was_complete = std::mem::replace(&mut self.was_complete, open.is_empty());
        match awaited.values().max() {
            None if was_complete => Verdict::Done,
            Some(limit) if now.saturating_sub(self.progressed) > *limit => Verdict::Stalled(open),
            None | Some(_) => Verdict::Wait { open, news },
        }
    }

    /// What has not happened yet, each with its time without progress.
    fn awaited(&self, answers: &Answers, overview: &Overview) -> BTreeMap<String, Duration> {
        let (new, old): (Vec<&Node>, Vec<&Node>) =
            overview.nodes.iter().partition(|node| self.new.contains_key(&node.id));
        let (silent, up): (Vec<&Node>, Vec<&Node>) =
            new.iter().copied().partition(|node| node.silent.is_some());
        let mut awaited = BTreeMap::new();
        for node in silent {
            awaited.insert(format!("{} has restarted", node.name), REBOOT);
        }
        let has_coordinator = new.iter().any(|node| node.coordinator);
        let lacks_coordinator = old.iter().any(|node| node.coordinator && node.silent.is_some());
        // A service that the new nodes cannot form keeps them from starting.
        let cannot_form =
            !overview.quorums.iter().all(works) && (lacks_coordinator || !has_coordinator);
        if up.is_empty() || cannot_form {
            return awaited;
        }
        for quorum in &overview.quorums {
            let is_new = |name: &&NodeName| up.iter().any(|node| node.name == **name);
            for name in quorum.missing().filter(is_new) {
                awaited.insert(format!("{name} has joined {}", quorum.service.title()), SERVICE);
            }
        }
        for node in &up {
            let wanted = self.new.get(&node.id).copied().unwrap_or(0);
            let serving = node.osds.map_or(0, |it| it.of);
            let refuses = refuses_disks(answers, node.id);
            if serving < wanted && !refuses {
                let number = serving + 1;
                awaited.insert(format!("{} runs OSD {number} of {wanted}", node.name), SERVICE);
            }
            let limit = if refuses { REFUSAL } else { OTHER };
            if node.state != NodeState::Ready {
                awaited.insert(format!("{} is ready", node.name), limit);
            }
        }
        if has_coordinator && overview.vms.is_none() {
            awaited.insert("the API answers".to_owned(), SERVICE);
        }
        // New placement groups become active within seconds, unless they lack the OSDs of other nodes.
        if up.iter().any(|node| node.osds.is_some()) && !stores(overview) {
            awaited.insert("Ceph takes data".to_owned(), OTHER);
        }
        awaited
    }
}

/// The commands that follow the installation of nodes, without `trilith`.
pub fn next_commands(overview: &Overview) -> &'static [&'static str] {
    let is_usable = overview.quorums.iter().all(works)
        && stores(overview)
        && overview.nodes.iter().all(|node| node.silent.is_none());
    match overview.vms.as_ref().filter(|_| is_usable).map(|vms| vms.total) {
        None => &["status"],
        Some(0) => &["image add debian-13", "web"],
        Some(_) => &["cluster test"],
    }
}

fn works(quorum: &Quorum) -> bool {
    matches!(quorum.state, QuorumState::Whole | QuorumState::Short)
}

/// Whether Ceph can store the disks of VMs.
fn stores(overview: &Overview) -> bool {
    overview.storage.as_ref().is_some_and(|it| it.osds.of > 0 && it.data != DataState::Unavailable)
}

/// Whether a node will not get all its OSDs: a disk holds other data, or a rule does not match its disks.
fn refuses_disks(answers: &Answers, id: NodeId) -> bool {
    let Some(status) = answers.nodes.get(&id).and_then(super::Asked::status) else { return false };
    let mut reported = answers.reported(status).into_iter();
    status.values(Osds::NAME).is_some_and(|it| !it.foreign_disks.is_empty())
        || reported.any(|it| it.subject == Osds::NAME && it.object.starts_with("osds["))
}

#[cfg(test)]
mod tests {
    use super::super::overview;
    use super::super::tests::{answers, sample};
    use super::*;

    /// The wait for these nodes, each with this number of OSDs. A node of the samples has one.
    fn startup(ids: &[u16], osds: u64) -> Startup {
        Startup::new(ids.iter().map(|id| (NodeId::try_from(*id).unwrap(), osds)).collect())
    }

    fn judge(startup: &mut Startup, case: &str, minute: u64) -> Verdict {
        let answers = answers(case);
        startup.judge(&answers, &overview(&answers), Duration::from_mins(minute))
    }

    fn stalled(text: &str) -> Verdict {
        Verdict::Stalled(vec![text.to_owned()])
    }

    #[test]
    fn the_limit_counts_from_the_last_progress() {
        let mut it = startup(&[4, 5], 1);
        let (both, one) = ("{nodes: 5, silent: {4: x, 5: x}}", "{nodes: 5, silent: {5: x}}");
        // The second return of n4 is no progress.
        for (case, minute) in [(both, 0), (both, 14), (one, 15), (both, 20), (one, 29)] {
            assert!(matches!(judge(&mut it, case, minute), Verdict::Wait { .. }), "{minute}");
        }
        assert_eq!(judge(&mut it, one, 31), stalled("n5 has restarted"));
    }

    #[test]
    fn problems_of_other_nodes_delay_nothing() {
        for case in [
            "nodes: 5",
            "{nodes: 5, silent: {2: x, 4: x}}",
            "{nodes: 5, problems: {1: {osds: [{object: sda, reason: x}]}}}",
            // No quorum can form, so the problem of the new node will stay.
            "{nodes: 5, silent: {1: x, 2: x}, problems: {5: {osds: [{object: sda, reason: x}]}}}",
        ] {
            let mut it = startup(&[5], 1);
            assert_ne!(judge(&mut it, case, 0), Verdict::Done, "{case}");
            assert_eq!(judge(&mut it, case, 0), Verdict::Done, "{case}");
        }
    }

    #[test]
    fn a_quorum_is_awaited_only_if_all_coordinators_can_come() {
        let case = "{nodes: 3, silent: {2: x, 3: x}}";
        let Verdict::Wait { open, .. } = judge(&mut startup(&[1, 2, 3], 1), case, 0) else {
            panic!("the wait has ended");
        };
        assert!(open.contains(&"n1 has joined ZooKeeper".to_owned()), "{open:?}");
        let mut alone = startup(&[1], 1);
        judge(&mut alone, case, 0);
        assert_eq!(judge(&mut alone, case, 0), Verdict::Done);
    }

    #[test]
    fn an_osd_is_awaited_unless_its_disk_is_missing() {
        let mut it = startup(&[4], 2);
        judge(&mut it, "nodes: 4", 0);
        assert!(matches!(judge(&mut it, "nodes: 4", 9), Verdict::Wait { .. }));
        assert_eq!(judge(&mut it, "nodes: 4", 11), stalled("n4 runs OSD 2 of 2"));

        let case = "{nodes: 4, problems: {4: {osds: [{object: 'osds[0]', reason: x}]}}}";
        let mut it = startup(&[4], 2);
        judge(&mut it, case, 0);
        assert_eq!(judge(&mut it, case, 2), stalled("n4 is ready"));
    }

    #[test]
    fn a_problem_that_may_end_has_more_time_than_a_refused_disk() {
        let case = "{nodes: 4, problems: {4: {osds: [{object: sda, reason: x}]}}}";
        let mut it = startup(&[4], 1);
        judge(&mut it, case, 0);
        assert!(matches!(judge(&mut it, case, 4), Verdict::Wait { .. }));
        assert_eq!(judge(&mut it, case, 6), stalled("n4 is ready"));
    }

    #[test]
    fn only_a_working_cluster_without_vms_leads_to_the_first_image() {
        assert_eq!(next_commands(&sample("nodes: 3")), ["cluster test"]);
        let without_vms = |case: &str| {
            let mut overview = sample(case);
            overview.vms.as_mut().unwrap().total = 0;
            next_commands(&overview)
        };
        assert_eq!(without_vms("nodes: 3"), ["image add debian-13", "web"]);
        assert_eq!(without_vms("{nodes: 3, down: 6}"), ["status"]);
        assert_eq!(without_vms("{nodes: 3, silent: {3: x}}"), ["status"]);
    }
}
