//! A whole cluster on this host: one container per node, with the image's root file system, on private links in network
//! namespaces.
//!
//! One process, the keeper, holds all resources of the lab: the PID, mount and network namespaces of the containers,
//! and the loop devices of their disks. When the keeper ends, for whatever reason, nothing of the lab is left. A lab
//! that a test made ends with the test; one that `ci/lab up` made stays until `ci/lab down`.

mod boot; // boots a node: from power-on to systemd-nspawn
mod container; // one node: its commands, status and journal
mod keeper; // the process that holds a lab
mod plan; // the description of a lab
mod power; // start, stop, kill and wipe
mod slots; // stand-ins for root slots and boot loader
mod space; // checks the free space for the nodes' data
mod time_server; // answers NTP at the gateways
mod units; // unit processes, and what the agent logs about them
mod wiring; // cables, and network partitions

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{BufRead, BufReader, ErrorKind};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use tempfile::TempDir;
use trilith_config::cluster_file::{Network, Node};
use trilith_types::version::Version;

use crate::cluster::Cluster;
use crate::{artifact, clients};

pub use boot::boot;
pub use container::{Container, Wait, text};
pub use keeper::{keep, reap};
pub use plan::{DiskPlan, NicPlan, NodePlan, Plan, Switch};
pub use units::now;
pub use wiring::Cut;

use keeper::Keeper;

/// Describes the lab to create.
#[derive(Debug, Clone)]
pub struct Spec {
    /// The cluster file.
    pub cluster: PathBuf,
    /// The number of nodes, counted from the first; `None` for all nodes of the cluster file.
    pub nodes: Option<usize>,
    /// An agent that replaces the image's own. It is read again at each boot of a node.
    pub agent: Option<PathBuf>,
    /// A folder that is mounted over the root, such as `overlays/rootfs`, to try units and files without an image
    /// build.
    pub overlay: Option<PathBuf>,
    /// Nodes with a wrong clock: name and offset in libfaketime's format, such as `+600s`.
    pub clocks: Vec<(String, String)>,
    /// Whether nodes have stand-ins for the two root slots. [`Lab::boot_newest`] then starts them.
    pub slots: bool,
    /// Releases with a root file system of their own. Any other release is the image's root under another name.
    pub releases: Vec<Release>,
    /// Whether the lab's copy of the cluster file [declines](Cluster::decline_protection) the protection that it lacks.
    pub declines: bool,
    /// Whether the cluster file gets `vms.emulation`. Releases before 0.4 refuse the key, and emulate without it.
    pub emulation: bool,
    /// The source of `systemd-nspawn`.
    pub nspawn: Nspawn,
}

/// The source of the program that starts the containers.
#[derive(Debug, Clone, Copy)]
pub enum Nspawn {
    /// The tools tree, which starts all releases alike.
    Tools,
    /// The image, for a host without a tools tree.
    Image,
}

/// A release with its root file system.
#[derive(Debug, Clone)]
pub struct Release {
    /// The version.
    pub version: Version,
    /// The path of the root file system.
    pub root: PathBuf,
}

impl Spec {
    /// The cluster file made for the lab, with everything else from the image.
    ///
    /// If `TRILITH_LAB_DEV` is set in the environment, the lab uses the agent beside this program and mounts this
    /// repository's `overlays/rootfs` over the image's root, so that a change can be tried without an image build.
    pub fn sample() -> Result<Self> {
        let dev = std::env::var_os("TRILITH_LAB_DEV").is_some();
        Ok(Self {
            cluster: artifact::cluster("lab.yaml"),
            nodes: None,
            agent: dev.then(|| artifact::program("trilithd")).transpose()?,
            overlay: dev.then(|| artifact::repository().join("overlays/rootfs")),
            clocks: Vec::new(),
            slots: false,
            releases: Vec::new(),
            declines: true,
            emulation: true,
            nspawn: Nspawn::Tools,
        })
    }
}

/// A running lab, whose nodes are on or off.
#[derive(Debug)]
pub struct Lab {
    folder: PathBuf,
    plan: Plan,
    cluster: Cluster,
    keeper: Keeper,
    /// The keeper, if it is a child of this process and ends with it.
    tied: Option<Child>,
}

