//! The leases of nodes that one coordinator has granted, and the nodes that it misses.

use std::collections::BTreeMap;

use super::watches::{LONGEST, Watches};
use super::{Lease, Millis, Path, Peer};
use crate::types::names::NodeId;

/// The further time that a node gets if most nodes are silent. Then a switch has probably failed, and no node.
const MANY: Millis = 30_000;
/// The time that a node gets for its first request. After a power failure, servers take different times to boot.
const FIRST: Millis = 120_000;

/// The time after which a node that has lost only one [`Path`] counts as silent.
const WITHOUT_PATH: Millis = 30_000;

/// The requests of all nodes.
#[derive(Debug)]
pub(super) struct Book {
    nodes: BTreeMap<NodeId, Entry>,
    /// The start of the keeper. An earlier process may have granted any lease until then.
    start: Millis,
    /// The time since which this coordinator has reached most others; `None`: it does not. Only then a silence says
    /// something about the silent node.
    contact: Option<Millis>,
    /// This node, and the same time for each [`Path`].
    path_contacts: [Option<(NodeId, Millis)>; 2],
    /// This node, if it is the only coordinator. It then cannot tell the loss of its own network from that of the others.
    sole: Option<NodeId>,
}

#[derive(Debug, Default)]
struct Entry {
    /// The time of the last request.
    heard: Option<Millis>,
    /// The same over each [`Path`].
    paths: [Option<Millis>; 2],
    /// The time of the last request over Ceph's network, or of the first request of a later boot.
    over_storage: Option<Millis>,
    /// The time of the last request over Ceph's network, which no boot or fence changes.
    last_over_storage: Option<Millis>,
    /// The boot that has got the last lease, and when.
    granted: Option<(String, Millis)>,
    /// Whether the node has another list of coordinators, of which others may be a majority.
    disagrees: bool,
    /// Whether the last answer has told it that it is fenced.
    is_told: bool,
    /// The boot of the last request.
    boot: String,
    /// The watches by all requests.
    watches: Watches,
    /// The same by those over Ceph's network. For this node itself, by its contact with the others there.
    storage: Watches,
}

impl Book {
    pub(super) fn new(nodes: &[NodeId], now: Millis) -> Self {
        let nodes = nodes.iter().map(|node| (*node, Entry::default())).collect();
        Self { nodes, start: now, contact: None, path_contacts: [None; 2], sole: None }
    }

    pub(super) fn note_contact(&mut self, has_majority: bool, now: Millis) {
        self.contact = has_majority.then(|| self.contact.unwrap_or(now));
    }

    pub(super) fn note_path(&mut self, from: NodeId, path: Path, now: Millis) {
        let entry = self.nodes.entry(from).or_default();
        entry.paths[path as usize] = Some(now);
        if matches!(path, Path::Storage) {
            (entry.over_storage, entry.last_over_storage) = (Some(now), Some(now));
            entry.storage.hear(now);
        }
    }

    pub(super) fn note_path_contacts(&mut self, me: &Peer, now: Millis) {
        self.sole = (me.voters.len() == 1).then_some(me.node);
        for (path, contact) in self.path_contacts.iter_mut().enumerate() {
            let heard = me.voters.iter().filter_map(|voter| self.nodes.get(voter)?.paths[path]);
            let others = heard.filter(|at| now < at + Lease::Node.binds() / 2).count();
            let has_majority = others > 0 && others + 1 >= me.majority();
            *contact = has_majority.then(|| contact.unwrap_or((me.node, now)));
        }
        let lately = now.saturating_sub(Lease::Node.binds());
        let has_storage = match self.sole {
            Some(me) => !self.all_others(me, lately, |it| self.is_missed(it, now)),
            None => self.path_contacts[Path::Storage as usize].is_some(),
        };
        if has_storage && let Some(own) = self.nodes.get_mut(&me.node) {
            own.storage.hear(now);
        }
    }

