//! The state of the rollout in ZooKeeper: the request, the node upgrade in progress (`turn`), the
//! rollout lock, the report of every node, an ephemeral entry for every node that is online, the VMs
//! that must be ready again (`watch`), and an ephemeral entry with the probes of each coordinator.
//!
//! The access lists permit only the account of the agents. ZooKeeper identifies an account by its
//! password, so both the new and the former account have access while the password is replaced
//! (`trilith cluster rotate`). Each write names the version of the data that its decision is based
//! on, so ZooKeeper rejects it if the data has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;
use trilith_cluster::rollout::majors::{Majors, Service};
use trilith_cluster::rollout::node_report::NodeReport;
use trilith_cluster::rollout::readiness::{Probes, Watch};
use trilith_cluster::rollout::{Next, NodeUpgrade, Phase, Request, Step, blind, part};
use trilith_node::render::rollout::settings::{ACCOUNT, Settings, TREE};
use trilith_node::services::owned::rollout::SECRETS;
use trilith_types::names::NodeId;
use trilith_zookeeper::{ANY, Access, Cache, Change, Options, Session, acl, data as bytes};
use zookeeper_client::Error;

/// The session timeout. After it, the other nodes see this node as silent, and its lock is
/// released.
const SESSION: Duration = Duration::from_secs(10);

/// Why ZooKeeper could not be read or written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreError {
    #[error("ZooKeeper: {0}")]
    Client(#[from] Error),
    #[error(transparent)]
    Other(trilith_zookeeper::StoreError),
    #[error("cannot parse {path} in ZooKeeper, perhaps because a newer release wrote it: {source}")]
    Form { path: String, source: serde_json::Error },
    #[error(
        "an earlier session of this node still holds the rollout lock, until ZooKeeper expires it"
    )]
    Former,
    #[error("the rollout was changed at the same time: try again")]
    Changed,
}

/// A ZooKeeper session that reads and changes the state of the rollout.
pub(crate) struct RolloutStore {
    client: trilith_zookeeper::Store,
    me: NodeId,
    access: Vec<Access>,
    /// A copy of the tree, from the first read on. Without it, each node would read the reports of
    /// all nodes in each round.
    cache: Mutex<Option<Cache>>,
    /// Whether [`Self::read_state`] leaves out the other nodes.
    is_part: AtomicBool,
}

/// The state of the rollout, with the versions that a change must name.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    /// Whether it lacks the reports and marks of all other nodes.
    pub(crate) is_part: bool,
    pub(crate) request: Option<(Request, i32)>,
    pub(crate) upgrading: Option<(NodeUpgrade, i32)>,
    pub(crate) majors: Option<(Majors, i32)>,
    pub(crate) watch: Option<(Watch, i32)>,
    pub(crate) probes: BTreeMap<NodeId, Probes>,
    pub(crate) lock: Option<NodeId>,
    pub(crate) reports: BTreeMap<NodeId, NodeReport>,
    pub(crate) alive: BTreeSet<NodeId>,
}

impl Seen {
    /// Whether Ceph is being upgraded to another major version.
    pub(crate) fn upgrades_ceph(&self) -> bool {
        self.majors.as_ref().is_some_and(|(it, _)| it.under_way() == Some(Service::Ceph))
    }
}

impl RolloutStore {
    /// Connects, and creates the folders of the rollout.
    pub(crate) async fn connect(settings: &Settings) -> Result<Self, StoreError> {
        let passwords = std::iter::once(&settings.password).chain(&settings.former);
        let accounts: Vec<_> = passwords.map(|it| (ACCOUNT.to_owned(), it.clone())).collect();
        let access = owners(&accounts);
        let servers = settings.zookeeper.clone();
        let options = Options { servers, certificates: SECRETS.into(), accounts, session: SESSION };
        let client = trilith_zookeeper::Store::connect(&options).await?;
        let cache = Mutex::new(None);
        let is_part = AtomicBool::new(false);
        let store = Self { client, me: settings.node, access, cache, is_part };
        store.create_folders().await?;
        // Each node does this while there are two accounts: the last node to get its new bundle may
        // have created entries that only the former account can access.
        let seat = settings.nodes.get(&settings.node);
        if settings.former.is_some() || seat.is_some_and(|seat| seat.coordinator) {
            store.update_access().await?;
        }
        Ok(store)
    }

