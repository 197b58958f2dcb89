//! Carries out the steps of [`trilith_cluster::fencing`]. Commands for Ceph, BMCs and PDUs run in tasks, because
//! they can take many seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use trilith_cluster::fencing::bmc::Servers;
use trilith_cluster::fencing::patience::Patience;
use trilith_cluster::fencing::{Facts, Fence, Step, ceph};
use trilith_cluster::records::{Key, Transaction, Versioned};
use trilith_cluster::vms::decision::View;
use trilith_host::task::JoinSet;
use trilith_node::render::rollout::settings::NodeEntry;
use trilith_types::names::{NodeId, NodeName};
use trilith_zookeeper::{Store, StoreError};

use super::evidence::Evidence;
use super::failures::Failures;
use super::lead::now;
use super::stalls;
use crate::ceph::{CephError, accepted, administer};
use crate::patroni::Election;
use crate::power::{Device, PowerError, Switch};

/// The pause after a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// The time between two attempts to switch a server.
const AGAIN: Duration = Duration::from_secs(30);
/// The nodes for which commands go to Ceph at the same time. Each takes one process with about twenty threads, and the
/// unit limits their number.
const CEPH: usize = 3;
/// The servers that are switched at the same time.
const POWER: usize = 8;

/// The free turns of this process.
struct Turns {
    ceph: Semaphore,
    power: Semaphore,
}

fn turns() -> Arc<Turns> {
    trilith_host::local(|| Turns { ceph: Semaphore::new(CEPH), power: Semaphore::new(POWER) })
}

