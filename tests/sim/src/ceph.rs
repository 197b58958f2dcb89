//! Ceph: monitors, OSDs, the blocklist, volumes with their watches and locks, and the programs `trilith-rados` and
//! `trilith-rbd`.
//!
//! Each node with disks has one OSD, and each volume has data on all OSDs. A number stands for the content of a volume.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::mem;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use serde_json::Value;
use tokio::io::{AsyncWriteExt as _, DuplexStream};
use tokio::time::{sleep, timeout};
use trilith_cluster::vms::storage;
use trilith_types::names::NodeId;

use crate::world::process::{Invocation, Process};
use crate::world::server::Server;
use crate::world::units::{Model, Unit};
use crate::world::{State, world};

mod blocklist; // the clients that OSDs refuse
mod clients; // open volumes, with their watches and locks
mod daemons; // the quorum of the monitors, and the map of OSDs
mod pool; // volumes, their snapshots, and groups
mod rados; // the program for commands to the monitors
mod rbd; // the program for commands for volumes
#[cfg(test)]
mod tests;

use blocklist::Blocklist;
pub use clients::Client;
use clients::Sessions;
use daemons::Daemons;
pub use pool::Image;
use pool::Pool;

/// The unit of a monitor.
pub const MONITOR: &str = "ceph-mon";
/// The unit of an OSD.
pub const OSD: &str = "ceph-osd";
/// The program for commands to the monitors.
pub const RADOS: &str = "/usr/lib/trilith/trilith-rados";

/// The time between two checks of daemons and clients. A process that stops or freezes causes no event.
const TICK: Duration = Duration::from_secs(1);
/// The time after which librados gives up its first connection (`client_mount_timeout`).
const MOUNT: Duration = Duration::from_mins(5);
/// The exit status of both programs if the monitors cannot be reached.
const UNAVAILABLE: u8 = 69;

#[derive(Default)]
struct Ceph {
    daemons: Daemons,
    blocklist: Blocklist,
    pool: Pool,
    sessions: Sessions,
    /// The time at which the last request in each [`Queue`] takes effect.
    queues: [Duration; 2],
    slow: Duration,
    loss: f64,
    has_started: bool,
}

/// The receivers of requests. Each of them keeps the order.
#[derive(Clone, Copy)]
enum Queue {
    Monitors,
    Osds,
}

fn with<R>(work: impl FnOnce(&mut Ceph) -> R) -> R {
    world().model::<State<Ceph>>().with(work)
}

/// The monitor and the OSD of a server. The processes do nothing, but the model follows their state.
pub fn units(server: &Server) -> Vec<Unit> {
    let unit = |name, after| Unit {
        name,
        after: Duration::from_secs(after),
        restart: Duration::from_secs(10),
        run: || Box::pin(daemon()),
    };
    let has_disks = !world().config.nodes[&server.id].osds.is_empty();
    let monitor = server.is_coordinator.then(|| unit(MONITOR, 3));
    monitor.into_iter().chain(has_disks.then(|| unit(OSD, 8))).collect()
}

/// The model of `trilith-rados` or `trilith-rbd`.
pub fn program(path: &str) -> Option<Model> {
    let rados: Model = |call| Box::pin(rados::run(call));
    let rbd: Model = |call| Box::pin(rbd::run(call));
    match path {
        RADOS => Some(rados),
        storage::PROGRAM => Some(rbd),
        _ => None,
    }
}

/// All volumes, by their names without the pool.
pub fn images() -> BTreeMap<String, Image> {
    with(|ceph| ceph.pool.images.clone())
}

/// One volume, by its name without the pool.
pub fn image(name: &str) -> Option<Image> {
    with(|ceph| ceph.pool.images.get(name).cloned())
}

/// Gives a volume the number of another content, as a restore does.
pub fn set_content(name: &str, content: u64) {
    with(|ceph| {
        if let Some(image) = ceph.pool.images.get_mut(name) {
            image.content = content;
        }
    });
}