    /// Sets the access list of new entries on all existing ones.
    async fn update_access(&self) -> Result<(), StoreError> {
        // Only the folder itself, because it may contain other trees in the future.
        let above = TREE.rsplit_once('/').map_or(TREE, |(above, _)| above);
        self.update_access_of(&[above.to_owned()]).await?;
        let mut level = vec![TREE.to_owned()];
        while !level.is_empty() {
            for folder in self.update_access_of(&std::mem::take(&mut level)).await? {
                let names = match self.session().names(&folder).await {
                    // The entry was removed in the meantime.
                    Err(Error::NoNode) => Vec::new(),
                    names => names?,
                };
                level.extend(names.iter().map(|name| format!("{folder}/{name}")));
            }
        }
        Ok(())
    }

    /// Sets the access list of these entries, and returns those that have others below them.
    async fn update_access_of(&self, paths: &[String]) -> Result<Vec<String>, StoreError> {
        let wanted = acl(&self.access);
        let mut folders = Vec::new();
        for (path, found) in paths.iter().zip(self.client.access_lists(paths).await?) {
            let Some((now, stat)) = found else { continue };
            if now != wanted {
                absent_or(self.session().set_acl(path, &wanted).await)?;
            }
            folders.extend((stat.num_children > 0).then(|| path.clone()));
        }
        Ok(folders)
    }

    async fn create_folders(&self) -> Result<(), StoreError> {
        for folder in ["nodes", "alive", "probes"] {
            self.session().create_folder(&format!("{TREE}/{folder}"), &self.access).await?;
        }
        Ok(())
    }

    /// Marks this node as online, for as long as the session lasts.
    pub(crate) async fn appear(&self) -> Result<(), StoreError> {
        self.hold(format!("{TREE}/alive/{}", self.me), Vec::new()).await
    }

