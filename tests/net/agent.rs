//! Tests `trilithd` as a whole: it waits for a bundle, converges, keeps a good bundle when a bad one arrives, repairs
//! the configuration, stops without taking the network down, and starts again without changes.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};
use std::{fs, iter};

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use tempfile::TempDir;
use trilith_node::ports::MIGRATION;
use trilith_tests::artifact::{program, repository};
use trilith_tests::cluster::Cluster;
use trilith_tests::command::{output, run, sh};
use trilith_tests::network::Network;

/// The longest wait for anything here on a busy host.
const PATIENCE: Duration = Duration::from_secs(30);

/// The folder of a test with the files of the boot medium.
pub(crate) const MEDIUM: &str = "medium";

/// A running agent with its own view of the file systems: /run contains only the agent's folder, and /etc only the
/// host's users. The agent thus cannot reach the host's D-Bus, units and configuration.
///
/// If the test has a folder [`MEDIUM`], the server was booted from a medium with these files.
pub(crate) struct Agent {
    child: Child,
    lines: Receiver<String>,
}

impl Agent {
    pub(crate) fn start(folder: &Path) -> Result<Self> {
        Self::start_after(":", folder)
    }

    /// Like [`Agent::start`], after running a shell command in the agent's view of the file systems.
    pub(crate) fn start_after(line: &str, folder: &Path) -> Result<Self> {
        let agent = program("trilithd")?;
        let medium = folder.join(MEDIUM).display().to_string();
        let script = format!(
            "{line} && mount -t tmpfs run /run && mkdir -m 711 /run/trilith && cp /etc/passwd /etc/group /run \
             && mount -t tmpfs etc /etc && mv /run/passwd /run/group /etc \
             && mkdir -m 700 /run/trilith-boot \
             && {{ ! test -d {medium} || cp -r {medium} /run/trilith-boot/medium; }} \
             && exec {} run --bundle {} --socket {} --state {}",
            agent.display(),
            folder.join("bundle.yaml").display(),
            folder.join("agent.sock").display(),
            folder.join("state").display(),
        );
        let mut child = Command::new("unshare")
            .args(["--mount", "sh", "-c", &script])
            .stderr(Stdio::piped())
            .spawn()
            .context("cannot start the agent")?;
        let stderr = child.stderr.take().context("the agent has no stderr")?;
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            BufReader::new(stderr).lines().map_while(Result::ok).try_for_each(|line| {
                eprintln!("{line}");
                sender.send(line)
            })
        });
        Ok(Self { child, lines })
    }

    /// Waits for a log line with this text, and returns the lines before it.
    pub(crate) fn until(&self, text: &str) -> Result<Vec<String>> {
        let mut before = Vec::new();
        loop {
            let line = self.lines.recv_timeout(PATIENCE);
            let line = line.with_context(|| format!("the agent never said: {text}"))?;
            if line.contains(text) {
                return Ok(before);
            }
            before.push(line);
        }
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        let pid = i32::try_from(self.child.id())?;
        Ok(kill(Pid::from_raw(pid), signal)?)
    }

    /// The output of a shell command in the agent's view of the file systems.
    pub(crate) fn shell(&self, line: &str) -> Result<String> {
        let target = self.child.id().to_string();
        run(Command::new("nsenter").args(["--mount", "--target", &target, "sh", "-c", line]))
    }

    /// Atomically writes a file into a folder in the agent's view of the file systems.
    pub(crate) fn place(&self, folder: &str, name: &str, text: &str) -> Result<()> {
        let script =
            format!("mkdir -p {folder} && cat > {folder}/new && mv {folder}/new {folder}/{name}");
        let mut shell = Command::new("nsenter")
            .args(["--mount", "--target", &self.child.id().to_string(), "sh", "-c", &script])
            .stdin(Stdio::piped())
            .spawn()
            .context("cannot enter the agent's view")?;
        shell.stdin.take().context("no stdin")?.write_all(text.as_bytes())?;
        let status = shell.wait()?;
        ensure!(status.success(), "{script}: {status}");
        Ok(())
    }

    pub(crate) fn stop(mut self) -> Result<()> {
        self.signal(Signal::SIGTERM)?;
        let status = self.child.wait()?;
        ensure!(status.success(), "the agent ended with {status}");
        Ok(())
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        // After `stop` the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Node 1 of the homelab cluster file, with a NIC that is one end of a cable.
pub(crate) struct Node {
    folder: TempDir,
    cluster: Cluster,
    bundle: String,
}

impl Node {
    pub(crate) fn new() -> Result<Self> {
        sh("ip link add nic0 address 52:54:00:00:01:00 type veth peer name wire0")?;
        sh("ip link set wire0 up")?;
        let cluster = homelab()?;
        let bundle = cluster.bundle(1)?;
        Ok(Self { folder: tempfile::tempdir()?, cluster, bundle })
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.folder.path().join("agent.sock")
    }

    /// Writes the node's own bundle into the agent's folder.
    pub(crate) fn give_own(&self) -> Result<()> {
        self.give(&self.bundle)
    }

    fn bundle(&self) -> PathBuf {
        self.folder.path().join("bundle.yaml")
    }

    /// Atomically writes a bundle into the agent's folder.
    fn give(&self, text: &str) -> Result<()> {
        let beside = self.folder.path().join("new");
        fs::write(&beside, text)?;
        Ok(fs::rename(beside, self.bundle())?)
    }

    pub(crate) fn status(&self, wait: &[&str]) -> Result<Value> {
        let mut status = Command::new(program("trilithd")?);
        status.args(["status", "--json", "--socket"]).arg(self.socket());
        let answer = output(status.args(wait))?;
        ensure!(answer.status.success(), "{}", String::from_utf8_lossy(&answer.stderr));
        Ok(serde_json::from_slice(&answer.stdout)?)
    }
}

/// The homelab cluster file with new secrets, so each call creates another cluster.
fn homelab() -> Result<Cluster> {
    Cluster::sample(&repository().join("tests/clusters/valid/homelab.yaml"))
}

fn has_address() -> Result<bool> {
    Ok(sh("ip -brief address show dev nic0")?.contains("10.10.0.1/24"))
}

/// The kernel may choose only among these ports and two others.
fn ports_of_incoming_vms_stay_free() -> Result<()> {
    const RANGE: &str = "/proc/sys/net/ipv4/ip_local_port_range";
    let (before, (low, high)) = (fs::read_to_string(RANGE)?, MIGRATION);
    fs::write(RANGE, format!("{} {}", low - 1, high + 1))?;
    let sockets: Vec<_> = iter::from_fn(|| TcpListener::bind("[::]:0").ok()).collect();
    let ports = sockets.iter().map(|socket| Ok(socket.local_addr()?.port()));
    assert_eq!(ports.collect::<Result<BTreeSet<_>>>()?, [low - 1, high + 1].into());
    Ok(fs::write(RANGE, before)?)
}

#[test]
fn the_agent_converges_repairs_and_restarts() -> Result<()> {
    let _network = Network::isolate()?;
    let node = Node::new()?;
    let agent = Agent::start(node.folder.path())?;

    agent.until("This node has no node bundle")?;
    agent.until("52:54:00:00:01:00")?;
    assert_eq!(node.status(&[])?["bundle"]["source"], Value::Null);
    assert!(!has_address()?, "without a bundle it does nothing");

    node.give(&node.bundle)?;
    agent.until("network: plan: ")?;
    agent.until("network: converged")?;
    let status = node.status(&[])?;
    assert_eq!(status["node"]["name"], "hv1");
    assert_eq!(status["subjects"]["network"]["state"], "converged");
    // Services cannot converge, because this /run has no D-Bus, and the host lacks a node's users and check programs.
    assert_ne!(status["subjects"]["services"]["state"], "converged");
    assert!(has_address()?);
    ports_of_incoming_vms_stay_free()?;

    node.give(&node.bundle.replace("10.10.0.254", "10.10.0.253"))?;
    agent.until("the bundle was changed after")?;
    node.give(&node.cluster.sign(&node.bundle.replace("subnet", "subent"))?)?;
    agent.until("unknown key `subent`")?;
    let status = node.status(&[])?;
    assert_ne!(status["bundle"]["problems"], Value::Array(Vec::new()));
    assert_eq!(status["subjects"]["network"]["state"], "converged", "the last good bundle goes on");

    node.give(&node.bundle)?;
    agent.until("node bundle read")?;
    agent.signal(Signal::SIGHUP)?;
    agent.until("node bundle read")?;
    assert_eq!(node.status(&[])?["bundle"]["problems"], Value::Array(Vec::new()));

    let before = Instant::now();
    sh("ip address flush dev nic0 scope global")?;
    agent.until("network: converged")?;
    // Without the kernel's event, the agent would look again after ten minutes.
    assert!(before.elapsed() < Duration::from_secs(10), "{:?}", before.elapsed());
    assert!(has_address()?);

    agent.stop()?;
    assert!(has_address()?, "the network stays");
    let agent = Agent::start(node.folder.path())?;
    let said = agent.until("network: converged")?;
    assert!(!said.iter().any(|line| line.contains("network: plan: ")), "nothing to do: {said:#?}");
    agent.stop()
}

/// The agent refuses the bundle of another cluster or node with a reason and changes nothing, whether the bundle
/// arrives while the agent runs or before it starts.
#[test]
fn a_bundle_of_another_node_or_cluster_is_refused() -> Result<()> {
    let _network = Network::isolate()?;
    let node = Node::new()?;
    node.give(&node.bundle)?;
    let agent = Agent::start(node.folder.path())?;
    agent.until("network: converged")?;
    let belonging = node.folder.path().join("state/belonging.yaml");
    let before = fs::read(&belonging)?;

    node.give(&node.cluster.bundle(2)?)?;
    agent.until("this machine is node 1 (hv1) of the cluster home")?;
    node.give(&homelab()?.bundle(1)?)?;
    agent.until("to give the machine away, erase its disks")?;
    let status = node.status(&[])?;
    assert_eq!(status["node"]["name"], "hv1", "the last good bundle goes on");
    assert_eq!(status["subjects"]["network"]["state"], "converged");
    let reason = status["bundle"]["problems"][0]["reason"].as_str().context("no reason")?;
    assert!(reason.contains("the bundle is for node 1 (hv1)"), "{reason}");
    agent.stop()?;

    sh("ip address flush dev nic0 scope global")?;
    let agent = Agent::start(node.folder.path())?;
    agent.until("to give the machine away, erase its disks")?;
    let status = node.status(&[])?;
    assert_eq!(status["node"], Value::Null);
    assert_eq!(status["subjects"]["network"]["state"], "waiting");
    assert!(!has_address()?, "nothing is started");
    assert_eq!(fs::read(&belonging)?, before, "nothing is overwritten");

    let missing = node.bundle.lines().filter(|line| !line.starts_with("  bgp: "));
    node.give(&missing.collect::<Vec<_>>().join("\n"))?;
    agent.until("missing field `bgp`")?;
    assert!(!has_address()?);
    node.give(&node.bundle)?;
    agent.until("network: converged")?;
    agent.stop()
}

/// The agent refuses a bundle that is older than the newest one, even after a restart: the older bundle may admit
/// clients whose access has been revoked.
#[test]
fn an_older_bundle_needs_the_operators_approval() -> Result<()> {
    let _network = Network::isolate()?;
    let node = Node::new()?;
    let (old, new) = (&node.bundle, node.cluster.bundle(1)?);
    node.give(&new)?;
    let agent = Agent::start(node.folder.path())?;
    agent.until("network: converged")?;
    node.give(old)?;
    agent.until("the bundle is older")?;
    let status = node.status(&[])?;
    let reason = status["bundle"]["problems"][0]["reason"].as_str().context("no reason")?;
    assert!(reason.contains("make a new one with `trilith cluster bundle`"), "{reason}");
    assert_eq!(status["node"]["name"], "hv1", "the newer one goes on");
    agent.stop()?;
    let agent = Agent::start(node.folder.path())?;
    agent.until("the bundle is older")?;
    assert_eq!(node.status(&[])?["node"], Value::Null, "there is no other one");

    // The message contains the command that accepts the older bundle.
    let accept = reason.split('`').find(|word| word.starts_with("echo ")).context("no command")?;
    run(Command::new("sh").args(["-c", accept]))?;
    agent.until("node bundle read")?;
    node.give(&node.cluster.bundle(1)?)?;
    agent.until("node bundle read")?;
    node.give(old)?;
    agent.until("the bundle is older")?;
    agent.stop()
}

/// A VM gets its first bundle from its firmware again at every boot.
#[test]
fn the_newest_bundle_of_all_sources_counts() -> Result<()> {
    let _network = Network::isolate()?;
    let node = Node::new()?;
    let state = node.folder.path().join("state");
    fs::create_dir_all(&state)?;
    let (credential, installation) =
        (node.folder.path().join("trilith.bundle"), state.join("bundle.yaml"));
    let new = node.cluster.bundle(1)?;
    for (first, second, counts) in
        [(&node.bundle, &new, &installation), (&new, &node.bundle, &credential)]
    {
        fs::write(&credential, first)?;
        fs::write(&installation, second)?;
        let mut check = Command::new(program("trilithd")?);
        check.args(["check", "--state"]).arg(&state);
        let said = output(check.env("CREDENTIALS_DIRECTORY", node.folder.path()))?;
        let said = String::from_utf8_lossy(&said.stdout).into_owned();
        assert!(said.contains(&format!("from {}", counts.display())), "{said}");
    }
    Ok(())
}
