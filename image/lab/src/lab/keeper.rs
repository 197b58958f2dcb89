//! The process that holds the resources of a lab. It creates the namespaces, starts the first process in them, waits
//! for the end of that process, and then removes what the kernel does not remove by itself.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;

use anyhow::{Context, Result, bail};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use super::{lock, lock_path, node_folder, plan::Plan, root_folder};
use crate::command::{run, sh};
use crate::network::Network;

/// The keeper's line on stdout when the lab is ready.
pub(super) const READY: &str = "ready\n";

/// The mount point of the control groups in the lab's own mount namespace.
pub(super) const GROUPS: &str = "/sys/fs/cgroup";

const FILE: &str = "keeper.json";

/// Identifies the resources that the keeper holds.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Keeper {
    /// The host's process ID of the first process in the lab's namespaces.
    init: i32,
    /// The lab's control group, below [`GROUPS`].
    group: PathBuf,
}

impl Keeper {
    pub(super) fn read(folder: &Path) -> Result<Self> {
        let path = folder.join(FILE);
        let text = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(serde_json::from_slice(&text)?)
    }

    /// A command that enters these namespaces of the lab: `--net`, `--mount`, `--pid`.
    pub(super) fn enter(&self, namespaces: &[&str]) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--target", &self.init.to_string()]).args(namespaces);
        command
    }

    /// The control group of a node, below [`GROUPS`].
    pub(super) fn below(&self, node: &str) -> PathBuf {
        self.group.join(node)
    }

    /// The control group of a node, as a path for this process.
    pub(super) fn group(&self, node: &str) -> PathBuf {
        let groups = format!("/proc/{}/root{GROUPS}", self.init);
        Path::new(&groups).join(&self.group).join(node)
    }

    /// The lab's own network.
    pub(super) fn network(&self) -> PathBuf {
        format!("/proc/{}/ns/net", self.init).into()
    }

    /// Ends every process of the lab.
    pub(super) fn kill(&self) -> Result<()> {
        match kill(Pid::from_raw(self.init), Signal::SIGKILL) {
            Ok(()) | Err(nix::Error::ESRCH) => Ok(()),
            Err(error) => Err(error).context("cannot end the lab's first process (root needed)"),
        }
    }
}

/// Runs the keeper until the lab ends. With `tied`, the lab ends when stdin is closed.
pub fn keep(folder: &Path, tied: bool) -> Result<()> {
    let lock = lock(folder)?;
    lock.try_lock().context("a lab is up already: `ci/lab down` ends it")?;
    let disks = attach(folder)?;
    let mut held = hold(folder, tied)?;
    // The first process ends when the lab is taken down, or when it is killed from outside.
    let ended = held.init.wait().context("cannot wait for the lab's first process");
    drop(held);
    drop(disks);
    ended?;
    fs::remove_dir_all(folder).context("cannot remove the lab's folder")?;
    fs::remove_file(lock_path(folder)).context("cannot remove the lab's lock")?;
    drop(lock);
    Ok(())
}

/// Attaches each disk of each node to a loop device. The kernel removes the device when its last user closes it.
fn attach(folder: &Path) -> Result<Vec<File>> {
    let mut plan = Plan::read(folder)?;
    let mut held = Vec::new();
    for node in &mut plan.nodes {
        let here = node_folder(folder, &node.name);
        fs::create_dir_all(&here)?;
        for disk in &mut node.disks {
            let file = here.join(&disk.file);
            File::create(&file)?.set_len(DISK_SIZE)?;
            // With --partscan, the kernel removes the partitions together with the device.
            let device =
                run(Command::new("losetup").args(["--find", "--show", "--partscan"]).arg(&file))?;
            let device = PathBuf::from(device.trim_end());
            held.push(File::open(&device)?);
            // Detached while it is open: the kernel then removes the device when the last user closes it, even after a
            // crash.
            run(Command::new("losetup").arg("--detach").arg(&device))?;
            disk.device = Some(device);
        }
    }
    plan.write(folder)?;
    Ok(held)
}

/// The size of a disk. The files are sparse; an OSD needs some gigabytes.
const DISK_SIZE: u64 = 10 << 30;

/// Resources that the kernel keeps after the lab's processes have ended: the control groups, which are empty then, and
/// the mounts of images, which would prevent the removal of the lab's folder.
struct Held {
    init: Child,
    group: PathBuf,
    roots: Vec<PathBuf>,
}