/// Why a step has failed.
#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error(transparent)]
    Ceph(#[from] CephError),
    #[error(transparent)]
    Power(#[from] PowerError),
    #[error("its record is not confirmed: {0}")]
    Store(#[from] StoreError),
    #[error("nothing has switched it off")]
    NoDevice,
}

/// The session, and the access to Patroni's entries.
type Means<'a> = (&'a Store, &'a Arc<Election>);

/// The running commands. They end with this value.
#[derive(Default)]
pub(super) struct Fences {
    tasks: JoinSet<(NodeId, Transaction)>,
    /// The nodes with a task. A release must not overtake the block before it.
    busy: BTreeSet<NodeId>,
    /// The results of finished tasks.
    done: Vec<(NodeId, Transaction)>,
    /// When the last attempt to switch a server has begun, and its record at that time.
    attempts: BTreeMap<NodeId, (Instant, Fence)>,
    evidence: Evidence,
}

impl Fences {
    /// Waits until a task has finished. Cancel-safe.
    pub(super) async fn finished(&mut self) {
        tokio::select! {
            Some(result) = self.tasks.join_next() => self.done.extend(result.ok()),
            () = self.evidence.answered() => {}
        }
    }

    /// The changes after the tasks that have finished.
    pub(super) fn results(&mut self) -> Vec<Transaction> {
        let done = std::mem::take(&mut self.done).into_iter();
        let done = done.inspect(|(node, _)| _ = self.busy.remove(node));
        done.map(|(_, changes)| changes).filter(|changes| !changes.is_empty()).collect()
    }

    /// Begins the next steps, and returns the changes of records that need no task.
    pub(super) fn round(
        &mut self,
        failures: &Failures<'_>,
        vms: &View,
        patience: &Patience,
        means: Means<'_>,
    ) -> Vec<Transaction> {
        self.attempts
            .retain(|id, (_, then)| failures.fences.get(id).is_some_and(|it| it.value == *then));
        let failed =
            self.attempts.iter().filter(|(_, (at, it))| it.restart && at.elapsed() >= AGAIN);
        let (unanswered, synchronous) = (failed.map(|(id, _)| *id).collect(), means.1.synchronous);
        let mut facts = Facts { unanswered, synchronous, ..failures.facts(vms) };
        self.evidence.complete(&mut facts, failures);
        let steps = failures.steps(&facts, patience).into_iter();
        steps.filter_map(|(node, step)| self.begin(node, step, failures, means)).collect()
    }

    /// Begins a step. Returns the change of the record, if that is all of it.
    fn begin(
        &mut self,
        node: NodeId,
        step: Step,
        failures: &Failures<'_>,
        (store, election): Means<'_>,
    ) -> Option<Transaction> {
        let key = Key::fence(node);
        let Some(Versioned { value: fence, version, .. }) = failures.fences.get(&node).cloned()
        else {
            let Step::Write(fence) = step else { return None };
            warn!("node {node} is fenced: {fence:?}");
            return Some(failures.unchanged(node)?.and(key.put(&fence, None)));
        };
        let record = Record { store: store.clone(), key, version };
        let is_early = self.attempts.get(&node).is_some_and(|(at, _)| at.elapsed() < AGAIN);
        match (step, failures.entries.get(&node).cloned()) {
            (Step::Write(fence), _) => {
                info!("the fence of node {node} is now {fence:?}");
                return Some(record.replace(&fence));
            }
            _ if self.busy.contains(&node) => {}
            (Step::Block, entry) => {
                self.in_ceph(node, block(record, fence, entry.map(|it| it.name)));
            }
            (Step::Release, _) => self.in_ceph(node, release(record, fence)),
            (Step::Elect, Some(entry)) => {
                let election = stalls::elect(Arc::clone(election), entry.name);
                self.spawn(node, async move {
                    record.confirm().await?;
                    election.await;
                    Ok(record.replace(&Fence { database: Some(now()), ..fence }))
                });
            }
            (step @ (Step::SwitchOff | Step::KeepOff | Step::SwitchOn), Some(entry))
                if !is_early =>
            {
                self.attempts.insert(node, (Instant::now(), fence.clone()));
                let server = Server { id: node, entry, all: failures.servers(), record };
                self.spawn(node, server.switch(step, fence));
            }
            _ => {}
        }
        None
    }

    /// Starts a task that waits for its turn at [`CEPH`].
    fn in_ceph(
        &mut self,
        node: NodeId,
        task: impl Future<Output = Result<Transaction, StepError>> + Send + 'static,
    ) {
        self.spawn(node, async move {
            let turns = turns();
            let _turn = turns.ceph.acquire().await;
            task.await
        });
    }

    /// Starts a task. After a failure there is no change, so that the step is decided again.
    fn spawn(
        &mut self,
        node: NodeId,
        task: impl Future<Output = Result<Transaction, StepError>> + Send + 'static,
    ) {
        self.busy.insert(node);
        self.tasks.spawn(async move {
            let change = task.await.map_err(|error| error.to_string());
            if let Err(error) = &change {
                warn!("cannot fence or release node {node}: {error}");
                sleep(PAUSE).await;
            }
            (node, change.unwrap_or_default())
        });
    }
}

/// The version of a fence from which a step follows.
struct Record {
    store: Store,
    key: Key<Fence>,
    version: i32,
}

impl Record {
    /// Fails if the record has changed, as when another controller has taken over. To be called just before each command.
    async fn confirm(&self) -> Result<(), StoreError> {
        self.store.commit(&self.key.check(self.version), &[]).await
    }

    fn replace(self, fence: &Fence) -> Transaction {
        self.key.put(fence, Some(self.version))
    }

    /// Sends commands to Ceph at the same time. It may refuse the `optional` ones.
    async fn command(&self, needed: Vec<Value>, optional: Vec<Value>) -> Result<(), StepError> {
        let (count, mut all) = (needed.len(), [needed, optional].concat());
        for command in &mut all {
            command["together"] = true.into();
        }
        self.confirm().await?;
        let mut replies = administer(all).await?.into_iter();
        Ok((0..count).try_for_each(|_| accepted(replies.next().into_iter().collect()))?)
    }
}

async fn block(
    record: Record,
    fence: Fence,
    name: Option<NodeName>,
) -> Result<Transaction, StepError> {
    let down = stalls::down(name.as_slice()).await?;
    let daemons = down.into_iter().chain(name.as_ref().map(ceph::fail_manager)).collect();
    record.command(ceph::block(&fence), daemons).await?;
    info!("Ceph blocks {:?}", fence.addresses);
    Ok(record.replace(&Fence { storage: Some(now()), ..fence }))
}

async fn release(record: Record, fence: Fence) -> Result<Transaction, StepError> {
    record.command(ceph::admit(&fence), Vec::new()).await?;
    info!("Ceph admits {:?} again", fence.addresses);
    Ok(record.key.delete(record.version))
}

/// The server of a fenced node.
struct Server {
    id: NodeId,
    entry: NodeEntry,
    all: Servers,
    record: Record,
}

impl Server {
    async fn switch(self, step: Step, mut fence: Fence) -> Result<Transaction, StepError> {
        let turns = turns();
        let _turn = turns.power.acquire().await;
        if step == Step::SwitchOn {
            let device = if fence.outlets { Device::Outlets } else { Device::Bmc };
            self.open(device).await?.switch_on().await?;
            fence.restart = false;
        } else if step == Step::KeepOff {
            // A server without power has no BMC either, so the person's confirmation suffices.
            self.first(true).await;
            fence.unchecked = false;
        } else if !fence.was_on && self.first(false).await.ok_or(StepError::NoDevice)?.1 {
            fence.was_on = true;
        } else {
            let (device, _) = self.first(true).await.ok_or(StepError::NoDevice)?;
            warn!("node {} is switched off ({device:?})", self.id);
            (fence.power, fence.restart) = (Some(now()), fence.was_on);
            fence.outlets = device == Device::Outlets;
        }
        Ok(self.record.replace(&fence))
    }

    async fn open(&self, device: Device) -> Result<Switch<'_>, StepError> {
        let switch = Switch::open(device, (self.id, &self.entry), &self.all).await?;
        self.record.confirm().await?;
        Ok(switch)
    }

    /// Asks one device after the other for the power, or cuts it. Returns the device that has succeeded, and whether the server
    /// is on afterwards.
    async fn first(&self, cut: bool) -> Option<(Device, bool)> {
        for device in Device::all_of(&self.entry) {
            match self.ask(device, cut).await {
                Ok(is_on) => return Some((device, is_on)),
                Err(error) => warn!("cannot switch node {} off: {error}", self.id),
            }
        }
        None
    }

    async fn ask(&self, device: Device, cut: bool) -> Result<bool, StepError> {
        let switch = self.open(device).await?;
        Ok(if cut { switch.switch_off().await.map(|()| false)? } else { switch.is_on().await? })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    static RUNNING: AtomicUsize = AtomicUsize::new(0);
    static MOST: AtomicUsize = AtomicUsize::new(0);

    /// Stands in for the process that sends the commands.
    async fn process(fails: bool) -> Result<Transaction, StepError> {
        MOST.fetch_max(RUNNING.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
        tokio::task::yield_now().await;
        RUNNING.fetch_sub(1, Ordering::Relaxed);
        if fails {
            return Err(CephError::Late(PAUSE).into());
        }
        Ok(Key::hold().delete(0))
    }

    #[tokio::test]
    async fn fences_of_a_rack_take_three_processes_and_pass_those_that_fail() {
        let mut fences = Fences::default();
        for number in 1..=20_u16 {
            fences.in_ceph(NodeId::try_from(number).unwrap(), process(number <= 3));
        }
        let mut changes = 0;
        while !fences.busy.is_empty() {
            fences.finished().await;
            changes += fences.results().len();
        }
        assert_eq!((changes, MOST.load(Ordering::Relaxed)), (17, 3));
    }
}
