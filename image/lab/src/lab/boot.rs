//! Boots a node of the lab: does the work of firmware, kernel and initrd, and starts systemd-nspawn.
//!
//! This runs as a separate process in the lab's namespaces, because it leaves them for the node's. Its mounts are
//! visible only to the container, and go with it.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::slice;

use anyhow::{Context, Result, ensure};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::time::{ClockId, clock_gettime};
use nix::unistd::{chdir, pivot_root};

use super::keeper::{GROUPS, Keeper};
use super::plan::{NodePlan, Plan};
use super::{BUNDLE, CONSOLE, LAYER, VAR, node_folder, over_folder, root_folder, slots};

const NONE: Option<&str> = None;

/// The path of libfaketime in the node, for a node with a wrong clock.
const FAKETIME: &str = "usr/lib/trilith/lab/libfaketime.so.1";

/// The file in the node's /var from which libfaketime reads the offset each second.
pub(super) const OFFSET: &str = "lab-clock";

/// The systemd drop-in that sets a wrong clock.
const CLOCK: &str = "90-lab-clock.conf";

/// Units that keep the host's clock: programs with Ceph's allocator (tcmalloc) crash at their start with libfaketime,
/// which allocates memory before the allocator can read the time.
const CLOCKLESS: [&str; 5] =
    ["ceph-mon@", "ceph-mgr@", "ceph-osd@", "trilith-osd@", "trilith-osd-search"];

/// The unit of Ceph's monitors, and the systemd drop-in that changes their start.
const MONITOR: &str = "ceph-mon@";
const SPACE: &str = "90-lab-space.conf";

/// The percentages of free space at which a monitor warns, and at which it does not start. No free space is less than
/// -1 %.
const PERCENTAGES: &str = "--mon-data-avail-warn=-1 --mon-data-avail-crit=-1";

/// The drop-in that switches off Java's optimising compiler. It would work for minutes after each start of ZooKeeper, on
/// the processors that all nodes share.
const QUICK_JAVA: &str = "[Service]\nEnvironment=JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1\n";

/// The agent's helper programs. They are beside the agent in the build folder, and in the agent's folder on the node.
const HELPERS: [&str; 13] = [
    "trilith-network",
    "trilith-responder",
    "trilith-keeper",
    "trilith-rados",
    "trilith-rbd",
    "trilith-osd",
    "trilith-controller",
    "trilith-drain",
    "trilith-api",
    "trilith-backup",
    "trilith-replica",
    "trilith-monitor",
    "trilith-versions",
];
const FOLDER: &str = "usr/lib/trilith";

/// The kernel arguments for systemd that the boot loader would pass; the others are in mkosi.conf.
const KERNEL_ARGUMENTS: [&str; 4] = [
    "systemd.getty_auto=no",
    "systemd.ssh_auto=no",
    "systemd.firstboot=no",
    "systemd.show_status=yes",
];

/// Creates the files that every node of a lab has in addition to the image's.
pub(super) fn lay(folder: &Path, agent: Option<&Path>, clocks: bool) -> Result<()> {
    let layer = folder.join(LAYER);
    fs::create_dir_all(layer.join("etc"))?;
    if agent.is_some() {
        // An older image may lack this folder, and a bind mount needs an existing target.
        fs::create_dir_all(layer.join(FOLDER))?;
        for helper in HELPERS {
            fs::write(layer.join(FOLDER).join(helper), "")?;
        }
    }
    if !clocks {
        return Ok(());
    }
    let library = ["x86_64-linux-gnu", "aarch64-linux-gnu"]
        .map(|arch| Path::new("/usr/lib").join(arch).join("faketime/libfaketime.so.1"))
        .into_iter()
        .find(|path| path.exists())
        .context("a clock that differs needs libfaketime: `apt-get install libfaketime`")?;
    let target = layer.join(FAKETIME);
    fs::create_dir_all(target.parent().unwrap_or(&layer))?;
    fs::copy(library, target).map(drop).context("cannot copy libfaketime")
}

/// Boots a node of the lab in `folder`, up to the start of its container.
pub fn boot(folder: &Path, name: &str) -> Result<()> {
    let plan = Plan::read(folder)?;
    let boot = Boot {
        node: plan.node(name)?,
        keeper: Keeper::read(folder)?,
        here: node_folder(folder, name),
        plan: &plan,
        folder,
    };
    let console = File::options().create(true).append(true).open(boot.here.join(CONSOLE))?;
    boot.enter_network()?;
    boot.join_group()?;
    if slots::release(&boot.here).is_some() {
        begin_time()?;
    }
    let tree = boot.tools()?;
    boot.root(&tree.join("mnt"))?;
    boot.credentials_and_disks(&tree.join("run"))?;
    pivot(&tree)?;
    boot.nspawn(console)
}

