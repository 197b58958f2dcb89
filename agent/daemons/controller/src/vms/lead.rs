//! Decides for all VMs, on the coordinator that holds the lock. The lock only saves work: each step names the version of
//! the record that it follows from, so a second coordinator would do no harm.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use trilith_cluster::records::part::Publisher;
use trilith_cluster::records::{Key, Snapshot, TREE, Transaction, Versioned};
use trilith_cluster::shutdown::site::Phase;
use trilith_cluster::vms::changes::drain;
use trilith_cluster::vms::decision::{View, next};
use trilith_cluster::vms::placement::recovery::Recovery;
use trilith_cluster::vms::snapshots::Witnesses;
use trilith_cluster::vms::{Vm, cpus, deadlines};
use trilith_node::render::records::Accounts;
use trilith_node::render::rollout::settings::{NodeEntry, Settings};
use trilith_protocol::volumes::jobs::Answers;
use trilith_types::names::{NodeId, VmId};
use trilith_zookeeper::{Access, Cache, Store, StoreError};

use super::absences::Flags;
use super::balancer::Balancer;
use super::bmcs::Bmcs;
use super::copy::RecordsCopy;
use super::disks::Disks;
use super::dns::Dns;
use super::failures::{Failures, Stopwatch};
use super::fences::Fences;
use super::repairs::Repairs;
use super::root::Root;
use super::site::Director;
use super::space::Guard;
use super::stalls::Stalls;
use super::volumes::Removals;
use super::work::{Job, Task, Work};
use super::worker::Outcome;
use super::{freezes, steps, stopping, tasks};
use crate::departures::Departures;
use crate::patroni::Election;

/// The longest time between two decisions: some of them depend on the time.
const PERIOD: Duration = Duration::from_secs(2);
/// The time for which a coordinator leaves the lock to others after Ceph's monitors have not answered there.
const REST: Duration = Duration::from_secs(5);

/// The decisions of this node, as long as the session lasts.
pub(super) struct Lead {
    me: NodeId,
    nodes: Arc<BTreeMap<NodeId, NodeEntry>>,
    access: Vec<Access>,
    publisher: Publisher,
    /// Whether this session holds the lock.
    holds: bool,
    /// The lock that this session has replaced, by its creation. The copy of the records may still have it.
    replaced: Option<i64>,
    /// When this node may take the lock again.
    rests: Option<Instant>,
    work: Work,
    removals: Removals,
    disks: Disks,
    copy: RecordsCopy,
    stopwatch: Stopwatch,
    fences: Fences,
    stalls: Stalls,
    bmcs: Bmcs,
    dns: Dns,
    flags: Flags,
    guard: Guard,
    director: Director,
    repairs: Repairs,
    root: Root,
    balancer: Balancer,
    election: Arc<Election>,
    /// The numbers of clients that have volumes open, for the next decision.
    open: BTreeMap<VmId, u64>,
    /// The VMs whose volumes are open, and when they are looked at again.
    held: BTreeMap<VmId, Instant>,
    /// [`View::leading`] for the next decision.
    leading: BTreeMap<VmId, u64>,
}

/// Waits until another decision is due. On a node that never decides, this waits for ever. Cancel-safe.
pub(super) async fn wait(lead: Option<&mut Lead>) {
    let Some(lead) = lead else { return pending().await };
    tokio::select! {
        () = lead.work.finished() => {}
        () = lead.fences.finished() => {}
        () = lead.stalls.answered() => {}
        () = sleep(PERIOD) => {}
    }
}

impl Lead {
    pub(super) fn new(settings: &Settings, accounts: &Accounts, departures: &Departures) -> Self {
        let members = settings.nodes.iter().map(|(id, it)| (*id, it.coordinator)).collect();
        let is_large = crate::demand::is_large(settings);
        Self {
            publisher: Publisher { me: settings.node, members, is_large },
            me: settings.node,
            nodes: Arc::new(settings.nodes.clone()),
            access: Access::for_records(accounts),
            holds: false,
            replaced: None,
            rests: None,
            work: Work::default(),
            removals: Removals::default(),
            disks: Disks::default(),
            copy: RecordsCopy::new(
                settings.nodes.values().filter(|it| it.coordinator).count() == 1,
            ),
            stopwatch: Stopwatch::new(settings.availability),
            fences: Fences::default(),
            stalls: Stalls::default(),
            bmcs: Bmcs::default(),
            dns: Dns::new(settings),
            flags: Flags::default(),
            guard: Guard::default(),
            director: Director::new(settings),
            repairs: Repairs::new(departures.clone()),
            root: Root::new(settings, accounts),
            balancer: Balancer::new(settings, departures.clone()),
            election: Arc::new(Election::new(settings)),
            open: BTreeMap::new(),
            held: BTreeMap::new(),
            leading: BTreeMap::new(),
        }
    }

