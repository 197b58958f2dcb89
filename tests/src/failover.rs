//! Failures of nodes in the lab's cluster, and what the cluster does about them.

use std::fs;
use std::io::{BufRead as _, BufReader, Lines};
use std::process::{Child, ChildStdout, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tempfile::NamedTempFile;
use trilith_cluster::fencing::Availability;
use trilith_cluster::vms::api::VmView;

use crate::api::{prepare, trilith};
use crate::lab::{Container, Lab, Spec};
use crate::quorums::{PATIENCE, all_formed, start};

/// The line of a cluster file with the shortest times before a fence and before a restart.
pub const QUICK: &str = "availability: {fence_after: 5s, boot_time: 1m}\n";
/// Writes to objects on all OSDs until its input ends, and then prints the longest wait in seconds.
const WRITER: &str = "import os, rados, select, sys, time
cluster = rados.Rados(conffile='')
cluster.connect()
pool, longest = cluster.open_ioctx('machines'), 0
print(flush=True)
while not select.select([sys.stdin], [], [], 0.1)[0]:
    begin = time.monotonic()
    for write in [pool.aio_write_full(f'stall{it}', b'x') for it in range(16)]:
        write.wait_for_complete()
    longest = max(longest, time.monotonic() - begin)
print(longest, flush=True)
os._exit(0)  # exit handlers can crash the threads of librados";

/// A lab whose cluster file also has [`QUICK`].
pub fn quick_lab(spec: Spec) -> Result<Lab> {
    let file = NamedTempFile::new()?;
    fs::write(&file, fs::read_to_string(&spec.cluster)? + QUICK)?;
    Lab::tied(&Spec { cluster: file.path().to_owned(), ..spec })
}

/// Like [`crate::api::cluster`], with [`QUICK`].
pub fn quick_cluster() -> Result<Lab> {
    let lab = quick_lab(Spec::sample()?)?;
    start(&lab, &lab.names())?;
    prepare(&lab).map(|()| lab)
}

/// A program on a coordinator that keeps writing to all OSDs.
pub struct Writer(Child, Lines<BufReader<ChildStdout>>);

impl Writer {
    /// Starts it, and waits until it is connected.
    pub fn start(node: &Container<'_>) -> Result<Self> {
        let mut python = node.command("python3")?;
        let mut writer =
            python.args(["-c", WRITER]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(writer.stdout.take().context("it has no output")?).lines();
        lines.next().context("the writer does not start")??;
        Ok(Self(writer, lines))
    }

    /// Ends it, and returns the longest wait of a write in seconds.
    pub fn longest_wait(mut self) -> Result<f64> {
        // This closes its input.
        self.0.wait()?;
        Ok(self.1.next().context("the writer has failed")??.parse()?)
    }
}

/// The state that `trilith cluster availability` shows.
pub fn state(lab: &Lab) -> Result<Availability> {
    Ok(serde_json::from_str(&trilith(lab, "cluster availability --json")?)?)
}

/// The primary. Fails unless there is one, no node is ill, and every node can be fenced.
pub fn is_ready(lab: &Lab) -> Result<Container<'_>> {
    let state = state(lab)?;
    let is_missing = !state.fences.is_empty() || !state.silent.is_empty();
    ensure!(!is_missing && state.unprotected.is_empty() && state.ill.is_empty(), "{state:?}");
    lab.node(state.primary.context("there is no primary")?.as_str())
}

/// Waits until [`is_ready`] succeeds.
pub fn ready(lab: &Lab) -> Result<Container<'_>> {
    lab.node("n4")?.until("all nodes are protected", PATIENCE, || is_ready(lab))
}

/// Waits until the QEMU of a VM runs on another node than `failed`, and returns the time since the failure.
pub fn runs_elsewhere(lab: &Lab, vm: &VmView, failed: &str, since: Instant) -> Result<Duration> {
    let others: Vec<_> = lab.nodes().filter(|node| node.name() != failed && node.is_on()).collect();
    // Without the brackets, the pattern would also match the shell that looks for it.
    let find = format!("pgrep --full '[-]uuid {}'", vm.id);
    others.first().context("no node is left")?.until(
        "the VM runs on another node",
        PATIENCE,
        || {
            ensure!(others.iter().any(|node| node.shell(&find).is_ok()), "it runs nowhere");
            Ok(since.elapsed())
        },
    )
}

/// Switches a fenced node on, and waits until Ceph admits it again.
pub fn bring_back(lab: &Lab, name: &str) -> Result<()> {
    let other = lab.nodes().find(Container::is_on).context("no node is on")?;
    // Ceph also blocks single clients, with another number behind the slash.
    let blocked =
        || other.shell("timeout 60 ceph osd blocklist ls").map(|it| it.matches(":0/0 ").count());
    ensure!(blocked()? == 3, "Ceph does not block all three addresses of {name}");
    lab.start(name)?;
    all_formed(lab)?;
    ready(lab)?;
    ensure!(blocked()? == 0, "Ceph still blocks {name}");
    Ok(())
}
