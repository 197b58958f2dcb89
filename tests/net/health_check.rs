//! Tests `trilith-health-check`, the health check, with the real agent of a one-node cluster: the recorded state before an
//! upgrade, the reports during a boot, and the reaction to a boot that passes or fails. A folder replaces the ESP, and
//! a script replaces the reboot.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::Signal;
use nix::time::{ClockId, clock_gettime};
use serde_json::Value;
use trilith_lifecycle::health_check::LIMIT;
use trilith_tests::artifact::program;
use trilith_tests::command::run;
use trilith_tests::network::Network;
use trilith_tests::program::{PATIENCE, Program};
use trilith_types::status::trial::{
    FailedList, Spent, TrialFailure, TrialReport, TrialState, Verdict,
};

use crate::agent::{Agent, Node};

const OLD: &str = "EFI/Linux/trilith_1.0.efi";
const TRIED: &str = "EFI/Linux/trilith_2.0+2-1.efi";

/// The health check of a simulated node, whose ESP and state are folders.
struct HealthCheck {
    folder: PathBuf,
}

impl HealthCheck {
    /// Creates a node that runs release 2.0 in its first boot try, with release 1.0 as the fallback.
    fn new(node: &Node) -> Result<Self> {
        let check = Self { folder: node.folder().join("check") };
        fs::create_dir_all(check.esp().join("EFI/Linux"))?;
        fs::create_dir_all(check.folder.join("run"))?;
        for system in [OLD, TRIED] {
            fs::write(check.esp().join(system), system)?;
        }
        let script = format!("#!/bin/sh\necho rebooted >> {}/reboots\n", check.folder.display());
        fs::write(check.folder.join("reboot"), script)?;
        fs::set_permissions(check.folder.join("reboot"), fs::Permissions::from_mode(0o755))?;
        Ok(check)
    }

    fn esp(&self) -> PathBuf {
        self.folder.join("esp")
    }

    fn systems(&self) -> Result<Vec<String>> {
        let all = fs::read_dir(self.esp().join("EFI/Linux"))?;
        let mut names = all
            .map(|it| Ok(it?.file_name().to_string_lossy().into_owned()))
            .collect::<Result<Vec<_>>>()?;
        names.sort();
        Ok(names)
    }

    fn command(&self, socket: &Path) -> Result<Command> {
        let mut command = Command::new(program("trilith-health-check")?);
        command.arg("--socket").arg(socket);
        command.arg("--state").arg(self.folder.join("state"));
        command.arg("--run").arg(self.folder.join("run"));
        Ok(command)
    }

    fn remember(&self, node: &Node, limit: Duration) -> Result<String> {
        // The limit counts from the boot of the host, which may be long ago.
        let limit = Duration::from(clock_gettime(ClockId::CLOCK_BOOTTIME)?) + limit;
        let limit = limit.as_secs().to_string();
        run(self.command(&node.socket())?.args(["remember", "--version", "2.0", "--limit", &limit]))
    }

    /// Runs the health check as in a boot of the release `running`, on trial if `counted` is given.
    fn run(&self, node: &Node, running: &str, counted: Option<&str>) -> Result<Program> {
        let mut command = self.command(&node.socket())?;
        command.arg("run").arg("--esp").arg(self.esp()).args(["--running", running]);
        command.arg("--reboot").arg(self.folder.join("reboot"));
        if let Some(counted) = counted {
            command.args(["--counted", counted]);
        }
        Program::start(&mut command)
    }

    /// Marks all units of the boot as started.
    fn booted(&self) -> Result<()> {
        Ok(fs::write(self.folder.join("run/booted"), "")?)
    }

    fn kept(&self, name: &str) -> String {
        fs::read_to_string(self.folder.join("state").join(name)).unwrap_or_default()
    }

    fn said(&self) -> Result<String> {
        Ok(fs::read_to_string(self.folder.join("run/state.yaml"))?)
    }
}

fn converged(node: &Node) -> Result<Agent> {
    node.give_own()?;
    let agent = Agent::start(node.folder())?;
    agent.until("network: converged")?;
    Ok(agent)
}