struct Boot<'a> {
    folder: &'a Path,
    /// The node's own folder.
    here: PathBuf,
    plan: &'a Plan,
    node: &'a NodePlan,
    keeper: Keeper,
}

impl Boot<'_> {
    /// Enters the node's network. This comes before the container starts, because a mounted /sys shows the interfaces
    /// of the network it was mounted in.
    fn enter_network(&self) -> Result<()> {
        let network = File::open(Path::new("/run/netns").join(&self.node.name))?;
        setns(network, CloneFlags::CLONE_NEWNET).context("cannot enter the node's network")?;
        unshare(CloneFlags::CLONE_NEWNS)?;
        mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?;
        Ok(())
    }

    /// Enters the node's own control group, which a power cut freezes and kills.
    fn join_group(&self) -> Result<()> {
        let group = Path::new(GROUPS).join(self.keeper.below(&self.node.name));
        fs::create_dir_all(&group)?;
        fs::write(group.join("cgroup.procs"), "0").context("cannot enter the node's control group")
    }

    /// The root file system for systemd-nspawn: the tools tree or the image, with this host's kernel file systems.
    fn tools(&self) -> Result<PathBuf> {
        let scratch = self.here.join("boot");
        fs::create_dir_all(&scratch)?;
        tmpfs(&scratch)?;
        let tree = scratch.join("tree");
        overlay(slice::from_ref(&self.plan.tools), &scratch.join("tools"), &tree)?;
        mount(Some("/dev"), &tree.join("dev"), NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)?;
        for (kind, place) in [("proc", "proc"), ("sysfs", "sys"), ("cgroup2", "sys/fs/cgroup")] {
            mount(Some(kind), &tree.join(place), Some(kind), MsFlags::empty(), NONE)
                .with_context(|| format!("cannot mount {kind}"))?;
        }
        tmpfs(&tree.join("run"))?;
        Ok(tree)
    }

    /// Mounts the node's root file system: the read-only root, an /etc in memory over it, and the node's own /var.
    fn root(&self, root: &Path) -> Result<()> {
        let layers = self.layers();
        let etc: Vec<_> = layers.iter().map(|l| l.join("etc")).filter(|etc| etc.is_dir()).collect();
        let lower = joined(&layers)?;
        mount(Some("root"), root, Some("overlay"), MsFlags::MS_RDONLY, Some(&*lower))
            .context("cannot lay the root")?;
        overlay(&etc, &self.here.join("boot/etc"), &root.join("etc"))?;
        bind(&self.here.join(VAR), &root.join("var"))?;
        if let Some(agent) = &self.plan.agent {
            bind(agent, &root.join("usr/bin/trilithd"))?;
            for helper in HELPERS {
                bind(&agent.with_file_name(helper), &root.join(FOLDER).join(helper))?;
            }
        }
        let id = root.join("etc/machine-id");
        fs::write(&id, self.machine_id()?)?;
        fs::set_permissions(&id, fs::Permissions::from_mode(0o444))?;
        self.release(root)?;
        monitor(root)?;
        taps(root)?;
        drop_in(root, "zookeeper", "90-lab-java.conf", QUICK_JAVA)?;
        self.clock(root)
    }

    /// Sets the release version in os-release if the node's release uses the root of another release.
    fn release(&self, root: &Path) -> Result<()> {
        let Some(version) = slots::release(&self.here) else { return Ok(()) };
        let path = root.join("usr/lib/os-release");
        let text = fs::read_to_string(&path)?;
        let name = format!("IMAGE_VERSION={version}");
        let named = |line: &str| {
            if line.starts_with("IMAGE_VERSION=") {
                name.clone() + "\n"
            } else {
                line.to_owned() + "\n"
            }
        };
        let own = self.here.join("boot/os-release");
        fs::write(&own, text.lines().map(named).collect::<String>())?;
        bind(&own, &path)
    }

    /// The folders of the root overlay, topmost first.
    fn layers(&self) -> Vec<PathBuf> {
        let release = slots::release(&self.here);
        let root = root_folder(self.folder, self.plan, release.as_deref());
        let over = release.map(|release| over_folder(self.folder, &release));
        let over = over.filter(|folder| folder.is_dir());
        let own = [self.folder.join(LAYER), root];
        over.into_iter().chain(self.plan.overlay.iter().cloned()).chain(own).collect()
    }

    /// The machine ID. Like the initrd, this creates the ID at the first boot and stores it on /var.
    fn machine_id(&self) -> Result<String> {
        let path = self.here.join(VAR).join("lib/trilith/machine-id");
        if let Ok(known) = fs::read_to_string(&path) {
            return Ok(known);
        }
        let id = fs::read_to_string("/proc/sys/kernel/random/uuid")?.replace('-', "");
        fs::create_dir_all(path.parent().unwrap_or(&path))?;
        fs::write(&path, &id)?;
        Ok(id)
    }

    /// Sets a wrong clock for the node's programs through libfaketime, because all containers share the kernel's time
    /// of day. Monotonic clocks stay right, as on a server with a wrong clock.
    fn clock(&self, root: &Path) -> Result<()> {
        let Some(offset) = &self.node.clock else { return Ok(()) };
        let folder = root.join("etc/systemd/system.conf.d");
        fs::create_dir_all(&folder)?;
        fs::write(self.here.join(VAR).join(OFFSET), offset)?;
        let text = format!(
            "[Manager]\nDefaultEnvironment=LD_PRELOAD=/{FAKETIME} FAKETIME_TIMESTAMP_FILE=/var/{OFFSET} \
             FAKETIME_CACHE_DURATION=1 FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME_DONT_RESET=1 NO_FAKE_STAT=1\n"
        );
        fs::write(folder.join(CLOCK), text).context("cannot write the clock's setting")?;
        CLOCKLESS.iter().try_for_each(|unit| {
            drop_in(root, unit, CLOCK, "[Service]\nUnsetEnvironment=LD_PRELOAD\n")
        })
    }

    fn credentials_and_disks(&self, run: &Path) -> Result<()> {
        // Copied, because the node's folder is unreachable after `pivot`.
        if self.here.join(BUNDLE).exists() {
            fs::copy(self.here.join(BUNDLE), run.join(BUNDLE))?;
        }
        for disk in &self.node.disks {
            let device = disk.device.as_deref().and_then(Path::file_name).unwrap_or_default();
            // A test that exchanges disks writes the by-id name of each into this file.
            let id = fs::read_to_string(self.here.join(&disk.file).with_extension("id"));
            for link in id.map(|id| Path::new("by-id").join(id)).iter().chain([&disk.link]) {
                let link = run.join("disk").join(link);
                fs::create_dir_all(link.parent().unwrap_or(run))?;
                symlink(Path::new("../..").join(device), link)?;
            }
        }
        fs::create_dir_all(run.join("disk"))?;
        // A name for this process's own network namespace, which is already the node's.
        fs::write(run.join("net"), "")?;
        bind(Path::new("/proc/self/ns/net"), &run.join("net"))
    }

    fn nspawn(&self, console: File) -> Result<()> {
        let mut command = Command::new("/usr/bin/systemd-nspawn");
        command
            .args(["--quiet", "--register=no", "--keep-unit", "--directory=/mnt", "--boot"])
            .args(["--network-namespace-path=/run/net", "--resolv-conf=off", "--timezone=off"])
            .args(["--link-journal=no", "--console=read-only", "--kill-signal=SIGRTMIN+4"])
            // All capabilities except the clock, which belongs to the host.
            .args(["--capability=all", "--drop-capability=CAP_SYS_TIME"])
            .args(
                Path::new("/run")
                    .join(BUNDLE)
                    .exists()
                    .then(|| format!("--load-credential=trilith.bundle:/run/{BUNDLE}")),
            )
            .args([
                format!("--machine={}", self.node.name),
                format!("--hostname={}", self.node.name),
            ])
            .arg("--bind-ro=/run/disk:/dev/disk")
            .args(self.node.disks.iter().filter_map(|disk| {
                let mut bind = OsString::from("--bind=");
                bind.push(disk.device.as_ref()?);
                Some(bind)
            }))
            .args(KERNEL_ARGUMENTS)
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
            // Only /proc/sys/net is writable, because it is the node's own; the rest of /proc/sys and /sys belongs to
            // the host.
            .env("SYSTEMD_NSPAWN_API_VFS_WRITABLE", "network")
            .stdin(Stdio::null())
            .stdout(console.try_clone()?)
            .stderr(console);
        // This process does not wait for the container: the lab's first process inherits it.
        command.spawn().map(drop).context("cannot start systemd-nspawn")
    }
}

