//! A node in a VM that boots the image with a node bundle.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use trilith_types::status::{NodeStatus, State};

use crate::artifact;
use crate::cluster::{Cluster, cable, pings};
use crate::command::{run, sh};
use crate::console::Console;
use crate::machine::{BOOT, Disk, Hardware, Machine, REACTION, Spec};
use crate::network::Network;

/// A node of a cluster file in a VM, with this thread's network as its peer.
#[derive(Debug)]
pub struct Node<'a> {
    machine: Machine,
    cluster: &'a Cluster,
    id: u16,
    /// The folder for the control socket of the SSH connection that all commands share.
    connection: TempDir,
}

impl<'a> Node<'a> {
    /// Connects the node's cables and switches it on.
    pub fn boot(network: &Network, cluster: &'a Cluster, id: u16) -> Result<Self> {
        Self::boot_image(network, cluster, id, artifact::image()?)
    }

    /// Like [`Node::boot`], with another image than the newest.
    pub fn boot_image(
        network: &Network,
        cluster: &'a Cluster,
        id: u16,
        image: PathBuf,
    ) -> Result<Self> {
        let spec = Spec {
            disks: vec![Disk::of(image)],
            bundle: Some(cluster.bundle(id)?),
            ..Self::spec(network, cluster, id)?
        };
        Self::switch_on(Hardware::assemble(spec)?, cluster, id)
    }

    /// The node's VM with its cables, without disk and bundle; [`Node::switch_on`] starts it. Call this only once per
    /// node, because it connects the cables.
    pub fn spec(network: &Network, cluster: &Cluster, id: u16) -> Result<Spec> {
        let node = cluster.node(id)?;
        Ok(Spec { nics: cable(network, node)?, ..Spec::new(node.name.as_str()) })
    }

    /// Switches on a VM that [`Node::spec`] describes, for the first time or again.
    pub fn switch_on(hardware: Hardware, cluster: &'a Cluster, id: u16) -> Result<Self> {
        Self::of(hardware.start()?, cluster, id)
    }

    /// Resumes the node from the state that [`Node::freeze`] saved.
    pub fn thaw(hardware: Hardware, cluster: &'a Cluster, id: u16) -> Result<Self> {
        Self::of(hardware.thaw()?, cluster, id)
    }

    /// The node that a running VM is.
    pub fn of(machine: Machine, cluster: &'a Cluster, id: u16) -> Result<Self> {
        Ok(Self { machine, cluster, id, connection: TempDir::new()? })
    }

    /// Cuts the node's power.
    pub fn kill(self) -> Hardware {
        self.machine.kill()
    }

    /// Saves the node's state and stops it ([`Machine::freeze`]).
    pub fn freeze(self) -> Result<Hardware> {
        self.machine.freeze()
    }

    /// The node's VM.
    pub fn machine(&mut self) -> &mut Machine {
        &mut self.machine
    }

    /// The serial console of the node's VM.
    pub fn console(&self) -> &Console {
        self.machine.console()
    }

    /// Waits until the node has booted, its network has converged, and SSH works.
    pub fn wait_booted(&self) -> Result<NodeStatus> {
        self.console().wait("trilithd: network converged", BOOT)?;
        self.wait_converged()
    }

    /// Like [`Node::wait_booted`], for a boot after this mark on the console.
    pub fn wait_booted_after(&self, mark: usize) -> Result<NodeStatus> {
        self.console().wait_after(mark, "trilithd: network converged", BOOT)?;
        self.wait_converged()
    }

    /// Waits until the node has started its services. Until then, an emulated processor can be too slow for the time
    /// limits of the agent.
    pub fn wait_started(&self) -> Result<()> {
        self.console().until("the services have started", BOOT, || {
            let services = self.status()?.subjects.remove("services");
            ensure!(services.as_ref().is_some_and(|it| it.state.is_settled()), "{services:#?}");
            self.ssh("jobs=$(systemctl list-jobs --no-legend) && ! echo \"$jobs\" | grep .")
                .map(drop)
        })
    }

