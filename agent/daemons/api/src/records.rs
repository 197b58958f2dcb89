//! The records of VMs in ZooKeeper: a copy in memory that follows all changes, and transactions.
//!
//! One task has the session. It carries out a transaction and then updates the copy, so that a client that reads after
//! its own change sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt::Display;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use serde::de::IgnoredAny;
use serde_json::Value;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};
use trilith_core::cluster::access::operators::RevokedOperator;
use trilith_core::cluster::access::tokens::Token;
use trilith_core::cluster::backups::inventory::Inventory;
use trilith_core::cluster::backups::jobs::{Job, JobView};
use trilith_core::cluster::fencing::bmc::{PROBLEMS, Problems};
use trilith_core::cluster::fencing::{FENCES, Fence, HANDOVER, HOLD, Hold};
use trilith_core::cluster::keeper::Handover;
use trilith_core::cluster::networks::FOLDERS;
use trilith_core::cluster::replicas::Replica;
use trilith_core::cluster::replicas::peers::Peer;
use trilith_core::cluster::vms::snapshots::freezes;
use trilith_core::cluster::vms::storage::jobs::{ROLLBACKS, Rollbacks};
use trilith_core::cluster::vms::tasks::Task;
use trilith_core::cluster::vms::templates::Template;
use trilith_core::cluster::vms::volume::Volume;
use trilith_core::cluster::vms::{DRAINED, Image, NodeVms, TREE, Vm};
use trilith_core::node::render::api::settings::Settings;
use trilith_core::node::services::owned::api::SECRETS;
use trilith_core::types::names::{ImageName, NodeId, TokenName, VmId};
use trilith_core::types::networks;
use trilith_pvc::imports::Import;
use trilith_pvc::objects::{self, Object};
use trilith_zookeeper::{Cache, Change, Options, StoreError, Versioned};

use crate::api::Listed;
use session::Session;

mod session; // finds a server that answers
mod unreadable; // entries that cannot be parsed

/// The session timeout. This program has no ephemeral entries, so it only limits the time to connect again.
const SESSION: Duration = Duration::from_secs(20);
/// Time limit for the copy to follow a transaction.
const FOLLOWS: Duration = Duration::from_millis(500);
/// The time for which a transaction waits for ZooKeeper. Then the client should ask another node.
const PATIENCE: Duration = Duration::from_secs(10);
/// Time limit of a transaction.
const LIMIT: Duration = Duration::from_secs(30);
/// Maximum of waiting transactions.
const QUEUE: usize = 64;

/// All records, as of one moment.
#[derive(Debug, Default)]
pub(crate) struct Records {
    /// The number of the last transaction that has changed them.
    pub(crate) transaction: i64,
    /// The VMs, without those in the trash.
    pub(crate) vms: BTreeMap<VmId, Versioned<Vm>>,
    pub(crate) trash: BTreeMap<VmId, Versioned<Vm>>,
    /// The tasks, by their IDs.
    pub(crate) tasks: BTreeMap<String, Versioned<Task>>,
    pub(crate) rollbacks: Rollbacks,
    /// The results of freezes, by the IDs of the VMs.
    pub(crate) freezes: BTreeMap<String, Versioned<freezes::Results>>,
    /// The jobs of backups, by their IDs.
    pub(crate) jobs: BTreeMap<String, Versioned<Job>>,
    /// The targets of backups, by their names.
    pub(crate) inventories: BTreeMap<String, Versioned<Inventory>>,
    /// The paths of the entries that cannot be parsed.
    pub(crate) unreadable: BTreeSet<String>,
    /// Whether a controller has the lock.
    pub(crate) has_controller: bool,
    /// The peers, by their names.
    pub(crate) peers: BTreeMap<String, Versioned<Peer>>,
    /// The replicated VMs, by their IDs.
    pub(crate) replicas: BTreeMap<String, Versioned<Replica>>,
    /// The templates, by their names.
    pub(crate) templates: BTreeMap<String, Versioned<Template>>,
    pub(crate) images: BTreeMap<ImageName, Versioned<Image>>,
    /// The volumes, by their names.
    pub(crate) volumes: BTreeMap<String, Versioned<Volume>>,
    /// The VMs that arrive from PVC, by their names.
    pub(crate) imports: BTreeMap<String, Versioned<Import>>,
    /// The objects of PVC's clients, by [`Object::key`].
    pub(crate) pvc: BTreeMap<String, Versioned<Object>>,
    pub(crate) tokens: BTreeMap<TokenName, Versioned<Token>>,
    /// The people whose certificates are revoked, by their names.
    pub(crate) revoked: BTreeMap<String, Versioned<RevokedOperator>>,
    pub(crate) nodes: BTreeMap<NodeId, NodeVms>,
    /// The nodes that answer and are not fenced.
    pub(crate) alive: BTreeSet<NodeId>,
    /// The number that changes whenever places are chosen; `None`: it has no entry yet.
    pub(crate) places: Option<Versioned<u64>>,
    /// The nodes that are drained; `None`: no node has ever been.
    pub(crate) drained: Option<Versioned<BTreeSet<NodeId>>>,
    /// The fenced nodes, by their IDs.
    pub(crate) fences: BTreeMap<String, Versioned<Fence>>,
    /// The nodes whose BMC cannot be used.
    pub(crate) bmcs: Problems,
    /// The last hold, which may be over.
    pub(crate) hold: Option<Versioned<Hold>>,
    /// The last request for another primary.
    pub(crate) handover: Option<Versioned<Handover>>,
    /// The networks, with all that belongs to them.
    pub(crate) networks: networks::Records,
    /// The version of each entry of [`Self::networks`], by its path.
    pub(crate) versions: BTreeMap<String, i32>,
    /// The VMs as lists and events have them, from their first use on.
    pub(crate) listed: OnceLock<Vec<Listed>>,
}

