//! Simulates idle hypervisors towards the coordinators. Like a real one, each has its reports and three sessions in ZooKeeper,
//! reads every record that changes, and renews its lease with every coordinator. They have no BGP, no metrics and no API.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{MissedTickBehavior, interval, timeout};
use trilith_core::cluster::keeper::Request;
use trilith_core::cluster::vms::TREE as VMS;
use trilith_core::node::render::ports::KEEPER;
use trilith_core::node::render::rollout::settings::{ACCOUNT, SETTINGS, Settings, TREE as ROLLOUT};
use trilith_tests::lab::Lab;
use trilith_tests::quorums::{address, nodes};
use trilith_tls::Ends;
use trilith_zookeeper::{Options, Store, data, session};
use zookeeper_client::{Acls, AddWatchMode, Client, CreateMode, Error, EventType};

use super::SECOND;
use crate::table::Table;

/// The tree that each session of a node follows: for rollouts, for VMs, and for its API.
const TREES: [&str; 3] = [ROLLOUT, VMS, VMS];
/// The number of VMs in the reports of each node.
const RUNNING: u16 = 10;

/// The simulated nodes. They end when this value is dropped.
pub(super) struct Nodes {
    runtime: Runtime,
    options: Options,
    /// One for each connection. It ends only by a failure.
    tasks: Vec<JoinHandle<Result<()>>>,
}

impl Nodes {
    /// Starts the nodes from 5 to `last`, as copies of node 4 that have staged the next release. They use the credentials of
    /// node 1.
    pub(super) fn start(lab: &Lab, last: u16) -> Result<Self> {
        let certificates = lab.node("n1")?.root()?.join("run/trilith/controller");
        let settings: Settings =
            serde_json::from_slice(&std::fs::read(certificates.join(SETTINGS))?)?;
        let mut accounts = settings.records.context("no accounts")?.logins();
        accounts.push((ACCOUNT.to_owned(), settings.password));
        let options = Options {
            servers: settings.zookeeper,
            certificates,
            accounts,
            session: Duration::from_secs(10),
        };
        // Several providers are linked. This fails only if one is chosen already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        // The threads of the runtime stay in the lab's network.
        lab.inside(|| {
            let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
            let mut tasks = runtime.block_on(sessions(&options, last))?;
            tasks.extend(runtime.block_on(leases(lab, last))?);
            Ok(Self { runtime, options, tasks })
        })
    }

    /// Reads all records as this number of nodes does at their start.
    pub(super) fn read_records(&self, count: usize) -> Result<()> {
        let mut all = JoinSet::new();
        for tree in TREES.repeat(count) {
            let options = self.options.clone();
            all.spawn_on(
                async move { Store::connect(&options).await?.cache(tree).await.map(drop) },
                self.runtime.handle(),
            );
        }
        Ok(self.runtime.block_on(all.join_all()).into_iter().collect::<Result<_, _>>()?)
    }

    /// Adds the connections that have failed since the last call, by their errors.
    pub(super) fn add_failures(&mut self, table: &mut Table) -> Result<()> {
        let mut errors: BTreeMap<String, usize> = BTreeMap::new();
        for task in self.tasks.extract_if(.., |task| task.is_finished()) {
            let error = self.runtime.block_on(task)?.err().context("a connection has ended")?;
            *errors.entry(error.to_string()).or_default() += 1;
        }
        table.add("    failed connections", &errors.values().sum::<usize>().to_string(), "0");
        for (error, count) in errors {
            table.add(&format!("      {error}"), &count.to_string(), "");
        }
        Ok(())
    }
}

/// Writes the records of all nodes, and only then lets the nodes follow them.
async fn sessions(options: &Options, last: u16) -> Result<Vec<JoinHandle<Result<()>>>> {
    let mut all = Vec::new();
    for id in 5..=last {
        let (rollout, vms, api) =
            tokio::try_join!(session(options), session(options), session(options))?;
        report(&rollout, id).await?;
        all.extend([rollout, vms, api].into_iter().zip(TREES));
        if id.is_multiple_of(100) {
            eprintln!("{id} nodes have their sessions");
        }
    }
    Ok(all.into_iter().map(|(client, tree)| tokio::spawn(follow(client, tree))).collect())
}

