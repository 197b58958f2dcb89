//! Nodes that boot from the network. The VM has only a NIC, and the network has only `trilith netboot`, which runs a
//! real dnsmasq.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use tempfile::TempDir;
use trilith_types::yaml;

use crate::artifact::{self, program};
use crate::cluster::Cluster;
use crate::machine::{Hardware, Spec};
use crate::network::Network;
use crate::node::Node;
use crate::program::Program;

/// The memory limit for a node without a disk before it runs VMs, in MiB.
pub const MEMORY: u32 = 3072;

/// The protocol with which the firmware boots from the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// UEFI HTTP boot. PXE is switched off, because OVMF would try it first, for minutes.
    Http,
    /// The factory setting: PXE first.
    Pxe,
}

/// A cluster, and the network from which its node 1 boots.
#[derive(Debug)]
pub struct Lan {
    network: Network,
    /// The cluster.
    pub cluster: Cluster,
    folder: TempDir,
}

impl Lan {
    /// Creates the network for this cluster.
    pub fn of(cluster: Cluster) -> Result<Self> {
        let folder = TempDir::new().context("cannot make a folder")?;
        Ok(Self { network: Network::isolate()?, cluster, folder })
    }

    /// The homelab cluster, without system disks.
    pub fn without_disks() -> Result<Self> {
        Self::diskless(None)
    }

    /// Like [`Lan::without_disks`], with IPv6 alone.
    pub fn with_ipv6() -> Result<Self> {
        let lan = Self::without_disks()?;
        let upstream =
            yaml::from_str("{link: lan, ipv6: {subnet: 'fd10::/64', gateway: 'fd10::fe'}}")?;
        lan.cluster.edit(|file| file["networks"]["upstream"] = upstream)?;
        Ok(Self { cluster: Cluster::sample(&lan.cluster.file())?, ..lan })
    }

    /// Like [`Lan::without_disks`], with /var on the disk with this serial number.
    pub fn with_var_on(serial: &str) -> Result<Self> {
        Self::diskless(Some(&format!("  var_disk: {{serial: {serial}}}")))
    }

    /// The homelab cluster with this line instead of the one about system disks.
    fn diskless(line: Option<&str>) -> Result<Self> {
        let folder = TempDir::new().context("cannot make a folder")?;
        let text = fs::read_to_string(artifact::cluster("homelab.yaml"))?;
        let lines = text.lines().filter(|line| !line.contains("system_disk:"));
        let mut lines: Vec<&str> = lines.collect();
        let defaults = lines.iter().position(|line| line.starts_with("node_defaults:"));
        if let Some(line) = line {
            lines.insert(defaults.context("homelab.yaml has no node_defaults")? + 1, line);
        }
        let file = folder.path().join("diskless.yaml");
        fs::write(&file, lines.join("\n"))?;
        Self::of(Cluster::sample(&file)?)
    }

    /// A temporary folder, removed with this value.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Node 1 as a VM that is off, with its cable. `TRILITH_MEMORY` overrides the memory in MiB, to find the smallest
    /// size that works.
    pub fn machine(&self, way: Way) -> Result<Hardware> {
        let memory = std::env::var("TRILITH_MEMORY").map_or(Ok(MEMORY), |text| text.parse())?;
        let firmware = match way {
            Way::Http => ["opt/org.tianocore/IPv4PXESupport", "opt/org.tianocore/IPv6PXESupport"]
                .map(|name| (name, "n"))
                .to_vec(),
            Way::Pxe => Vec::new(),
        };
        let spec = Node::spec(&self.network, &self.cluster, 1)?;
        Hardware::assemble(Spec { memory, firmware, ..spec })
    }

    /// Starts `trilith netboot` with the release in this folder, and waits until it is ready.
    pub fn serve(&self, release: &Path, arguments: &[&str]) -> Result<Program> {
        let mut command = Command::new(program("trilith")?);
        command.arg("netboot").arg(self.cluster.file()).args(["--yes", "--identity"]);
        command.arg(self.cluster.identity()).arg("--image").arg(release);
        let mut subnets = self.cluster.config().networks.distinct.iter().flat_map(|it| &it.subnets);
        let has_ipv4 = subnets.any(|it| it.net.addr().is_ipv4());
        let range = if has_ipv4 { "10.10.0.100-10.10.0.120" } else { "fd10::100-fd10::120" };
        command.args(["--interface", "sw0", "--dhcp", range]);
        let server = Program::start(command.args(arguments))?;
        server.until(" at http://")?;
        Ok(server)
    }
}

/// The folder with the release under test.
pub fn release() -> Result<PathBuf> {
    Ok(artifact::image()?.parent().context("an image without a folder")?.to_owned())
}
