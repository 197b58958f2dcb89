//! Asks BMCs and PDUs whether silent servers are off, and Ceph for its state and its blocklist. It changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::net::IpAddr;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::sync::watch::{self, Receiver, Sender};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};
use tracing::info;
use trilith_cluster::fencing::Facts;
use trilith_cluster::fencing::bmc::Servers;
use trilith_cluster::fencing::ceph::{self, Storage};
use trilith_host::task::JoinSet;
use trilith_node::render::rollout::settings::NodeEntry;
use trilith_types::backoff::Backoff;
use trilith_types::names::NodeId;

use super::failures::Failures;
use super::stalls::answer;
use crate::ceph::ask;
use crate::power::{Device, Switch};

/// The first and the longest pause between two questions for the power.
const POWER: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
/// The pause between two questions for the state of Ceph. An answer counts for three of them.
const STORAGE: Duration = Duration::from_secs(3);
/// The pause between two comparisons of the blocklist with the records.
const BLOCKLIST: Duration = Duration::from_mins(1);
/// The devices that are asked at the same time. The unit limits the number of processes.
const TURNS: usize = 8;

/// The free [`TURNS`] of this process.
struct Turns(Semaphore);

/// A node, and the last boot that it has reported.
type Boot = (NodeId, String);

/// The running questions and their answers. They end with this value.
#[derive(Default)]
pub(super) struct Evidence {
    /// A task for each device of a silent server, which ends when that is off.
    watchers: JoinSet<(Boot, Device)>,
    /// The tasks of each server, each with the time for which its device has reported the server as on.
    watched: BTreeMap<Boot, Vec<(AbortHandle, Receiver<Duration>)>>,
    off: BTreeMap<Boot, Device>,
    storage: Question<Storage>,
    /// The versions of the fences, and the blocklist since their last change.
    blocklist: (BTreeMap<NodeId, i32>, Question<BTreeSet<IpAddr>>),
}

impl Evidence {
    /// Begins the questions that are due, and adds the answers to the facts.
    pub(super) fn complete(&mut self, facts: &mut Facts, failures: &Failures<'_>) {
        self.watch(facts, failures);
        facts.off = self.off.iter().map(|((id, _), device)| (*id, *device)).collect();
        facts.on = (self.watched.iter())
            .filter_map(|((id, _), tasks)| {
                Some((*id, tasks.iter().map(|it| *it.1.borrow()).max()?))
            })
            .collect();
        if !facts.is_held && facts.useful.iter().any(|id| !failures.fences.contains_key(id)) {
            self.storage.repeat(STORAGE, Storage::question(), |it| Some(Storage::read(it)));
        }
        let is_fresh = self.storage.ended.is_some_and(|at| at.elapsed() < 3 * STORAGE);
        facts.storage = self.storage.answer.filter(|_| is_fresh).unwrap_or_default();
        let versions = failures.fences.iter().map(|(id, it)| (*id, it.version)).collect();
        if self.blocklist.0 != versions {
            self.blocklist =
                (versions, Question { ended: Some(Instant::now()), ..Question::default() });
        }
        self.blocklist.1.repeat(BLOCKLIST, ceph::map(), ceph::blocked);
        facts.blocked = self.blocklist.1.answer.take();
    }

    fn watch(&mut self, facts: &Facts, failures: &Failures<'_>) {
        let matters = |id: &&NodeId| match failures.fences.get(id) {
            Some(fence) => fence.value.power.is_none(),
            None => facts.awaited.contains(id),
        };
        let silent = failures.missed.intersection(&facts.switchable).filter(matters);
        let boots: BTreeSet<Boot> =
            silent.filter_map(|id| Some((*id, failures.reports.get(id)?.boot.clone()))).collect();
        self.off.retain(|boot, _| boots.contains(boot));
        let over = self.watched.extract_if(.., |boot, _| !boots.contains(boot));
        over.flat_map(|(_, tasks)| tasks).for_each(|(task, _)| task.abort());
        for boot in boots {
            let Some(entry) = failures.entries.get(&boot.0) else { continue };
            let start = |device| {
                let (sender, on) = watch::channel(Duration::ZERO);
                let task =
                    until_off(boot.clone(), device, entry.clone(), failures.servers(), sender);
                (self.watchers.spawn(task), on)
            };
            self.watched
                .entry(boot.clone())
                .or_insert_with(|| Device::all_of(entry).map(start).collect());
        }
    }

    /// Waits for an answer. Cancel-safe.
    pub(super) async fn answered(&mut self) {
        tokio::select! {
            Some(off) = self.watchers.join_next() => self.off.extend(off.ok()),
            () = self.storage.answered() => {}
            () = self.blocklist.1.answered() => {}
        }
    }
}

/// Errors are not logged: [`super::bmcs`] reports them.
async fn until_off(
    boot: Boot,
    device: Device,
    entry: NodeEntry,
    all: Servers,
    on: Sender<Duration>,
) -> (Boot, Device) {
    let turns = trilith_host::local(|| Turns(Semaphore::new(TURNS)));
    let (mut pauses, mut since) = (Backoff::new(POWER.0, POWER.1), None);
    loop {
        let ask = || async {
            let _turn = turns.0.acquire().await;
            Switch::open(device, (boot.0, &entry), &all).await?.is_off().await
        };
        let mut is_off = ask().await.ok();
        // One lost answer is no sign of a power failure.
        if is_off.is_none() && since.is_some() {
            is_off = ask().await.ok();
        }
        since = (is_off == Some(false)).then(|| since.unwrap_or_else(Instant::now));
        on.send_replace(since.map_or(Duration::ZERO, |it| it.elapsed()));
        if is_off == Some(true) {
            info!("{} is reported as off ({device:?})", entry.name);
            return (boot, device);
        }
        sleep(pauses.next_pause()).await;
    }
}

/// A question to Ceph's monitors that is repeated.
#[derive(Default)]
struct Question<T> {
    task: JoinSet<Option<T>>,
    /// When the last attempt has ended.
    ended: Option<Instant>,
    answer: Option<T>,
}

impl<T: Send + 'static> Question<T> {
    fn repeat(&mut self, pause: Duration, question: Value, read: fn(&Value) -> Option<T>) {
        if self.task.is_empty() && self.ended.is_none_or(|at| at.elapsed() >= pause) {
            self.task.spawn(async move { read(&answer(ask(&[question]).await.ok()?.pop()?)?) });
        }
    }

    async fn answered(&mut self) {
        let Some(answer) = self.task.join_next().await else { return pending().await };
        (self.ended, self.answer) = (Some(Instant::now()), answer.ok().flatten());
    }
}
