//! Decides for all VMs, on the coordinator that holds the lock. The lock only saves work: each step names the version of
//! the record that it follows from, so a second coordinator would do no harm.

use std::collections::BTreeMap;
use std::future::pending;
use std::mem;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use trilith_core::cluster::vms::decision::{NodeView, View, next};
use trilith_core::cluster::vms::{NodeVms, TREE};
use trilith_core::node::render::records::Accounts;
use trilith_core::node::render::rollout::settings::Settings;
use trilith_core::types::names::{NodeId, VmId};
use trilith_zookeeper::{Access, Cache, Change, Store, StoreError, data};

use super::steps::{self, Changes};
use super::volumes::Removals;
use super::work::{Answers, Job, Outcome, Task, Work};
use super::{Records, tasks, tree};

/// The longest time between two decisions: some of them depend on the time.
const PERIOD: Duration = Duration::from_secs(2);
/// The time for which a coordinator leaves the lock to others after Ceph has not answered there.
const REST: Duration = Duration::from_secs(5);

/// The decisions of this node, as long as the session lasts.
pub(super) struct Lead {
    me: NodeId,
    nodes: Vec<NodeId>,
    access: Vec<Access>,
    /// Whether this session holds the lock.
    holds: bool,
    /// When this node may take the lock again.
    rests: Option<Instant>,
    work: Work,
    removals: Removals,
    finished: Vec<Outcome>,
    /// The numbers of clients that have volumes open, for the next decision.
    open: BTreeMap<VmId, u64>,
    /// The VMs whose volumes are open, and when they are looked at again.
    held: BTreeMap<VmId, Instant>,
}

/// Waits until another decision is due. On a node that never decides, this waits for ever. Cancel-safe.
pub(super) async fn wait(lead: Option<&mut Lead>) {
    let Some(lead) = lead else { return pending().await };
    tokio::select! {
        outcome = lead.work.next() => lead.finished.push(outcome),
        () = sleep(PERIOD) => {}
    }
}

impl Lead {
    pub(super) fn new(settings: &Settings, accounts: &Accounts) -> Self {
        Self {
            me: settings.node,
            nodes: settings.nodes.keys().copied().collect(),
            access: tree::access(accounts),
            holds: false,
            rests: None,
            work: Work::default(),
            removals: Removals::default(),
            finished: Vec::new(),
            open: BTreeMap::new(),
            held: BTreeMap::new(),
        }
    }

    /// Decides and takes all steps that are due, if this node holds the lock.
    pub(super) async fn round(
        &mut self,
        store: &Store,
        cache: &Cache,
        records: Records,
    ) -> Result<(), StoreError> {
        if !self.lock(store, cache).await? {
            return Ok(());
        }
        let changes = self.finish(cache);
        if self.is_resting() {
            steps::write(store, &changes).await?;
            return self.resign(store).await;
        }
        // The next decision needs the records after these changes, which follow at once.
        if !changes.is_empty() {
            return steps::write(store, &changes).await;
        }
        let Records { vms, versions, drained: _ } = records;
        let view =
            View { vms, nodes: self.nodes(cache), open: mem::take(&mut self.open), now: now() };
        let results = tasks::changes(cache, &view);
        let (changes, mut jobs) = steps::sort(next(&view), &view.vms, &versions);
        self.held.retain(|_, until| *until > Instant::now());
        jobs.retain(|job| job.task != Task::Count || !self.held.contains_key(&job.vm.id));
        self.work.start(jobs);
        steps::write(store, &changes).await?;
        steps::write(store, &self.removals.round(cache, view.now)).await?;
        // One at a time, because a task can be large.
        for result in results {
            steps::write(store, &[vec![result]]).await?;
        }
        Ok(())
    }

    /// Takes the lock if it is free. Returns whether this node can decide now.
    async fn lock(&mut self, store: &Store, cache: &Cache) -> Result<bool, StoreError> {
        if self.holds || self.is_resting() {
            return Ok(self.holds);
        }
        let path = lock();
        let holder = cache.get::<NodeId>(&path)?;
        if holder.as_ref().is_some_and(|holder| holder.value != self.me) {
            return Ok(false);
        }
        // A lock of this node belongs to an earlier session, which is over.
        let former = holder.map(|it| Change::Delete { path: path.clone(), version: it.version });
        let (data, access) = (data(&self.me), self.access.clone());
        let take = Change::Create { path, data, access, ephemeral: true };
        match store.change(former.into_iter().chain([take]).collect()).await {
            Ok(()) => {
                info!("this node decides for all VMs");
                self.holds = true;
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

    /// Leaves the lock to the other coordinators. All work ends; it is decided again.
    async fn resign(&mut self, store: &Store) -> Result<(), StoreError> {
        (self.work, self.removals, self.holds) = (Work::default(), Removals::default(), false);
        self.finished.clear();
        self.open.clear();
        // Only this session has written the lock, once.
        store.change(vec![Change::Delete { path: lock(), version: 0 }]).await
    }

    /// Returns the changes that follow from finished work.
    fn finish(&mut self, cache: &Cache) -> Vec<Changes> {
        let mut changes = Vec::new();
        for Outcome { jobs, answers, .. } in mem::take(&mut self.finished) {
            match answers {
                Ok(answers) => {
                    let each = jobs.iter().zip(answers);
                    changes.extend(each.map(|(job, answers)| self.complete(job, answers, cache)));
                }
                Err(error) => {
                    let reason = error.to_string();
                    warn!("cannot change volumes of VMs: {reason}");
                    changes.extend(jobs.iter().map(|job| steps::unanswered(job, &reason)));
                    self.rests = Some(Instant::now() + REST);
                }
            }
        }
        changes.retain(|changes| !changes.is_empty());
        changes
    }

    fn complete(&mut self, job: &Job, answers: Answers, cache: &Cache) -> Changes {
        let open = match (job.task, answers) {
            (Task::Count, Ok(answers)) => steps::sum(&answers),
            (Task::Count, Err(reason)) => {
                warn!("{}: {reason}", job.vm.name);
                None
            }
            (_, Ok(answers)) => return steps::completed(job, &answers, cache),
            (_, Err(reason)) => return steps::failed(job, &reason, now()),
        };
        self.open.extend(open.map(|open| (job.vm.id.clone(), open)));
        if open != Some(0) {
            self.held.insert(job.vm.id.clone(), Instant::now() + PERIOD);
        }
        Vec::new()
    }

    /// The nodes of the cluster file, with their reports.
    fn nodes(&self, cache: &Cache) -> BTreeMap<NodeId, NodeView> {
        let node = |id: &NodeId| {
            let report = cache.get::<NodeVms>(&tree::report(*id)).ok().flatten();
            // The entry of a node that has never reported has no boot.
            let report = report.map(|it| it.value).filter(|report| !report.boot.is_empty());
            (*id, NodeView { report, alive: cache.contains(&tree::alive(*id)) })
        };
        self.nodes.iter().map(node).collect()
    }
}

/// The path of the lock.
fn lock() -> String {
    format!("{TREE}/lock")
}

/// The time in seconds since 1970-01-01 UTC.
fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