/// The agent's status, once it contains the report of the health check.
fn passed_on(node: &Node) -> Result<Value> {
    let end = Instant::now() + PATIENCE;
    loop {
        let status = node.status(&[])?;
        if status["trial"] != Value::Null {
            return Ok(status);
        }
        ensure!(Instant::now() < end, "the agent does not pass it on: {status:#}");
        sleep(Duration::from_millis(100));
    }
}

const LONG: Duration = Duration::from_mins(10);

/// A boot passes once the node's state is the same as before the upgrade, and the UKI then loses its boot counter. The
/// boot does not pass while the agent does not answer or units still start. The agent passes the report on.
#[test]
fn a_boot_passes_once_the_node_state_is_as_before() -> Result<()> {
    let _network = Network::isolate()?;
    let node = Node::new()?;
    let check = HealthCheck::new(&node)?;
    let refused = check.remember(&node, LONG).unwrap_err().to_string();
    ensure!(refused.contains("the agent does not answer"), "{refused}");
    ensure!(
        check.kept("before.yaml").is_empty(),
        "the state of a node without an agent was recorded"
    );

    let agent = converged(&node)?;
    check.remember(&node, LONG)?;
    let before = check.kept("before.yaml");
    ensure!(before.contains("node: hv1") && before.contains("network: []"), "{before}");
    agent.stop()?;

    let trial = check.run(&node, "2.0", Some(TRIED))?;
    trial.until("trial: 2.0, try 1: not proven yet")?;
    trial.until("boot: units of this boot have not started yet")?;
    trial.until("agent: it does not answer: cannot connect to ")?;
    ensure!(check.said()?.contains("stand: trial"), "{}", check.said()?);
    ensure!(
        check.kept("why.yaml").contains("agent: it does not answer"),
        "{}",
        check.kept("why.yaml")
    );
    ensure!(check.systems()? == ["trilith_1.0.efi", "trilith_2.0+2-1.efi"]);

    check.booted()?;
    let agent = converged(&node)?;
    trial.until("trial: 2.0 has passed the health check in this boot")?;
    ensure!(trial.ended_well()?);
    ensure!(check.systems()? == ["trilith_1.0.efi", "trilith_2.0.efi"], "{:?}", check.systems()?);
    ensure!(fs::read_to_string(check.esp().join("EFI/Linux/trilith_2.0.efi"))? == TRIED);
    ensure!(check.kept("before.yaml").is_empty() && check.kept("why.yaml").is_empty());
    ensure!(!check.folder.join("reboots").exists());
    agent.stop()
}

/// A hanging agent counts as failed, like a dead one, and at the time limit the node reboots. After the last try the
/// fallback release reports which release failed and why, and the agent passes that on.
#[test]
fn a_boot_that_fails_the_health_check_is_recorded() -> Result<()> {
    let _network = Network::isolate()?;
    let node = Node::new()?;
    let check = HealthCheck::new(&node)?;
    check.booted()?;
    let agent = converged(&node)?;
    check.remember(&node, Duration::from_secs(40))?;

    agent.signal(Signal::SIGSTOP)?;
    let trial = check.run(&node, "2.0", Some(TRIED))?;
    trial.until("agent: it does not answer: no answer within 10 s")?;
    drop(agent);
    trial.until("agent: it does not answer: cannot connect to ")?;
    trial.until("the time of this boot is over, and it reboots: agent: it does not answer")?;
    ensure!(!trial.ended_well()?, "its unit must see a failure");
    ensure!(fs::read_to_string(check.folder.join("reboots"))? == "rebooted\n");
    ensure!(check.systems()? == ["trilith_1.0.efi", "trilith_2.0+2-1.efi"], "nothing is proven");

    // An operator booted the old release by hand. The new release still has tries left, so it has not failed.
    let old = check.run(&node, "1.0", None)?;
    ensure!(old.ended_well()? && check.kept("failed.yaml").is_empty());

    // The name that the boot loader gives the UKI after two more tries.
    fs::rename(check.esp().join(TRIED), check.esp().join("EFI/Linux/trilith_2.0+0-3.efi"))?;
    // The ESP cannot be read at first. The mirror and the updater need the report meanwhile.
    fs::remove_file(check.folder.join("run/state.yaml"))?;
    fs::write(check.esp().join("trilith"), "no folder")?;
    let old = check.run(&node, "1.0", None)?;
    for _try in 1..=2 {
        old.until("cannot check whether the release before this boot failed")?;
    }
    ensure!(check.said()?.contains("stand: old"), "{}", check.said()?);
    fs::remove_file(check.esp().join("trilith"))?;
    old.until("2.0 has failed on this node: it did not pass the health check in time: agent: ")?;
    ensure!(old.ended_well()?);
    let failed = check.kept("failed.yaml");
    ensure!(failed.contains("version: '2.0'") && failed.contains("cannot connect to"), "{failed}");
    ensure!(check.kept("before.yaml").is_empty() && check.kept("why.yaml").is_empty());

    let agent = Agent::start(node.folder())?;
    agent.until("network: converged")?;
    agent.place("/run/trilith-health-check", "state.yaml", &check.said()?)?;
    let status = passed_on(&node)?;
    let failed = &status["trial"]["failed"][0];
    ensure!(failed["version"] == "2.0", "{status:#}");
    let mut people = Command::new(program("trilithd")?);
    let people = people.args(["status", "--socket"]).arg(node.socket()).stderr(Stdio::inherit());
    let text = run(people).context("no status for people")?;
    ensure!(text.contains("2.0 has failed on this node ("), "{text}");
    agent.stop()
}