/// The records, or the reason why they cannot be read.
pub(crate) type State = Result<Arc<Records>, String>;

/// Why a transaction has changed nothing, or may have changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ChangeError {
    /// Somebody else has changed one of the entries at the same time.
    #[error("the records were changed at the same time: try again")]
    Changed,
    /// The transaction was not sent.
    #[error("this node has no connection to ZooKeeper, and nothing was changed: try again")]
    Unsent,
    #[error("{0}")]
    Failed(String),
}

/// A transaction, with the channel for its result.
struct Order {
    changes: Vec<Change>,
    since: Instant,
    done: oneshot::Sender<Result<(), ChangeError>>,
}

/// Access to the records for the routes.
#[derive(Clone)]
pub(crate) struct Handle {
    state: watch::Receiver<State>,
    orders: mpsc::Sender<Order>,
}

/// The task with the session in ZooKeeper.
pub(crate) struct Follower {
    options: Option<Options>,
    state: watch::Sender<State>,
    orders: mpsc::Receiver<Order>,
}

/// The path of an entry.
pub(crate) fn path(folder: &str, name: impl Display) -> String {
    format!("{TREE}/{folder}/{name}")
}

/// The path of the number that changes whenever places are chosen.
pub(crate) fn places_path() -> String {
    format!("{TREE}/places")
}

/// Creates the task and the access to it.
pub(crate) fn new(settings: &Settings) -> (Handle, Follower) {
    let options = settings.accounts.as_ref().map(|accounts| Options {
        servers: settings.zookeeper.clone(),
        certificates: PathBuf::from(SECRETS),
        accounts: accounts.logins(),
        session: SESSION,
    });
    let reason = match options {
        Some(_) => "the node has not read the records in ZooKeeper yet: try again in a moment",
        None => {
            "the node bundle is from an older release: give every node a new one with `trilith apply`"
        }
    };
    let (sender, state) = watch::channel(Err(reason.to_owned()));
    let (orders, received) = mpsc::channel(QUEUE);
    (Handle { state, orders }, Follower { options, state: sender, orders: received })
}

impl Handle {
    /// Records that never change.
    #[cfg(test)]
    pub(crate) fn fixed(records: Records) -> Self {
        let (_, state) = watch::channel(Ok(Arc::new(records)));
        Self { state, orders: mpsc::channel(1).0 }
    }

    /// Records that a test can replace.
    #[cfg(test)]
    pub(crate) fn changing(records: Records) -> (watch::Sender<State>, Self) {
        let (sender, state) = watch::channel(Ok(Arc::new(records)));
        (sender, Self { state, orders: mpsc::channel(1).0 })
    }