    /// Whether a node has lost a network that this coordinator and most others have.
    fn lacks_path(&self, node: NodeId, entry: &Entry, now: Millis) -> bool {
        self.path_contacts.iter().zip(entry.paths).any(|(contact, heard)| {
            let contact = contact.filter(|(me, _)| *me != node && entry.heard.is_some());
            contact.is_some_and(|(_, since)| {
                now >= since.max(heard.unwrap_or_default()) + WITHOUT_PATH
            })
        })
    }

    pub(super) fn note_request(
        &mut self,
        from: &Peer,
        (granted, agrees): (bool, bool),
        now: Millis,
    ) {
        let entry = self.nodes.entry(from.node).or_default();
        (entry.heard, entry.disagrees) = (Some(now), !agrees);
        if entry.boot != from.boot {
            // A new boot has no QEMU from before the silence.
            entry.boot.clone_from(&from.boot);
            (entry.watches, entry.storage) = Default::default();
            entry.over_storage = entry.over_storage.and(Some(now));
        }
        entry.watches.hear(now);
        if granted {
            entry.granted = Some((from.boot.clone(), now));
        }
    }

    /// Notes whether a node has learnt of its fence. It restarts then, so its silence begins again, also if it has lost a
    /// [`Path`]: its server must get the whole time for a boot.
    pub(super) fn note_fence(&mut self, node: NodeId, is_told: bool, now: Millis) {
        let entry = self.nodes.entry(node).or_default();
        if is_told && !entry.is_told {
            entry.paths = [Some(now); 2];
        }
        entry.is_told = is_told;
    }

    /// Whether the requests of a node with the same list of coordinators arrive, also over Ceph's network if this coordinator has
    /// it.
    pub(super) fn hears(&self, node: NodeId, now: Millis) -> bool {
        let is_recent = |at: Option<Millis>| at.is_some_and(|at| now < at + Lease::Node.binds());
        let has_storage = self.path_contacts[Path::Storage as usize].is_some();
        let entry = self.nodes.get(&node).filter(|it| !it.disagrees);
        entry.is_some_and(|it| is_recent(if has_storage { it.last_over_storage } else { it.heard }))
    }

    /// Whether the last lease for this boot of a node is over.
    pub(super) fn has_ended(&self, node: NodeId, boot: &str, now: Millis) -> bool {
        let Some(entry) = self.nodes.get(&node) else { return false };
        let last = entry.granted.as_ref().filter(|(granted, _)| granted == boot);
        !entry.disagrees && now >= last.map_or(self.start, |(_, at)| *at) + Lease::Node.binds()
    }

    /// Whether the requests of a node have stopped, at least over Ceph's network.
    fn is_missed(&self, entry: &Entry, now: Millis) -> bool {
        let storage = match self.sole {
            Some(_) => entry.over_storage,
            None => {
                self.path_contacts[Path::Storage as usize].and(entry.paths[Path::Storage as usize])
            }
        };
        storage.or(entry.heard).is_some_and(|at| now >= at + Lease::Node.binds())
    }

    /// Whether other nodes were heard after this time, and a rule holds for all of them. Those that have never been heard over
    /// Ceph's network are left out, unless none has.
    fn all_others(&self, me: NodeId, after: Millis, holds: impl Fn(&Entry) -> bool) -> bool {
        let has_storage = self.nodes.values().any(|it| it.over_storage.is_some());
        let counts =
            |it: &Entry| it.heard > Some(after) && it.over_storage.is_some() == has_storage;
        let mut others =
            self.nodes.iter().filter(|(node, it)| **node != me && counts(it)).peekable();
        others.peek().is_some() && others.all(|(_, it)| holds(it))
    }

