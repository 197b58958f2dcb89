//! Carries out the steps of [`trilith_core::cluster::fencing`]. Commands for Ceph, BMCs and PDUs run in tasks, because
//! they can take many seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt::Display;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use trilith_core::cluster::fencing::bmc::Servers;
use trilith_core::cluster::fencing::{self, FENCES, Fence, Step};
use trilith_core::cluster::keeper::guard::CERTAIN;
use trilith_core::node::ceph::pools::answer::Reply;
use trilith_core::node::render::rollout::settings::NodeEntry;
use trilith_core::types::names::{NodeId, NodeName};
use trilith_zookeeper::{Access, Cache, Change, Versioned, data};

use super::failures::Failures;
use super::lead::now;
use super::steps::Changes;
use crate::ceph::{CephError, administer};
use crate::patroni::Election;
use crate::power::{Device, PowerError, Switch};

/// The pause after a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// The time between two attempts to switch a server off.
const AGAIN: Duration = Duration::from_secs(30);
/// The number of attempts to switch it on. A BMC may be busy just after it has cut the power.
const ATTEMPTS: u8 = 3;

/// The error after all devices of a server have failed.
const NONE: &str = "nothing has switched it off";

/// The records, by node.
pub(super) fn all(cache: &Cache) -> BTreeMap<NodeId, Versioned<Fence>> {
    let id = |name: String| NodeId::try_from(name.parse::<u16>().ok()?).ok();
    cache.all(FENCES).into_iter().filter_map(|(name, it)| Some((id(name)?, it))).collect()
}

/// The running commands. They end with this value.
#[derive(Default)]
pub(super) struct Fences {
    tasks: JoinSet<(NodeId, Changes)>,
    /// The nodes with a task. A release must not overtake the block before it.
    busy: BTreeSet<NodeId>,
    /// The results of finished tasks.
    done: Vec<(NodeId, Changes)>,
    /// When the last attempt to switch a server off has begun, and [`Fence::was_on`] at that time.
    attempts: BTreeMap<NodeId, (Instant, bool)>,
    /// When this controller has first seen that the lease of a fenced boot is over.
    closed: BTreeMap<(NodeId, String), Instant>,
}

impl Fences {
    /// Waits until a task has finished. Cancel-safe.
    pub(super) async fn finished(&mut self) {
        match self.tasks.join_next().await {
            Some(result) => self.done.extend(result.ok()),
            None => pending().await,
        }
    }

    /// The changes after the tasks that have finished.
    pub(super) fn results(&mut self) -> Vec<Changes> {
        let done = std::mem::take(&mut self.done).into_iter();
        let done = done.inspect(|(node, _)| _ = self.busy.remove(node));
        done.map(|(_, changes)| changes).filter(|changes| !changes.is_empty()).collect()
    }

    /// The nodes whose lease has been over for so long that a watchdog has acted. Clocks of other nodes do not count.
    pub(super) fn overdue(&mut self, failures: &Failures<'_>) -> BTreeSet<NodeId> {
        let closed = failures.fences.iter().filter(|(_, it)| it.value.network.is_some());
        let closed = closed.map(|(node, it)| (*node, it.value.boot.clone()));
        let since = |boot| (self.closed.get(&boot).copied().unwrap_or_else(Instant::now), boot);
        self.closed = closed.map(since).map(|(since, boot)| (boot, since)).collect();
        let overdue = self.closed.iter().filter(|(_, since)| since.elapsed() >= CERTAIN);
        overdue.map(|((node, _), _)| *node).collect()
    }

    /// Begins a step. Returns the change of the record, if that is all of it.
    pub(super) fn begin(
        &mut self,
        (node, entry): (NodeId, Option<&NodeEntry>),
        step: Step,
        failures: &Failures<'_>,
        (election, access): (&Arc<Election>, &[Access]),
    ) -> Option<Changes> {
        let path = format!("{FENCES}/{node}");
        let was_on = failures.fences.get(&node).is_some_and(|it| it.value.was_on);
        let is_early = self
            .attempts
            .get(&node)
            .is_some_and(|(at, before)| at.elapsed() < AGAIN && *before == was_on);
        match (step, failures.fences.get(&node).cloned(), entry.cloned()) {
            (Step::Write(fence), None, _) => {
                warn!("most coordinators miss node {node}: it is fenced");
                let (data, access) = (data(&fence), access.to_vec());
                return Some(vec![Change::Create { path, data, access, ephemeral: false }]);
            }
            (Step::Write(fence), Some(Versioned { version, .. }), _) => {
                info!("the fence of node {node} is now {fence:?}");
                return Some(vec![Change::Replace { path, data: data(&fence), version }]);
            }
            (Step::SwitchOff, ..) if is_early => {}
            (step @ (Step::Block | Step::Release), Some(record), entry)
                if self.busy.insert(node) =>
            {
                let name = entry.map(|it| it.name);
                self.tasks.spawn(result(node, in_ceph(step, name, path, record)));
            }
            (Step::Elect, Some(record), Some(entry)) if self.busy.insert(node) => {
                self.tasks
                    .spawn(result(node, elect(Arc::clone(election), entry.name, path, record)));
            }
            (
                step @ (Step::SwitchOff | Step::KeepOff | Step::SwitchOn),
                Some(record),
                Some(entry),
            ) if self.busy.insert(node) => {
                self.attempts.insert(node, (Instant::now(), was_on));
                let server = Server { id: node, entry, all: failures.servers() };
                self.tasks.spawn(result(node, server.switch(step, path, record)));
            }
            // The node has a task already.
            _ => {}
        }
        None
    }
}

