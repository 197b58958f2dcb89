//! Waits until a changed node works again.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use trilith_cluster::apply::coordinators::copied;
use trilith_node::diagnosis::STATUS;
use trilith_types::names::NodeId;
use trilith_types::status::NodeStatus;

use super::{Change, PERIOD};

impl Change<'_> {
    /// Whether nodes get the password of BGP later than this one, so that its sessions cannot work yet.
    pub(super) fn is_bgp_split_after(&self, id: NodeId) -> bool {
        let later = self.stages.iter().skip_while(|stage| !stage.nodes.contains(&id)).skip(1);
        let mut later = later.flat_map(|stage| &stage.nodes).filter_map(|it| self.present.get(it));
        later.any(|node| node.configuration.lacks_bgp(&self.bgp))
    }

    /// Waits until everything on the node works that worked before. The limit begins again whenever less is missing,
    /// or more of the database is copied.
    pub(super) fn settle(&self, id: NodeId, limit: Duration, say: &dyn Fn(&str)) -> Result<()> {
        let way = self.ways.get(&id).context("the cluster file does not have this node")?;
        let before = self.present.get(&id).context("the node did not answer")?;
        let (mut begin, mut shown, mut fewest) = (Instant::now(), String::new(), usize::MAX);
        let (mut signs, mut worked) = (BTreeSet::new(), false);
        loop {
            let now = way.get::<NodeStatus>(&self.operator, STATUS);
            if let Ok(Some(sign)) = now.as_ref().map(copied)
                && signs.insert(sign.clone())
            {
                begin = Instant::now();
            }
            let waits = now.map(|now| self.missing(id, &before.status, &now));
            if let Ok(waits) = &waits
                && (1..fewest).contains(&waits.len())
            {
                (begin, fewest) = (Instant::now(), waits.len());
            }
            let waits = waits.unwrap_or_else(|error| vec![format!("{error:#}")]);
            // The effect of a reload shows in the status a moment later, so one good answer is not enough.
            if worked && waits.is_empty() {
                say("works");
                return Ok(());
            }
            worked = waits.is_empty();
            let Some(first) = waits.first() else {
                sleep(PERIOD);
                continue;
            };
            if begin.elapsed() > limit {
                bail!("does not work as before: {}", waits.join("; "));
            }
            if *first != shown && begin.elapsed() > PERIOD * 5 {
                say(first);
                shown.clone_from(first);
            }
            sleep(PERIOD);
        }
    }
}
