//! The main loop: read the state of the cluster, decide, and take one step.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::info;
use trilith_cluster::rollout::health::Ceph;
use trilith_cluster::rollout::local::{Local, permitted};
use trilith_cluster::rollout::node_report::{AbandonedUpgrade, NodeReport};
use trilith_cluster::rollout::readiness::Baseline;
use trilith_cluster::rollout::{
    Health, Hours, Member, Next, NodeUpgrade, Silence, Step, Stranger, View, hours, majors,
    needs_ceph, needs_vms, next, part,
};
use trilith_cluster::vms::moves::Requests;
use trilith_cluster::vms::placement::rollout::Records;
use trilith_host::net::Listener;
use trilith_host::{clock, task};
use trilith_node::render::rollout::settings::{SOCKET, Settings};
use trilith_protocol::drain::{self, Move};
use trilith_types::names::{NodeId, NodeName};
use trilith_zookeeper::is_connection_lost;

use crate::ceph::{self, CephError, Hosts};
use crate::commands::{self, Order};
use crate::departures::Departures;
use crate::host::{self, HostError};
use crate::patroni::{self, PatroniError};
use crate::rollout_store::{RolloutStore, Seen, StoreError};
use crate::{demand, relay};
use readiness::Readiness;

pub(crate) mod news; // requests and records from the part for VMs
mod operators; // answers to operators
mod readiness; // whether VMs are ready before and after the upgrade of their node

/// The longest time between two rounds. The updater and the agent send no notifications of their changes.
const PERIOD: Duration = Duration::from_secs(3);
/// The same while Postgres is stopped for its upgrade.
const HURRY: Duration = Duration::from_millis(500);
/// The time for which a node of a large cluster collects changes, so that one round handles many reports.
const COLLECT: Duration = Duration::from_millis(500);
/// The time limit for opening a session.
const CONNECT: Duration = Duration::from_secs(30);