/// Prepares the boot after the last try of 2.0, in which the ESP cannot be listed.
fn fallen_back(node: &Node) -> Result<(HealthCheck, Agent)> {
    let (check, agent) = (HealthCheck::new(node)?, converged(node)?);
    check.booted()?;
    check.remember(node, LONG)?;
    fs::rename(check.esp().join(TRIED), check.esp().join("EFI/Linux/trilith_2.0+0-3.efi"))?;
    fs::write(check.esp().join("trilith"), "no folder")?;
    Ok((check, agent))
}

/// The updater writes its record before it replaces the UKI that has used up its tries.
#[test]
fn the_record_of_the_next_trial_is_not_taken_for_that_of_the_last() -> Result<()> {
    let _network = Network::isolate()?;
    let node = Node::new()?;
    let (check, agent) = fallen_back(&node)?;
    let old = check.run(&node, "1.0", None)?;
    old.until("cannot check whether the release before this boot failed")?;
    check.remember(&node, LONG)?;
    fs::remove_file(check.esp().join("trilith"))?;
    ensure!(old.ended_well()?);
    ensure!(!check.kept("before.yaml").is_empty(), "the next trial has lost its record");
    agent.stop()
}

/// After a downgrade, the release to fall back to has a boot counter as well.
#[test]
fn a_fallback_that_is_on_trial_records_the_failed_release() -> Result<()> {
    let _network = Network::isolate()?;
    let node = Node::new()?;
    let (check, agent) = fallen_back(&node)?;
    let counted = "EFI/Linux/trilith_3.0+0-2.efi";
    fs::write(check.esp().join(counted), counted)?;
    let why =
        TrialFailure { version: "2.0".parse()?, root: None, why: "no OSD".into(), over: true };
    fs::write(check.folder.join("state/why.yaml"), why.text()?)?;
    // The host may have been running for longer than the limit, so that time must not count.
    let (mut spent, verdict) = (Spent::new(), Verdict::Inconclusive { reason: String::new() });
    spent.hear(Duration::ZERO, &verdict);
    let stand = TrialState::Trial { number: 2, limit: LIMIT, spent, verdict };
    let paused = TrialReport { version: "3.0".into(), stand, failed: FailedList::default() };
    fs::write(check.folder.join("run/state.yaml"), paused.text()?)?;
    fs::remove_file(check.folder.join("run/booted"))?;

    let fallback = check.run(&node, "3.0", Some(counted))?;
    fallback.until("trial: 3.0, try 2: not proven yet")?;
    check.booted()?;
    fallback.until("trial: 3.0 has passed the health check in this boot")?;
    fs::remove_file(check.esp().join("trilith"))?;
    ensure!(fallback.ended_well()?);
    let failed = check.kept("failed.yaml");
    ensure!(failed.contains("version: '2.0'") && failed.contains("no OSD"), "{failed}");
    let said = check.said()?;
    ensure!(said.contains("stand: proven") && said.contains("version: '2.0'"), "{said}");
    agent.stop()
}
