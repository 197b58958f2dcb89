//! Changes the list of coordinators: the nodes get one list after the other, each with one coordinator more or less.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use trilith_cluster::apply::coordinators::{Coordinators, unfinished};
use trilith_cluster::apply::unsettled;
use trilith_config::cluster_file::Config;
use trilith_node::frr::Frr;
use trilith_node::zookeeper::ZooKeeper;
use trilith_types::names::NodeId;
use trilith_types::status::NodeStatus;
use trilith_types::subject::Subject as _;

use super::nodes::{Present, each};
use super::{Change, SETTLED};
use crate::cluster::{Cluster, Unlocked};
use crate::exit::{self, Exit};
use crate::progress::Progress;

/// Time without progress until all coordinators work with a new list. A new one copies the whole database before.
const JOINED: Duration = Duration::from_mins(30);
/// Time for the coordinators that stay, before the one that leaves stops its services. If its ZooKeeper server has
/// become the leader in the meantime, they work again only after that.
const HANDED_OVER: Duration = Duration::from_mins(3);

/// Brings these lists to the nodes, one after the other. Returns whether all nodes have the last one.
pub(super) fn carry_out(
    cluster: &Cluster,
    lists: &[Coordinators],
    unlocked: &mut Unlocked<'_>,
    progress: &Progress,
) -> Result<bool> {
    for list in lists {
        let is_last = *list == cluster.config.coordinators;
        let changed = if is_last { None } else { Some(cluster.with_coordinators(list)?) };
        let cluster = changed.as_ref().unwrap_or(cluster);
        unlocked.complete(&cluster.config)?;
        let step = Change::find(cluster, unlocked)?.of_coordinators();
        let names = step.names(&list.iter().copied().collect::<Vec<_>>());
        progress.step(&format!("the coordinators become {names}"));
        if !step.refusals.is_empty() {
            exit::note(&format!("stopped: {}", step.refusals.join("; ")));
            return Ok(false);
        }
        if step.carry_out(unlocked, progress)? != Exit::Ok {
            exit::note("run `trilith apply` again to continue the change of the coordinators");
            return Ok(false);
        }
    }
    Ok(true)
}

/// The configuration from before the newest one, if some coordinators still have it, because a change of their list was
/// interrupted. Otherwise the newest one.
pub(super) fn former<'a>(
    present: &'a BTreeMap<NodeId, Box<Present>>,
    newest: &'a Config,
) -> &'a Config {
    let is_older = |id: &NodeId, config: &Config| {
        let coordinates = config.coordinators.contains(id) || newest.coordinators.contains(id);
        coordinates && config.coordinators != newest.coordinators
    };
    let older = present.iter().find(|(id, node)| is_older(id, &node.config));
    older.map_or(newest, |(_, node)| &node.config)
}

/// The node whose ZooKeeper server leads.
pub(super) fn leader(present: &BTreeMap<NodeId, Box<Present>>) -> Option<NodeId> {
    let leads = |status: &NodeStatus| {
        status.subjects.get(ZooKeeper::NAME).is_some_and(|subject| subject.details.leads())
    };
    present.iter().find(|(_, node)| leads(&node.status)).map(|(id, _)| *id)
}

impl Change<'_> {
    /// Limits the change to the coordinators. The other nodes get the final list only.
    fn of_coordinators(mut self) -> Self {
        let all: BTreeSet<NodeId> = self.former.union(&self.after.coordinators).copied().collect();
        for stage in &mut self.stages {
            stage.nodes.retain(|id| all.contains(id));
        }
        self.stages.retain(|stage| !stage.nodes.is_empty());
        self.away.clear();
        self.is_step = true;
        self
    }

    /// Waits until a coordinator that stays works with the new list, before another one leaves.
    pub(super) fn settle_before_others(&self, id: NodeId, say: &dyn Fn(&str)) -> Result<()> {
        if self.after.coordinators.len() == 1 {
            // Ceph must remove the monitor of the other coordinator while it runs.
            return self.settle(id, SETTLED, say);
        }
        if let Err(error) = self.settle(id, HANDED_OVER, say) {
            say(&format!("{error:#}; the next node follows nevertheless"));
        }
        Ok(())
    }

    /// Waits until all coordinators of the new list, and those that have left, work as this step requires.
    pub(super) fn settle_together(&self, progress: &Progress) -> BTreeMap<NodeId, Result<()>> {
        let changed = self.stages.iter().flat_map(|stage| &stage.nodes);
        let all: BTreeSet<NodeId> = changed.chain(&self.after.coordinators).copied().collect();
        each(all.into_iter().map(|id| (id, id)), |id| {
            let name = self.name(id);
            self.settle(id, JOINED, &|what: &str| progress.step(&format!("{name}: {what}")))
        })
    }

    /// What a node still lacks after its change, as lines for people.
    pub(super) fn missing(&self, id: NodeId, before: &NodeStatus, now: &NodeStatus) -> Vec<String> {
        if !self.is_step {
            let ignored = self.is_bgp_split_after(id).then_some(Frr::NAME);
            let away: Vec<String> = self.away.keys().map(|id| self.name(*id)).collect();
            return unsettled(before, now, ignored.as_slice(), &away);
        }
        let list = &self.after.coordinators;
        let is_witness = self.after.is_witness(id);
        let unfinished = if list.contains(&id) { unfinished(now, list, is_witness) } else { None };
        // Nodes that are no coordinators accept the routing sessions of a new one only when they have the final list.
        unfinished.into_iter().chain(unsettled(before, now, &[Frr::NAME], &[])).collect()
    }
}
