//! Carries out the steps of [`trilith_core::cluster::fencing`]. Commands for Ceph and for BMCs run in tasks, because
//! they can take many seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::future::pending;
use std::time::Duration;

use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use trilith_core::cluster::fencing::bmc::Servers;
use trilith_core::cluster::fencing::{self, FENCES, Fence, Step};
use trilith_core::node::ceph::pools::answer::Reply;
use trilith_core::node::render::rollout::settings::{Login, NodeEntry};
use trilith_core::types::names::{NodeId, NodeName};
use trilith_zookeeper::{Access, Cache, Change, Versioned, data};

use super::failures::Failures;
use super::lead::now;
use super::steps::Changes;
use crate::bmc::{Bmc, BmcError};
use crate::ceph::{CephError, administer};

/// The pause after a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// The time between two attempts to switch a server off.
const AGAIN: Duration = Duration::from_secs(30);
/// The number of attempts to switch it on. A BMC may be busy just after it has cut the power.
const ATTEMPTS: u8 = 3;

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
    /// When the last attempt to switch a server off has begun.
    attempts: BTreeMap<NodeId, Instant>,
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

    /// Begins a step. Returns the change of the record, if that is all of it.
    pub(super) fn begin(
        &mut self,
        (node, entry): (NodeId, Option<&NodeEntry>),
        step: Step,
        failures: &Failures<'_>,
        access: &[Access],
    ) -> Option<Changes> {
        let path = format!("{FENCES}/{node}");
        match (step, failures.fences.get(&node).cloned()) {
            (Step::Write(fence), None) => {
                warn!("most coordinators miss node {node}: it is fenced");
                let (data, access) = (data(&fence), access.to_vec());
                Some(vec![Change::Create { path, data, access, ephemeral: false }])
            }
            (Step::Write(fence), Some(Versioned { version, .. })) => {
                info!("the VMs of node {node} are off the network");
                Some(vec![Change::Replace { path, data: data(&fence), version }])
            }
            (Step::SwitchOff, _)
                if self.attempts.get(&node).is_some_and(|it| it.elapsed() < AGAIN) =>
            {
                None
            }
            (step, Some(record)) if self.busy.insert(node) => {
                if matches!(step, Step::SwitchOff | Step::SwitchOn) {
                    self.attempts.insert(node, Instant::now());
                    let server = (node, entry.and_then(|it| it.bmc.clone()), failures.servers());
                    self.tasks.spawn(result(node, switch(server, path, record)));
                } else {
                    let name = entry.map(|it| it.name.clone());
                    self.tasks.spawn(result(node, in_ceph(step, name, path, record)));
                }
                None
            }
            (Step::Block | Step::SwitchOff | Step::SwitchOn | Step::Release, _) => None,
        }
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

/// Switches the server of a fenced node off, or on again if the record has that request.
async fn switch(
    (node, login, servers): (NodeId, Option<Login>, Servers),
    path: String,
    Versioned { value: mut fence, version, .. }: Versioned<Fence>,
) -> Result<Change, BmcError> {
    match (login, std::mem::take(&mut fence.restart)) {
        (None, _) => {}
        (Some(login), false) => {
            fence.restart = Bmc::open(node, &login, &servers).await?.switch_off().await?;
            fence.power = Some(now());
            warn!("the BMC of node {node} has switched it off");
        }
        (Some(login), true) => {
            for _ in 0..ATTEMPTS {
                let done = async { Bmc::open(node, &login, &servers).await?.switch_on().await };
                let Err(error) = done.await else { break };
                warn!("cannot switch node {node} on again: {error}");
                sleep(PAUSE).await;
            }
        }
    }
    Ok(Change::Replace { path, data: data(&fence), version })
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
