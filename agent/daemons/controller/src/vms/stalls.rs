//! Keeps Ceph and Postgres from waiting for silent nodes. This does not wait for a fence: OSDs and members of Postgres join
//! again by themselves when their node returns.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::time::sleep;
use tracing::{info, warn};
use trilith_cluster::fencing::ceph;
use trilith_cluster::vms::decision::View;
use trilith_host::task::JoinSet;
use trilith_node::ceph::pools::answer::Reply;
use trilith_types::names::{NodeId, NodeName};

use super::failures::Failures;
use crate::ceph::{CephError, accepted, administer};
use crate::patroni::Election;

/// The pause after a failure.
const PAUSE: Duration = Duration::from_secs(2);

/// The commands, once for each silence of a node. They end with this value.
#[derive(Default)]
pub(super) struct Stalls {
    /// At most one task for all OSDs. It returns its nodes if it has failed.
    task: JoinSet<BTreeSet<NodeId>>,
    elections: JoinSet<()>,
    /// The silent nodes that have had their turn.
    done: BTreeSet<NodeId>,
}

impl Stalls {
    /// Begins the commands for nodes that have fallen silent, if any VM runs.
    pub(super) fn end(&mut self, failures: &Failures<'_>, view: &View, election: &Arc<Election>) {
        self.done.retain(|id| failures.missed.contains(id));
        while self.elections.try_join_next().is_some() {}
        let new = &failures.missed - &self.done;
        if new.is_empty()
            || view.vms.values().all(|vm| vm.place.start.is_none())
            || !self.task.is_empty()
        {
            return;
        }
        let entries = || new.iter().filter_map(|id| failures.entries.get(id));
        for entry in
            entries().filter(|it| it.coordinator && election.synchronous && !failures.is_held)
        {
            self.elections.spawn(elect(Arc::clone(election), entry.name.clone()));
        }
        let names = entries().map(|it| it.name.clone()).collect();
        self.done.extend(&new);
        self.task.spawn(async move {
            let Err(error) = mark_down(names).await else { return BTreeSet::new() };
            warn!("cannot mark the OSDs of silent nodes down: {error}");
            sleep(PAUSE).await;
            new
        });
    }

    /// Waits until Ceph has answered. Cancel-safe.
    pub(super) async fn answered(&mut self) {
        let Some(failed) = self.task.join_next().await else { return pending().await };
        self.done = &self.done - &failed.unwrap_or_default();
    }
}

/// If this fails, Patroni elects by itself when the session of the leader has ended.
pub(super) async fn elect(election: Arc<Election>, name: NodeName) {
    if let Err(error) = election.begin_without(&name).await {
        warn!("cannot begin the election of Postgres without {name}: {error}");
    }
}

async fn mark_down(nodes: Vec<NodeName>) -> Result<(), CephError> {
    let Some(command) = down(&nodes).await? else { return Ok(()) };
    info!("Ceph stops waiting for the OSDs {}", command["ids"]);
    accepted(administer(vec![command]).await?)
}

/// [`ceph::down`] for these nodes.
pub(super) async fn down(nodes: &[NodeName]) -> Result<Option<Value>, CephError> {
    let replies = administer(nodes.iter().map(ceph::osds).collect()).await?;
    Ok(ceph::down(&replies.into_iter().filter_map(answer).collect::<Vec<_>>()))
}

/// The content of a reply, unless it is a refusal.
pub(super) fn answer(reply: Reply) -> Option<Value> {
    match reply {
        Reply::Answer(answer) => Some(answer),
        Reply::Refusal(_) => None,
    }
}
