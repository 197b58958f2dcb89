//! The shutdown of the whole cluster ([`trilith_cluster::shutdown::site`]): the part of each node, and that of the
//! coordinator with the lock.

use std::collections::BTreeSet;

use tokio::time::Instant;
use tracing::warn;
use trilith_cluster::records::{Key, Snapshot, Transaction};
use trilith_cluster::shutdown::site::{self, Facts, Signal};
use trilith_cluster::shutdown::ups::{Memory, Reading};
use trilith_cluster::shutdown::{Action, nodown};
use trilith_cluster::vms::decision::{Step, View};
use trilith_config::cluster_file::availability::Policy;
use trilith_node::render::records::Accounts;
use trilith_node::render::rollout::settings::Settings;
use trilith_types::names::NodeId;
use trilith_zookeeper::{Access, Cache, Store};

use super::SESSION;
use super::node::NodeError;
use super::nodown::Nodown;
use super::ups::Ups;
use crate::host;

/// The part of this node, as long as the session lasts.
pub(super) struct Member {
    me: NodeId,
    signal: Signal,
    access: Vec<Access>,
}

impl Member {
    pub(super) fn new(settings: &Settings, accounts: &Accounts) -> Self {
        Self { me: settings.node, signal: Signal::default(), access: Access::for_records(accounts) }
    }

    /// Switches this node off when it is time, and publishes the state of the UPS.
    pub(super) async fn update(
        &mut self,
        store: &Store,
        cache: &Cache,
        ups: &mut Ups,
    ) -> Result<(), NodeError> {
        let boot = host::boot()?;
        if self.signal.look(cache.snapshot().shutdown.as_ref(), self.me, &boot) {
            host::shut_down(Action::Poweroff)?;
        }
        Ok(ups.update((store, cache), &self.access, &boot).await?)
    }
}

/// The part of a coordinator, as long as the session lasts.
pub(super) struct Director {
    coordinators: BTreeSet<NodeId>,
    policy: Policy,
    /// The time from which the sessions from before an outage have certainly expired, with their marks and readings.
    ready: Instant,
    memory: Memory,
    ups: Option<Reading>,
    nodown: Nodown,
}

impl Director {
    pub(super) fn new(settings: &Settings) -> Self {
        let coordinators = settings.nodes.iter().filter(|(_, it)| it.coordinator);
        Self {
            coordinators: coordinators.map(|(id, _)| *id).collect(),
            policy: settings.availability,
            ready: Instant::now() + SESSION * 3 / 2,
            memory: Memory::default(),
            ups: None,
            nodown: Nodown::default(),
        }
    }

    /// To be called in each round, also without the lock.
    pub(super) fn look(&mut self, records: &Snapshot) {
        if let Some(time) = Instant::now().checked_duration_since(self.ready) {
            self.ups = self.memory.note(Reading::of(records), time.as_secs());
        }
    }

    /// Whether no VM may start. After a boot on battery, none does before the first decision.
    pub(super) fn is_closed(&self, records: &Snapshot) -> bool {
        let has_failed = || Reading::of(records).is_some_and(|it| it.supply.has_failed());
        records.shutdown.as_ref().is_some_and(|it| it.value.is_closed())
            || (Instant::now() < self.ready && has_failed())
    }

    /// Ends the work of the holder of the lock.
    pub(super) fn stop(&mut self) {
        self.nodown = Nodown::default();
    }

    /// The change of the record, or else the requests to the VMs whose turn it is.
    pub(super) fn round(
        &mut self,
        view: &View,
        records: &Snapshot,
    ) -> (Option<Transaction>, Vec<Step>) {
        let (key, steady) = (Key::shutdown(), trilith_clock::time().steady);
        if Instant::now() < self.ready || records.readable(&key).is_err() {
            return (None, Vec::new());
        }
        let (coordinators, policy) = (&self.coordinators, self.policy);
        let facts = Facts { view, coordinators, ups: self.ups.as_ref(), policy, steady };
        let record = records.shutdown.as_ref().map(|it| &it.value);
        let next = site::next(record, facts);
        if self.nodown.is_pending(nodown::is_wanted(next.as_ref(), records)) {
            return (None, Vec::new());
        }
        if next.as_ref() == record {
            let requests = site::requests(record, facts).into_iter();
            return (None, requests.map(|vm| Step::Write(Box::new(vm))).collect());
        }
        match &next {
            Some(next) if record.is_some_and(|it| it.phase == next.phase) => {}
            Some(next) => warn!("the shutdown of the cluster enters the phase {:?}", next.phase),
            None => warn!("the cluster is back from its shutdown"),
        }
        (
            Some(next.map_or_else(|| records.delete(&key), |it| records.put_at(&key, &it))),
            Vec::new(),
        )
    }
}
