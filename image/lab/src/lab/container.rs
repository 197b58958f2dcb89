//! One node of a lab: runs commands in it, and reads its agent's status and its journal.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use nix::sched::{CloneFlags, setns};
use trilith_config::cluster_file::Node;
use trilith_types::status::{NodeStatus, State};

use super::plan::NodePlan;
use super::{Lab, VAR, power};
use crate::cluster::pings;
use crate::command::{output, run, tail};

/// The shortest and the longest pause between two attempts, see [`after`].
const PAUSES: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(1)];

/// The state of the agent to wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// The agent answers.
    Answers,
    /// No subject has a step left.
    Settled,
    /// Every subject has converged, apart from the free space in /var.
    Converged,
}

/// A node of a lab, on or off.
#[derive(Debug, Clone, Copy)]
pub struct Container<'a> {
    lab: &'a Lab,
    plan: &'a NodePlan,
}

impl<'a> Container<'a> {
    pub(super) fn new(lab: &'a Lab, plan: &'a NodePlan) -> Self {
        Self { lab, plan }
    }

    /// The node's name.
    pub fn name(&self) -> &'a str {
        &self.plan.name
    }

    /// The node's section of the cluster file.
    pub fn config(&self) -> Result<&'a Node> {
        self.lab.cluster.node(self.plan.id)
    }

    /// The path of the node's /var on the host.
    pub fn var(&self) -> PathBuf {
        self.lab.node_folder(self.plan).join(VAR)
    }

    /// Steps the clock to this offset, such as `-3600s`, within a second. Only nodes in [`super::Spec::clocks`] follow.
    pub fn set_clock(&self, offset: &str) -> Result<()> {
        Ok(trilith_host::fs::replace(self.var().join(super::boot::OFFSET), offset)?)
    }

    /// The node's disks for OSDs, as devices of the host.
    pub fn disks(&self) -> impl Iterator<Item = &'a Path> {
        self.plan.disks.iter().filter_map(|disk| disk.device.as_deref())
    }

    /// The path of the running node's root file system on the host.
    pub fn root(&self) -> Result<PathBuf> {
        let leader = self.leader().with_context(|| format!("{} is off", self.name()))?;
        Ok(format!("/proc/{leader}/root").into())
    }

    /// Whether the node has any running process.
    pub fn is_on(&self) -> bool {
        power::is_populated(&self.lab.keeper.group(self.name()))
    }

    /// The host's process ID of the node's process 1; `None` if it does not run.
    pub fn leader(&self) -> Option<u32> {
        let group = self.lab.keeper.group(self.name());
        let lists =
            ["payload/init.scope", "payload"].map(|below| group.join(below).join("cgroup.procs"));
        let processes =
            lists.iter().filter_map(|list| fs::read_to_string(list).ok()).collect::<String>();
        let mut numbers = processes.lines().filter_map(|line| line.parse().ok());
        numbers.find(|number| is_first(*number))
    }

    /// A command on the node as root, in all of the node's namespaces.
    pub fn command(&self, program: &str) -> Result<Command> {
        let leader = self.leader();
        let leader = leader.with_context(|| {
            format!("{0} is off: `ci/lab start {0}` switches it on", self.name())
        })?;
        let mut command = Command::new("nsenter");
        command
            .args(["--target", &leader.to_string()])
            .args([
                "--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--time", "--root",
                "--wd",
            ])
            .args(["--", "/usr/bin/env", "--ignore-environment", "HOME=/root", "LANG=C.UTF-8"])
            .arg(format!("TERM={}", std::env::var("TERM").unwrap_or_else(|_| "dumb".into())))
            .arg("PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
            .arg(program);
        Ok(command)
    }

    /// Runs a shell command on the node and returns its output.
    pub fn shell(&self, line: &str) -> Result<String> {
        run(self.command("/bin/sh")?.args(["-c", line]))
            .with_context(|| format!("on {}", self.name()))
    }

    /// The current status of the node's agent.
    pub fn status(&self) -> Result<NodeStatus> {
        self.ask(&[])
    }

    fn ask(&self, arguments: &[&str]) -> Result<NodeStatus> {
        let answer = output(self.command("trilithd")?.args(["status", "--json"]).args(arguments))?;
        // The exit code shows whether the node has converged. The text is needed in any case.
        serde_json::from_slice(&answer.stdout).with_context(|| {
            format!(
                "{}: no status: {}",
                self.name(),
                String::from_utf8_lossy(&answer.stderr).trim_end()
            )
        })
    }

    /// Waits until the agent has reached this state. The error contains the agent's last status and the end of its
    /// journal.
    pub fn wait(&self, what: Wait, patience: Duration) -> Result<NodeStatus> {
        let deadline = Instant::now() + patience;
        let mut status = self.until("its agent answers", patience, || self.status())?;
        while !what.holds(&status) {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                bail!("{} has not {what:?}: {}\n{}", self.name(), text(&status), self.last_words());
            }
            // The agent also waits for free space in /var, which does not count here, so it is asked again soon.
            let seconds = left.as_secs().clamp(1, 5).to_string();
            status = self.ask(&["--wait", what.word(), "--timeout", &seconds])?;
        }
        Ok(status)
    }

    /// Waits until `accept` returns true for the status.
    pub fn wait_status(
        &self,
        what: &str,
        patience: Duration,
        accept: impl Fn(&NodeStatus) -> bool,
    ) -> Result<NodeStatus> {
        self.until(what, patience, || {
            let status = self.status()?;
            ensure!(accept(&status), "{}", text(&status));
            Ok(status)
        })
    }

    /// Repeats `attempt` until it succeeds.
    pub fn until<T>(
        &self,
        what: &str,
        patience: Duration,
        mut attempt: impl FnMut() -> Result<T>,
    ) -> Result<T> {
        let deadline = Instant::now() + patience;
        loop {
            let begin = Instant::now();
            let error = match attempt() {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            if Instant::now() >= deadline {
                bail!("{}: waiting until {what}: {error:#}\n{}", self.name(), self.last_words());
            }
            thread::sleep(after(begin.elapsed()));
        }
    }

    /// The last lines of the node's journal, or of its console if it has no journal.
    pub fn last_words(&self) -> String {
        let journal =
            self.shell("journalctl --boot --lines 30 --no-pager --output short-monotonic");
        let console = || tail(&self.lab.console(self.name()).unwrap_or_default(), 30);
        journal.unwrap_or_else(|_| console())
    }

    /// Pings every address of another node with the largest packets that fit into its network's MTU without
    /// fragmentation.
    pub fn ping_all(&self, other: &Self) -> Result<()> {
        let targets = pings(&other.config()?.networks);
        targets.iter().try_for_each(|(address, payload)| {
            let size = payload.to_string();
            run(self
                .lab
                .enter_network(self)?
                .args(["ping", "-q", "-c", "1", "-W", "5", "-M", "do", "-s", &size])
                .arg(address.to_string()))
            .map(drop)
        })
    }
}

