//! The leases of nodes that one coordinator has granted, and the nodes that it misses.
//!
//! The table answers three questions about a node:
//!
//! - Has its lease ended? This is the proof for a fence, so the answer must never come early.
//! - Is it silent? This begins the delay before a fence, and proves nothing.
//! - Is it late? Then its VMs may lack their watches in Ceph ([`super::watches`]).

use std::collections::BTreeMap;

use trilith_types::names::NodeId;

use super::watches::{self, Watches};
use super::{Lease, Millis, Path, Peer};

/// The further time that a node gets if most nodes are silent. Then a switch has probably failed,
/// and no node.
const GRACE_IF_MOST_SILENT: Millis = 30_000;
/// The time that a node gets for its first request. After a power failure, servers take different
/// times to boot.
const GRACE_AFTER_BOOT: Millis = 120_000;
/// The time after which a node that has lost only one [`Path`] counts as silent.
const GRACE_WITHOUT_PATH: Millis = 30_000;

/// The index of the storage network in the arrays that have an element for each [`Path`].
const STORAGE: usize = Path::Storage as usize;

/// The requests of all nodes, as one coordinator has received them.
#[derive(Debug)]
pub(super) struct LeaseTable {
    nodes: BTreeMap<NodeId, Entry>,
    /// The start of the keeper. An earlier process may have granted any lease until then.
    started_at: Millis,
    /// The time since which this coordinator reaches a majority; `None`: it does not. Without a
    /// majority, the cause of a silence may be this coordinator.
    majority_since: Option<Millis>,
    /// The contact with a majority on each [`Path`]; `None`: there is none on that network.
    path_contacts: [Option<PathContact>; 2],
    /// This node, if it is the only coordinator. It then cannot tell the loss of its own network
    /// from that of the others.
    sole_coordinator: Option<NodeId>,
}

/// The unbroken contact of this coordinator with a majority on one network.
#[derive(Debug, Clone, Copy)]
struct PathContact {
    /// This coordinator, whose own requests arrive over no network.
    own_node: NodeId,
    since: Millis,
}

/// The result of a request for the lease of a node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Outcome {
    /// Whether this coordinator has granted the lease.
    pub(super) granted: bool,
    /// Whether the node has the same list of coordinators as this coordinator.
    pub(super) same_voters: bool,
}

/// A lease that this coordinator has granted.
#[derive(Debug)]
struct Grant {
    boot: String,
    granted_at: Millis,
}

/// The requests of one node.
#[derive(Debug, Default)]
struct Entry {
    /// The time of the last request on any network.
    last_request_at: Option<Millis>,
    /// The time at which the silence on each [`Path`] began: the last request on that network, or
    /// the announcement of a fence.
    path_silent_since: [Option<Millis>; 2],
    /// The time at which the silence on the storage network began: the last request on that
    /// network, or the first request of a later boot.
    storage_silent_since: Option<Millis>,
    /// The time of the last request on the storage network, which no boot or fence changes.
    last_storage_request_at: Option<Millis>,
    last_grant: Option<Grant>,
    /// Whether the node has another list of coordinators, of which others may be a majority.
    has_other_voters: bool,
    /// Whether the last answer to the node has announced its fence.
    fence_announced: bool,
    /// The boot of the last request.
    boot: String,
    /// The gaps between the node's requests on any network.
    watches: Watches,
    /// The gaps between the node's requests on the storage network. For this coordinator itself,
    /// the gaps in its contact with the other nodes on that network.
    storage_watches: Watches,
}

impl LeaseTable {
    pub(super) fn new(nodes: &[NodeId], now: Millis) -> Self {
        Self {
            nodes: nodes.iter().map(|node| (*node, Entry::default())).collect(),
            started_at: now,
            majority_since: None,
            path_contacts: [None; 2],
            sole_coordinator: None,
        }
    }

    /// Records whether a majority of the coordinators answers this one.
    pub(super) fn record_contact(&mut self, has_majority: bool, now: Millis) {
        self.majority_since = has_majority.then(|| self.majority_since.unwrap_or(now));
    }