/// Gives a volume its base for a job. Returns false if it has that already, or is missing.
pub fn take_base(name: &str, job: &str) -> bool {
    with(|ceph| {
        let image = ceph.pool.images.get_mut(name);
        let lacking = image.filter(|it| it.base.as_ref().is_none_or(|(own, _)| own != job));
        lacking.map(|it| it.base = Some((job.to_owned(), it.content))).is_some()
    })
}

/// Takes the locks of volumes and releases them again, as a change of their snapshots does.
///
/// # Errors
/// The blocklist has the caller.
pub async fn borrow_locks(caller: &Arc<Process>, images: Vec<String>) -> Result<(), String> {
    let (node, process) = (caller.server.id, Arc::clone(caller));
    let client = Client::attach(node, images, Box::new(move || process.is_running()), false);
    until(|ceph| {
        ceph.blocklist.lists(node, Some(client.nonce()))
            || (ceph.daemons.serves(node) && client.lock_all(ceph))
    })
    .await;
    let is_blocked = with(|ceph| ceph.blocklist.lists(node, Some(client.nonce())));
    client.close();
    if is_blocked { Err(clients::BLOCKED.to_owned()) } else { Ok(()) }
}

/// The names of all groups of volumes.
pub fn groups() -> BTreeSet<String> {
    with(|ceph| ceph.pool.groups.keys().cloned().collect())
}

/// The addresses of which all clients are blocked, without the entries for single clients and for ranges.
pub fn blocklist() -> BTreeSet<IpAddr> {
    with(|ceph| ceph.blocklist.addresses())
}

/// The hosts that have the flag `noout`, or whose OSD has it.
pub fn flags() -> BTreeSet<NodeId> {
    with(|ceph| &ceph.daemons.noout | &ceph.daemons.noout_osds)
}

/// Whether the flag `nodown` is set.
pub fn has_nodown() -> bool {
    with(|ceph| ceph.daemons.nodown)
}

/// The monitors in quorum, of which the first one leads. There are none during an election.
pub fn quorum() -> BTreeSet<NodeId> {
    with(|ceph| ceph.daemons.quorum().collect())
}

/// Whether the monitors have a quorum.
pub fn has_quorum() -> bool {
    with(|ceph| ceph.daemons.has_quorum())
}

/// Whether the OSD of a node is up in the map; `None`: it has none.
pub fn osd_is_up(node: NodeId) -> Option<bool> {
    with(|ceph| ceph.daemons.osds.get(&node).map(|osd| osd.is_up))
}

/// Whether all placement groups are active and have all of their copies.
pub fn is_clean() -> bool {
    with(|ceph| ceph.daemons.is_clean() && ceph.pool.stalled.is_empty())
}

/// The state of the worst placement groups, by Ceph's name.
pub fn worst_state() -> &'static str {
    with(|ceph| if ceph.pool.stalled.is_empty() { ceph.daemons.state() } else { "peering" })
}

/// Whether a new client on a node reaches the monitors and all data, and is not blocked.
pub fn serves(node: NodeId) -> bool {
    with(|ceph| {
        ceph.daemons.round_trip(node).is_some()
            && ceph.daemons.serves(node)
            && !ceph.blocklist.lists(node, None)
    })
}

/// Whether Ceph answers or refuses a client on a node that opens a volume.
pub fn answers(node: NodeId, image: &str) -> bool {
    with(|ceph| {
        let has_data = ceph.daemons.accepts(node) && !ceph.pool.stalled.contains(pool::name(image));
        ceph.daemons.round_trip(node).is_some() && (has_data || ceph.blocklist.lists(node, None))
    })
}