/// The changes after a task; none after a failure, so that the step is decided again.
async fn result(
    node: NodeId,
    task: impl Future<Output = Result<Change, impl Display>>,
) -> (NodeId, Changes) {
    let change = task.await.map_err(|error| error.to_string());
    if let Err(error) = &change {
        warn!("cannot fence or release node {node}: {error}");
        sleep(PAUSE).await;
    }
    (node, change.into_iter().collect())
}

/// If this fails, Patroni elects by itself when the session of the leader has ended.
async fn elect(
    election: Arc<Election>,
    name: NodeName,
    path: String,
    Versioned { value: fence, version, .. }: Versioned<Fence>,
) -> Result<Change, Infallible> {
    if let Err(error) = election.begin_without(&name).await {
        warn!("cannot begin the election of Postgres without {name}: {error}");
    }
    Ok(Change::Replace { path, data: data(&Fence { database: Some(now()), ..fence }), version })
}

/// The server of a fenced node.
struct Server {
    id: NodeId,
    entry: NodeEntry,
    all: Servers,
}

impl Server {
    async fn switch(
        self,
        step: Step,
        path: String,
        Versioned { value: mut fence, version, .. }: Versioned<Fence>,
    ) -> Result<Change, &'static str> {
        if step == Step::SwitchOn {
            self.switch_on(if fence.outlets { Device::Outlets } else { Device::Bmc }).await;
            fence.restart = false;
        } else if step == Step::KeepOff {
            // A server without power has no BMC either, so the person's confirmation suffices.
            self.first(true).await;
            fence.unchecked = false;
        } else if !fence.was_on && self.first(false).await.ok_or(NONE)?.1 {
            fence.was_on = true;
        } else {
            let (device, _) = self.first(true).await.ok_or(NONE)?;
            warn!("node {} is switched off ({device:?})", self.id);
            (fence.power, fence.restart) = (Some(now()), fence.was_on);
            fence.outlets = device == Device::Outlets;
        }
        Ok(Change::Replace { path, data: data(&fence), version })
    }

    async fn open(&self, device: Device) -> Result<Switch<'_>, PowerError> {
        Switch::open(device, (self.id, &self.entry), &self.all).await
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

    async fn ask(&self, device: Device, cut: bool) -> Result<bool, PowerError> {
        let switch = self.open(device).await?;
        if cut { switch.switch_off().await.map(|()| false) } else { switch.is_on().await }
    }

    async fn switch_on(&self, device: Device) {
        for _ in 0..ATTEMPTS {
            let done = async { self.open(device).await?.switch_on().await };
            let Err(error) = done.await else { return };
            warn!("cannot switch node {} on again: {error}", self.id);
            sleep(PAUSE).await;
        }
    }
}

async fn in_ceph(
    step: Step,
    name: Option<NodeName>,
    path: String,
    Versioned { value: fence, version, .. }: Versioned<Fence>,
) -> Result<Change, CephError> {
    if step == Step::Release {
        all_succeed(fencing::admit(&fence)).await?;
        info!("Ceph admits {:?} again", fence.addresses);
        return Ok(Change::Delete { path, version });
    }
    let (blocked, dead) = tokio::join!(all_succeed(fencing::block(&fence)), declare_dead(name));
    blocked.and(dead)?;
    info!("Ceph blocks {:?}", fence.addresses);
    Ok(Change::Replace { path, data: data(&Fence { storage: Some(now()), ..fence }), version })
}

/// Sends commands at the same time, so that the monitors put them into one change. One after the other, each would take
/// a second.
async fn all_succeed(commands: Vec<Value>) -> Result<(), CephError> {
    let tasks: JoinSet<_> = commands.into_iter().map(|it| administer(vec![it])).collect();
    for replies in tasks.join_all().await {
        match replies?.pop() {
            Some(Reply::Answer(_)) => {}
            Some(Reply::Refusal(why)) => return Err(CephError::Refused(why)),
            None => return Err(CephError::Failed("there is no answer".into())),
        }
    }
    Ok(())
}

/// Refusals are no errors here: the node may have no OSDs, and no manager.
async fn declare_dead(name: Option<NodeName>) -> Result<(), CephError> {
    let Some(name) = name else { return Ok(()) };
    let osds = match administer(vec![fencing::osds(&name)]).await?.pop() {
        Some(Reply::Answer(osds)) => osds,
        Some(Reply::Refusal(_)) | None => Value::Null,
    };
    administer(fencing::dead(&name, &osds).into()).await.map(drop)
}
