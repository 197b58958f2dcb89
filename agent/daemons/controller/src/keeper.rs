//! The state of the rollout in ZooKeeper: the request, the node upgrade in progress (`turn`), the rollout lock, the
//! report of every node, and an ephemeral entry for every node that is online.
//!
//! The access lists permit only the account of the agents. ZooKeeper identifies an account by its password, so both the
//! new and the former account have access while the password is replaced (`trilith cluster rotate`). Each write names
//! the version of the data that its decision is based on, so ZooKeeper rejects it if the data has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;
use trilith_core::cluster::rollout::majors::{Majors, Service};
use trilith_core::cluster::rollout::node_report::NodeReport;
use trilith_core::cluster::rollout::{Next, NodeUpgrade, Phase, Request, Step, blind};
use trilith_core::node::render::rollout::settings::{ACCOUNT, Settings, TREE};
use trilith_core::node::services::owned::rollout::SECRETS;
use trilith_core::types::names::NodeId;
use trilith_zookeeper::{Access, Cache, Options, data as bytes};
use zookeeper_client::{Acl, Acls, Client, CreateMode, Error};

/// The session timeout. After it, the other nodes see this node as silent, and its lock is released.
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

/// A ZooKeeper session.
pub(crate) struct Store {
    client: Client,
    me: NodeId,
    acl: Vec<Acl>,
    /// A copy of the tree, from the first look on. Without it, each node would read the reports of all nodes in each round.
    cache: Mutex<Option<Cache>>,
}

/// The state of the rollout, with the versions that a change must name.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    pub(crate) request: Option<(Request, i32)>,
    pub(crate) upgrading: Option<(NodeUpgrade, i32)>,
    pub(crate) majors: Option<(Majors, i32)>,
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

impl Store {
    /// Connects, and creates the folders of the rollout.
    pub(crate) async fn connect(settings: &Settings) -> Result<Self, StoreError> {
        let passwords = std::iter::once(&settings.password).chain(&settings.former);
        let accounts: Vec<_> = passwords.map(|it| (ACCOUNT.to_owned(), it.clone())).collect();
        let acl = owners(&accounts);
        let servers = settings.zookeeper.clone();
        let options = Options { servers, certificates: SECRETS.into(), accounts, session: SESSION };
        let client = trilith_zookeeper::session(&options).await?;
        let keeper = Self { client, me: settings.node, acl, cache: Mutex::new(None) };
        keeper.found().await?;
        // Each node does this while there are two accounts: the last node to get its new bundle may have created
        // entries that only the former account can access.
        let seat = settings.nodes.get(&settings.node);
        if settings.former.is_some() || seat.is_some_and(|seat| seat.coordinator) {
            keeper.own().await?;
        }
        Ok(keeper)
    }

    /// Sets the access list of new entries on all existing ones.
    async fn own(&self) -> Result<(), StoreError> {
        // Only the folder itself, because it may contain other trees in the future.
        let above = TREE.rsplit_once('/').map_or(TREE, |(above, _)| above);
        absent(self.own_one(above).await)?;
        let mut paths = vec![TREE.to_owned()];
        while let Some(path) = paths.pop() {
            let names = match self.own_one(&path).await {
                Ok(()) => self.client.list_children(&path).await,
                Err(error) => Err(error),
            };
            match names {
                // The entry was removed in the meantime.
                Err(Error::NoNode) => {}
                names => paths.extend(names?.iter().map(|name| format!("{path}/{name}"))),
            }
        }
        Ok(())
    }

    async fn own_one(&self, path: &str) -> Result<(), Error> {
        let (acl, _) = self.client.get_acl(path).await?;
        if acl != self.acl {
            self.client.set_acl(path, &self.acl, None).await?;
        }
        Ok(())
    }

    async fn found(&self) -> Result<(), StoreError> {
        let options = CreateMode::Persistent.with_acls(Acls::new(&self.acl));
        for folder in ["nodes", "alive"] {
            self.client.mkdir(&format!("{TREE}/{folder}"), &options).await?;
        }
        Ok(())
    }

