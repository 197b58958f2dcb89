//! The bundles of nodes that do not answer: the coordinators store them, encrypted, and each node
//! gets its own when it returns.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow};
use trilith_cluster::apply::pending::PATH;
use trilith_config::pending_bundle::PendingBundle;
use trilith_config::secrets::Secret;
use trilith_types::names::NodeId;

use super::Change;
use super::nodes::{Way, each};
use crate::cluster::random;

impl Change<'_> {
    /// Gives the bundles of absent nodes to the coordinators. Returns a line about each of these
    /// nodes.
    pub(super) fn leave(&self, bundles: &BTreeMap<NodeId, Secret>) -> Vec<String> {
        // A node that no present node has in its cluster file is a new server, and cannot have an
        // earlier bundle.
        let is_known =
            |id: &NodeId| self.present.values().any(|node| node.config.node(*id).is_some());
        let (known, new): (Vec<_>, Vec<_>) = bundles.iter().partition(|(id, _)| is_known(id));
        let stored = self.store(known.iter().map(|(_, bundle)| *bundle));
        let known = known.into_iter().map(|(id, _)| match &stored {
            Ok(()) => format!("{} gets its bundle when it returns", self.name(*id)),
            Err(error) => format!(
                "run `trilith apply` again when {} is back; no coordinator stores its bundle: \
                 {error:#}",
                self.name(*id)
            ),
        });
        let install =
            "is a new server and must be installed, with `trilith usb` or `trilith netboot`";
        let new = new.into_iter().map(|(id, _)| format!("{} {install}", self.name(*id)));
        known.chain(new).collect()
    }

    /// Sends the encrypted bundles to all coordinators that answer. It is enough if one of them
    /// stores them.
    fn store<'a>(&self, bundles: impl Iterator<Item = &'a Secret>) -> Result<()> {
        let seal =
            |bundle| -> Result<PendingBundle> { Ok(PendingBundle::seal(bundle, random()?)?) };
        let pending: Vec<PendingBundle> = bundles.map(seal).collect::<Result<_>>()?;
        if pending.is_empty() {
            return Ok(());
        }
        let present = self.after.coordinators.iter().filter(|id| self.present.contains_key(id));
        let ways = present.filter_map(|id| Some((*id, self.ways.get(id)?)));
        let results = each(ways, |way: &Way| {
            way.ask(&self.operator, |agent| {
                pending.iter().try_for_each(|bundle| agent.say(PATH, bundle).map(drop))
            })
        });
        let result = results.into_values().reduce(Result::or);
        result.unwrap_or_else(|| Err(anyhow!("none answers")))
    }
}
