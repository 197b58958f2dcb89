//! Protects the quorum of the keepers while coordinators change.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use trilith_cluster::apply::Difference;
use trilith_cluster::keepers::Keepers;
use trilith_endpoints as endpoints;
use trilith_types::names::NodeId;

use super::{Change, PERIOD};
use crate::progress::Progress;
use crate::remote::api::Api;

/// Time in which a restarted keeper grants leases again, and in which a fence is completed.
const RECOVERED: Duration = Duration::from_secs(30);

impl Change<'_> {
    /// Waits until the keeper of a coordinator may be interrupted. Nodes that must change together have no safe moment.
    pub(super) fn spare_keepers(&self, nodes: &[NodeId], progress: &Progress) -> Result<()> {
        let &[id] = nodes else { return Ok(()) };
        let interrupts = |it: &Difference| {
            it.touches_network() || it.services.contains_key("trilith-keeper.service")
        };
        let matters = self.spares_keepers && self.former.len() > 1 && self.former.contains(&id);
        if !matters || !self.differences.get(&id).is_some_and(interrupts) {
            return Ok(());
        }
        let mut api = Api::new(self.cluster.clone(), self.operator.clone())?;
        let (name, begin, mut shown) = (self.name(id), Instant::now(), String::new());
        loop {
            let Ok(state) = api.get(&endpoints::get_availability()) else {
                // The change may be the repair of the cluster.
                progress
                    .step(&format!("{name}: the keepers are not checked, because no API answers"));
                return Ok(());
            };
            let reasons = Keepers::shown(&state, self.after).against(id, |id| self.name(id));
            let Some(reason) = reasons.first().map(ToString::to_string) else { return Ok(()) };
            ensure!(
                begin.elapsed() < RECOVERED,
                "stopped before {name}, because VMs could stand still: {reason}\n\
                 Repair this and run the command again, or add --ignore-keepers"
            );
            if reason != shown {
                progress.step(&format!("{name} waits: {reason}"));
                shown = reason;
            }
            // No event reports a change.
            sleep(PERIOD);
        }
    }
}
