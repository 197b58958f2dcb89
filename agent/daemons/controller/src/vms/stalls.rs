//! Asks Ceph whether it still waits for the OSDs of silent nodes. That tells a failure from an orderly shutdown.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;

use tokio::task::JoinSet;
use trilith_core::cluster::fencing::{has_osds_up, osd_states};
use trilith_core::node::ceph::pools::answer::Reply;
use trilith_core::types::names::{NodeId, NodeName};

use crate::ceph::ask;

/// The questions, one for each silence of a node. They end with this value.
#[derive(Default)]
pub(super) struct Stalls {
    tasks: JoinSet<(NodeId, bool)>,
    /// The nodes that were asked for, and whether Ceph is known to wait for them.
    answers: BTreeMap<NodeId, bool>,
}

impl Stalls {
    /// Returns those of these silent nodes that Ceph is known to wait for.
    pub(super) fn of(&mut self, silent: BTreeMap<NodeId, NodeName>) -> BTreeSet<NodeId> {
        self.answers.retain(|id, _| silent.contains_key(id));
        for (id, name) in silent {
            self.answers.entry(id).or_insert_with(|| {
                self.tasks.spawn(is_awaited(id, name));
                false
            });
        }
        self.answers.iter().filter(|(_, waits)| **waits).map(|(id, _)| *id).collect()
    }

    /// Waits for an answer. Cancel-safe.
    pub(super) async fn answered(&mut self) {
        let Some(answer) = self.tasks.join_next().await else { return pending().await };
        if let Ok((id, waits)) = answer {
            self.answers.entry(id).and_modify(|it| *it = waits);
        }
    }
}

/// If the monitors do not answer in time, Ceph has soon missed the OSDs by itself.
async fn is_awaited(id: NodeId, node: NodeName) -> (NodeId, bool) {
    let reply = ask(&[osd_states(&node)]).await.ok().and_then(|mut replies| replies.pop());
    (id, matches!(reply, Some(Reply::Answer(states)) if has_osds_up(&states)))
}