    /// Creates an ephemeral entry, unless the entry exists.
    async fn hold(&self, path: String, data: Vec<u8>) -> Result<(), StoreError> {
        let create = Change::Create { path, data, access: self.access.clone(), ephemeral: true };
        match self.session().write(create).await {
            Ok(()) | Err(Error::NodeExists) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Removes an entry, if it exists.
    async fn remove(&self, path: String, version: i32) -> Result<(), Error> {
        absent_or(self.session().write(Change::Delete { path, version }).await)
    }

    /// Releases the lock and marks this node as offline, because it cannot report its state.
    /// Otherwise both entries would last as long as the session.
    pub(crate) async fn withdraw(&self) -> Result<(), StoreError> {
        let lock = match self.holder().await {
            Ok(lock) => lock,
            // The lock belongs to another session.
            Err(StoreError::Form { .. } | StoreError::Former) => None,
            Err(error) => return Err(error),
        };
        if blind(self.me, lock) == Next::Do(Step::Unlock) {
            self.unlock().await?;
        }
        Ok(self.remove(format!("{TREE}/alive/{}", self.me), ANY).await?)
    }

    fn session(&self) -> &dyn Session {
        self.client.session()
    }

    /// Waits until the state has changed since the last read, or the session is over. Cancel-safe.
    pub(crate) async fn changed(&self) {
        match &mut *self.cache.lock().await {
            // The next read reports the error.
            Some(cache) => _ = cache.changed().await,
            None => std::future::pending().await,
        }
    }

    /// Chooses whether the following reads leave out the other nodes.
    pub(crate) fn limit(&self, is_part: bool) {
        self.is_part.store(is_part, Ordering::Relaxed);
    }

    /// Reads the state. A report that cannot be parsed is ignored.
    pub(crate) async fn read_state(&self) -> Result<Seen, StoreError> {
        let mut kept = self.cache.lock().await;
        let is_part = self.is_part.load(Ordering::Relaxed);
        let paths = if is_part { part::paths(self.me) } else { BTreeSet::from([TREE.to_owned()]) };
        let cache = if let Some(cache) = &mut *kept {
            cache.follow(paths, Duration::MAX).await?;
            cache
        } else {
            kept.insert(
                Cache::read_part(self.client.clone(), TREE.into(), paths, Duration::MAX).await?,
            )
        };
        cache.sync().await?;
        let id = |name: &str| NodeId::try_from(name.parse::<u16>().ok()?).ok();
        let reports = cache.all::<NodeReport>(&format!("{TREE}/nodes"));
        let probes = cache.all::<Probes>(&format!("{TREE}/probes"));
        let lock = record(cache, "lock")?.map(|(holder, _)| holder);
        if lock == Some(self.me) && !cache.is_own(&format!("{TREE}/lock")) {
            return Err(StoreError::Former);
        }
        Ok(Seen {
            is_part,
            request: record(cache, "wish")?,
            upgrading: record(cache, "turn")?,
            majors: record(cache, "majors")?,
            watch: record(cache, "watch")?,
            probes: probes
                .into_iter()
                .filter_map(|(name, it)| Some((id(&name)?, it.value)))
                .collect(),
            lock,
            reports: reports
                .into_iter()
                .filter_map(|(name, it)| Some((id(&name)?, it.value)))
                .collect(),
            alive: cache.names(&format!("{TREE}/alive")).filter_map(id).collect(),
        })
    }

    async fn holder(&self) -> Result<Option<NodeId>, StoreError> {
        let path = format!("{TREE}/lock");
        let (data, stat) = match self.session().get(&path).await {
            Ok(found) => found,
            Err(Error::NoNode) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let holder: NodeId = parse(&path, &data)?;
        let former = holder == self.me && stat.ephemeral_owner != self.session().id();
        if former { Err(StoreError::Former) } else { Ok(Some(holder)) }
    }

    /// Writes the report of this node.
    pub(crate) async fn say(&self, said: &NodeReport) -> Result<(), StoreError> {
        let path = report_path(self.me);
        let replace = Change::Replace { path: path.clone(), data: bytes(said), version: ANY };
        match self.session().write(replace).await {
            Err(Error::NoNode) => refused(self.session().write(self.create(path, said)).await),
            other => Ok(other?),
        }
    }

    /// Writes the probes of this node, for as long as the session lasts.
    pub(crate) async fn say_probes(&self, probes: &Probes) -> Result<(), StoreError> {
        let path = format!("{TREE}/probes/{}", self.me);
        let replace = Change::Replace { path: path.clone(), data: bytes(probes), version: ANY };
        match self.session().write(replace).await {
            Err(Error::NoNode) => self.hold(path, bytes(probes)).await,
            other => Ok(other?),
        }
    }

    fn create(&self, path: String, value: &impl Serialize) -> Change {
        Change::Create { path, data: bytes(value), access: self.access.clone(), ephemeral: false }
    }

    /// Replaces the request for a rollout, if it is still the one in `seen`.
    pub(crate) async fn request(&self, request: &Request, seen: &Seen) -> Result<(), StoreError> {
        self.replace("wish", request, seen.request.as_ref()).await
    }

    /// Replaces the record of the major versions, if it is still the one in `seen`.
    pub(crate) async fn majors(&self, majors: &Majors, seen: &Seen) -> Result<(), StoreError> {
        self.replace("majors", majors, seen.majors.as_ref()).await
    }

    /// Replaces the watch, if it and the request for the rollout are still those in `seen`.
    pub(crate) async fn watch(&self, watch: &Watch, seen: &Seen) -> Result<(), StoreError> {
        self.if_same_request(seen, self.replacement("watch", watch, seen.watch.as_ref())).await
    }

    async fn replace<T: Serialize>(
        &self,
        name: &str,
        new: &T,
        old: Option<&(T, i32)>,
    ) -> Result<(), StoreError> {
        refused(self.session().write(self.replacement(name, new, old)).await)
    }

    fn replacement<T: Serialize>(&self, name: &str, new: &T, old: Option<&(T, i32)>) -> Change {
        let path = format!("{TREE}/{name}");
        match old {
            None => self.create(path, new),
            Some((_, version)) => Change::Replace { path, data: bytes(new), version: *version },
        }
    }

    /// Takes the rollout lock. It is no error if another node holds it: the next round sees that.
    pub(crate) async fn lock(&self) -> Result<(), StoreError> {
        self.hold(format!("{TREE}/lock"), bytes(&self.me)).await
    }

    /// Releases the rollout lock. Only its holder may call this.
    pub(crate) async fn unlock(&self) -> Result<(), StoreError> {
        Ok(self.remove(format!("{TREE}/lock"), ANY).await?)
    }

    /// Begins the upgrade of a node, if no other is in progress and the request for the rollout is
    /// unchanged.
    pub(crate) async fn begin(
        &self,
        upgrading: &NodeUpgrade,
        seen: &Seen,
    ) -> Result<(), StoreError> {
        self.if_same_request(seen, self.create(format!("{TREE}/turn"), upgrading)).await
    }

    /// Records that this node activates the release in this boot, if its upgrade and the request
    /// for the rollout are unchanged. So a pause that was requested in the meantime takes effect.
    pub(crate) async fn commit(&self, boot: &str, seen: &Seen) -> Result<(), StoreError> {
        let (upgrading, version) = seen.upgrading.clone().ok_or(StoreError::Changed)?;
        let upgrading =
            NodeUpgrade { phase: Phase::Activated { boot: boot.to_owned() }, ..upgrading };
        let path = format!("{TREE}/turn");
        let data = bytes(&upgrading);
        self.if_same_request(seen, Change::Replace { path, data, version }).await
    }

    /// Makes a change, if the request for the rollout is still the one in `seen`.
    async fn if_same_request(&self, seen: &Seen, change: Change) -> Result<(), StoreError> {
        let (_, version) = seen.request.as_ref().ok_or(StoreError::Changed)?;
        let changes = [Change::Check { path: format!("{TREE}/wish"), version: *version }, change];
        refused(self.session().commit(&changes).await.map_err(Error::from))
    }

    /// Ends the node upgrade in `seen`.
    pub(crate) async fn end(&self, seen: &Seen) -> Result<(), StoreError> {
        let (_, version) = seen.upgrading.as_ref().ok_or(StoreError::Changed)?;
        refused(self.remove(format!("{TREE}/turn"), *version).await)
    }
}

/// A record with its version.
fn record<T: DeserializeOwned>(cache: &Cache, name: &str) -> Result<Option<(T, i32)>, StoreError> {
    Ok(cache.get(&format!("{TREE}/{name}"))?.map(|it| (it.value, it.version)))
}

impl From<trilith_zookeeper::StoreError> for StoreError {
    fn from(error: trilith_zookeeper::StoreError) -> Self {
        match error {
            trilith_zookeeper::StoreError::Client(error) => Self::Client(error),
            error => Self::Other(error),
        }
    }
}

fn report_path(node: NodeId) -> String {
    format!("{TREE}/nodes/{node}")
}

/// Permits everything to these accounts and nothing to others.
fn owners(accounts: &[(String, String)]) -> Vec<Access> {
    let owner = |(name, password): &(String, String)| Access::Account {
        name: name.clone(),
        password: password.clone(),
        write: true,
    };
    accounts.iter().map(owner).collect()
}

fn parse<T: DeserializeOwned>(path: &str, data: &[u8]) -> Result<T, StoreError> {
    serde_json::from_slice(data).map_err(|source| StoreError::Form { path: path.into(), source })
}

fn absent_or(removed: Result<(), Error>) -> Result<(), Error> {
    match removed {
        Err(Error::NoNode) => Ok(()),
        other => other,
    }
}

/// Maps the errors of an outdated write to [`StoreError::Changed`], so that the state is read
/// again.
fn refused(done: Result<(), Error>) -> Result<(), StoreError> {
    match done {
        Err(Error::BadVersion | Error::NodeExists | Error::NoNode | Error::RuntimeInconsistent) => {
            Err(StoreError::Changed)
        }
        other => Ok(other?),
    }
}