impl Lab {
    /// Creates a lab that ends when this value is dropped or this process ends. Its nodes are off.
    pub fn tied(spec: &Spec) -> Result<Self> {
        Self::tied_as("test", spec)
    }

    /// The same for a process with several labs, each with another name.
    pub fn tied_as(name: &str, spec: &Spec) -> Result<Self> {
        Self::make(
            &artifact::target().join("lab").join(format!("{name}-{}", std::process::id())),
            spec,
            true,
        )
    }

    /// Creates a lab that stays until [`Lab::down`]. Its nodes are off.
    pub fn up(folder: &Path, spec: &Spec) -> Result<Self> {
        Self::make(folder, spec, false)
    }

    /// Opens the running lab in this folder.
    pub fn open(folder: &Path) -> Result<Self> {
        ensure!(is_up(folder)?, "no lab is up: `ci/lab up` makes one");
        Ok(Self {
            plan: Plan::read(folder)?,
            cluster: Cluster::open(&folder.join(CLUSTER))?,
            keeper: Keeper::read(folder)?,
            folder: folder.to_owned(),
            tied: None,
        })
    }

    fn make(folder: &Path, spec: &Spec, tied: bool) -> Result<Self> {
        ensure!(!is_up(folder)?, "a lab is up already: `ci/lab down` ends it");
        if folder.exists() {
            // The remains of a keeper that was killed. No process uses them any more.
            fs::remove_dir_all(folder)
                .with_context(|| format!("cannot remove {}", folder.display()))?;
        }
        // The secrets in it give root access to the containers.
        fs::create_dir_all(folder)
            .and_then(|()| fs::set_permissions(folder, Permissions::from_mode(0o700)))
            .with_context(|| format!("cannot make {}", folder.display()))?;
        let folder = folder.canonicalize()?;
        let child = begin(&folder, spec, tied).inspect_err(|_| {
            // The first error matters; errors of the cleanup are ignored.
            let _gone =
                fs::remove_dir_all(&folder).and_then(|()| fs::remove_file(lock_path(&folder)));
        })?;
        let mut lab = Self::open(&folder)?;
        lab.tied = tied.then_some(child);
        lab.plan.nodes.iter().try_for_each(|node| lab.furnish(node))?;
        Ok(lab)
    }

    /// The lab's cluster file, keys and secrets.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// The description of the lab.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// The names of all nodes.
    pub fn names(&self) -> Vec<&str> {
        self.plan.nodes.iter().map(|node| node.name.as_str()).collect()
    }