impl Drop for Held {
    fn drop(&mut self) {
        // After an error the first process may still run, alone.
        let _ended = self.init.kill().and_then(|()| self.init.wait());
        for root in &self.roots {
            let _unmounted = umount2(root, MntFlags::MNT_DETACH);
        }
        let _removed = remove_group(&Path::new(GROUPS).join(&self.group));
    }
}

/// Creates the namespaces and their content, with all nodes off.
fn hold(folder: &Path, tied: bool) -> Result<Held> {
    let plan = Plan::read(folder)?;
    unshare(CloneFlags::CLONE_NEWNS).context("cannot make namespaces (root needed)")?;
    let network = Network::isolate()?;
    let none: Option<&str> = None;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)?;
    // `ip netns` stores its names in /run, so the lab needs its own.
    mount(Some("run"), "/run", Some("tmpfs"), MsFlags::empty(), Some("mode=0755"))?;
    mount(Some("cgroup2"), GROUPS, Some("cgroup2"), MsFlags::empty(), none)
        .context("cannot mount the control groups")?;
    let mut held = Held {
        init: start_init(tied)?,
        group: format!("trilith-lab-{}", std::process::id()).into(),
        roots: Vec::new(),
    };
    fs::create_dir(Path::new(GROUPS).join(&held.group)).context("cannot make a control group")?;
    let own = plan.releases.iter().map(|(version, root)| (Some(version.as_str()), root));
    for (version, root) in [(None, &plan.root)].into_iter().chain(own) {
        let place = root_folder(folder, &plan, version);
        fs::create_dir_all(&place)?;
        run(Command::new("mount").args(["-t", "erofs", "-o", "loop,ro"]).args([root, &place]))?;
        held.roots.push(place);
    }
    wire(&network, &plan)?;
    let keeper = Keeper { init: held.init.id().try_into()?, group: held.group.clone() };
    fs::write(folder.join(FILE), serde_json::to_vec(&keeper)?)?;
    say_ready()?;
    Ok(held)
}

/// Starts the first process of a new PID namespace. All later children of the keeper are in that namespace, too.
fn start_init(tied: bool) -> Result<Child> {
    unshare(CloneFlags::CLONE_NEWPID)?;
    let mut init = Command::new(std::env::current_exe()?)
        .arg("reap")
        .args(tied.then_some("--tied"))
        .stdout(Stdio::piped())
        .spawn()?;
    let mut ready = [0; READY.len()];
    init.stdout.take().context("the first process has no stdout")?.read_exact(&mut ready)?;
    Ok(init)
}

/// Creates the switches and the lab's own addresses on them.
fn wire(network: &Network, plan: &Plan) -> Result<()> {
    for (number, switch) in plan.switches.iter().enumerate() {
        network.switch(&switch.name)?.peer(&switch.addresses)?;
        // Otherwise a bridge has the lowest address of its ports, which changes when a node goes off or on.
        sh(&format!("ip link set {} address 02:00:00:00:fe:{number:02x}", switch.name))?;
    }
    // Unless a network has several subnets, the nodes' packets use only the switches.
    let on = u8::from(plan.routes);
    sh(&format!("sysctl -qw net.ipv4.ip_forward={on} net.ipv6.conf.all.forwarding={on}")).map(drop)
}

fn say_ready() -> Result<()> {
    let mut stdout = io::stdout();
    stdout.write_all(READY.as_bytes())?;
    stdout.flush()?;
    Ok(())
}

/// Removes a control group and those below it.
pub(super) fn remove_group(group: &Path) -> io::Result<()> {
    for entry in fs::read_dir(group)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_group(&entry.path())?;
        }
    }
    fs::remove_dir(group)
}

/// Runs as the first process in the lab's namespaces: reaps orphaned processes, and ends with the keeper. With `tied`,
/// it also ends when stdin is closed. When it ends, the kernel ends all other processes of the lab.
pub fn reap(tied: bool) -> Result<()> {
    set_pdeathsig(Signal::SIGKILL)?;
    if parent_id() != 0 {
        bail!("this is the keeper's own command; `ci/lab up` makes a lab");
    }
    let mut child = SigSet::empty();
    child.add(Signal::SIGCHLD);
    child.thread_block()?;
    super::time_server::start()?;
    say_ready()?;
    let reaper = thread::spawn(move || reap_all(child));
    if tied {
        io::stdin().read_to_end(&mut Vec::new())?;
        return Ok(());
    }
    reaper.join().unwrap_or(Ok(()))
}

fn reap_all(child: SigSet) -> Result<()> {
    loop {
        while let Ok(status) = waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            if status == WaitStatus::StillAlive {
                break;
            }
        }
        child.wait()?;
    }
}