    /// Does the work of a coordinator. `versions`: see [`steps::versions`].
    pub(super) async fn round(
        &mut self,
        store: &Store,
        cache: &Cache,
        versions: &BTreeMap<VmId, i32>,
    ) -> Result<(), StoreError> {
        if self.holds {
            self.copy.round(store, cache, &self.access).await;
        }
        self.decide(store, cache, versions).await?;
        self.root.close(store, cache.snapshot()).await
    }

    /// Decides and takes all steps that are due, if this node holds the lock.
    async fn decide(
        &mut self,
        store: &Store,
        cache: &Cache,
        versions: &BTreeMap<VmId, i32>,
    ) -> Result<(), StoreError> {
        let (nodes, records) = (Arc::clone(&self.nodes), cache.snapshot());
        let failures = Failures::read(&nodes, records, trilith_clock::time().confirmed);
        self.stopwatch.look(&failures);
        self.director.look(records);
        if !self.lock(store, records, &failures.failed).await? {
            return Ok(());
        }
        let changes = [self.finish(records), self.fences.results()].concat();
        if self.is_resting() {
            steps::write(store, &changes, &self.access).await?;
            return self.resign(store).await;
        }
        // The next decision needs the records after these changes, which follow at once.
        if !changes.is_empty() {
            return steps::write(store, &changes, &self.access).await;
        }
        steps::write(store, &self.publisher.changes(records), &self.access).await?;
        let mut view = self.view(&failures, records);
        let (placed, repaired) = self.places(&failures, &mut view, records);
        self.work.protect(&view);
        self.leading = view.next_leading();
        let mut changes = self.fence(store, &failures, &view);
        changes.extend(steps::placed(&placed, versions, cache));
        let (phase, requests) = self.director.round(&view, records);
        changes
            .extend(phase.into_iter().chain(steps::sort(requests, &view.vms, versions, records).0));
        if !changes.is_empty() {
            return steps::write(store, &changes, &self.access).await;
        }
        let mut results = [tasks::changes(records, &view), freezes::removals(records)].concat();
        results.extend(drain::forget_removed(records, |id| nodes.contains_key(id)));
        results.extend(self.bmcs.round(&self.nodes, &failures, records));
        results.extend(repaired.into_iter().chain(cpus::update(records, hosts(&nodes))));
        // The hour of an absence must not pass while the whole site is off.
        if records.shutdown.as_ref().is_none_or(|it| it.value.phase != Phase::Nodes) {
            results.extend(self.flags.round(&self.nodes, &view, records));
        }
        let time = trilith_clock::time();
        let due = deadlines::permitted(time, next(&view), &view);
        let (changes, mut jobs) = steps::sort(due, &view.vms, versions, records);
        self.held.retain(|_, until| *until > Instant::now());
        jobs.retain(|job| job.task != Task::Count || !self.held.contains_key(&job.vm.id));
        self.work.start(jobs);
        steps::write(store, &changes, &self.access).await?;
        steps::write(store, &self.removals.round(records, time.passed), &self.access).await?;
        results.extend(self.disks.round(records));
        results.extend(self.dns.round(records).into_iter().chain(self.guard.round(records)));
        results.extend(self.balancer.round(&failures, &view, versions, cache));
        results.extend(steps::progress(&self.work.rollbacks(), records));
        steps::write(store, &results, &self.access).await
    }

    fn view(&mut self, failures: &Failures<'_>, records: &Snapshot) -> View {
        let mut nodes = failures.views();
        nodes.extend(super::removed::views(records, &self.nodes));
        View {
            vms: freezes::all_vms(records),
            transaction: records.transaction,
            nodes,
            drained: failures.drained.clone(),
            open: mem::take(&mut self.open),
            stuck: BTreeMap::new(),
            leading: mem::take(&mut self.leading),
            without_snapshots: self.guard.without_snapshots(records),
            is_closed: self.director.is_closed(records),
            witnesses: Witnesses::of(self.nodes.values().filter(|it| it.coordinator).count()),
            now: now(),
        }
    }

    /// The records with new nodes, for the most urgent reason; and the end of the repairs after a rollout.
    fn places(
        &mut self,
        failures: &Failures<'_>,
        view: &mut View,
        records: &Snapshot,
    ) -> (Vec<Vm>, Option<Transaction>) {
        let Recovery { mut placed, stuck } = failures.recovery(view, &view.drained);
        view.stuck = stuck;
        if placed.is_empty() {
            placed = stopping::moves(failures, view, records);
        }
        if placed.is_empty() { self.repairs.round(failures, view, records) } else { (placed, None) }
    }

    /// Begins the next steps of fences, and returns the changes of their records.
    fn fence(&mut self, store: &Store, failures: &Failures<'_>, view: &View) -> Vec<Transaction> {
        self.stalls.end(failures, view, &self.election);
        self.stopwatch.patience.count_only(&failures.awaited(view));
        self.fences.round(failures, view, &self.stopwatch.patience, (store, &self.election))
    }

