//! The sessions of simulated nodes in ZooKeeper. Like a real hypervisor without clients of its API, each has two. They choose,
//! watch and read their entries with the code of the controller, and use the credentials of node 1.

use std::convert::Infallible;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use trilith_core::cluster::records::TREE as VMS;
use trilith_core::cluster::records::part::Interest;
use trilith_core::cluster::rollout;
use trilith_core::node::render::rollout::settings::{ACCOUNT, SETTINGS, Settings, TREE as ROLLOUT};
use trilith_core::types::names::{NodeId, VmId};
use trilith_tests::lab::Lab;
use trilith_zookeeper::{Cache, Options, Store, data, pause, session};
use zookeeper_client::{Acls, Client, CreateMode, Error};

use crate::growth::SECOND;

/// The number of VMs in the reports of each node.
const RUNNING: u16 = 10;
/// The longest wait of the controller for a read without changes.
const QUIET: Duration = Duration::from_secs(1);

/// The part of a node that has a session.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Rollout,
    Vms,
}

impl Part {
    fn tree(self) -> &'static str {
        if self == Self::Rollout { ROLLOUT } else { VMS }
    }

    /// Writes the node's report, and marks the node as online.
    async fn appear(self, client: &Client, id: u16) -> Result<()> {
        let mark = match self {
            Self::Rollout => format!("{ROLLOUT}/alive/{id}"),
            Self::Vms => format!("{VMS}/nodes/{id}/alive"),
        };
        // The report of a real node has the ID of its boot.
        let report = format!("{}/nodes/{id}", self.tree());
        client.set_data(&report, &client.get_data(&report).await?.0, None).await?;
        ensure!(matches!(client.delete(&mark, None).await, Ok(()) | Err(Error::NoNode)));
        client.create(&mark, b"", &CreateMode::Ephemeral.with_acls(Acls::anyone_all())).await?;
        Ok(())
    }
}

fn parts(ids: &[u16]) -> impl Iterator<Item = (u16, Part)> {
    ids.iter().flat_map(|id| [Part::Rollout, Part::Vms].map(|it| (*id, it)))
}

/// The state that all sessions share.
pub(super) struct Sessions {
    options: Options,
    /// A copy of the certificates, which stays when node 1 is off.
    _certificates: TempDir,
    /// Each session that has read all records and has written its own holds a reference.
    online: Arc<()>,
    lost: AtomicUsize,
}

impl Sessions {
    /// Writes the reports that these nodes would have left before they were switched off.
    pub(super) async fn prepare(lab: &Lab, ids: &[u16]) -> Result<Self> {
        let (folder, copy) =
            (lab.node("n1")?.root()?.join("run/trilith/controller"), TempDir::new()?);
        for name in ["authority.pem", "node.key", "node.pem"] {
            fs::copy(folder.join(name), copy.path().join(name))?;
        }
        let settings: Settings = serde_json::from_slice(&fs::read(folder.join(SETTINGS))?)?;
        let mut accounts = settings.records.context("no accounts")?.logins();
        accounts.push((ACCOUNT.to_owned(), settings.password));
        let options = Options {
            servers: settings.zookeeper,
            certificates: copy.path().into(),
            accounts,
            session: Duration::from_secs(10),
        };
        let client = session(&options).await?;
        for id in ids {
            leave_reports(&client, *id).await?;
        }
        Ok(Self { options, _certificates: copy, online: Arc::default(), lost: AtomicUsize::new(0) })
    }

    /// Adds the sessions of these nodes to `tasks`, which all start at once.
    pub(super) fn start_at_once(self: &Arc<Self>, ids: &[u16], tasks: &mut JoinSet<()>) {
        for (id, part) in parts(ids) {
            tasks.spawn(Arc::clone(self).keep(id, part));
        }
    }

    /// The number of sessions that are online.
    pub(super) fn online(&self) -> usize {
        Arc::strong_count(&self.online) - 1
    }

    /// The number of sessions that have ended since the last call.
    pub(super) fn take_lost(&self) -> usize {
        self.lost.swap(0, Ordering::Relaxed)
    }

