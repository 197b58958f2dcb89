//! Refuses to add several coordinators to a single one at once.
//!
//! From its next restart on, the ZooKeeper server of the single coordinator would wait for a majority of the new list.
//! The new coordinators have no data, and a server without data has no vote, so no quorum could ever form again.
//! Postgres needs ZooKeeper. `trilith apply` adds one coordinator at a time: the second one gets the data before the
//! third one joins.

use std::collections::BTreeMap;

use trilith_types::names::{NodeId, NodeName};

/// All coordinators of a cluster file.
pub type Coordinators = BTreeMap<NodeId, NodeName>;

/// Why a node must keep the coordinators `before`, with which its data was created, and not apply `after`; `None` if it
/// may apply them.
///
/// Only the single coordinator itself checks this: the list cannot have changed without it.
pub fn objection(me: NodeId, before: &Coordinators, after: &Coordinators) -> Option<String> {
    let is_sole = before.len() == 1 && before.contains_key(&me);
    let is_step = after.contains_key(&me) && after.len() <= 2;
    if !is_sole || is_step {
        return None;
    }
    let name = before.get(&me)?;
    let list: Vec<&str> = after.values().map(NodeName::as_str).collect();
    Some(format!(
        "the cluster runs with {name} as its only coordinator, but the new bundle has the coordinators {}: ZooKeeper and \
         Postgres would stop for good; the previous bundle stays in force; `trilith apply` changes the coordinators one \
         at a time",
        list.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn coordinators(ids: &[u16]) -> Coordinators {
        let one = |id: &u16| {
            (NodeId::try_from(*id).unwrap(), NodeName::try_from(format!("n{id}")).unwrap())
        };
        ids.iter().map(one).collect()
    }

    #[test]
    fn a_single_coordinator_refuses_more_than_one_further_one() {
        let refuses = |me: u16, before: &[u16], after: &[u16]| {
            let me = NodeId::try_from(me).unwrap();
            objection(me, &coordinators(before), &coordinators(after)).is_some()
        };
        for (before, after) in [(&[1][..], &[1, 2, 3][..]), (&[1], &[2]), (&[1], &[2, 3])] {
            assert!(refuses(1, before, after), "{before:?} to {after:?}");
            assert!(!refuses(2, before, after), "node 2 has no data: {before:?} to {after:?}");
        }
        for (before, after) in [
            (&[1][..], &[1][..]),
            (&[1], &[1, 2]),
            (&[1, 2], &[2]),
            (&[1, 2, 3], &[1, 2, 3, 4]),
            (&[1, 2, 3], &[1]),
            (&[], &[1]),
        ] {
            assert!(!refuses(1, before, after), "{before:?} to {after:?}");
        }
    }
}
