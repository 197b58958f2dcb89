//! Chooses between all records and the part that concerns this node ([`trilith_cluster::records::part`]).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{sleep, timeout};
use trilith_cluster::records::TREE;
use trilith_cluster::records::part::Interest;
use trilith_cluster::upstream::Contact;
use trilith_cluster::vms::Vm;
use trilith_host::fs;
use trilith_node::render::rollout::settings::Settings;
use trilith_node::vms::arrival::KNOWN;
use trilith_protocol::keeper::STORED_ORDERS;
use trilith_protocol::shutdown::{ENDING, MOVING};
use trilith_types::names::VmId;
use trilith_zookeeper::{Cache, Store, StoreError};

use super::QUIET;
use super::agent::{Agent, State};
use crate::demand;

/// The longest wait for the agent's first answer after a restart of this program.
const FIRST_ANSWER: Duration = Duration::from_secs(5);
/// The time for which a node of a large cluster collects changes of all records, so that one round handles many reports.
const COLLECT: Duration = Duration::from_millis(200);

/// The records that this node follows.
pub(super) struct Scope {
    /// `None`: always all of them.
    interest: Option<Interest>,
    /// Whether this node may have VMs from an earlier process, which the agent has not named yet.
    is_unsure: bool,
    /// Whether the part is enough. The copy stays whole until no VM outside of the part may arrive.
    wants_part: bool,
    is_large: bool,
}

impl Scope {
    pub(super) async fn new(settings: &Settings, agent: &mut Agent) -> Self {
        let coordinators =
            settings.nodes.iter().filter(|(_, it)| it.coordinator).map(|(id, _)| *id);
        // Without fencing, the need for a lease follows from the reports of all nodes.
        let is_sparing = demand::is_sparing(settings) && settings.availability.fencing;
        let interest = is_sparing.then(|| Interest::new(settings.node, coordinators.collect()));
        let answer = async {
            while agent.state().is_none() {
                agent.changed().await;
            }
        };
        let is_unsure = is_sparing && fs::exists(STORED_ORDERS);
        if is_unsure {
            // Without an answer, the node reads all records.
            drop(timeout(FIRST_ANSWER, answer).await);
        }
        Self { interest, is_unsure, wants_part: false, is_large: demand::is_large(settings) }
    }

    /// Reads the first copy of a session. It needs [`Self::adjust`] before any decision.
    pub(super) async fn read(&self, store: &Store) -> Result<Cache, StoreError> {
        let interest = self.interest.as_ref().filter(|it| admitted().iter().all(|id| it.keeps(id)));
        let paths = interest.map_or_else(all, Interest::paths);
        let patience = if self.is_large { QUIET } else { Duration::MAX };
        Cache::read_part(store.clone(), TREE.to_owned(), paths, patience).await
    }

    /// Widens or narrows the copy until it has the records that this node needs.
    pub(super) async fn adjust(
        &mut self,
        cache: &mut Cache,
        seen: Option<&State>,
        contact: Contact,
    ) -> Result<(), StoreError> {
        let Some(interest) = &mut self.interest else { return Ok(()) };
        if crate::shutdown::is_asked() || fs::exists(MOVING) || fs::exists(ENDING) {
            demand::raise();
        }
        self.is_unsure &= seen.is_none();
        interest.needs_places = contact == Contact::Lost;
        if self.wants_part && !cache.snapshot().is_part {
            // A VM that was admitted before the last round has a record that names this node.
            cache.store().sync(TREE).await?;
            cache.catch_up(QUIET).await?;
        }
        loop {
            cache.settle_summary(QUIET).await?;
            interest.note(cache.snapshot(), seen.map_or_default(vms));
            self.wants_part =
                !self.is_unsure && !demand::exists() && interest.is_enough(cache.snapshot());
            // The keeper must not forget a VM that can still arrive.
            let is_part = self.wants_part
                && (cache.snapshot().is_part || admitted().iter().all(|id| interest.keeps(id)));
            if !cache.follow(if is_part { interest.paths() } else { all() }, QUIET).await? {
                return Ok(());
            }
        }
    }

    /// The VMs that must not arrive, because the node does not intend to keep following their records.
    pub(super) fn foreign(&self, vms: &BTreeMap<VmId, Vm>) -> BTreeSet<VmId> {
        let interest = self.interest.as_ref().filter(|_| self.wants_part);
        vms.keys().filter(|id| interest.is_some_and(|it| !it.keeps(id))).cloned().collect()
    }

    /// Waits until the copy lacks a change. Cancel-safe.
    pub(super) async fn outdated(&self, cache: &mut Cache) -> Result<(), StoreError> {
        cache.outdated().await?;
        if self.is_large && !cache.snapshot().is_part {
            sleep(COLLECT).await;
        }
        Ok(())
    }
}

fn all() -> BTreeSet<String> {
    [TREE.to_owned()].into()
}

/// The VMs that may arrive now.
fn admitted() -> BTreeSet<VmId> {
    let known = fs::read(KNOWN).ok();
    known.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default()
}

/// The VMs that the agent or libvirt knows.
fn vms(seen: &State) -> Vec<VmId> {
    let running = seen.hosting.iter().flat_map(|it| it.vms.keys());
    let running = running.filter_map(|uuid| VmId::try_from(uuid.clone()).ok());
    running.chain(seen.vms.keys().cloned()).collect()
}