    async fn keep(self: Arc<Self>, id: u16, part: Part) {
        loop {
            if let Ok(client) = session(&self.options).await {
                let Err(_) = self.join(&client, id, part).await;
                self.lost.fetch_add(1, Ordering::Relaxed);
            }
            sleep(pause()).await;
        }
    }

    async fn join(&self, client: &Client, id: u16, part: Part) -> Result<Infallible> {
        match part {
            Part::Rollout => self.follow_rollout(client, id).await,
            Part::Vms => self.follow_vms(client, id).await,
        }
    }

    async fn follow_rollout(&self, client: &Client, id: u16) -> Result<Infallible> {
        let (store, paths) = (client.clone().into(), rollout::part::paths(id.try_into()?));
        let mut cache = Cache::read_part(store, ROLLOUT.into(), paths, Duration::MAX).await?;
        Part::Rollout.appear(client, id).await?;
        let _online = Arc::clone(&self.online);
        loop {
            timeout(Duration::from_secs(3), cache.changed()).await.unwrap_or(Ok(()))?;
            cache.sync().await?;
        }
    }

    async fn follow_vms(&self, client: &Client, id: u16) -> Result<Infallible> {
        let coordinators = (1..=3_u16).map(NodeId::try_from).collect::<Result<_, _>>()?;
        let seen =
            (0..RUNNING).map(|n| VmId::try_from(uuid(id, n))).collect::<Result<Vec<_>, _>>()?;
        let mut interest = Interest::new(id.try_into()?, coordinators);
        let store = Store::from(client.clone());
        store.sync(VMS).await?;
        let mut cache = Cache::read_part(store, VMS.into(), interest.paths(), QUIET).await?;
        adjust(&mut cache, &mut interest, &seen).await?;
        Part::Vms.appear(client, id).await?;
        let _online = Arc::clone(&self.online);
        loop {
            cache.outdated().await?;
            cache.catch_up(QUIET).await?;
            adjust(&mut cache, &mut interest, &seen).await?;
        }
    }
}

/// Follows the entries that the node needs: all of them, unless a coordinator has written the summary.
async fn adjust(cache: &mut Cache, interest: &mut Interest, seen: &[VmId]) -> Result<()> {
    loop {
        interest.note(cache.snapshot(), seen.to_vec());
        let is_part = interest.is_enough(cache.snapshot());
        let paths = if is_part { interest.paths() } else { [VMS.to_owned()].into() };
        if !cache.follow(paths, QUIET).await? {
            return Ok(());
        }
    }
}

/// The ID of a VM of a node.
fn uuid(id: u16, n: u16) -> String {
    format!("00000000-0000-4000-8000-{id:06}{n:06}")
}

async fn leave_reports(client: &Client, id: u16) -> Result<()> {
    let vm = |n: u16| {
        let vm = json!({"name": format!("vm-{id}-{n}"), "memory": 1 << 28, "cpus": 1, "machine": [10, 0]});
        (uuid(id, n), vm)
    };
    let copy = async |tree: &str, hosting: &str| {
        let mut report: Value =
            serde_json::from_slice(&client.get_data(&format!("{tree}/nodes/4")).await?.0)?;
        (report["name"], report["keeper"], report["staged"]) =
            (format!("n{id}").into(), Value::Null, SECOND.into());
        report.pointer_mut(hosting).context("node 4 reports no room")?["machines"] =
            (0..RUNNING).map(vm).collect();
        anyhow::Ok(data(&report))
    };
    let lasting = CreateMode::Persistent.with_acls(Acls::anyone_all());
    let mut writer = client.new_multi_writer();
    writer.add_create(
        &format!("{ROLLOUT}/nodes/{id}"),
        &copy(ROLLOUT, "/parts/hosting").await?,
        &lasting,
    )?;
    writer.add_set_data(&format!("{VMS}/nodes/{id}"), &copy(VMS, "/hosting").await?, None)?;
    Ok(writer.commit().await.map(drop)?)
}
