//! Decisions about pending bundles ([`PendingBundle`]): which ones a coordinator stores, which
//! coordinators a node asks for its own, when the node tries it, and whether it keeps it.

use std::collections::{BTreeMap, BTreeSet};

use trilith_config::edition::Edition;
use trilith_config::pending_bundle::PendingBundle;
use trilith_types::names::NodeId;

/// Path of the pending bundles in the API of a coordinator. `POST` by an operator with an admin
/// certificate takes a [`PendingBundle`]. For the other nodes, `GET` with `/NODE/EDITION` behind
/// the path returns the one of this node if it is newer than this edition. Every node takes its own
/// by `POST` from a coordinator.
pub const PATH: &str = "/v1/configuration/pending";

/// The length limit of an encrypted bundle, in bytes: this value, and [`EACH`] for each node of the
/// cluster.
const BASE: usize = 256 << 10;
/// The length that one node may add to the cluster file in a bundle, in bytes.
const EACH: usize = 4 << 10;

/// The number of checks in a row in which all contacts must answer before a node keeps a pending
/// bundle.
const CHECKS: u32 = 5;

/// Returns why a coordinator does not store a pending bundle. `stored` is the edition that it has
/// for the same node, and `nodes` are the nodes of the cluster file.
pub fn objection(
    new: &PendingBundle,
    stored: Option<Edition>,
    nodes: &BTreeSet<NodeId>,
) -> Option<String> {
    let (node, length) = (new.node, new.sealed.len());
    if !nodes.contains(&node) {
        Some(format!("the cluster has no node {node}"))
    } else if stored.is_some_and(|stored| stored > new.edition) {
        Some(format!("a newer bundle of node {node} is stored already"))
    } else if length > BASE + EACH * nodes.len() {
        let nodes = nodes.len();
        Some(format!("{length} bytes are too much for a bundle in a cluster of {nodes} nodes"))
    } else {
        None
    }
}

/// Returns the coordinators that a node asks for its pending bundle: those that have become
/// reachable since they answered last. All maps have the time since which a coordinator is
/// reachable.
pub fn to_ask(
    reachable: &BTreeMap<NodeId, u64>,
    asked: &BTreeMap<NodeId, u64>,
) -> BTreeMap<NodeId, u64> {
    let all = reachable.iter().map(|(id, since)| (*id, *since));
    all.filter(|(id, since)| asked.get(id) != Some(since)).collect()
}

/// Whether a node tries a pending bundle. `tried` is the newest one that it has tried in this boot:
/// a bundle that has failed, or an older one, is not tried again.
pub fn is_due(pending: Edition, in_force: Edition, tried: Edition) -> bool {
    pending > in_force.max(tried)
}

/// The checks of a pending bundle on trial. No operator confirms it, so the node itself decides.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Checks(u32);

impl Checks {
    /// Counts a check. `complete` means that all contacts from before the trial answered. Returns
    /// whether the node keeps the bundle.
    pub fn add(&mut self, complete: bool) -> bool {
        self.0 = if complete { self.0 + 1 } else { 0 };
        self.0 >= CHECKS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u16) -> NodeId {
        NodeId::try_from(number).unwrap()
    }

    fn edition(text: &str) -> Edition {
        Edition::parse(text).unwrap()
    }

    #[test]
    fn a_coordinator_stores_the_newest_bundle_of_each_node_of_the_cluster() {
        let nodes = BTreeSet::from([id(1), id(2), id(4)]);
        let objection = |node, stored: Option<&str>, length| {
            let sealed = "A".repeat(length);
            let new = PendingBundle { node: id(node), edition: edition("5"), sealed };
            objection(&new, stored.map(edition), &nodes).unwrap_or_default()
        };
        assert_eq!(objection(4, None, 10_000), "");
        assert_eq!(objection(4, Some("4"), 10_000), "");
        assert_eq!(objection(4, Some("5"), 10_000), "", "sent again");
        assert_eq!(objection(4, Some("6"), 9), "a newer bundle of node 4 is stored already");
        assert_eq!(objection(3, None, 9), "the cluster has no node 3");
        assert_eq!(
            objection(4, None, 1 << 20),
            "1048576 bytes are too much for a bundle in a cluster of 3 nodes"
        );
    }

    #[test]
    fn a_coordinator_is_asked_each_time_it_becomes_reachable() {
        let reachable = BTreeMap::from([(id(1), 10), (id(2), 30)]);
        assert_eq!(to_ask(&reachable, &BTreeMap::new()), reachable);
        let asked = BTreeMap::from([(id(1), 10), (id(2), 20)]);
        assert_eq!(to_ask(&reachable, &asked), BTreeMap::from([(id(2), 30)]));
        assert_eq!(to_ask(&reachable, &reachable), BTreeMap::new());
    }

    #[test]
    fn a_pending_bundle_is_tried_once_if_it_is_newer_than_the_one_in_force() {
        for (pending, in_force, tried, due) in [
            ("5", "4", "none", true),
            ("5", "none", "none", true),
            ("5", "5", "none", false),
            ("5", "6", "none", false),
            ("5", "4", "5", false),
            ("5", "4", "6", false),
            ("6", "4", "5", true),
        ] {
            let [new, old, failed] = [pending, in_force, tried].map(edition);
            assert_eq!(is_due(new, old, failed), due, "{pending}, {in_force}, {tried}");
        }
    }

    #[test]
    fn a_pending_bundle_is_kept_after_all_contacts_have_answered_several_times_in_a_row() {
        let mut checks = Checks::default();
        let answers = [true, true, true, true, false, true, true, true, true, true];
        let kept: Vec<bool> = answers.into_iter().map(|complete| checks.add(complete)).collect();
        assert_eq!(kept.iter().position(|kept| *kept), Some(answers.len() - 1));
    }
}
