//! A model of `trilith-backup` at its socket, with one target on the upstream network.
//!
//! A backup has the number of the content of each volume. The model takes the locks that base snapshots need, but keeps only
//! the newest one. Nothing damages a backup, and the dump of Postgres always succeeds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, split};
use tokio::time::sleep;
use trilith_cluster::backups::orders::{Reply, Request, SOCKET};
use trilith_cluster::backups::{Backup, BackupId, Header};
use trilith_host::net::{Address, Stream};
use trilith_host::task::spawn_local;
use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_types::names::NodeId;

use crate::world::process::Process;
use crate::world::server::Server;
use crate::world::units::Unit;
use crate::world::{State, world};

mod target; // the backups on the target
mod worker; // carries out one order

use target::Target;
use worker::Worker;

/// The time between two messages about the progress.
const PERIOD: Duration = Duration::from_secs(1);

/// A finished backup.
#[derive(Debug, Clone)]
pub struct Stored {
    /// Its entry in lists.
    pub backup: Backup,
    /// The snapshot that it has copied; `None`: it has only files.
    pub snapshot: Option<Snapshot>,
    /// Its volumes, by names such as `disk0`.
    pub parts: BTreeMap<String, Part>,
    header: Header,
    /// Its files, in base64.
    files: BTreeMap<String, String>,
}

/// A volume in a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    /// Its name in Ceph.
    pub volume: String,
    /// Its size in bytes.
    pub size: u64,
    /// The number of the copied content. A try that continues an interrupted one keeps that of the first.
    pub content: u64,
    /// The number of the content that the snapshot had in Ceph when the backup was sealed. It must equal `content`. The job
    /// deletes the snapshot soon afterwards.
    pub in_snapshot: u64,
}

fn with<R>(work: impl FnOnce(&mut Target) -> R) -> R {
    world().model::<State<Target>>().with(work)
}

/// The socket of a coordinator. Its process stands for all instances of the program.
pub fn units(server: &Server) -> Vec<Unit> {
    let (after, restart) = (Duration::ZERO, Duration::ZERO);
    let unit = Unit { name: "backup", after, restart, run: || Box::pin(run()) };
    server.is_coordinator.then_some(unit).into_iter().collect()
}

/// The finished backups that the target still has.
pub fn stored() -> BTreeMap<BackupId, Stored> {
    with(|target| target.sealed.clone())
}

/// Makes the target unreachable, or reachable again.
pub fn cut(is_cut: bool) {
    with(|target| target.is_cut = is_cut);
}

/// Replaces the owner of the target, as another installation or an earlier release would leave it.
pub fn set_owner(owner: Option<&str>) {
    with(|target| target.owner = owner.map(str::to_owned));
}

/// The nodes that have copied a VM.
pub fn senders() -> BTreeSet<NodeId> {
    with(|target| target.senders.clone())
}

async fn run() -> Result<()> {
    let mut connections = Process::current().server.listen(Address::Unix(SOCKET.into()));
    while let Some(stream) = connections.recv().await {
        // The API notices a connection that fails.
        spawn_local(serve(stream));
    }
    Ok(())
}

/// Carries out the orders of one connection. The work ends with the connection.
async fn serve(stream: Stream) -> Result<()> {
    let (input, mut output) = split(stream);
    let mut lines = BufReader::new(input).lines();
    while let Some(line) = lines.next_line().await? {
        let Request(_, order, installation) = serde_json::from_str(&line)?;
        let (worker, is_step) = (Worker::new(), order.is_step());
        let mut work = Box::pin(worker.carry_out(order, installation));
        loop {
            let reply = tokio::select! {
                biased;
                _ = lines.next_line() => return Ok(()),
                done = &mut work => done.map_or_else(|failure| failure, Reply::Done),
                () = sleep(PERIOD) => Reply::Progress(worker.progress.get()),
            };
            output.write_all(format!("{}\n", json!(reply)).as_bytes()).await?;
            match reply {
                Reply::Progress(_) => {}
                Reply::Done(_) if is_step => break,
                _ => return Ok(()),
            }
        }
    }
    Ok(())
}
