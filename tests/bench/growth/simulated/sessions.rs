//! The sessions of simulated nodes in ZooKeeper. Like a real hypervisor without clients of its API, each has two. They choose,
//! watch and read their entries with the code of the controller, and use the credentials of node 1.

use std::fs;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use trilith_cluster::records::part::Interest;
use trilith_cluster::records::{ANY, Key, TREE as VMS, Transaction};
use trilith_cluster::rollout;
use trilith_node::render::records::READER;
use trilith_node::render::rollout::settings::{ACCOUNT, SETTINGS, Settings, TREE as ROLLOUT};
use trilith_tests::lab::Lab;
use trilith_types::names::{NodeId, VmId};
use trilith_zookeeper::{Access, Cache, Change, Options, Store, StoreError, data, pause, session};
use uuid::Uuid;
use zookeeper_client::{Acls, Client, CreateMode};

use crate::growth::SECOND;

/// The number of VMs in the reports of each node.
const RUNNING: u16 = 10;
/// The longest wait of the controller for a read without changes.
const QUIET: Duration = Duration::from_secs(1);

/// The part of a node that has a session.
#[derive(Clone, Copy)]
enum Part {
    Rollout,
    Vms,
}

/// The state that all sessions share.
pub(super) struct Sessions {
    options: Options,
    /// The number of nodes in the cluster file.
    nodes: usize,
    /// A copy of the certificates, which stays when node 1 is off.
    _certificates: TempDir,
    /// Each session that has read all records and has written its own holds a reference.
    online: Arc<()>,
    lost: AtomicUsize,
    /// The number of times that a node has read all records, because its part was not enough.
    whole_reads: AtomicUsize,
    last_error: Mutex<Option<String>>,
    /// The access lists of the marks of online nodes: among the records, and for the rollout.
    access: [Access; 2],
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
        let records = settings.records.context("no accounts")?;
        let mut accounts = records.logins();
        let reader =
            Access::Account { name: READER.into(), password: records.reader, write: false };
        let password = settings.password.clone();
        let access = [reader, Access::Account { name: ACCOUNT.into(), password, write: true }];
        accounts.push((ACCOUNT.to_owned(), settings.password));
        let options = Options {
            servers: settings.zookeeper,
            certificates: copy.path().into(),
            accounts,
            session: Duration::from_secs(10),
        };
        let client = session(&options).await?;
        for id in ids {
            leave_reports(&client, *id).await.with_context(|| format!("the reports of n{id}"))?;
        }
        Ok(Self {
            options,
            nodes: settings.nodes.len(),
            _certificates: copy,
            online: Arc::default(),
            lost: AtomicUsize::new(0),
            whole_reads: AtomicUsize::new(0),
            last_error: Mutex::default(),
            access,
        })
    }

    /// Adds the sessions of these nodes to `tasks`, which all start at once, with the pauses of the controller.
    pub(super) fn start_at_once(self: &Arc<Self>, ids: &[u16], tasks: &mut JoinSet<()>) {
        for id in ids {
            // As in the controller, the first records of VMs end the pause of the rollout.
            let (vms, rollout) = (pause(self.nodes), pause(self.nodes));
            tasks.spawn(Arc::clone(self).keep(*id, Part::Vms, vms));
            tasks.spawn(Arc::clone(self).keep(*id, Part::Rollout, rollout.min(vms)));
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

    /// Describes what has delayed the sessions so far.
    pub(super) fn troubles(&self) -> String {
        let error = self.last_error.lock().unwrap_or_else(PoisonError::into_inner);
        format!(
            "{} lost, {} reads of all records, last error: {}",
            self.lost.load(Ordering::Relaxed),
            self.whole_reads.load(Ordering::Relaxed),
            error.as_deref().unwrap_or("none")
        )
    }

    async fn keep(self: Arc<Self>, id: u16, part: Part, first_pause: Duration) {
        sleep(first_pause).await;
        let boot = Uuid::from_u128(fastrand::u128(..)).to_string();
        loop {
            let Err(error) = self.join((id, &boot), part).await;
            let text = format!("n{id}: {error:#}");
            *self.last_error.lock().unwrap_or_else(PoisonError::into_inner) = Some(text);
            sleep(pause(self.nodes)).await;
        }
    }

    async fn join(&self, (id, boot): (u16, &str), part: Part) -> Result<!> {
        let store = Store::connect(&self.options).await?;
        let ended = match part {
            Part::Rollout => self.follow_rollout(&store, id, boot).await,
            Part::Vms => self.follow_vms(&store, id, boot).await,
        };
        self.lost.fetch_add(1, Ordering::Relaxed);
        ended
    }

    /// Like the controller, it accepts the mark of an earlier session, and replaces it when that has expired.
    async fn follow_rollout(&self, store: &Store, id: u16, boot: &str) -> Result<!> {
        let (report, mark) = (format!("{ROLLOUT}/nodes/{id}"), format!("{ROLLOUT}/alive/{id}"));
        let paths = rollout::part::paths(id.try_into()?);
        let mut cache =
            Cache::read_part(store.clone(), ROLLOUT.into(), paths, Duration::MAX).await?;
        let mut online = None;
        loop {
            cache.sync().await?;
            let mut said = cache.get::<Value>(&report)?.context("no report")?.value;
            if said["boot"] != boot {
                said["boot"] = boot.into();
                let (path, data) = (report.clone(), data(&said));
                store.change(vec![Change::Replace { path, data, version: ANY }]).await?;
            }
            if !cache.contains(&mark) {
                let (path, access) = (mark.clone(), self.access[1..].to_vec());
                let create = Change::Create { path, data: Vec::new(), access, ephemeral: true };
                store.change(vec![create]).await?;
            }
            online.get_or_insert_with(|| Arc::clone(&self.online));
            timeout(Duration::from_secs(3), cache.changed()).await.unwrap_or(Ok(()))?;
        }
    }

    async fn follow_vms(&self, store: &Store, id: u16, boot: &str) -> Result<!> {
        let coordinators = (1..=3_u16).map(NodeId::try_from).collect::<Result<_, _>>()?;
        let seen =
            (0..RUNNING).map(|n| VmId::try_from(uuid(id, n))).collect::<Result<Vec<_>, _>>()?;
        let me = NodeId::try_from(id)?;
        let (mut interest, mut online) = (Interest::new(me, coordinators), None);
        store.sync(VMS).await?;
        let mut cache =
            Cache::read_part(store.clone(), VMS.into(), interest.paths(), QUIET).await?;
        loop {
            self.adjust(&mut cache, &mut interest, &seen).await?;
            if self.appear(&cache, me, boot).await? {
                online.get_or_insert_with(|| Arc::clone(&self.online));
            }
            cache.outdated().await?;
            cache.catch_up(QUIET).await?;
        }
    }

    /// Writes the report of this boot, and then marks the node as online, with the transactions of the controller. Returns
    /// false if the copy was outdated.
    async fn appear(&self, cache: &Cache, me: NodeId, boot: &str) -> Result<bool> {
        let (records, key, mark) = (cache.snapshot(), Key::report(me), Key::alive(me));
        let mut report = records.nodes.get(&me).context("no readable report")?.clone();
        let mut steps = Vec::new();
        if report.boot != boot {
            boot.clone_into(&mut report.boot);
            steps.push(key.put(&report, records.version(&key)));
        }
        if !cache.is_own(&mark.path()) {
            steps.push(records.delete(&mark).and(Transaction::mark_alive(me)));
        }
        for step in steps {
            match cache.store().commit(&step, &self.access[..1]).await {
                Err(StoreError::Changed) => return Ok(false),
                result => result?,
            }
        }
        Ok(true)
    }

    /// Follows the entries that the node needs: all of them, unless a coordinator has written the summary.
    async fn adjust(
        &self,
        cache: &mut Cache,
        interest: &mut Interest,
        seen: &[VmId],
    ) -> Result<()> {
        loop {
            cache.settle_summary(QUIET).await?;
            interest.note(cache.snapshot(), seen.to_vec());
            let is_part = interest.is_enough(cache.snapshot());
            let paths = if is_part { interest.paths() } else { [VMS.to_owned()].into() };
            let widens = !is_part && cache.snapshot().is_part;
            self.whole_reads.fetch_add(widens.into(), Ordering::Relaxed);
            if !cache.follow(paths, QUIET).await? {
                return Ok(());
            }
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