/// Changes the start of monitors so that they run on an almost full disk. The store of a monitor is on this host's disk,
/// of which a small percentage can be many gigabytes.
fn monitor(root: &Path) -> Result<()> {
    let path = root.join("usr/lib/systemd/system").join(format!("{MONITOR}.service"));
    let unit = fs::read_to_string(&path);
    let unit = unit.with_context(|| format!("cannot read {}", path.display()))?;
    let text = ignoring_space(&unit);
    let text = text.with_context(|| format!("{} has no ExecStart=", path.display()))?;
    drop_in(root, MONITOR, SPACE, &text)
}

/// The drop-in for this unit of Ceph's monitors. The environment variable `CEPH_ARGS` would not do: the image's unit also
/// runs the `ceph` command, which refuses these options.
fn ignoring_space(unit: &str) -> Option<String> {
    let start = unit.lines().find(|line| line.starts_with("ExecStart="))?;
    Some(format!("[Service]\nExecStart=\n{start} {PERCENTAGES}\n"))
}

/// Adds a unit that lets VMs share a link of the node.
fn taps(root: &Path) -> Result<()> {
    fs::write(root.join("etc/lab-taps.sh"), include_str!("taps.sh"))?;
    drop_in(root, "libvirtd", "90-lab-taps.conf", "[Unit]\nWants=lab-taps.service\n")?;
    let unit = "[Service]\nExecStart=/bin/sh /etc/lab-taps.sh\nRestart=always\nNice=-20\n";
    Ok(fs::write(root.join("etc/systemd/system/lab-taps.service"), unit)?)
}