    /// The nodes whose requests have stopped, at least over Ceph's network, while those of most coordinators arrive. They stay
    /// late until their [`Watches`] are back. The only coordinator is late itself if all nodes are that it has heard lately.
    pub(super) fn late(&self, now: Millis) -> impl Iterator<Item = NodeId> {
        let is_late = move |entry: &Entry| {
            self.is_missed(entry, now) || entry.watches.may_lack(now) || entry.storage.may_lack(now)
        };
        let cut_off =
            self.sole.filter(|me| self.all_others(*me, now.saturating_sub(LONGEST), is_late));
        let late = self.nodes.iter().filter(move |(node, it)| {
            self.contact.is_some() && (is_late(it) || cut_off == Some(**node))
        });
        late.map(|(node, _)| *node)
    }

    /// The nodes that have not asked for longer than their lease lasts, or have lost a [`Path`].
    pub(super) fn silent(&self, now: Millis) -> impl Iterator<Item = NodeId> {
        let limit = Lease::Node.binds();
        let silence = move |entry: &Entry| {
            let since = self.contact.unwrap_or(now).max(entry.heard.unwrap_or_default());
            now.saturating_sub(since)
        };
        let missed = self.nodes.values().filter(|entry| silence(entry) >= limit / 2).count();
        let limit = if missed * 2 > self.nodes.len() { limit + MANY } else { limit };
        let is_silent = move |entry: &Entry| {
            silence(entry) >= if entry.heard.is_some() { limit } else { FIRST }
        };
        let nodes = self.nodes.iter();
        nodes
            .filter(move |(node, it)| is_silent(it) || self.lacks_path(**node, it, now))
            .map(|(node, _)| *node)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::cluster::vms::decision::tests::id;

    fn peer(node: u16, boot: &str) -> Peer {
        Peer { node: id(node), boot: boot.into(), voters: [1, 2, 3].map(id).into() }
    }

    /// The seconds in which the first coordinator calls a node late. During `cut`, it does not hear the nodes `lost` over
    /// Ceph's network. Afterwards the others have this boot.
    fn late(node: u16, lost: &[u16], cut: Range<u64>, after: &str) -> Vec<u64> {
        let mut book = Book::new(&[1, 2, 3, 4].map(id), 0);
        let is_late = |second: &u64| {
            let (now, id_of_boot) = (second * 1000, if *second < cut.end { "b" } else { after });
            for from in (2..=4).filter(|it| !(lost.contains(it) && cut.contains(second))) {
                book.note_path(id(from), Path::Storage, now);
                book.note_request(&peer(from, id_of_boot), (true, true), now);
            }
            book.note_contact(true, now);
            book.note_path_contacts(&peer(1, "b"), now);
            book.late(now).any(|it| it == id(node))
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
    struct Sole(Book, Millis);

    impl Sole {
        fn new() -> Self {
            let mut sole = Self(Book::new(&[1, 2, 3].map(id), 0), 0);
            assert!(sole.hears(10, &[(2, "a"), (3, "a")], &[2, 3]).is_empty());
            sole
        }

        /// The late nodes after so many seconds with requests of these boots, and of some nodes over Ceph's network.
        fn hears(&mut self, seconds: u64, boots: &[(u16, &str)], storage: &[u16]) -> Vec<u16> {
            for _ in 0..seconds {
                self.second(boots, storage);
            }
            self.0.late(self.1).map(u16::from).collect()
        }

        fn second(&mut self, boots: &[(u16, &str)], storage: &[u16]) {
            let Self(book, now) = self;
            let sole = |node, boot| Peer { voters: [id(1)].into(), ..peer(node, boot) };
            *now += 1000;
            for (node, boot) in boots.iter().chain(&[(1, "a")]) {
                book.note_request(&sole(*node, *boot), (true, true), *now);
            }
            for node in storage {
                book.note_path(id(*node), Path::Storage, *now);
            }
            book.note_contact(true, *now);
            book.note_path_contacts(&sole(1, "a"), *now);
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
        let mut sole = Sole(Book::new(&[1, 2].map(id), 0), 0);
        sole.0.note_fence(id(2), true, 0);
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