    /// A node by its name, on or off.
    pub fn node(&self, name: &str) -> Result<Container<'_>> {
        Ok(Container::new(self, self.plan.node(name)?))
    }

    /// All nodes.
    pub fn nodes(&self) -> impl Iterator<Item = Container<'_>> {
        self.plan.nodes.iter().map(|node| Container::new(self, node))
    }

    /// A program of this host in the lab's own network, which is the gateway and a neighbour on every core network.
    pub fn outside(&self, program: &str) -> Command {
        let mut command = self.keeper.enter(&["--net"]);
        command.arg(program);
        command
    }

    /// Like [`Lab::outside`], for a server that runs until the lab ends. It is in a session of its own, so that Ctrl-C
    /// does not end it.
    pub fn resident(&self, program: impl AsRef<OsStr>) -> Command {
        let enter = self.keeper.enter(&["--net", "--pid"]);
        let mut command = Command::new("setsid");
        command.arg(enter.get_program()).args(enter.get_args()).arg(program).stdin(Stdio::null());
        command
    }

    /// A program of the image in the lab's own network, with this folder of the host mounted as /mnt.
    pub fn in_image(&self, program: &str, data: &Path) -> Command {
        let mut command = self.keeper.enter(&["--mount", "--net"]);
        command
            .args(["bwrap", "--die-with-parent", "--ro-bind"])
            .arg(self.folder.join(ROOT))
            .arg("/");
        command.args(["--proc", "/proc", "--dev", "/dev", "--tmpfs", "/run", "--tmpfs", "/tmp"]);
        command.arg("--bind").arg(data).args(["/mnt", program]);
        command
    }

    /// Runs a closure in the lab's own network, see [`Lab::outside`].
    pub fn inside<T: Send>(&self, act: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        container::within(&self.keeper.network(), act)
    }

    /// A folder for files that may contain the lab's secrets. It is removed with the lab at the latest.
    pub fn scratch(&self) -> Result<TempDir> {
        TempDir::new_in(&self.folder).context("cannot make a folder in the lab's")
    }

    /// Ends the lab: removes every process, mount, namespace and device, and all data of its nodes.
    pub fn down(mut self) -> Result<()> {
        self.end()
    }

    fn end(&mut self) -> Result<()> {
        match self.tied.take() {
            // Dropping the child closes its stdin, as when this process is killed, so the keeper has a single way to
            // end.
            Some(mut child) => drop(child.wait()?),
            None => self.keeper.kill()?,
        }
        // The keeper holds the lock until everything else is gone, and then removes the lock file.
        match File::open(lock_path(&self.folder)) {
            Ok(lock) => lock.lock().context("cannot wait for the lab's end"),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error).context("cannot open the lab's lock"),
        }
    }

    fn node_folder(&self, node: &NodePlan) -> PathBuf {
        node_folder(&self.folder, &node.name)
    }

    /// Sets the node bundle that a node gets at its next boot; `None` for no bundle.
    pub fn give(&self, name: &str, bundle: Option<&str>) -> Result<()> {
        let path = self.node_folder(self.plan.node(name)?).join(BUNDLE);
        match bundle {
            Some(bundle) => fs::write(&path, bundle),
            None => fs::remove_file(&path),
        }
        .with_context(|| format!("cannot change {}", path.display()))
    }

    /// Sends every running node a new bundle, made from the current cluster file and secrets. Nodes that are off get
    /// theirs at the next boot.
    pub fn deliver(&self) -> Result<()> {
        self.nodes().try_for_each(|node| self.deliver_to(&node))
    }

    /// Like [`Lab::deliver`], for one node.
    pub fn deliver_to(&self, node: &Container<'_>) -> Result<()> {
        let bundle = self.cluster.bundle(node.config()?.id.into())?;
        self.give(node.name(), Some(&bundle))?;
        if !node.is_on() {
            return Ok(());
        }
        let folder = node.root()?.join("run/trilith");
        let (new, path) = (folder.join("bundle.yaml.new"), folder.join(BUNDLE));
        fs::write(&new, bundle)
            .and_then(|()| fs::set_permissions(&new, Permissions::from_mode(0o600)))
            .and_then(|()| fs::rename(&new, &path))
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Creates a node's bundle and an empty /var.
    fn furnish(&self, node: &NodePlan) -> Result<()> {
        let folder = self.node_folder(node);
        fs::create_dir_all(folder.join(VAR))?;
        fs::write(folder.join(BUNDLE), self.cluster.bundle(node.id)?)?;
        Ok(())
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if self.tied.is_some() {
            // Errors are ignored, because `drop` cannot return them; the keeper ends by itself when this process does.
            let _ended = self.end();
        }
    }
}

/// Folders and files of a lab, and of each node in its own folder.
const CLUSTER: &str = "cluster";
const ROOT: &str = "root";
const NODES: &str = "nodes";
const LAYER: &str = "layer";
const VAR: &str = "var";
const BUNDLE: &str = "bundle.yaml";
const CONSOLE: &str = "console.log";

/// The mount point of a release's root file system. `None`, or a release without its own root, gives the image's.
fn root_folder(folder: &Path, plan: &Plan, version: Option<&str>) -> PathBuf {
    let own = version.filter(|version| plan.releases.contains_key(*version));
    own.map_or_else(|| folder.join(ROOT), |version| folder.join(format!("{ROOT}-{version}")))
}

/// The folder that is mounted over the root of a release, if there is one.
fn over_folder(folder: &Path, version: &str) -> PathBuf {
    folder.join(format!("over-{version}"))
}

fn node_folder(folder: &Path, name: &str) -> PathBuf {
    folder.join(NODES).join(name)
}