/// Makes the placement group with the header of a volume inactive, or active again. The volume need not exist.
pub fn stall(image: &str, is_stalled: bool) {
    let name = pool::name(image);
    with(|ceph| {
        if is_stalled {
            ceph.pool.stalled.insert(name.to_owned());
        } else {
            ceph.pool.stalled.remove(name);
        }
    });
}

/// Fills each OSD to this percentage, as long as all are in.
pub fn fill(percent: u32) {
    with(|ceph| ceph.daemons.percent = percent);
}

/// Delays the effect of each command by up to this time.
pub fn slow(most: Duration) {
    with(|ceph| ceph.slow = most);
}

/// Loses this share of the answers. The client repeats such a request after 30 to 150 s, if it still runs.
pub fn lose_answers(probability: f64) {
    with(|ceph| ceph.loss = probability);
}

async fn daemon() -> Result<()> {
    if !with(|ceph| mem::replace(&mut ceph.has_started, true)) {
        with(|ceph| ceph.daemons.create_osds());
        tokio::spawn(follow());
    }
    pending().await
}

/// Keeps the quorum, the map and the watches up to date.
async fn follow() {
    let mut network = world().network.watch();
    loop {
        let has_peered = with(|ceph| {
            ceph.blocklist.expire();
            ceph.daemons.refresh()
        });
        clients::ping(has_peered);
        drop(timeout(TICK, network.changed()).await);
    }
}

/// Waits until a condition holds.
async fn until(holds: impl Fn(&mut Ceph) -> bool + Send + Sync) {
    while !with(&holds) {
        sleep(TICK / 2).await;
    }
}

/// Sends a request that usually takes this time. It takes effect even if the caller ends meanwhile.
async fn request<T: Send + 'static>(
    queue: Queue,
    usual: Duration,
    effect: impl FnOnce(&mut Ceph) -> T + Send + 'static,
) -> T {
    let now = world().elapsed();
    let (due, loss) = with(|ceph| {
        let own = now + usual + ceph.slow.mul_f64(world().random(fastrand::Rng::f64));
        let last = &mut ceph.queues[queue as usize];
        *last = own.max(*last + Duration::from_millis(2));
        (*last, ceph.loss)
    });
    let arrival = sleep(due.saturating_sub(now));
    let task = tokio::spawn(async move {
        arrival.await;
        with(effect)
    });
    match task.await {
        Ok(answer) => {
            if world().chance(loss) {
                sleep(world().millis(30_000..=150_000)).await;
            }
            answer
        }
        Err(error) => {
            world().violate(format!("panic: Ceph: {error}"));
            pending().await
        }
    }
}

/// The arguments of a program.
fn arguments(call: &Invocation) -> Vec<String> {
    call.program.arguments.iter().map(|it| it.to_string_lossy().into_owned()).collect()
}

/// Connects a program to the monitors. After a failure, it has written the reason.
async fn connect(caller: &Process, user: &str, stderr: &mut DuplexStream) -> bool {
    let node = caller.server.id;
    let has_key = match user {
        "admin" => caller.server.is_coordinator,
        other => ["trilith", "libvirt"].contains(&other),
    };
    sleep(world().millis(20..=60)).await;
    let reached = until(move |ceph| ceph.daemons.round_trip(node).is_some());
    let is_connected = has_key && timeout(MOUNT, reached).await.is_ok();
    if !is_connected {
        let reason = if has_key { "Connection timed out" } else { "No such file or directory" };
        let line = format!("cannot connect to the monitors: {reason}\n");
        drop(stderr.write_all(line.as_bytes()).await);
    }
    is_connected
}

/// Writes a line of a program's output, which may have no reader any more.
async fn print(stdout: &mut DuplexStream, value: Value) {
    let line = format!("{value}\n");
    drop(stdout.write_all(line.as_bytes()).await);
}

/// Reports a command that the model lacks, and returns the text of its refusal.
fn unknown(command: &str) -> String {
    world().violate(format_args!("model: Ceph has no model of {command}"));
    format!("the model lacks {command}")
}
