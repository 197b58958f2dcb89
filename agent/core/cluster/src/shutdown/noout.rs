//! Ceph's flag `noout` for nodes that are away on purpose. Without it, Ceph begins to copy their data after ten minutes,
//! which a server can spend in its firmware.
//!
//! An absence is recorded before the flag is set, and forgotten after it is removed. A flag that was there before belongs
//! to a rollout or an operator, and is left alone.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use trilith_types::names::NodeName;

pub use crate::records::stored::shutdown::{Absence, Absences};
use crate::rollout::monitors;
use crate::vms::decision::NodeView;

/// The longest time for which the flag is set, in seconds.
pub const LIMIT: u64 = 3600;

/// For each node of the cluster file, whether it [`is_away`].
pub type Nodes = BTreeMap<NodeName, bool>;

/// Whether a node is silent after an orderly shutdown, or while it is drained.
pub fn is_away(node: &NodeView, is_drained: bool) -> bool {
    !node.alive && (is_drained || node.stopping().is_some())
}

/// Whether [`next`] may have anything to do.
pub fn is_due(absences: &Absences, nodes: &Nodes) -> bool {
    absences.values().any(|it| it.noout) || !absences.keys().eq(away(nodes))
}

fn away(nodes: &Nodes) -> impl Iterator<Item = &NodeName> {
    nodes.iter().filter(|(_, is_away)| **is_away).map(|(name, _)| name)
}

/// The questions to Ceph's monitors whose answers [`next`] needs.
pub fn questions() -> [Value; 2] {
    ["osd tree", "osd dump"].map(|prefix| json!({ "prefix": prefix, "format": "json" }))
}

/// The next record, and the commands for Ceph.
pub fn next(
    absences: &Absences,
    nodes: &Nodes,
    [tree, dump]: [&Value; 2],
    now: u64,
) -> (Absences, Vec<Value>) {
    let (mut next, mut commands) = (Absences::new(), Vec::new());
    for name in absences.keys().chain(away(nodes)).collect::<BTreeSet<_>>() {
        let is_set = list(&dump["crush_node_flags"][name.as_str()]).iter().any(|it| it == "noout");
        let osds = osds(tree, name);
        let Some(mut absence) = absences.get(name).copied() else {
            next.insert(name.clone(), Absence { since: now, noout: !is_set && !osds.is_empty() });
            continue;
        };
        // Without the flag, an OSD that has been down for ten minutes is out at once.
        let is_missed = |is_away: &bool| osds.iter().any(|osd| *is_away || osd["status"] != "up");
        let is_wanted =
            nodes.get(name).is_some_and(is_missed) && now.abs_diff(absence.since) < LIMIT;
        if absence.noout && is_set != is_wanted {
            commands.push(monitors::noout(name, is_wanted));
        }
        absence.noout &= is_set || is_wanted;
        if absence.noout || nodes.get(name) == Some(&true) {
            next.insert(name.clone(), absence);
        }
    }
    (next, commands)
}

/// The OSDs of a host that are not out.
fn osds<'a>(tree: &'a Value, name: &NodeName) -> Vec<&'a Value> {
    let items = list(&tree["nodes"]);
    let host = items.iter().find(|it| it["type"] == "host" && it["name"] == name.as_str());
    let own = host.map_or_default(|host| list(&host["children"]));
    let is_in = |it: &Value| it["reweight"].as_f64().is_some_and(|weight| weight > 0.0);
    items.iter().filter(|it| own.contains(&it["id"]) && is_in(it)).collect()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or_default(Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The record and the flag of the node n4, which has one OSD.
    #[derive(Default)]
    struct Site {
        absences: Absences,
        flag: bool,
    }

    impl Site {
        /// Takes all steps, and returns the flag. `is_away`: `None` if the node was removed.
        fn settle(&mut self, is_away: Option<bool>, osd: &str, now: u64) -> bool {
            let name = NodeName::try_from("n4".to_owned()).unwrap();
            let nodes: Nodes = is_away.map(|it| (name.clone(), it)).into_iter().collect();
            let tree = json!({ "nodes": [
                { "id": -3, "name": "n4", "type": "host", "children": [7] },
                { "id": 7, "type": "osd", "status": osd, "reweight": 1 },
                { "id": 8, "type": "osd", "status": "down", "reweight": 1 },
            ] });
            for _ in 0..3 {
                let flags = Vec::from_iter(self.flag.then_some("noout"));
                let dump = json!({ "crush_node_flags": { "n4": flags } });
                let (absences, commands) = next(&self.absences, &nodes, [&tree, &dump], now);
                assert!(is_due(&self.absences, &nodes) || absences == self.absences);
                assert!(
                    commands.is_empty() || (self.absences[&name].noout && absences[&name].noout)
                );
                self.flag =
                    commands.last().map_or(self.flag, |it| *it == monitors::noout(&name, true));
                self.absences = absences;
            }
            self.flag
        }
    }

    #[test]
    fn the_flag_stays_until_the_osds_are_back() {
        let mut site = Site::default();
        assert!(!site.settle(Some(false), "down", 0), "a failure gets no flag");
        assert!(site.settle(Some(true), "up", 10));
        assert!(site.settle(Some(false), "down", 900));
        assert!(!site.settle(Some(false), "up", 910) && site.absences.is_empty());
    }

    #[test]
    fn the_flag_ends_after_the_limit_or_with_the_node() {
        for (is_away, now) in [(Some(true), LIMIT), (None, 1)] {
            let mut site = Site::default();
            assert!(site.settle(Some(true), "down", 0));
            assert!(!site.settle(is_away, "down", now));
            assert!(!site.settle(is_away, "down", now + 1), "it is not set again");
        }
    }

    #[test]
    fn a_flag_of_a_rollout_or_an_operator_is_left_alone() {
        let mut site = Site { flag: true, ..Site::default() };
        assert!(site.settle(Some(true), "down", 0));
        assert!(site.settle(Some(false), "up", LIMIT) && site.absences.is_empty());
    }
}