    /// Records the network on which a request has arrived.
    pub(super) fn record_path(&mut self, from: NodeId, path: Path, now: Millis) {
        let entry = self.nodes.entry(from).or_default();
        entry.path_silent_since[path as usize] = Some(now);
        if matches!(path, Path::Storage) {
            entry.storage_silent_since = Some(now);
            entry.last_storage_request_at = Some(now);
            entry.storage_watches.record_contact(now);
        }
    }

    /// Records on which networks this coordinator has contact with a majority.
    pub(super) fn record_path_contacts(&mut self, identity: &Peer, now: Millis) {
        let own_node = identity.node;
        self.sole_coordinator = (identity.voters.len() == 1).then_some(own_node);
        for (path, contact) in self.path_contacts.iter_mut().enumerate() {
            let other_voters = identity
                .voters
                .iter()
                .filter_map(|voter| self.nodes.get(voter)?.path_silent_since[path])
                .filter(|since| now < since + Lease::Node.binds() / 2)
                .count();
            let has_majority = other_voters > 0 && other_voters + 1 >= identity.majority();
            *contact =
                has_majority.then(|| contact.unwrap_or(PathContact { own_node, since: now }));
        }

        let recently = now.saturating_sub(Lease::Node.binds());
        let has_storage = match self.sole_coordinator {
            Some(sole) => !self.all_other_nodes(sole, recently, |entry| self.is_missed(entry, now)),
            None => self.path_contacts[STORAGE].is_some(),
        };
        if has_storage && let Some(own_entry) = self.nodes.get_mut(&own_node) {
            own_entry.storage_watches.record_contact(now);
        }
    }

    /// Whether a node has lost a network that this coordinator and most others have.
    fn lacks_path(&self, node: NodeId, entry: &Entry, now: Millis) -> bool {
        self.path_contacts.iter().zip(entry.path_silent_since).any(|(contact, silent_since)| {
            let Some(contact) = contact else { return false };
            let missing_since = contact.since.max(silent_since.unwrap_or_default());
            contact.own_node != node
                && entry.last_request_at.is_some()
                && now >= missing_since + GRACE_WITHOUT_PATH
        })
    }

    /// Records a request for the lease of a node.
    pub(super) fn record_request(&mut self, from: &Peer, outcome: Outcome, now: Millis) {
        let entry = self.nodes.entry(from.node).or_default();
        entry.last_request_at = Some(now);
        entry.has_other_voters = !outcome.same_voters;
        if entry.boot != from.boot {
            // A new boot has no QEMU from before the silence.
            entry.boot.clone_from(&from.boot);
            entry.watches = Watches::default();
            entry.storage_watches = Watches::default();
            entry.storage_silent_since = entry.storage_silent_since.and(Some(now));
        }
        entry.watches.record_contact(now);
        if outcome.granted {
            entry.last_grant = Some(Grant { boot: from.boot.clone(), granted_at: now });
        }
    }

    /// Records whether the answer to a node announces its fence. The node then restarts, so its
    /// silence begins again, also if it has lost a [`Path`]: its server must get the whole time for
    /// a boot.
    pub(super) fn record_fence(&mut self, node: NodeId, is_announced: bool, now: Millis) {
        let entry = self.nodes.entry(node).or_default();
        if is_announced && !entry.fence_announced {
            entry.path_silent_since = [Some(now); 2];
        }
        entry.fence_announced = is_announced;
    }

    /// Whether a node has the same list of coordinators, and its requests arrive. If this
    /// coordinator has the storage network, only requests on that network count.
    pub(super) fn is_reachable(&self, node: NodeId, now: Millis) -> bool {
        let Some(entry) = self.nodes.get(&node) else { return false };
        let has_storage = self.path_contacts[STORAGE].is_some();
        let last_request_at =
            if has_storage { entry.last_storage_request_at } else { entry.last_request_at };
        !entry.has_other_voters && last_request_at.is_some_and(|at| now < at + Lease::Node.binds())
    }

    /// Whether the last lease that this coordinator has granted to this boot of a node is over.
    pub(super) fn has_lease_ended(&self, node: NodeId, boot: &str, now: Millis) -> bool {
        let Some(entry) = self.nodes.get(&node) else { return false };
        let grant = entry.last_grant.as_ref().filter(|grant| grant.boot == boot);
        let bound_since = grant.map_or(self.started_at, |grant| grant.granted_at);
        !entry.has_other_voters && now >= bound_since + Lease::Node.binds()
    }

