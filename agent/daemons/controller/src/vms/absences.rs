//! Sets and removes `noout` for nodes that are away on purpose ([`trilith_cluster::shutdown::noout`]).

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use tracing::{info, warn};
use trilith_cluster::records::{Key, Snapshot, Transaction};
use trilith_cluster::rollout::monitors::AnswerError;
use trilith_cluster::shutdown::noout::{self, Absences, Nodes};
use trilith_cluster::vms::decision::View;
use trilith_host::task::JoinSet;
use trilith_node::ceph::pools::answer::Reply;
use trilith_node::render::rollout::settings::NodeEntry;
use trilith_types::names::NodeId;

use crate::ceph::{CephError, accepted, ask};

/// The pause between two looks at Ceph.
const PAUSE: Duration = Duration::from_secs(3);

/// The running look at Ceph. It ends with this value.
#[derive(Default)]
pub(super) struct Flags {
    task: JoinSet<Result<Option<Transaction>, CephError>>,
    /// The end of the last one.
    ended: Option<Instant>,
}

impl Flags {
    /// Begins a look if one is due. Returns the change of the record that follows from the last one.
    pub(super) fn round(
        &mut self,
        entries: &BTreeMap<NodeId, NodeEntry>,
        view: &View,
        records: &Snapshot,
    ) -> Option<Transaction> {
        if let Some(done) = self.task.try_join_next() {
            self.ended = Some(Instant::now());
            return done.ok()?.inspect_err(|error| warn!("cannot update noout: {error}")).ok()?;
        }
        if !self.task.is_empty() || self.ended.is_some_and(|ended| ended.elapsed() < PAUSE) {
            return None;
        }
        let node = |(id, entry): (&NodeId, &NodeEntry)| {
            let is_away = noout::is_away(view.nodes.get(id)?, view.drained.contains(id));
            Some((entry.name.clone(), is_away))
        };
        let nodes: Nodes = entries.iter().filter_map(node).collect();
        records.readable(&Key::absences()).ok()?;
        let stored = records.absences.clone();
        let (absences, version) = stored.map_or_default(|it| (it.value, Some(it.version)));
        if noout::is_due(&absences, &nodes) {
            self.task.spawn(update(absences, version, nodes, view.now));
        }
        None
    }
}

/// Changes the flags, and returns the change of the record with this version.
async fn update(
    absences: Absences,
    version: Option<i32>,
    nodes: Nodes,
    now: u64,
) -> Result<Option<Transaction>, CephError> {
    let replies = ask(&noout::questions()).await?;
    let [Reply::Answer(tree), Reply::Answer(dump)] = replies.as_slice() else {
        return Err(AnswerError::Missing.into());
    };
    let (next, commands) = noout::next(&absences, &nodes, [tree, dump], now);
    for command in commands {
        info!("for a node that has shut down or is drained: {command}");
        accepted(ask(&[command]).await?)?;
    }
    Ok((next != absences).then(|| Key::absences().put(&next, version)))
}
