//! Holds fencing while nodes try new links. A node that a change cuts off takes it back only after a minute.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Result;
use trilith_cluster::apply::Difference;
use trilith_cluster::fencing::{Hold, NewHold};
use trilith_config::cluster_file::Config;
use trilith_endpoints as endpoints;
use trilith_types::names::NodeId;

use super::{Change, DECIDED};
use crate::exit;
use crate::remote::api::Api;

/// The length of the hold, which ends by itself if this command is interrupted.
const SECONDS: u64 = 2 * DECIDED.as_secs();

impl Change<'_> {
    /// Does the work during a hold, if the network of any of these nodes changes. If the API does not answer, the work is done
    /// all the same: it may be the repair.
    pub(super) fn held<T>(&self, nodes: &[NodeId], work: impl FnOnce() -> T) -> T {
        let changes =
            |id: &&NodeId| self.differences.get(id).is_some_and(Difference::touches_network);
        let Some(node) = nodes.iter().find(changes).and_then(|id| self.present.get(id)) else {
            return work();
        };
        let own = self.with_api([&node.config, self.after], begin).unwrap_or_else(|_| {
            exit::note("the API does not answer, so fencing is not held during this change");
            None
        });
        let result = work();
        if own.is_some_and(|own| {
            self.with_api([self.after, &node.config], |api| end(api, &own)).is_err()
        }) {
            exit::note(&format!("the hold of fencing ends by itself within {SECONDS} s"));
        }
        result
    }

    /// Asks the API at the addresses of one cluster file, and else at those of the other.
    fn with_api<T>(
        &self,
        [first, second]: [&Config; 2],
        ask: impl Fn(&mut Api) -> Result<T>,
    ) -> Result<T> {
        let at = |config: &Config| {
            let mut cluster = self.cluster.clone();
            cluster.config.clone_from(config);
            ask(&mut Api::new(cluster, self.operator.clone())?)
        };
        at(first).or_else(|_| at(second))
    }
}

/// Returns the hold, unless there was one before. That is only made longer, if necessary.
fn begin(api: &mut Api) -> Result<Option<Hold>> {
    let before = api.get(&endpoints::get_availability())?.hold;
    let needed = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() + SECONDS;
    if before.as_ref().is_some_and(|it| it.until >= needed) {
        return Ok(None);
    }
    let own: Hold = api.call(&endpoints::hold(), &NewHold { seconds: SECONDS })?;
    Ok(before.is_none().then_some(own))
}

/// Ends the hold, unless somebody has set another one.
fn end(api: &mut Api, own: &Hold) -> Result<()> {
    if api.get(&endpoints::get_availability())?.hold.as_ref() == Some(own) {
        api.run(&endpoints::end_hold())
    } else {
        Ok(())
    }
}