    /// Whether the requests of a node have stopped, at least on the storage network.
    fn is_missed(&self, entry: &Entry, now: Millis) -> bool {
        let storage_silent_since = match self.sole_coordinator {
            Some(_) => entry.storage_silent_since,
            None => self.path_contacts[STORAGE].and(entry.path_silent_since[STORAGE]),
        };
        let silent_since = storage_silent_since.or(entry.last_request_at);
        silent_since.is_some_and(|since| now >= since + Lease::Node.binds())
    }

    /// Whether other nodes have sent a request after `active_after`, and `condition` holds for all
    /// of them. Nodes that have never used the storage network are left out, unless no node has.
    fn all_other_nodes(
        &self,
        own_node: NodeId,
        active_after: Millis,
        condition: impl Fn(&Entry) -> bool,
    ) -> bool {
        let has_storage = self.nodes.values().any(|entry| entry.storage_silent_since.is_some());
        let is_relevant = |entry: &Entry| {
            entry.last_request_at > Some(active_after)
                && entry.storage_silent_since.is_some() == has_storage
        };
        let mut others = self
            .nodes
            .iter()
            .filter(|(node, entry)| **node != own_node && is_relevant(entry))
            .peekable();
        others.peek().is_some() && others.all(|(_, entry)| condition(entry))
    }

    /// The nodes whose requests have stopped, at least on the storage network, while this
    /// coordinator reaches a majority. A node stays late until its [`Watches`] are back. The only
    /// coordinator is late itself if all recently active nodes are late.
    pub(super) fn late(&self, now: Millis) -> impl Iterator<Item = NodeId> {
        let is_late = move |entry: &Entry| {
            self.is_missed(entry, now)
                || entry.watches.may_be_missing(now)
                || entry.storage_watches.may_be_missing(now)
        };
        let recently = now.saturating_sub(watches::LONGEST);
        let cut_off_coordinator =
            self.sole_coordinator.filter(|sole| self.all_other_nodes(*sole, recently, is_late));
        let late_nodes = self.nodes.iter().filter(move |(node, entry)| {
            self.majority_since.is_some() && (is_late(entry) || cut_off_coordinator == Some(**node))
        });
        late_nodes.map(|(node, _)| *node)
    }

