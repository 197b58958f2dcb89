//! The node before the upgrade: installed, booted and frozen. Each row resumes this state, so it does not need to boot
//! the old release.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::laid::{lay, stage};
use trilith_tests::machine::{Bus, Disk, Hardware, Spec};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::operator::{Operator, version};
use trilith_tests::server::Server;
use trilith_tests::upgrade::Request;
use trilith_types::status::State;
use trilith_types::version::Version;
use trilith_types::yaml::{self, Value};

use super::cases::LIMIT;
use crate::discover::LESS_COMPILING;
use crate::encrypted_var::hypervisor;
use crate::install::{SIZE, TARGET, the_firmware_starts_it_four_times};

/// The new image, which `ci/test` builds from the same sources as the other image.
pub(crate) fn next_image() -> Result<PathBuf> {
    std::env::var_os("TRILITH_NEXT_IMAGE").map(PathBuf::from).context(
        "TRILITH_NEXT_IMAGE does not name the image of another version: run this test with `ci/test`",
    )
}

/// The OSD disk of the node that runs all services alone.
const OSD: &str = "OSD1";

/// The one NIC of node 1.
const NIC: &str = "52:54:00:00:01:00";

/// The longest time until all services run in an emulated VM.
const FORMED: Duration = Duration::from_mins(30);

/// The state from which a row starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    /// A single hypervisor that has no part of the new release.
    Plain,
    /// A single hypervisor with the new release staged.
    Staged,
    /// A coordinator with all its services and an OSD, and with the new release staged.
    Formed,
}

/// The resources that all rows share.
pub(crate) struct Bench {
    pub(crate) secure_boot: bool,
    pub(crate) old: Version,
    pub(crate) new: Version,
    pub(crate) operator: Operator,
    /// The server for the releases.
    pub(crate) releases: Server,
    /// The server for broken UKIs, which are in [`Bench::folder`].
    pub(crate) broken: Server,
    folder: TempDir,
    cluster: Cluster,
    solo: Cluster,
    spec: Spec,
    plain: OnceCell<Hardware>,
    staged: OnceCell<Hardware>,
    formed: OnceCell<Hardware>,
}

impl Bench {
    pub(crate) fn new(secure_boot: bool) -> Result<Self> {
        let network = Network::isolate()?;
        let (image, next) = (artifact::image()?, next_image()?);
        let operator = Operator::kept(&[&image, &next])?;
        // Node 1 runs without the other nodes of this cluster, so no quorum ever forms.
        let cluster = hypervisor()?;
        let mut spec = Node::spec(&network, &cluster, 1)?;
        spec.bundle = Some(cluster.bundle(1)?);
        spec.secure_boot = secure_boot;
        spec.log = Some(log("installation", secure_boot));
        spec.disks = vec![Disk::empty(TARGET, Bus::Virtio, SIZE)];
        let folder = TempDir::new_in(artifact::machines()?)?;
        let gateway = "10.10.0.254".parse()?;
        Ok(Self {
            secure_boot,
            old: version(&image)?,
            new: version(&next)?,
            releases: Server::start(&operator.releases(), gateway)?,
            broken: Server::start(folder.path(), gateway)?,
            operator,
            folder,
            solo: solo()?,
            cluster,
            spec,
            plain: OnceCell::new(),
            staged: OnceCell::new(),
            formed: OnceCell::new(),
        })
    }

    /// The folder that [`Bench::broken`] serves.
    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The unchanged UKI of the new release.
    pub(crate) fn system(&self) -> Result<Vec<u8>> {
        self.operator.whole(&self.operator.manifest(&self.new)?.uki)
    }

    /// A correctly signed bundle of the node, with a NIC that the VM does not have. It has the edition of the right
    /// bundle, because the node would keep a newer one after the fallback.
    pub(crate) fn other_nic(&self) -> Result<String> {
        let bundle = self.spec.bundle.as_deref().context("the node has no bundle")?;
        ensure!(bundle.contains(NIC), "the bundle names another NIC than {NIC}");
        self.cluster.sign(&bundle.replace(NIC, "52:54:00:00:01:ff"))
    }

