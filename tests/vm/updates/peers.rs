//! Tests downloading a release from other nodes before the source. Three nodes of a cluster are connected to one
//! switch, each with its real agent in a network namespace of its own. The other nodes also run the real program that
//! reads their slots, with the release on a loop device.

use std::fs::{self, OpenOptions};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tempfile::TempDir;
use trilith_tests::artifact;
use trilith_tests::build::divided;
use trilith_tests::cluster::Cluster;
use trilith_tests::command::sh;
use trilith_tests::loops::Loop;
use trilith_tests::network::{Neighbour, Network};
use trilith_tests::program::Program;
use trilith_types::status::update::State;

use super::METADATA;
use super::world::{STAGED, World};

/// The size of each of the forty files in bytes, and the number of files that differ.
const FILE: usize = 1_500_000;
const DIFFER: usize = 20;

/// The block size of the hash tree in bytes.
const BLOCK: usize = 4096;

/// A cluster whose nodes are connected to one switch.
pub(super) struct Lan(pub(super) Cluster);

impl Lan {
    /// Creates the switch in the network of the calling thread.
    pub(super) fn new() -> Result<Self> {
        let network = Network::isolate()?;
        network.switch("lan")?;
        // Node 1 is in this namespace as well, so the bridge would answer ARP requests for its address, with a MAC
        // address that changes when a port is added. Other nodes would then lose the connection.
        sh("ip link set lan arp off")?;
        Ok(Self(Cluster::sample(&artifact::cluster("homelab.yaml"))?))
    }

    /// Starts the agent of a node, with this folder as its /run. `command` enters the node's network.
    pub(super) fn agent(&self, id: u16, folder: &Path, mut command: Command) -> Result<Program> {
        fs::create_dir_all(folder.join("run/trilith"))?;
        fs::write(folder.join("bundle.yaml"), self.0.bundle(id)?)?;
        let script = format!(
            "mount --bind {run} /run && cp /etc/passwd /etc/group /run && mount -t tmpfs etc /etc \
             && mv /run/passwd /run/group /etc && exec {} run --bundle {} --state {}",
            artifact::program("trilithd")?.display(),
            folder.join("bundle.yaml").display(),
            folder.join("state").display(),
            run = folder.join("run").display(),
        );
        let agent = Program::start(command.args(["unshare", "--mount", "sh", "-c", &script]))?;
        agent.until("peers: listening on")?;
        Ok(agent)
    }
}

/// Creates the NIC of a node, with a cable to the switch.
pub(super) fn nic(id: u16) -> Result<String> {
    let nic = format!("nic{id}");
    let mac = format!("52:54:00:00:{id:02}:00");
    sh(&format!("ip link add {nic} address {mac} type veth peer name wire{id}"))?;
    sh(&format!("ip link set wire{id} master lan up"))?;
    Ok(nic)
}

/// Another node, which runs 1.0-2.
struct Other {
    disk: Loop,
    agent: Option<Program>,
    share: Share,
    _home: (Neighbour, TempDir),
}

impl Other {
    fn new(lan: &Lan, id: u16, world: &World) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("other").tempdir_in(artifact::target())?;
        let disk = divided(&folder, &world.next, "1.0-2")?;
        disk.tell_partitions(&folder.path().join("run"))?;
        let home = Neighbour::new()?;
        home.take(&nic(id)?)?;
        let agent = Some(lan.agent(id, folder.path(), home.command())?);
        let share = share(folder.path())?;
        Ok(Self { disk, agent, share, _home: (home, folder) })
    }

    /// Corrupts every block of the release that is new in 1.0-2, so the node then sends wrong data.
    fn spoil(&self, world: &World) -> Result<()> {
        let old = fs::read(world.operator.at("first/trilith_1.0-1.root"))?;
        let new = fs::read(world.next.path("root"))?;
        let device = OpenOptions::new().write(true).open(self.disk.partition(2))?;
        for (block, (old, new)) in old.chunks(BLOCK).zip(new.chunks(BLOCK)).enumerate() {
            if old != new {
                device.write_all_at(&[!new[0]], (block * BLOCK) as u64)?;
            }
        }
        Ok(device.sync_all()?)
    }
}

/// The program that reads slots. Like systemd's socket activation, a loop starts it again whenever it ends because it
/// has no requests. It has no access to the network.
struct Share(Child);

impl Share {
    fn signal(&self, signal: Signal) -> Result<()> {
        Ok(killpg(Pid::from_raw(i32::try_from(self.0.id())?), signal)?)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let _gone = self.signal(Signal::SIGKILL);
        let _status = self.0.wait();
    }
}

fn share(folder: &Path) -> Result<Share> {
    let socket: PathBuf = folder.join("run/trilith-share.sock");
    let listener = OwnedFd::from(UnixListener::bind(&socket)?);
    let script = format!(
        "mount --bind {} /run && while {}; do :; done",
        folder.join("run").display(),
        artifact::program("trilith-share")?.display()
    );
    let mut command = Command::new("unshare");
    command.args(["--mount", "--net", "sh", "-c", &script]).stdin(Stdio::from(listener));
    command.process_group(0).spawn().map(Share).context("cannot start trilith-share")
}