/// Why a round failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RoundError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Host(#[from] HostError),
    #[error(transparent)]
    Ceph(#[from] CephError),
    #[error(transparent)]
    Patroni(#[from] PatroniError),
    #[error("the agent's version: {0}")]
    Version(#[from] trilith_types::names::BadValue),
}

/// The state between two rounds. Other nodes do not need it, so a restart may lose it.
struct Rounds {
    settings: Settings,
    names: BTreeMap<NodeName, NodeId>,
    /// Since when each node is silent, by the monotonic clock.
    silent: BTreeMap<NodeId, Instant>,
    orders: mpsc::Receiver<Order>,
    /// What people have requested of this node and its VMs; `None`: the records were not read yet.
    news: watch::Receiver<Option<Requests>>,
    /// The same, as of the beginning of this round.
    requests: Option<Requests>,
    departures: Departures,
    readiness: Readiness,
    /// The last message that was logged.
    logged: String,
    /// The error of the last round.
    trouble: Option<String>,
    /// The last step. If the same step is due again, its effect is not visible yet, and the next round waits.
    last: Option<Step>,
    /// The longest time until the next round.
    period: Duration,
    /// Whether an operator's request for a shutdown is being checked.
    will_stop: bool,
}

/// Runs until the program is stopped.
pub(crate) async fn run(
    settings: Settings,
    news: watch::Receiver<Option<Requests>>,
    departures: Departures,
) -> io::Result<()> {
    let (give, orders) = mpsc::channel(4);
    let listener = Listener::unix(Path::new(SOCKET), commands::listen)?;
    let more = crate::shutdown::routes(&settings, give.clone()).merge(crate::vms::bmcs::routes());
    task::spawn(commands::serve(listener, give, more.merge(relay::routes(settings.clone()))));
    let names = settings.nodes.iter().map(|(id, seat)| (seat.name.clone(), *id)).collect();
    let mut rounds = Rounds {
        settings,
        names,
        silent: BTreeMap::new(),
        orders,
        news,
        requests: None,
        departures,
        readiness: Readiness::new(),
        logged: String::new(),
        trouble: None,
        last: None,
        period: PERIOD,
        will_stop: false,
    };
    let first = demand::first_session(&rounds.settings);
    rounds.excuse("this node has not connected to ZooKeeper yet", first).await;
    loop {
        let ended = rounds.session().await;
        rounds.stay();
        // The time without a session must not count against a VM.
        rounds.readiness = Readiness::new();
        rounds.tell(format!("no ZooKeeper session, connecting again: {ended}"));
        let (urgent, latest) = demand::next_session(&rounds.settings);
        // Only the few nodes with an open request notice an election.
        let is_rare =
            matches!(&ended, RoundError::Store(StoreError::Client(it)) if is_connection_lost(it));
        rounds.excuse(&ended.to_string(), (urgent, if is_rare { urgent } else { latest })).await;
    }
}

impl Rounds {
    /// Stops moving VMs away: without a session this node does not know whether its upgrade is still in progress.
    fn stay(&mut self) {
        self.departures.complete(self.departures.completed(), false);
        if let Err(error) = self.departures.request(None) {
            self.tell(error.to_string());
        }
    }

    /// Runs rounds in one ZooKeeper session, and returns the error that ended it.
    async fn session(&mut self) -> RoundError {
        let connecting = timeout(CONNECT, RolloutStore::connect(&self.settings)).await;
        let store = match connecting {
            Ok(Ok(store)) => store,
            Ok(Err(error)) => return error.into(),
            Err(_) => return StoreError::Client(zookeeper_client::Error::Timeout).into(),
        };
        loop {
            match self.round(&store).await {
                Ok(Pace::AtOnce) => self.trouble = None,
                Ok(Pace::Calm) => {
                    self.trouble = None;
                    self.wait(&store).await;
                }
                Err(RoundError::Store(StoreError::Client(error))) => {
                    return StoreError::Client(error).into();
                }
                // Another node changed the state first.
                Err(RoundError::Store(StoreError::Changed)) => {}
                Err(error) => {
                    self.stay();
                    self.trouble = Some(error.to_string());
                    self.tell(error.to_string());
                    self.wait(&store).await;
                }
            }
        }
    }

    /// Reads the state, and takes one step at most.
    async fn round(&mut self, store: &RolloutStore) -> Result<Pace, RoundError> {
        self.requests.clone_from(&self.news.borrow_and_update());
        // The choice holds for all looks of this round.
        let is_sparing = demand::is_sparing(&self.settings);
        store.limit(is_sparing && !demand::exists());
        let (seen, ceph) = self.see(store).await?;
        let me = self.settings.node;
        let view = self.view(&seen, ceph.clone());
        if is_sparing && part::needs_others(me, &view) {
            if seen.is_part {
                demand::fulfil().await;
                return Ok(Pace::AtOnce);
            }
            demand::raise();
        }
        if let Some(step) = majors::next(me, &view) {
            crate::majors::carry_out(&self.settings, store, &seen, step).await?;
        }
        self.period = if view.majors.under_way() == Some(majors::Service::Postgresql) {
            HURRY
        } else {
            PERIOD
        };
        self.departures.complete(view.completed(), !view.is_under_way());
        if let Some(watch) = self.look_at_vms(&seen, &view) {
            store.watch(&watch, &seen).await?;
            return Ok(Pace::AtOnce);
        }
        let mut next = next(me, &view);
        if let Next::Do(step) = &next {
            match self.baseline(step, &seen, &view) {
                Baseline::Recorded => {}
                Baseline::Record(watch) => {
                    store.watch(&watch, &seen).await?;
                    return Ok(Pace::AtOnce);
                }
                Baseline::Wait(reason) => next = Next::Wait(vec![reason]),
            }
        }
        self.tell(next.to_string());
        if !matches!(next, Next::Do(Step::Move(_))) {
            self.move_as_requested(store, &seen).await?;
        }
        match next {
            Next::Do(Step::Commit { boot }) => self.commit(store, boot, ceph).await,
            Next::Do(step) => {
                let again = self.last.replace(step.clone()).as_ref() == Some(&step);
                self.carry_out(store, &seen, step).await?;
                Ok(if again { Pace::Calm } else { Pace::AtOnce })
            }
            Next::Wait(_) | Next::Halted(_) | Next::Rest => {
                self.last = None;
                Ok(Pace::Calm)
            }
        }
    }

    /// The moves that people have requested and that may begin now.
    fn requested_moves(&self, seen: &Seen) -> Vec<Move> {
        let Some(requests) = &self.requests else { return Vec::new() };
        let name = |id: NodeId| self.settings.nodes.get(&id).map(|node| &node.name);
        let upgrading = seen.upgrading.as_ref().map(|(it, _)| (it, name(it.node)));
        permitted(&requests.moves, upgrading)
    }

    /// Lets VMs move as people have requested.
    ///
    /// The report of this node already says so ([`NodeReport::moves`]), and a node that begins its upgrade after that
    /// waits for these moves before it restarts. An upgrade that began earlier is visible in the last look.
    async fn move_as_requested(&self, store: &RolloutStore, seen: &Seen) -> Result<(), RoundError> {
        let mut moves = self.requested_moves(seen);
        if !moves.is_empty() {
            moves = self.requested_moves(&self.look(store).await?);
        }
        if moves.is_empty() {
            return Ok(self.departures.request(None)?);
        }
        Ok(self.departures.request(Some(drain::Request { rollout: None, moves }))?)
    }

    /// Reads everything that the decision depends on. Ceph may take long to answer, so ZooKeeper is read again after
    /// it.
    async fn see(&mut self, store: &RolloutStore) -> Result<(Seen, Option<Ceph>), RoundError> {
        let seen = self.look(store).await?;
        if seen.is_part
            || (!seen.upgrades_ceph() && !needs_ceph(self.settings.node, &self.view(&seen, None)))
        {
            return Ok((seen, None));
        }
        let ceph = self.ceph(Hosts::Only(self.settings.node), &seen).await;
        Ok((self.look(store).await?, ceph))
    }

    /// Commits to the activation, if a last look at the state still calls for it. The step cannot be undone, and
    /// ZooKeeper itself only checks that the request and the node upgrade are unchanged.
    async fn commit(
        &mut self,
        store: &RolloutStore,
        boot: String,
        ceph: Option<Ceph>,
    ) -> Result<Pace, RoundError> {
        let seen = self.look(store).await?;
        let step = Step::Commit { boot };
        if next(self.settings.node, &self.view(&seen, ceph)) == Next::Do(step.clone()) {
            self.last = Some(step.clone());
            self.carry_out(store, &seen, step).await?;
        }
        Ok(Pace::AtOnce)
    }

    /// Reports the state of this node, and reads that of the cluster. A node that cannot do either withdraws and counts
    /// as silent. Otherwise its lock and its outdated report would block all others.
    async fn look(&self, store: &RolloutStore) -> Result<Seen, RoundError> {
        let looked = self.look_and_say(store).await;
        if let Err(error) = &looked
            && !matches!(error, RoundError::Store(StoreError::Client(_)))
        {
            store.withdraw().await?;
        }
        looked
    }

    async fn look_and_say(&self, store: &RolloutStore) -> Result<Seen, RoundError> {
        let me = self.settings.node;
        let mut seen = store.read_state().await?;
        let local = Local {
            will_move: !self.requested_moves(&seen).is_empty(),
            // Until the records are read, no VM may come here.
            drained: self.requests.as_ref().is_none_or(|it| it.drained),
            ..host::look(self.trouble.clone(), self.will_stop).await?
        };
        let before = seen.reports.get(&me);
        let request = seen.request.as_ref().map(|(request, _)| request);
        let report = local.report(request, before.and_then(|report| report.abandoned.as_ref()))?;
        if before != Some(&report) {
            store.say(&report).await?;
            seen.reports.insert(me, report);
        }
        if let Some(probes) = self.probes().filter(|probes| seen.probes.get(&me) != Some(probes)) {
            store.say_probes(&probes).await?;
            seen.probes.insert(me, probes);
        }
        // Mark the node as online only now, so that its report is never older than that mark.
        if !seen.alive.contains(&me) {
            store.appear().await?;
        }
        Ok(seen)
    }

    /// Puts together the state of the cluster, with the VMs of this node if a decision can depend on them.
    fn view(&mut self, seen: &Seen, ceph: Option<Ceph>) -> View {
        let me = self.settings.node;
        let mut nodes = BTreeMap::new();
        let members = self.settings.nodes.iter().filter(|(id, _)| !seen.is_part || **id == me);
        let members: Vec<_> =
            members.map(|(id, it)| (*id, it.name.clone(), it.coordinator, it.witness)).collect();
        for (id, name, coordinator, witness) in members {
            let silent = if id == me { None } else { self.silence(id, seen) };
            let report = seen.reports.get(&id).cloned();
            nodes.insert(id, Member { name, coordinator, witness, report, silent });
        }
        let request = seen.request.as_ref().map(|(request, _)| request.clone());
        let upgrading = seen.upgrading.as_ref().map(|(upgrading, _)| upgrading.clone());
        let stranger = self.stranger(seen).map(|(id, name)| {
            let silent = self.silence(id, seen);
            Stranger { name, silent }
        });
        if seen.is_part {
            // Other nodes may have returned and left again until the next look at them.
            self.silent.clear();
        }
        let keepers = crate::vms::keepers::last(&self.settings, self.news.borrow().as_ref());
        let starting = self.news.borrow().iter().flat_map(|it| it.starting.clone()).collect();
        let missing_features =
            self.news.borrow().iter().flat_map(|it| it.missing_features.clone()).collect();
        let health = Health {
            keepers,
            starting,
            watch: seen.watch.as_ref().map(|(watch, _)| watch.clone()),
            missing_features,
            ..Health::of(&nodes, ceph, self.settings.commits)
        };
        let hours = self.hours();
        let majors = seen.majors.as_ref().map_or_default(|(it, _)| it.clone());
        let view =
            View { request, hours, lock: seen.lock, upgrading, stranger, nodes, health, majors };
        if !needs_vms(&view) {
            return view;
        }
        // Without the state, a refused move is planned again, and the drain program skips it.
        let rollout = view.request.as_ref().map(|it| it.number);
        let refused = host::moves().unwrap_or_default().refused_in(rollout);
        view.with_vms([me], &Records { refused, ..Records::clone(&self.records()) })
    }

    /// The latest records of VMs; none before they were read.
    fn records(&self) -> Arc<Records> {
        self.news.borrow().as_ref().map_or_default(|it| Arc::clone(&it.records))
    }

    /// The node whose upgrade is in progress, if it is missing from the cluster file, with the name from its own
    /// report.
    fn stranger(&self, seen: &Seen) -> Option<(NodeId, Option<NodeName>)> {
        let (upgrading, _) = seen.upgrading.as_ref()?;
        let named = self.settings.nodes.contains_key(&upgrading.node);
        let name = seen.reports.get(&upgrading.node).and_then(|report| report.name.clone());
        (!named).then_some((upgrading.node, name))
    }

    /// The hosts that Ceph is asked about.
    fn names(&self, seen: &Seen) -> BTreeMap<NodeName, NodeId> {
        let mut names = self.names.clone();
        if let Some((id, Some(name))) = self.stranger(seen) {
            names.entry(name).or_insert(id);
        }
        names
    }

    fn silence(&mut self, id: NodeId, seen: &Seen) -> Option<Silence> {
        if seen.alive.contains(&id) {
            self.silent.remove(&id);
            return None;
        }
        let since = *self.silent.entry(id).or_insert_with(Instant::now);
        Some(Silence { why: "it has no session".into(), seconds: since.elapsed().as_secs() })
    }

    async fn ceph(&mut self, hosts: Hosts, seen: &Seen) -> Option<Ceph> {
        match ceph::look(hosts, &self.names(seen), seen.upgrades_ceph()).await {
            Ok(ceph) => Some(ceph),
            Err(error) => {
                self.tell(error.to_string());
                None
            }
        }
    }

    fn hours(&self) -> Hours {
        // The session uses TLS, so the clock is at least within the validity of the servers' certificates.
        hours(self.settings.window.as_ref(), Some(clock::system().as_secs()))
    }

    async fn carry_out(
        &mut self,
        store: &RolloutStore,
        seen: &Seen,
        step: Step,
    ) -> Result<(), RoundError> {
        let fetch = self.settings.fetch.as_ref();
        let rollout = seen.request.as_ref().map(|(request, _)| request.number);
        match step {
            Step::Stage { version, again } => {
                host::request(fetch, (rollout, &version, again), false)?;
            }
            Step::Activate { version, again } => {
                host::request(fetch, (rollout, &version, again), true)?;
            }
            Step::Lock => store.lock().await?,
            Step::Unlock => store.unlock().await?,
            Step::Begin(upgrading) => store.begin(&upgrading, seen).await?,
            Step::Commit { boot } => store.commit(&boot, seen).await?,
            Step::End => store.end(seen).await?,
            Step::Switch { from, to } => {
                patroni::switch(self.settings.patroni, &from, &to).await?;
            }
            Step::SetNoout(host) => ceph::noout(&host, true).await?,
            Step::TakeBackNoout(host) => ceph::noout(&host, false).await?,
            Step::Move(moves) => {
                if let Some((NodeUpgrade { request, .. }, _)) = &seen.upgrading {
                    self.departures
                        .request(Some(drain::Request { rollout: Some(*request), moves }))?;
                }
            }
            Step::Withdraw(_) => host::withdraw()?,
            Step::Fail { request, why } => {
                host::calm()?;
                let report = seen.reports.get(&self.settings.node).cloned();
                if let Some(report) = report {
                    store
                        .say(&NodeReport {
                            abandoned: Some(AbandonedUpgrade { request, why }),
                            ..report
                        })
                        .await?;
                }
            }
        }
        Ok(())
    }

    /// Waits for a change in ZooKeeper, an operator's command, another request to move VMs, or the end of the period.
    async fn wait(&mut self, store: &RolloutStore) {
        tokio::select! {
            () = store.changed() => if demand::is_large(&self.settings) {
                sleep(COLLECT).await;
            },
            order = self.orders.recv() => if let Some(order) = order {
                self.obey(store, order).await;
            },
            () = news::changed(&mut self.news) => {}
            () = sleep(self.period) => {}
        }
    }

    /// Logs a message, unless it repeats the last one.
    fn tell(&mut self, what: String) {
        if what != self.logged {
            info!("{what}");
            self.logged = what;
        }
    }
}

/// When the next round begins.
enum Pace {
    AtOnce,
    Calm,
}