/// Writes a drop-in for a service unit of the node.
fn drop_in(root: &Path, unit: &str, name: &str, text: &str) -> Result<()> {
    let folder = root.join("etc/systemd/system").join(format!("{unit}.service.d"));
    fs::create_dir_all(&folder)?;
    fs::write(folder.join(name), text)
        .with_context(|| format!("cannot write {name} for the unit {unit}.service"))
}

/// Starts a new time namespace for this process and its children, in which the clocks that count from the boot begin at
/// zero (`time_namespaces(7)`). The health check's time limit for a boot depends on them.
fn begin_time() -> Result<()> {
    unshare(CloneFlags::from_bits_retain(nix::libc::CLONE_NEWTIME))
        .context("cannot make a time namespace")?;
    let mut offsets = String::new();
    for (name, clock) in
        [("monotonic", ClockId::CLOCK_MONOTONIC), ("boottime", ClockId::CLOCK_BOOTTIME)]
    {
        let _written = writeln!(offsets, "{name} -{} 0", clock_gettime(clock)?.tv_sec());
    }
    fs::write("/proc/self/timens_offsets", offsets).context("cannot set the clocks of a boot")?;
    // Normally only forked children enter a new time namespace. The next child shares this process's memory until it
    // calls `execve`, so this process must enter the namespace itself.
    let own = File::open("/proc/self/ns/time_for_children")?;
    setns(own, CloneFlags::from_bits_retain(nix::libc::CLONE_NEWTIME))
        .context("cannot enter the time of a boot")
}

fn tmpfs(at: &Path) -> Result<()> {
    mount(Some("lab"), at, Some("tmpfs"), MsFlags::empty(), Some("mode=0755"))
        .with_context(|| format!("cannot mount a tmpfs on {}", at.display()))
}

fn bind(from: &Path, to: &Path) -> Result<()> {
    mount(Some(from), to, NONE, MsFlags::MS_BIND, NONE)
        .with_context(|| format!("cannot bind {} to {}", from.display(), to.display()))
}

/// Mounts a writable overlay over the lower folders. Its own files are stored below `scratch`.
fn overlay(lower: &[PathBuf], scratch: &Path, to: &Path) -> Result<()> {
    let (upper, work) = (scratch.join("upper"), scratch.join("work"));
    for folder in [&upper, &work, &to.to_owned()] {
        fs::create_dir_all(folder)?;
    }
    let options =
        format!("{},upperdir={},workdir={}", joined(lower)?, upper.display(), work.display());
    mount(Some("lab"), to, Some("overlay"), MsFlags::empty(), Some(&*options))
        .with_context(|| format!("cannot mount an overlay on {}", to.display()))
}

/// The lower folders in the syntax of overlayfs.
fn joined(layers: &[PathBuf]) -> Result<String> {
    let names: Vec<_> = layers.iter().map(|layer| layer.display().to_string()).collect();
    ensure!(
        !names.iter().any(|name| name.contains([':', ','])),
        "overlayfs takes no folder with a colon or a comma in its path: {}",
        names.join(" ")
    );
    Ok(format!("lowerdir={}", names.join(":")))
}

/// Makes the tree the root file system, and the host's files unreachable.
fn pivot(tree: &Path) -> Result<()> {
    let old = tree.join("media");
    pivot_root(tree, &old).context("cannot make the tools tree the root")?;
    chdir("/")?;
    umount2("/media", MntFlags::MNT_DETACH).context("cannot let go of the host's files")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_monitor_starts_on_an_almost_full_disk() {
        let unit = "[Service]\nEnvironment=CLUSTER=ceph\nExecStart=/usr/bin/ceph-mon -f --id %i\nRestart=always\n";
        assert_eq!(
            ignoring_space(unit).unwrap(),
            "[Service]\nExecStart=\nExecStart=/usr/bin/ceph-mon -f --id %i --mon-data-avail-warn=-1 \
             --mon-data-avail-crit=-1\n"
        );
        assert_eq!(ignoring_space("[Service]\n"), None);
    }
}