    /// Like [`Self::changing`], but each transaction succeeds without any effect. The test receives its changes.
    #[cfg(test)]
    pub(crate) fn recording(
        records: Records,
    ) -> (watch::Sender<State>, Self, mpsc::UnboundedReceiver<Change>) {
        let (sender, state) = watch::channel(Ok(Arc::new(records)));
        let (orders, mut received) = mpsc::channel::<Order>(1);
        let (log, written) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Some(Order { changes, done, .. }) = received.recv().await {
                let _ = changes.into_iter().try_for_each(|change| log.send(change).ok());
                let _ = done.send(Ok(()));
            }
        });
        (sender, Self { state, orders }, written)
    }

    /// The records or the reason why there are none.
    pub(crate) fn state(&self) -> State {
        self.state.borrow().clone()
    }

    /// Waits until the records have changed since the last call. Returns false if they never change again.
    pub(crate) async fn changed(&mut self) -> bool {
        self.state.changed().await.is_ok()
    }

    /// Waits until the records match a condition, or until this time has passed.
    pub(crate) async fn wait(&self, patience: Duration, matches: impl Fn(&State) -> bool + Send) {
        let mut state = self.state.clone();
        // A timeout is no error: the answer is the current state.
        let _ = timeout(patience, state.wait_for(matches)).await;
    }

    /// Carries out a transaction: all changes or none.
    pub(crate) async fn change(&self, changes: Vec<Change>) -> Result<(), ChangeError> {
        let (done, result) = oneshot::channel();
        let stops = || ChangeError::Failed("this node's API is stopping: try again".to_owned());
        self.orders
            .send(Order { changes, since: Instant::now(), done })
            .await
            .map_err(|_| stops())?;
        if let Ok(result) = timeout(LIMIT, result).await {
            return result.map_err(|_| stops())?;
        }
        let late = format!("ZooKeeper does not answer within {} s", LIMIT.as_secs());
        Err(ChangeError::Failed(late))
    }
}

impl Follower {
    /// Follows the records until the program ends.
    pub(crate) async fn run(mut self) -> Infallible {
        let Some(options) = self.options.take() else { return std::future::pending().await };
        loop {
            let Err(error) = self.session(&options).await;
            warn!("{error}");
            drop(self.state.send_replace(Err(error.to_string())));
            sleep(trilith_zookeeper::pause()).await;
        }
    }

    /// Follows the records as long as the session lasts.
    async fn session(&mut self, options: &Options) -> Result<Infallible, StoreError> {
        let mut session = Session::open(options.clone()).await?;
        info!("connected to ZooKeeper");
        loop {
            drop(self.state.send_replace(Ok(Arc::new(Records::of(&session.cache)))));
            // Cancel-safe: `Cache::changed` and `mpsc::Receiver::recv` are documented as cancel-safe.
            tokio::select! {
                changed = session.cache.changed() => changed?,
                Some(order) = self.orders.recv() => {
                    if session.answers(options, order.since + PATIENCE).await {
                        carry_out(order, &mut session.cache, &self.state).await?;
                    } else {
                        // The client may have disconnected.
                        let _ = order.done.send(Err(ChangeError::Unsent));
                    }
                }
            }
        }
    }
}

/// Carries out a transaction, and answers once the copy has followed.
async fn carry_out(
    order: Order,
    cache: &mut Cache,
    state: &watch::Sender<State>,
) -> Result<(), StoreError> {
    let (Order { changes, done, since: _ }, store) = (order, cache.store());
    // The client does not wait any more, for example because ZooKeeper was away.
    if done.is_closed() {
        return Ok(());
    }
    let result = store.change(changes).await;
    let result = result.map_err(|error| match error {
        StoreError::Changed => ChangeError::Changed,
        error => ChangeError::Failed(error.to_string()),
    });
    let synced = if result.is_err() { store.sync(TREE).await } else { Ok(()) };
    let updated = match synced {
        Ok(()) => timeout(FOLLOWS, cache.changed()).await.unwrap_or(Ok(())),
        Err(error) => Err(error),
    };
    if updated.is_ok() {
        drop(state.send_replace(Ok(Arc::new(Records::of(cache)))));
    }
    // The client may have disconnected.
    let _ = done.send(result);
    updated
}