    /// Marks this node as online, for as long as the session lasts.
    pub(crate) async fn appear(&self) -> Result<(), StoreError> {
        let path = format!("{TREE}/alive/{}", self.me);
        let options = CreateMode::Ephemeral.with_acls(Acls::new(&self.acl));
        match self.client.create(&path, b"", &options).await {
            Ok(_) | Err(Error::NodeExists) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Releases the lock and marks this node as offline, because it cannot report its state. Otherwise both entries
    /// would last as long as the session.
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
        absent(self.client.delete(&format!("{TREE}/alive/{}", self.me), None).await)
    }

    fn session(&self) -> i64 {
        self.client.session_id().0
    }

    /// Waits until the state has changed since the last look, or the session is over. Cancel-safe.
    pub(crate) async fn changed(&self) {
        match &mut *self.cache.lock().await {
            // The next look reports the error.
            Some(cache) => _ = cache.changed().await,
            None => std::future::pending().await,
        }
    }

    /// Reads the whole state. A report that cannot be parsed is ignored.
    pub(crate) async fn look(&self) -> Result<Seen, StoreError> {
        let mut kept = self.cache.lock().await;
        let cache = match &mut *kept {
            Some(cache) => cache,
            None => kept.insert(Cache::read(self.client.clone(), TREE.into()).await?),
        };
        cache.sync().await?;
        let id = |name: &str| NodeId::try_from(name.parse::<u16>().ok()?).ok();
        let reports = cache.all::<NodeReport>(&format!("{TREE}/nodes"));
        let lock = record(cache, "lock")?.map(|(holder, _)| holder);
        if lock == Some(self.me) && !cache.is_own(&format!("{TREE}/lock")) {
            return Err(StoreError::Former);
        }
        Ok(Seen {
            request: record(cache, "wish")?,
            upgrading: record(cache, "turn")?,
            majors: record(cache, "majors")?,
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
        let (data, stat) = match self.client.get_data(&path).await {
            Ok(found) => found,
            Err(Error::NoNode) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let holder: NodeId = parse(&path, &data)?;
        let former = holder == self.me && stat.ephemeral_owner != self.session();
        if former { Err(StoreError::Former) } else { Ok(Some(holder)) }
    }

    /// Writes the report of this node.
    pub(crate) async fn say(&self, said: &NodeReport) -> Result<(), StoreError> {
        let path = report_path(self.me);
        match self.client.set_data(&path, &bytes(said), None).await {
            Err(Error::NoNode) => self.make(&path, said).await,
            other => Ok(other.map(|_| ())?),
        }
    }

    async fn make(&self, path: &str, value: &impl Serialize) -> Result<(), StoreError> {
        let options = CreateMode::Persistent.with_acls(Acls::new(&self.acl));
        refused(self.client.create(path, &bytes(value), &options).await.map(|_| ()))
    }

    /// Replaces the request for a rollout, if it is still the one in `seen`.
    pub(crate) async fn request(&self, request: &Request, seen: &Seen) -> Result<(), StoreError> {
        self.replace("wish", request, seen.request.as_ref()).await
    }

    /// Replaces the record of the major versions, if it is still the one in `seen`.
    pub(crate) async fn majors(&self, majors: &Majors, seen: &Seen) -> Result<(), StoreError> {
        self.replace("majors", majors, seen.majors.as_ref()).await
    }

    async fn replace<T: Serialize>(
        &self,
        name: &str,
        new: &T,
        old: Option<&(T, i32)>,
    ) -> Result<(), StoreError> {
        let path = format!("{TREE}/{name}");
        match old {
            None => self.make(&path, new).await,
            Some((_, version)) => {
                refused(self.client.set_data(&path, &bytes(new), Some(*version)).await.map(|_| ()))
            }
        }
    }

    /// Takes the rollout lock. It is no error if another node holds it: the next round sees that.
    pub(crate) async fn lock(&self) -> Result<(), StoreError> {
        let options = CreateMode::Ephemeral.with_acls(Acls::new(&self.acl));
        let made = self.client.create(&format!("{TREE}/lock"), &bytes(&self.me), &options).await;
        match made {
            Ok(_) | Err(Error::NodeExists) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Releases the rollout lock. Only its holder may call this.
    pub(crate) async fn unlock(&self) -> Result<(), StoreError> {
        absent(self.client.delete(&format!("{TREE}/lock"), None).await)
    }

    /// Begins the upgrade of a node, if no other is in progress and the request for the rollout is unchanged.
    pub(crate) async fn begin(
        &self,
        upgrading: &NodeUpgrade,
        seen: &Seen,
    ) -> Result<(), StoreError> {
        let options = CreateMode::Persistent.with_acls(Acls::new(&self.acl));
        let mut writer = self.same_request(seen)?;
        writer.add_create(&format!("{TREE}/turn"), &bytes(upgrading), &options)?;
        refused(writer.commit().await.map(|_| ()).map_err(Error::from))
    }

    /// Records that this node activates the release in this boot, if its upgrade and the request for the rollout are
    /// unchanged. So a pause that was requested in the meantime takes effect.
    pub(crate) async fn commit(&self, boot: &str, seen: &Seen) -> Result<(), StoreError> {
        let (upgrading, version) = seen.upgrading.clone().ok_or(StoreError::Changed)?;
        let upgrading =
            NodeUpgrade { phase: Phase::Activated { boot: boot.to_owned() }, ..upgrading };
        let mut writer = self.same_request(seen)?;
        writer.add_set_data(&format!("{TREE}/turn"), &bytes(&upgrading), Some(version))?;
        refused(writer.commit().await.map(|_| ()).map_err(Error::from))
    }

    fn same_request(&self, seen: &Seen) -> Result<zookeeper_client::MultiWriter<'_>, StoreError> {
        let (_, version) = seen.request.as_ref().ok_or(StoreError::Changed)?;
        let mut writer = self.client.new_multi_writer();
        writer.add_check_version(&format!("{TREE}/wish"), *version)?;
        Ok(writer)
    }

    /// Ends the node upgrade in `seen`.
    pub(crate) async fn end(&self, seen: &Seen) -> Result<(), StoreError> {
        let (_, version) = seen.upgrading.as_ref().ok_or(StoreError::Changed)?;
        refused(absent_or(self.client.delete(&format!("{TREE}/turn"), Some(*version)).await))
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
fn owners(accounts: &[(String, String)]) -> Vec<Acl> {
    let owner = |(name, password): &(String, String)| {
        let (name, password) = (name.clone(), password.clone());
        Access::Account { name, password, write: true }
    };
    trilith_zookeeper::acl(&accounts.iter().map(owner).collect::<Vec<_>>())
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

fn absent(removed: Result<(), Error>) -> Result<(), StoreError> {
    Ok(absent_or(removed)?)
}

/// Maps the errors of an outdated write to [`StoreError::Changed`], so that the state is read again.
fn refused(done: Result<(), Error>) -> Result<(), StoreError> {
    match done {
        Err(Error::BadVersion | Error::NodeExists | Error::NoNode | Error::RuntimeInconsistent) => {
            Err(StoreError::Changed)
        }
        other => Ok(other?),
    }
}