    /// Waits until the node's network has converged again. Other subjects of a single node cannot converge: its quorums
    /// wait for the other coordinators.
    pub fn wait_converged(&self) -> Result<NodeStatus> {
        self.wait_status("the node's network has converged", |status| {
            status.subjects.get("network").is_some_and(|network| network.state == State::Converged)
        })
    }

    /// Waits until `accept` returns true for the node's status.
    pub fn wait_status(
        &self,
        what: &str,
        accept: impl Fn(&NodeStatus) -> bool,
    ) -> Result<NodeStatus> {
        self.console().until(what, REACTION, || {
            let status = self.status()?;
            ensure!(accept(&status), "{status:#?}");
            Ok(status)
        })
    }

    /// The output of `trilithd status --json`, read over SSH.
    pub fn status(&self) -> Result<NodeStatus> {
        // The exit code shows whether the node has converged. The text is needed in both cases.
        let text = self.ssh("trilithd status --json || true")?;
        Ok(serde_json::from_str(&text)?)
    }

    /// Checks that no systemd unit has failed.
    pub fn no_unit_has_failed(&self) -> Result<()> {
        let failed = self.ssh("systemctl list-units --failed --plain --no-legend")?;
        ensure!(failed.is_empty(), "{failed}");
        Ok(())
    }

    /// The device and the type of the file system in /var, such as `/dev/vda6 ext4`.
    pub fn var(&self) -> Result<String> {
        // A connection may fail while many services start.
        let var = self.console().until("it reports where /var is", REACTION, || {
            self.ssh("findmnt --noheadings --output SOURCE,FSTYPE /var")
        })?;
        Ok(var.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    /// Runs a shell command on the node as root and returns its output. All commands share one connection
    /// (`ControlMaster`, `ssh_config(5)`), because a login takes seconds on an emulated processor.
    pub fn ssh(&self, command: &str) -> Result<String> {
        let socket = format!("ControlPath={}", self.connection.path().join("ssh").display());
        let shared = ["-o", "ControlMaster=auto", "-o", "ControlPersist=10", "-o", &socket];
        run(self.ssh_with(&shared)?.arg(command))
    }

    /// Reboots the node like an administrator, and waits until it is back as in [`Node::wait_booted`].
    pub fn restart(&mut self) -> Result<NodeStatus> {
        self.reboot()?;
        self.wait_booted_after(self.console().mark())
    }

    /// Reboots the node and waits until the reboot begins.
    pub fn reboot(&mut self) -> Result<()> {
        // The VM has already reset once if the firmware got new keys.
        self.machine.qmp().forget_events();
        // The connection may break before the command returns.
        let _cut = self.ssh("systemctl --no-block reboot");
        self.machine.wait_reset(BOOT)
    }

    /// The node's first address on its first network.
    pub fn address(&self) -> Result<IpAddr> {
        let node = self.cluster.node(self.id)?;
        let first = node.networks.first().and_then(|network| network.addresses.first());
        Ok(first.with_context(|| format!("node {} has no address", self.id))?.address.addr())
    }

    /// The `ssh` command that reaches the node from this thread's network.
    pub fn ssh_command(&self) -> Result<Command> {
        self.ssh_with(&[])
    }

    fn ssh_with(&self, options: &[&str]) -> Result<Command> {
        let mut ssh = Command::new("timeout");
        // Host keys are not checked: this network has no other hosts, and a fresh disk gets new keys at each boot.
        ssh.args(["300", "ssh", "-F", "none", "-o", "BatchMode=yes", "-o", "ConnectTimeout=10"])
            .args(["-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null"])
            .args(["-o", "LogLevel=ERROR", "-o", "ServerAliveInterval=5"])
            // An emulated node whose services restart may not answer for many seconds.
            .args(["-o", "ServerAliveCountMax=12"])
            .args(options)
            .arg("-i")
            .arg(self.cluster.key())
            .arg(format!("root@{}", self.address()?));
        Ok(ssh)
    }

    /// Pings every address of the node with the largest packets that fit into its network's MTU without fragmentation.
    pub fn ping_all(&self) -> Result<()> {
        for (address, payload) in pings(&self.cluster.node(self.id)?.networks) {
            sh(&format!("ping -q -c 2 -W 10 -M do -s {payload} {address}"))?;
        }
        Ok(())
    }
}