/// The paths and versions of the entries in a folder.
fn versions(cache: &Cache, folder: &'static str) -> impl Iterator<Item = (String, i32)> + use<> {
    let all = cache.all::<IgnoredAny>(&format!("{TREE}/{folder}"));
    all.into_iter().map(move |(name, entry)| (path(folder, name), entry.version))
}

impl Records {
    fn of(cache: &Cache) -> Self {
        let folder = |name: &str| format!("{TREE}/{name}");
        let vms = cache.all::<Vm>(&folder("records")).into_values();
        let (trash, vms) =
            vms.map(|vm| (vm.value.id.clone(), vm)).partition(|(_, vm)| vm.value.is_in_trash());
        let images = cache.all::<Image>(&folder("images")).into_values();
        let tokens = cache.all::<Token>(&folder("tokens")).into_values();
        let node = |(name, node): (String, Versioned<NodeVms>)| {
            Some((NodeId::try_from(name.parse::<u16>().ok()?).ok()?, node.value))
        };
        let nodes = cache.all::<NodeVms>(&folder("nodes")).into_iter().filter_map(node);
        let nodes: BTreeMap<NodeId, NodeVms> = nodes.collect();
        let lives = |id: &NodeId| {
            cache.contains(&path("nodes", format_args!("{id}/alive")))
                && !cache.contains(&path("fences", id))
        };
        Self {
            transaction: cache.transaction(),
            networks: networks::Records::read(|it| {
                cache.all::<Value>(it).into_values().map(|it| it.value).collect()
            }),
            versions: FOLDERS.into_iter().flat_map(|folder| versions(cache, folder)).collect(),
            vms,
            trash,
            tasks: cache.all(&folder("tasks")),
            rollbacks: cache.get(ROLLBACKS).ok().flatten().map(|it| it.value).unwrap_or_default(),
            freezes: cache.all(freezes::FOLDER),
            jobs: cache.all(&folder("jobs")),
            inventories: unreadable::inventories(cache),
            unreadable: BTreeSet::new(),
            has_controller: cache.contains(&folder("lock")),
            peers: cache.all(&folder("peers")),
            replicas: cache.all(&folder("replicas")),
            volumes: cache.all(&folder("volumes")),
            listed: OnceLock::new(),
            templates: cache.all(&folder("templates")),
            images: images.map(|image| (image.value.name.clone(), image)).collect(),
            tokens: tokens.map(|token| (token.value.name.clone(), token)).collect(),
            imports: cache.all(&folder("imports")),
            pvc: cache.all(&folder(objects::FOLDER)),
            revoked: cache.all(&folder("revoked")),
            alive: nodes.keys().copied().filter(lives).collect(),
            nodes,
            places: cache.get(&places_path()).ok().flatten(),
            drained: cache.get(DRAINED).ok().flatten(),
            fences: cache.all(FENCES),
            bmcs: cache.get(PROBLEMS).ok().flatten().map(|it| it.value).unwrap_or_default(),
            hold: cache.get(HOLD).ok().flatten(),
            handover: cache.get(HANDOVER).ok().flatten(),
        }
        .checked(cache)
    }

    /// A VM, also one in the trash.
    pub(crate) fn vm(&self, id: &VmId) -> Option<&Versioned<Vm>> {
        self.vms.get(id).or_else(|| self.trash.get(id))
    }

    /// All VMs, also those in the trash.
    pub(crate) fn all_vms(&self) -> Vec<&Vm> {
        self.vms.values().chain(self.trash.values()).map(|vm| &vm.value).collect()
    }

    /// The jobs of backups, the oldest first.
    pub(crate) fn job_views(&self) -> Vec<JobView> {
        let mut jobs: Vec<_> = self.jobs.values().collect();
        jobs.sort_by_key(|it| it.created);
        jobs.iter().map(|it| it.value.view.clone()).collect()
    }

    /// Whether a node is drained.
    pub(crate) fn is_drained(&self, node: NodeId) -> bool {
        self.drained.as_ref().is_some_and(|drained| drained.value.contains(&node))
    }
}