    /// Takes the lock if it is free, or its holder has failed: that session would last for
    /// seconds more. Returns whether this node can decide now.
    async fn lock(
        &mut self,
        store: &Store,
        records: &Snapshot,
        failed: &BTreeSet<NodeId>,
    ) -> Result<bool, StoreError> {
        let (key, holder) = (Key::lock(), records.lock.as_ref());
        records.readable(&key)?;
        let other = holder.map(|it| it.value).filter(|it| *it != self.me);
        let created = holder.map(|it| it.created);
        if self.holds && is_taken(holder, self.me, self.replaced) {
            self.stop();
        }
        if self.holds || self.is_resting() {
            return Ok(self.holds);
        }
        if failed.contains(&self.me) || other.is_some_and(|other| !failed.contains(&other)) {
            return Ok(false);
        }
        // A lock of this node belongs to an earlier session, which is over.
        let take = records.delete(&key).and(key.create_ephemeral(&self.me));
        let take = take.and(self.publisher.with_lock(records));
        match store.commit(&take, &self.access).await {
            Ok(()) => {
                info!("this node decides for all VMs");
                (self.holds, self.replaced) = (true, created);
                // Then the copy has all changes of the former holder before it has the new lock.
                store.sync(TREE).await?;
            }
            // Another coordinator was faster.
            Err(StoreError::Changed) => {}
            Err(error) => return Err(error),
        }
        Ok(false)
    }

    fn is_resting(&self) -> bool {
        self.rests.is_some_and(|until| until > Instant::now())
    }

    /// Ends all work. It is decided again.
    fn stop(&mut self) {
        (self.work, self.removals, self.holds) = (Work::default(), Removals::default(), false);
        (self.fences, self.stalls, self.bmcs) = Default::default();
        (self.flags, self.disks) = (Flags::default(), Disks::default());
        self.guard = Guard::default();
        self.balancer.forget();
        self.director.stop();
        self.dns.stop();
        self.copy.stop();
        self.open.clear();
        self.leading.clear();
    }

    /// Leaves the lock to the other coordinators.
    async fn resign(&mut self, store: &Store) -> Result<(), StoreError> {
        self.stop();
        // Only this session has written the lock, once.
        store.commit(&Key::lock().delete(0), &self.access).await
    }

    /// Returns the changes that follow from finished work.
    fn finish(&mut self, records: &Snapshot) -> Vec<Transaction> {
        let mut changes = Vec::new();
        for (job, outcome) in self.work.news() {
            // A rollback with progress shows that this node reaches Ceph, and would begin again on another one.
            if matches!(outcome, Outcome::Unreachable(_)) && self.work.rollbacks().is_empty() {
                self.rests = Some(Instant::now() + REST);
            }
            let Some(job) = steps::renewed(&job, records) else { continue };
            changes.push(match outcome {
                Outcome::Done(answers) => self.complete(&job, answers, records),
                Outcome::Delayed(reason) | Outcome::Unreachable(reason) => {
                    warn!("{}: {reason}", job.vm.name);
                    steps::unanswered(&job, &reason)
                }
            });
        }
        changes.retain(|changes| !changes.is_empty());
        changes
    }

    fn complete(&mut self, job: &Job, answers: Answers, records: &Snapshot) -> Transaction {
        let open = match (job.task, answers) {
            (Task::Count, Ok(answers)) => steps::sum(&answers),
            (Task::Count, Err(reason)) => {
                warn!("{}: {reason}", job.vm.name);
                None
            }
            (_, Ok(answers)) => return steps::completed(job, &answers, records),
            (_, Err(reason)) => return steps::failed(job, &reason, now()),
        };
        self.open.extend(open.map(|open| (job.vm.id.clone(), open)));
        if open != Some(0) {
            self.held.insert(job.vm.id.clone(), Instant::now() + PERIOD);
        }
        Transaction::default()
    }
}

/// Whether another node has taken the lock from this one. It does so if it regards this one as failed.
fn is_taken(holder: Option<&Versioned<NodeId>>, me: NodeId, replaced: Option<i64>) -> bool {
    holder.is_some_and(|it| it.value != me && Some(it.created) != replaced)
}

/// The time in seconds since 1970-01-01 UTC.
pub(super) fn now() -> u64 {
    trilith_clock::now()
}

/// The nodes that should run VMs.
fn hosts(nodes: &BTreeMap<NodeId, NodeEntry>) -> impl Iterator<Item = NodeId> {
    nodes.iter().filter(|(_, it)| !it.without_vms && !it.witness).map(|(id, _)| *id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_that_its_former_holder_takes_back_is_lost() {
        let [me, old] = [1, 2].map(|id: u16| NodeId::try_from(id).unwrap());
        let by = |value, created| Versioned { value, version: 0, created };
        assert!(!is_taken(Some(&by(old, 10)), me, Some(10)), "the copy is behind");
        assert!(!is_taken(Some(&by(me, 11)), me, Some(10)));
        assert!(is_taken(Some(&by(old, 12)), me, Some(10)));
        assert!(is_taken(Some(&by(old, 12)), me, None), "the lock was free before");
        assert!(!is_taken(None, me, None), "the copy lacks the new lock");
    }
}