/// The path of the lock file. It is beside the lab's folder, because it must outlive the folder.
fn lock_path(folder: &Path) -> PathBuf {
    folder.with_extension("lock")
}

fn lock(folder: &Path) -> Result<File> {
    let path = lock_path(folder);
    File::create(&path).with_context(|| format!("cannot open {}", path.display()))
}

/// Whether a keeper holds the lab.
fn is_up(folder: &Path) -> Result<bool> {
    if !folder.exists() {
        return Ok(false);
    }
    match lock(folder)?.try_lock() {
        Ok(()) => Ok(false),
        Err(fs::TryLockError::WouldBlock) => Ok(true),
        Err(fs::TryLockError::Error(error)) => Err(error).context("cannot try the lab's lock"),
    }
}

/// Creates the lab's cluster and plan, and starts the keeper.
fn begin(folder: &Path, spec: &Spec, tied: bool) -> Result<Child> {
    let options: &[&str] = if spec.releases.is_empty() { &[] } else { &["--any-release"] };
    let cluster = Cluster::create(&spec.cluster, &folder.join(CLUSTER), options)?;
    if spec.declines {
        cluster.decline_protection()?;
    }
    if spec.emulation {
        cluster.allow_emulation()?;
    }
    let plan = plan(spec, &cluster, folder)?;
    space::check(folder, &plan.nodes)?;
    plan.write(folder)?;
    start_keeper(folder, tied)
}

/// Creates the description of the lab.
fn plan(spec: &Spec, cluster: &Cluster, folder: &Path) -> Result<Plan> {
    let all: Vec<&Node> = cluster.config().nodes.values().collect();
    let wanted = spec.nodes.unwrap_or(all.len());
    let Some(nodes) = all.get(..wanted) else {
        bail!("{} has only {} nodes, not {wanted}", spec.cluster.display(), all.len());
    };
    let (switches, nodes) = plan::wire(cluster.config(), nodes)?;
    let whole = |path: &PathBuf| {
        path.canonicalize().with_context(|| format!("cannot find {}", path.display()))
    };
    // Programs that belong to no node, such as the clients, come from the first release.
    let first = spec.releases.first().map(|release| whole(&release.root));
    let mut plan = Plan {
        root: first.unwrap_or_else(artifact::root)?,
        releases: spec
            .releases
            .iter()
            .map(|release| Ok((release.version.to_string(), whole(&release.root)?)))
            .collect::<Result<_>>()?,
        tools: match spec.nspawn {
            Nspawn::Tools => artifact::tools()?,
            Nspawn::Image => folder.join(ROOT),
        },
        agent: spec.agent.as_ref().map(whole).transpose()?,
        overlay: spec.overlay.as_ref().map(whole).transpose()?,
        switches,
        routes: cluster.config().networks.distinct.iter().any(Network::is_routed),
        nodes,
    };
    for (name, offset) in &spec.clocks {
        plan.node(name)?;
        plan.nodes.iter_mut().filter(|node| node.name == *name).for_each(|node| {
            node.clock = Some(offset.clone());
        });
    }
    boot::lay(folder, spec.agent.as_deref(), !spec.clocks.is_empty())?;
    if spec.slots {
        slots::lay(&folder.join(LAYER))?;
        clients::admit(&folder.join(LAYER), &plan.switches)?;
    }
    Ok(plan)
}

/// Starts the keeper and waits until the lab is ready.
fn start_keeper(folder: &Path, tied: bool) -> Result<Child> {
    let mut command = Command::new("setsid");
    command.arg(artifact::program("trilith-lab")?).arg("keep").arg(folder);
    if tied {
        command.arg("--tied").stdin(Stdio::piped());
    } else {
        command.stdin(Stdio::null());
    }
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .context("cannot start the keeper")?;
    let mut said = String::new();
    let stdout = child.stdout.take().context("the keeper has no stdout")?;
    BufReader::new(stdout).read_line(&mut said)?;
    if said != keeper::READY {
        let output = child.wait_with_output()?;
        bail!("the lab cannot be made: {}", String::from_utf8_lossy(&output.stderr).trim_end());
    }
    Ok(child)
}
