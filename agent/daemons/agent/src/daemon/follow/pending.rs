//! Pending bundles. A coordinator stores those of nodes that did not answer an operator. A node
//! that returns gets its own from the coordinators, and tries it like the offer of an operator, but
//! decides itself whether it keeps it.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use tokio::time::Instant;
use tracing::{info, warn};
use trilith_cluster::apply::Configuration;
use trilith_cluster::apply::pending::{is_due, objection};
use trilith_config::edition::Edition;
use trilith_config::pending_bundle::PendingBundle;
use trilith_config::secrets::Secret;
use trilith_protocol::configuration::Offer;
use trilith_types::problem::Problem;

use super::Follower;
use super::change::PERIOD;
use crate::bundle::Found;
use crate::configuration::Refusal;
use crate::error::chain;
use crate::system::files::FileError;
use crate::system::memory::MemoryError;

impl Follower {
    /// Stores the pending bundle of another node.
    pub(super) fn store_pending(&self, bundle: &PendingBundle) -> Result<Configuration, Refusal> {
        let Some(current) = &self.current else {
            return Err((StatusCode::CONFLICT, "this node has no bundle yet".into()));
        };
        let failed =
            |error: FileError| (StatusCode::INTERNAL_SERVER_ERROR, chain(&error).to_string());
        let stored = self.sources.memory.pending();
        let before = stored.get(bundle.node).map_err(failed)?.map(|before| before.edition);
        if let Some(reason) = objection(bundle, before, &current.nodes) {
            return Err((StatusCode::CONFLICT, reason));
        }
        stored.put(bundle).map_err(failed)?;
        info!(node = %bundle.node, "the bundle {} of an absent node is stored", bundle.edition);
        Ok(current.configuration.clone())
    }

    /// Removes the pending bundles of nodes that the cluster no longer has.
    pub(super) fn remove_pending(&self) {
        // The nodes of a bundle on trial may be wrong.
        let current = self.current.as_ref().filter(|_| self.on_trial.is_none());
        let removed = current.map(|it| self.sources.memory.pending().retain(&it.nodes));
        if let Some(Err(error)) = removed {
            warn!("cannot remove the bundles of former nodes: {}", chain(&error));
        }
    }

    /// Decrypts the pending bundle of this node, and remembers the newest one. Several coordinators
    /// may send the same.
    pub(super) fn receive(&mut self, bundle: &PendingBundle) {
        let edition = bundle.edition;
        let Some(current) = self.current.as_ref().filter(|it| it.edition < edition) else { return };
        match bundle.open(&current.text) {
            Ok(text) if self.pending.as_ref().is_none_or(|(newest, _)| *newest < edition) => {
                self.pending = Some((edition, text));
            }
            Ok(_) => {}
            Err(error) => self.complain(vec![problem(edition, &chain(&error).to_string())]),
        }
    }

    /// Tries the pending bundle of this node if it is due. The trial of another bundle ends first.
    pub(super) async fn try_pending(&mut self) {
        if self.on_trial.is_some() {
            return;
        }
        let Some((edition, bundle)) = self.pending.take() else { return };
        match self.prepare(edition, bundle).await {
            Ok(Some(found)) => {
                let reached = self.reached().await;
                // Which other nodes have the same configuration is unknown here.
                let next_check = Some(Instant::now() + PERIOD);
                self.try_out(*found, reached, &BTreeSet::new(), next_check);
            }
            Ok(None) => {}
            Err(why) => self.complain(vec![problem(edition, &why)]),
        }
    }

    /// Checks a pending bundle like an offer. Returns `None` if it is not due, and the reason if it
    /// cannot be used.
    async fn prepare(
        &self,
        edition: Edition,
        bundle: Secret,
    ) -> Result<Option<Box<Found>>, String> {
        let memory = &self.sources.memory;
        let failed = |error: MemoryError| chain(&error).to_string();
        let in_force = self.current.as_ref().map_or_default(|it| it.edition);
        if !is_due(edition, in_force, memory.tried().map_err(failed)?) {
            return Ok(None);
        }
        // Recorded before the trial: a bundle that makes the agent fail is not tried again after
        // its restart.
        memory.tries(edition).map_err(failed)?;
        let offer = Offer { bundle, delay: 0, changed: BTreeSet::new() };
        let found = self.examine(&offer).await;
        found.map(Some).map_err(|(_, why)| why)
    }
}

/// The problem of a pending bundle that this node does not use.
pub(super) fn problem(edition: Edition, why: &str) -> Problem {
    let reason = format!("this node does not use it: {why}; `trilith apply` sends another one");
    Problem { object: format!("pending bundle {edition}"), reason }
}