    /// The nodes that have not asked for longer than their lease lasts, or have lost a [`Path`].
    pub(super) fn silent(&self, now: Millis) -> impl Iterator<Item = NodeId> {
        // Only the time in which this coordinator has reached a majority counts as silence.
        let silence = move |entry: &Entry| {
            let last_request_at = entry.last_request_at.unwrap_or_default();
            let since = self.majority_since.unwrap_or(now).max(last_request_at);
            now.saturating_sub(since)
        };
        let usual_limit = Lease::Node.binds();
        let suspects =
            self.nodes.values().filter(|entry| silence(entry) >= usual_limit / 2).count();
        let are_most_silent = suspects * 2 > self.nodes.len();
        let limit = if are_most_silent { usual_limit + GRACE_IF_MOST_SILENT } else { usual_limit };
        let is_silent = move |entry: &Entry| {
            let node_limit = if entry.last_request_at.is_some() { limit } else { GRACE_AFTER_BOOT };
            silence(entry) >= node_limit
        };
        self.nodes
            .iter()
            .filter(move |(node, entry)| is_silent(entry) || self.lacks_path(**node, entry, now))
            .map(|(node, _)| *node)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::keeper::tests::id;

    const GRANTED: Outcome = Outcome { granted: true, same_voters: true };

    fn peer(node: u16, boot: &str) -> Peer {
        Peer { node: id(node), boot: boot.into(), voters: [1, 2, 3].map(id).into() }
    }

    /// The seconds in which the first coordinator calls a node late. During `cut`, it does not hear
    /// the nodes `lost` over Ceph's network. Afterwards the others have this boot.
    fn late(node: u16, lost: &[u16], cut: Range<u64>, after: &str) -> Vec<u64> {
        let mut table = LeaseTable::new(&[1, 2, 3, 4].map(id), 0);
        let is_late = |second: &u64| {
            let (now, id_of_boot) = (second * 1000, if *second < cut.end { "b" } else { after });
            for from in (2..=4).filter(|it| !(lost.contains(it) && cut.contains(second))) {
                table.record_path(id(from), Path::Storage, now);
                table.record_request(&peer(from, id_of_boot), GRANTED, now);
            }
            table.record_contact(true, now);
            table.record_path_contacts(&peer(1, "b"), now);
            table.late(now).any(|it| it == id(node))
        };
        (0..600).filter(is_late).collect()
    }

    #[test]
    fn a_node_stays_late_for_twice_its_silence_and_two_minutes_at_most() {
        for (end, last) in [(40, 99), (310, 429)] {
            let seconds = late(4, &[4], 11..end, "b");
            assert!(seconds.ends_with(&(end - 1..=last).collect::<Vec<_>>()), "{seconds:?}");
            assert!(late(2, &[4], 11..end, "b").is_empty());
        }
    }

    /// The only coordinator of three nodes, and the time.
    struct Sole(LeaseTable, Millis);

    impl Sole {
        fn new() -> Self {
            let mut sole = Self(LeaseTable::new(&[1, 2, 3].map(id), 0), 0);
            assert!(sole.hears(10, &[(2, "a"), (3, "a")], &[2, 3]).is_empty());
            sole
        }

        /// The late nodes after so many seconds with requests of these boots, and of some nodes
        /// over Ceph's network.
        fn hears(&mut self, seconds: u64, boots: &[(u16, &str)], storage: &[u16]) -> Vec<u16> {
            for _ in 0..seconds {
                self.second(boots, storage);
            }
            self.0.late(self.1).map(u16::from).collect()
        }

        fn second(&mut self, boots: &[(u16, &str)], storage: &[u16]) {
            let Self(table, now) = self;
            let sole = |node, boot| Peer { voters: [id(1)].into(), ..peer(node, boot) };
            *now += 1000;
            for (node, boot) in boots.iter().chain(&[(1, "a")]) {
                table.record_request(&sole(*node, *boot), GRANTED, *now);
            }
            for node in storage {
                table.record_path(id(*node), Path::Storage, *now);
            }
            table.record_contact(true, *now);
            table.record_path_contacts(&sole(1, "a"), *now);
        }
    }

    #[test]
    fn the_only_coordinator_notices_the_loss_of_the_storage_network() {
        let both = [(2, "a"), (3, "a")];
        assert_eq!(Sole::new().hears(30, &both, &[2]), [3]);
        let mut sole = Sole::new();
        assert_eq!(sole.hears(300, &both, &[]), [1, 2, 3]);
        assert_eq!(sole.hears(100, &[(2, "b"), (3, "b")], &[2, 3]), [1], "its own QEMUs are older");
        assert!(sole.hears(30, &[(2, "b"), (3, "b")], &[2, 3]).is_empty());
    }

    #[test]
    fn the_only_coordinator_is_late_for_two_minutes_when_all_other_nodes_are_gone() {
        let mut sole = Sole::new();
        assert_eq!(sole.hears(100, &[], &[]), [1, 2, 3]);
        assert_eq!(sole.hears(30, &[], &[]), [2, 3]);
        assert_eq!(sole.hears(2, &[(2, "b")], &[]), [3], "a new boot needs a moment to connect");
    }

    #[test]
    fn without_a_storage_network_a_fence_leaves_no_node_late() {
        let mut sole = Sole(LeaseTable::new(&[1, 2].map(id), 0), 0);
        sole.0.record_fence(id(2), true, 0);
        assert!(sole.hears(60, &[(2, "b")], &[]).is_empty());
    }

    #[test]
    fn a_new_boot_is_not_late() {
        assert_eq!(late(4, &[4], 11..40, "c").last(), Some(&39));
    }

    #[test]
    fn a_coordinator_that_was_cut_off_calls_itself_late() {
        assert!(late(1, &[2, 3, 4], 11..40, "b").contains(&70));
        assert!(late(1, &[2], 11..40, "b").is_empty());
    }
}