async fn report(client: &Client, id: u16) -> Result<()> {
    let vm = |n: u16| {
        let vm = json!({"name": format!("vm-{id}-{n}"), "memory": 1 << 28, "cpus": 1, "machine": [10, 0]});
        (format!("00000000-0000-4000-8000-{id:06}{n:06}"), vm)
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
    let [lasting, ephemeral] =
        [CreateMode::Persistent, CreateMode::Ephemeral].map(|it| it.with_acls(Acls::anyone_all()));
    let mut writer = client.new_multi_writer();
    writer.add_create(
        &format!("{ROLLOUT}/nodes/{id}"),
        &copy(ROLLOUT, "/parts/hosting").await?,
        &lasting,
    )?;
    writer.add_create(&format!("{ROLLOUT}/alive/{id}"), b"", &ephemeral)?;
    writer.add_set_data(&format!("{VMS}/nodes/{id}"), &copy(VMS, "/hosting").await?, None)?;
    writer.add_create(&format!("{VMS}/nodes/{id}/alive"), b"", &ephemeral)?;
    Ok(writer.commit().await.map(drop)?)
}

/// Sends the requests of a [`trilith_zookeeper::Cache`], without its memory. The rollout also syncs in each round.
async fn follow(client: Client, tree: &str) -> Result<()> {
    let mut watcher = client.watch(tree, AddWatchMode::PersistentRecursive).await?;
    loop {
        if let Ok(event) = timeout(Duration::from_secs(3), watcher.changed()).await {
            ensure!(event.event_type != EventType::Session, "the connection was interrupted");
            let folder = event.path.rsplit_once('/').map_or(tree, |(folder, _)| folder);
            let (entry, folder) =
                tokio::join!(client.get_data(&event.path), client.get_data(folder));
            ensure!(matches!(folder.and(entry), Ok(_) | Err(Error::NoNode)), "a read has failed");
        }
        if tree == ROLLOUT {
            client.sync(tree).await?;
        }
    }
}

/// Connects each node to the keeper of each coordinator, in the name of node 4.
async fn leases(lab: &Lab, last: u16) -> Result<Vec<JoinHandle<Result<()>>>> {
    let node = lab.node("n4")?;
    let ends = Ends::read(&node.root()?.join("run/trilith/controller"))?;
    let peer = json!({"node": 4, "boot": node.shell("cat /proc/sys/kernel/random/boot_id")?.trim(), "voters": [1, 2, 3]});
    let mut tasks = Vec::new();
    for coordinator in nodes(lab)? {
        let name = format!("{}.{}", coordinator.name(), lab.cluster().config().domain);
        for id in 5..=last {
            let stream = TcpStream::connect((address(&coordinator)?, KEEPER)).await?;
            stream.set_nodelay(true)?;
            let handshake = timeout(
                Duration::from_secs(20),
                ends.client.connect(name.clone().try_into()?, stream),
            )
            .await;
            let mut stream = BufReader::new(
                handshake.with_context(|| format!("{name} does not accept node {id}"))??,
            );
            stream.write_all(format!("{peer}\n").as_bytes()).await?;
            // A keeper allows only a few incomplete connections from one address.
            renew(&mut stream).await?;
            tasks.push(tokio::spawn(keep_renewing(stream)));
        }
    }
    Ok(tasks)
}

async fn keep_renewing(mut stream: impl AsyncBufRead + AsyncWrite + Unpin) -> Result<()> {
    let mut period = interval(Duration::from_millis(500));
    period.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        period.tick().await;
        renew(&mut stream).await?;
    }
}

async fn renew(stream: &mut (impl AsyncBufRead + AsyncWrite + Unpin)) -> Result<()> {
    stream.write_all(format!("{}\n", json!(Request::Renew { round: 0 })).as_bytes()).await?;
    stream.flush().await?;
    let answer = timeout(Duration::from_secs(3), stream.read_line(&mut String::new())).await??;
    ensure!(answer > 0, "the keeper has closed the connection");
    Ok(())
}
