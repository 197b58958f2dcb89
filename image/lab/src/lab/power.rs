//! Switches nodes on and off: orderly shutdown, power cut, and wiping of disks.

use std::fs::{self, File};
use std::os::fd::AsFd;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use trilith_protocol::shutdown::UNIT;

use super::keeper::remove_group;
use super::{CONSOLE, Lab, VAR};
use crate::artifact;
use crate::command::{output, run};

/// The time limit for an orderly shutdown. A node that takes longer hangs.
const ORDERLY: Duration = Duration::from_secs(100);
/// The time between two looks at a shutdown. libvirt can delay its beginning by five seconds.
const LOOK: Duration = Duration::from_secs(10);
/// The time limit for killed processes to vanish.
const KILLED: Duration = Duration::from_secs(20);

impl Lab {
    /// Switches a node on.
    pub fn start(&self, name: &str) -> Result<()> {
        let node = self.plan.node(name)?;
        ensure!(!self.node(name)?.is_on(), "{name} is on already");
        self.clear_remains(name)?;
        self.plug(node)?;
        let mut boot = self.keeper.enter(&["--mount", "--net", "--pid"]);
        boot.arg(artifact::program("trilith-lab")?).arg("boot").arg(&self.folder).arg(name);
        run(&mut boot).map(drop).with_context(|| format!("{name} does not start"))
    }

    /// Shuts a node down in an orderly way.
    pub fn stop(&self, name: &str) -> Result<()> {
        self.node(name)?.shell("systemctl poweroff --no-block")?;
        // The time for its VMs does not count.
        let has_vms = || {
            let state = self.node(name).and_then(|node| node.property(UNIT, "ActiveState"));
            state.is_ok_and(|state| state == "deactivating")
        };
        while !self.emptied(name, LOOK)? && has_vms() {}
        if !self.emptied(name, ORDERLY)? {
            bail!(
                "{name} hangs in its shutdown: `ci/lab logs {name}` shows where, `ci/lab kill {name}` ends it"
            );
        }
        self.clear_remains(name)
    }

    /// Cuts a node's power: it sends no further packet, and its programs get no chance to shut down.
    ///
    /// Unlike after a real power cut, unsynced writes are kept, because the node's disks are files of this host.
    pub fn kill(&self, name: &str) -> Result<()> {
        let node = self.plan.node(name)?;
        ensure!(self.node(name)?.is_on(), "{name} is off already");
        // Freezing stops all processes at this moment, however long the rest takes.
        fs::write(self.keeper.group(name).join("cgroup.freeze"), "1")?;
        self.unplug(node)?;
        fs::write(self.keeper.group(name).join("cgroup.kill"), "1")?;
        ensure!(self.emptied(name, KILLED)?, "{name} does not die");
        self.clear_remains(name)
    }

    /// Gives a node that is off an empty /var and empty disks.
    pub fn wipe(&self, name: &str) -> Result<()> {
        let node = self.plan.node(name)?;
        ensure!(!self.node(name)?.is_on(), "{name} is on: `ci/lab kill {name}` first");
        let var = self.node_folder(node).join(VAR);
        fs::remove_dir_all(&var).with_context(|| format!("cannot empty {}", var.display()))?;
        for disk in node.disks.iter().filter_map(|disk| disk.device.as_ref()) {
            run(Command::new("blkdiscard").arg("--force").arg(disk))?;
        }
        self.furnish(node)
    }

    /// Waits until the node's control group has no process left. Returns `false` after the time limit.
    fn emptied(&self, name: &str, patience: Duration) -> Result<bool> {
        let path = self.keeper.group(name).join("cgroup.events");
        let deadline = Instant::now() + patience;
        loop {
            // The kernel reports a change only to a process that has read the file since opening it.
            let events = File::open(&path)?;
            if !populated(&std::io::read_to_string(&events)?) {
                return Ok(true);
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(false);
            }
            let mut watched = [PollFd::new(events.as_fd(), PollFlags::POLLPRI)];
            poll(&mut watched, PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX))?;
        }
    }

    /// Removes the control groups and the network of the previous run.
    fn clear_remains(&self, name: &str) -> Result<()> {
        let group = self.keeper.group(name);
        if group.exists() {
            remove_group(&group).with_context(|| format!("cannot remove {}", group.display()))?;
        }
        let node = self.plan.node(name)?;
        let mut list = self.keeper.enter(&["--mount"]);
        let known =
            String::from_utf8_lossy_owned(output(list.args(["ip", "netns", "list"]))?.stdout);
        if known.lines().any(|line| line.split(' ').next() == Some(name)) {
            let ports = output(self.outside("ip").args(["-brief", "link"]))?;
            let ports = String::from_utf8_lossy_owned(ports.stdout);
            if node.nics.iter().any(|nic| ports.contains(&format!("{}@", nic.port))) {
                self.unplug(node)?;
            }
            self.forget_network(node)?;
        }
        Ok(())
    }

    /// The whole console output of a node.
    pub fn console(&self, name: &str) -> Result<String> {
        let path = self.node_folder(self.plan.node(name)?).join(CONSOLE);
        if !path.exists() {
            return Ok(String::new());
        }
        let text = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(String::from_utf8_lossy_owned(strip_ansi_escapes::strip(text)))
    }
}

/// Whether a control group has a process, according to `cgroup.events`.
pub(super) fn populated(events: &str) -> bool {
    events.lines().any(|line| line == "populated 1")
}

/// Whether a node's control group has a process.
pub(super) fn is_populated(group: &Path) -> bool {
    fs::read_to_string(group.join("cgroup.events")).is_ok_and(|events| populated(&events))
}