    /// An upgrade request for the new release.
    pub(crate) fn request(&self, activate: bool) -> Result<Request<'_>> {
        Ok(Request {
            version: &self.new,
            source: self.releases.url(),
            trust: self.operator.trust()?,
            activate,
            back: false,
            trial: LIMIT,
        })
    }

    /// Creates the frozen node for this state if it does not exist yet.
    pub(crate) fn prepare(&self, start: Start) -> Result<()> {
        self.frozen(start).map(drop).with_context(|| format!("{start:?}: the node to begin with"))
    }

    fn frozen(&self, start: Start) -> Result<(&Hardware, &Cluster)> {
        Ok(match start {
            Start::Plain => (self.plain()?, &self.cluster),
            Start::Staged => (self.staged()?, &self.cluster),
            Start::Formed => (self.formed()?, &self.solo),
        })
    }

    /// Resumes a copy of the frozen node.
    pub(crate) fn node(&self, start: Start, row: &str) -> Result<Node<'_>> {
        let (frozen, cluster) = self.frozen(start)?;
        Node::thaw(frozen.twin(&log(row, self.secure_boot))?, cluster, 1)
    }

    /// Switches the VM of a row on again, with a cold boot.
    pub(crate) fn switch_on(&self, hardware: Hardware, start: Start) -> Result<Node<'_>> {
        let cluster = if start == Start::Formed { &self.solo } else { &self.cluster };
        Node::switch_on(hardware, cluster, 1)
    }

    fn plain(&self) -> Result<&Hardware> {
        once(&self.plain, || self.alone(Start::Plain))
    }

    fn staged(&self) -> Result<&Hardware> {
        once(&self.staged, || self.alone(Start::Staged))
    }

    /// Installs the single hypervisor and freezes it.
    fn alone(&self, start: Start) -> Result<Hardware> {
        let node = self.install(self.spec.clone(), start, &self.cluster)?;
        libvirt_answers(&node)?;
        node.freeze()
    }

    fn formed(&self) -> Result<&Hardware> {
        once(&self.formed, || {
            let mut spec = self.spec.clone();
            spec.bundle = Some(self.solo.bundle(1)?);
            // The OSD disk is a virtio disk, because QEMU cannot freeze a VM with an NVMe drive (`State blocked by
            // non-migratable device`).
            spec.disks.push(Disk::empty(OSD, Bus::Virtio, 1000));
            spec.memory = 4096;
            spec.drop_ins = vec![LESS_COMPILING];
            let node = self.install(spec, Start::Formed, &self.solo)?;
            let start = Instant::now();
            node.console().until("all its quorums have formed", FORMED, || stands(&node))?;
            eprintln!("all its services run after {} s", start.elapsed().as_secs());
            node.freeze()
        })
    }

    /// Installs the old release on a node and boots it.
    fn install<'a>(&'a self, spec: Spec, start: Start, cluster: &'a Cluster) -> Result<Node<'a>> {
        let begun = Instant::now();
        let hardware = Hardware::assemble(spec)?;
        let disk = hardware.file(TARGET)?;
        lay(&disk, &self.operator, &artifact::image()?, self.secure_boot)?;
        if start != Start::Plain {
            stage(&disk, &self.operator, &next_image()?)?;
        }
        let node = Node::switch_on(hardware, cluster, 1)?;
        node.wait_booted()?;
        the_firmware_starts_it_four_times(&node)?;
        ensure!(
            checks_signatures(&node)? == self.secure_boot,
            "Secure Boot is not as it should be"
        );
        eprintln!("{start:?}: started after {} s", begun.elapsed().as_secs());
        Ok(node)
    }
}

/// The name of a VM's log. It contains the Secure Boot setting, because both halves of the matrix may run at the same
/// time.
fn log(what: &str, secure_boot: bool) -> String {
    let secure = if secure_boot { "secure" } else { "open" };
    format!("fault-{}-{secure}", what.replace([' ', ':', '/'], "-"))
}

/// Returns the value, after creating it if necessary.
fn once<T>(cell: &OnceCell<T>, make: impl FnOnce() -> Result<T>) -> Result<&T> {
    if cell.get().is_none() {
        // `set` cannot fail, because a `OnceCell` belongs to a single thread.
        let _new = cell.set(make()?);
    }
    cell.get().context("it was just made")
}

/// The homelab cluster with a single node, which forms all quorums alone.
fn solo() -> Result<Cluster> {
    let cluster = Cluster::sample(&artifact::cluster("homelab.yaml"))?;
    let (one, pool) = (yaml("[1]")?, yaml("pool: {size: 1, min_size: 1}")?);
    let disk = yaml(&format!("serial: {TARGET}"))?;
    let osds = yaml(&format!("[{{disk: {{serial: {OSD}}}}}]"))?;
    cluster.edit(|file| {
        (file["coordinators"], file["ceph"]) = (one, pool);
        (file["node_defaults"]["system_disk"], file["node_defaults"]["osds"]) = (disk, osds);
        if let Some(nodes) = file["nodes"].as_sequence_mut() {
            nodes.truncate(1);
        }
    })?;
    Ok(cluster)
}

fn yaml(text: &str) -> Result<Value> {
    Ok(yaml::from_str(text)?)
}

fn stands(node: &Node<'_>) -> Result<()> {
    let status = node.status()?;
    for name in ["zookeeper", "ceph", "osds", "patroni", "libvirt"] {
        let subject = status.subjects.get(name).with_context(|| format!("no subject {name}"))?;
        ensure!(subject.state == State::Converged, "{name}: {subject:#?}");
    }
    Ok(())
}

/// Waits until libvirt answers. The state before the upgrade, with which the health check compares, then includes
/// libvirt.
fn libvirt_answers(node: &Node<'_>) -> Result<()> {
    node.console().until("libvirt answers", FORMED, || {
        let status = node.status()?;
        let values = status.values("libvirt").context("no values of the subject libvirt")?;
        ensure!(values.libvirt.is_some(), "{values:#?}");
        Ok(())
    })
}

/// Whether Secure Boot is enforced.
pub(crate) fn checks_signatures(node: &Node<'_>) -> Result<bool> {
    let said = node.ssh("od -An -t u1 /sys/firmware/efi/efivars/SecureBoot-* || true")?;
    Ok(said.trim().ends_with('1'))
}