/// Starts the agent of node 1, which gets a request for 1.0-2.
pub(super) fn requesting(lan: &Lan, world: &World) -> Result<Program> {
    nic(1)?;
    lan.agent(1, world.folder.path(), Command::new("env"))
}

/// The number of bytes that the source must send if other nodes have root and hash tree: metadata, manifests and the
/// UKI.
fn beside_the_slot(world: &World) -> Result<u64> {
    let next = world.operator.manifest("1.0-2")?;
    Ok(next.uki.whole.size + 2 * METADATA)
}

fn noted(state: &State, words: &str) -> Result<()> {
    ensure!(state.notes.iter().any(|note| note.contains(words)), "{words}: {:?}", state.notes);
    Ok(())
}

#[test]
fn others_send_the_slot_and_the_source_the_rest() -> Result<()> {
    let lan = Lan::new()?;
    let world = World::differing(FILE, DIFFER)?;
    let _agent = requesting(&lan, &world)?;
    let (second, mut third) = (Other::new(&lan, 2, &world)?, Other::new(&lan, 3, &world)?);
    let next = world.operator.manifest("1.0-2")?;
    let differs = (FILE * DIFFER) as u64;
    ensure!(next.root.deltas[0].download.size > differs, "the delta is smaller than what differs");

    world.web.take_sent();
    let state = world.update(&[])?.wait(STAGED)?;
    world.is_staged()?;
    let sent = world.web.take_sent();
    eprintln!("two other nodes: {} bytes from them, {sent} from the source", state.from_peers);
    ensure!(sent < beside_the_slot(&world)?, "{sent}");
    ensure!(state.from_peers > differs && state.from_peers < 2 * differs, "{}", state.from_peers);
    ensure!(!state.notes.iter().any(|note| note.contains("hv")), "{:?}", state.notes);

    // One of the nodes sends wrong data, so the other one provides the rest.
    world.reset()?;
    second.spoil(&world)?;
    let state = world.update(&[])?.wait(STAGED)?;
    world.is_staged()?;
    noted(&state, "hv2: sent data that does not match the release")?;
    let sent = world.web.take_sent();
    eprintln!(
        "one sends wrong data: {} bytes from the other, {sent} from the source",
        state.from_peers
    );
    ensure!(sent < beside_the_slot(&world)?, "{sent}");

    // The other node also stops during the download, so the source provides the rest.
    world.reset()?;
    let mut updating = world.update(&[])?;
    updating.until_so("something comes from others", |state| state.from_peers > 2 << 20)?;
    drop(third.agent.take());
    let state = updating.until(STAGED)?;
    drop(updating);
    world.is_staged()?;
    noted(&state, "hv2: sent data that does not match the release")?;
    noted(&state, "hv3: does not send the release that it has")?;
    let sent = world.web.take_sent();
    eprintln!("the other one stops: {} bytes from it, {sent} from the source", state.from_peers);
    ensure!(sent > beside_the_slot(&world)?, "nothing came from the source");
    ensure!(sent < next.root.deltas[0].download.size, "{sent}: what was there came again");
    Ok(())
}

/// Two nodes start without a copy in the cluster: the second one waits until the first one has the release.
#[test]
fn one_download_from_the_source_serves_all_nodes() -> Result<()> {
    let lan = Lan::new()?;
    let world = World::differing(FILE, DIFFER)?;
    let later = world.another()?;
    let _agent = requesting(&lan, &world)?;
    let _share = share(world.folder.path())?;
    let home = Neighbour::new()?;
    home.take(&nic(3)?)?;
    let _later = lan.agent(3, later.folder.path(), home.command())?;

    let mut one = world.update(&[])?;
    one.until_so("it fetches", |state| state.fetching.is_some())?;
    // Both updaters are stopped in these states, so that the result does not depend on their speed.
    one.signal(Signal::SIGSTOP)?;
    let mut other = later.update(&[])?;
    other.until("waiting for hv1 to download the release")?;
    other.signal(Signal::SIGSTOP)?;
    one.signal(Signal::SIGCONT)?;
    one.until(STAGED)?;
    // udev would have written these entries by now.
    world.disk.tell_partitions(&world.at("run"))?;
    world.web.take_sent();
    other.signal(Signal::SIGCONT)?;
    let state = other.until(STAGED)?;
    drop((one, other));
    world.is_staged()?;
    later.is_staged()?;
    let sent = world.web.take_sent();
    eprintln!("second node: {} bytes from the first, {sent} from the source", state.from_peers);
    ensure!(state.from_peers > (FILE * DIFFER) as u64, "{}", state.from_peers);
    ensure!(sent < beside_the_slot(&world)?, "{sent}");
    Ok(())
}

/// A node that hangs delays the download for at most two tries.
#[test]
fn one_hanging_node_does_not_block_a_download() -> Result<()> {
    let lan = Lan::new()?;
    let world = World::differing(FILE, DIFFER)?;
    let _agent = requesting(&lan, &world)?;
    let second = Other::new(&lan, 2, &world)?;
    let mut updating = world.update(&[])?;
    updating.until_so("something comes from others", |state| state.from_peers > 2 << 20)?;
    second.share.signal(Signal::SIGSTOP)?;
    let state = updating.until(STAGED)?;
    drop(updating);
    second.share.signal(Signal::SIGCONT)?;
    world.is_staged()?;
    noted(&state, "hv2: does not send the release that it has")?;
    Ok(())
}