impl Lab {
    /// A command of this host in the network of a running node.
    pub fn enter_network(&self, node: &Container<'_>) -> Result<Command> {
        let leader = node.leader().with_context(|| format!("{} is off", node.name()))?;
        let mut command = Command::new("nsenter");
        command.args(["--target", &leader.to_string(), "--net"]);
        Ok(command)
    }

    /// Runs a closure in the network of a running node.
    pub fn inside_node<T: Send>(
        &self,
        node: &Container<'_>,
        act: impl FnOnce() -> Result<T> + Send,
    ) -> Result<T> {
        let leader = node.leader().with_context(|| format!("{} is off", node.name()))?;
        within(Path::new(&format!("/proc/{leader}/ns/net")), act)
    }
}

/// Runs a closure in a network namespace.
pub(super) fn within<T: Send>(network: &Path, act: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    let network = File::open(network).context("cannot open the network")?;
    // `setns` changes only the calling thread, so the closure gets its own thread.
    let thread = || {
        setns(network, CloneFlags::CLONE_NEWNET).context("cannot enter the network")?;
        act()
    };
    thread::scope(|scope| scope.spawn(thread).join())
        .map_err(|_| anyhow!("a panic in another network"))?
}

impl Wait {
    fn word(self) -> &'static str {
        match self {
            Self::Converged => "converged",
            Self::Answers | Self::Settled => "settled",
        }
    }

    fn holds(self, status: &NodeStatus) -> bool {
        match self {
            Self::Answers => true,
            Self::Settled => status.subjects.values().all(|subject| subject.state.is_settled()),
            // The free space in /var is that of this host's disk, which may be almost full.
            Self::Converged => {
                let mut subjects = status.subjects.iter().filter(|(name, _)| *name != "var");
                status.bundle.source.is_some()
                    && status.bundle.problems.is_empty()
                    && subjects.all(|(_, subject)| subject.state == State::Converged)
            }
        }
    }
}

/// The pause after an attempt that took this long. Most attempts start programs on a node, whose services need the
/// processors as well: without pauses, tests would use up a core while they wait.
fn after(attempt: Duration) -> Duration {
    (attempt * 3).clamp(PAUSES[0], PAUSES[1])
}

/// Whether a process is process 1 of its innermost PID namespace.
fn is_first(number: u32) -> bool {
    let status = fs::read_to_string(format!("/proc/{number}/status")).unwrap_or_default();
    let inner = status.lines().find_map(|line| line.strip_prefix("NSpid:"));
    inner.and_then(|line| line.split_whitespace().last()) == Some("1")
}

/// A status in one line: every subject with its state, and reasons shortened.
pub fn text(status: &NodeStatus) -> String {
    let problems = status.bundle.problems.iter().map(|problem| format!("bundle: {problem}"));
    let subjects =
        status.subjects.iter().map(|(name, subject)| format!("{name} {}", subject.state));
    let all: Vec<_> = problems.chain(subjects).map(|text| short(&text)).collect();
    if all.is_empty() { "no bundle".to_owned() } else { all.join(", ") }
}

/// Shortens a reason for an overview.
fn short(text: &str) -> String {
    const LONG: usize = 200;
    let mut short: String = text.chars().take(LONG).collect();
    if short.len() < text.len() {
        short.push('…');
    }
    short
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_are_longer_after_expensive_attempts() {
        let after = |attempt| after(Duration::from_millis(attempt)).as_millis();
        assert_eq!([after(0), after(50), after(2000)], [20, 150, 1000]);
    }
}
