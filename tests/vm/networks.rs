//! Runs the tests in `tests/networks` on the image's kernel, and measures the figures in User-Mode Linux.

use std::env;
use std::fs::{self, File};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use nix::sched::{CpuSet, sched_getcpu, sched_setaffinity};
use nix::unistd::Pid;
use tempfile::TempDir;
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::command::run;
use trilith_tests::machine::{Disk, Hardware};
use trilith_tests::network::Network;
use trilith_tests::node::Node;

/// The folder of the programs and the node bundles in the VM. Each namespace of the tests has an empty `/run`.
const FOLDER: &str = "/var/networks";
/// The variables that select the checks, which the tests in the VM get as well.
const VARIABLES: [&str; 2] = ["TRILITH_CHECKS", "TRILITH_MOVES"];

/// Makes the host behind the router the NFS server of the backups. Unit tests add other targets to the same cluster file.
const BACKUPS: &str = "backups:
  targets:
    nas4: {nfs: '198.51.100.1:/backups'}
    nas6: {nfs: '[2001:db8:ffff::1]:/backups'}
";

/// The first process of User-Mode Linux. The root has the packages of the image.
const INIT: &str = "export PATH=/usr/sbin:/usr/bin
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t tmpfs tmpfs /tmp; mount -t tmpfs tmpfs /var
cp /mnt/* /var; mkdir /var/tmp; ln -s /run /var/run; cd /var
./tests --exact figures --nocapture 2>&1 | tee /mnt/log
exec systemctl poweroff --force --force
";

#[test]
fn invariants_hold() -> Result<()> {
    inside("invariants")
}

/// An emulated processor would falsify the times. User-Mode Linux has one real processor, and slow system calls.
#[test]
fn figures_are_measured() -> Result<()> {
    let (_network, folder) = (Network::isolate()?, archive()?);
    let files = folder.path().join("files");
    fs::write(files.join("init"), INIT)?;
    let kernel = artifact::target().join("guests/linux.uml");
    ensure!(kernel.exists(), "{} is missing: ci/test networks-figures builds it", kernel.display());
    // Each system call is a switch between two processes, which takes much longer between two processors.
    let mut one = CpuSet::new();
    one.set(sched_getcpu()?)?;
    sched_setaffinity(Pid::from_raw(0), &one)?;
    let mut sandbox = Command::new("bwrap");
    sandbox.args(
        "--die-with-parent --ro-bind / / --dev /dev --tmpfs /tmp --setenv HOME /tmp".split(' '),
    );
    sandbox.arg("--ro-bind").arg(artifact::layer()?).arg("/tmp/root");
    sandbox.arg("--bind").arg(&files).arg("/tmp/root/mnt").arg(kernel);
    sandbox.args(
        "mem=4G quiet rw rootfstype=hostfs rootflags=/tmp/root con=null con0=null,fd:1".split(' '),
    );
    sandbox
        .args(VARIABLES.iter().filter_map(|name| Some(format!("{name}={}", env::var(name).ok()?))));
    sandbox.args(["init=/bin/sh", "--", "/mnt/init"]).stdin(Stdio::null()).status()?;
    let log = fs::read_to_string(files.join("log"))?;
    ensure!(log.contains("test result: ok. 1 passed"), "the measurements have failed");
    Ok(())
}

#[test]
fn migrations_lose_no_stream() -> Result<()> {
    inside("migrations")
}

#[test]
fn routers_pass_vlans_and_are_fenced() -> Result<()> {
    inside("routers")
}

fn inside(test: &str) -> Result<()> {
    let network = Network::isolate()?;
    let cluster = Cluster::sample(&artifact::cluster("homelab.yaml"))?;
    // A node without the services of a coordinator leaves the processors to the tests.
    cluster.edit(|file| file["coordinators"] = vec![2].into())?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    (spec.disks, spec.bundle) = (vec![Disk::of(artifact::image()?)], Some(cluster.bundle(1)?));
    (spec.cores, spec.memory) = (2, 4096);
    let node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    let files = archive()?;
    node.wait_booted()?;
    // Each message of the kernel on the serial console would stop the packets.
    node.ssh("dmesg --console-level 1")?;
    node.ssh("systemctl stop trilithd frr trilith-api trilith-controller trilith-keeper 'trilith-console@*'")?;
    let unpack = format!("mkdir {FOLDER} && mount -t tmpfs tmpfs {FOLDER} && tar -x -C {FOLDER}");
    run(node.ssh_command()?.stdin(File::open(files.path().join("all.tar"))?).arg(unpack))?;
    let settings = VARIABLES
        .iter()
        .filter_map(|name| Some(format!("--setenv={name}={} ", env::var(name).ok()?)));
    node.ssh(&format!(
        "systemd-run --unit=networks --remain-after-exit --working-directory={FOLDER} --property=StandardOutput=file:{FOLDER}/log \
         --property=StandardError=inherit {}{FOLDER}/tests --exact {test} --nocapture",
        settings.collect::<String>()
    ))?;
    follow(&node)
}

/// Prints the messages of the tests until they have ended.
fn follow(node: &Node<'_>) -> Result<()> {
    let mut printed = 0;
    loop {
        let wait = "for it in 1 2 3 4; do systemctl show -P SubState networks | grep -qx running && sleep 5; done";
        let state = node.ssh(&format!("{wait}; systemctl show -P SubState networks"))?;
        let log = node.ssh(&format!("cat {FOLDER}/log"))?;
        eprint!("{}", log.get(printed..).unwrap_or_default());
        printed = log.len();
        if state.trim() != "running" {
            ensure!(log.contains("test result: ok. 1 passed"), "the tests in the VM have failed");
            return Ok(());
        }
    }
}

/// Packs the programs and the node bundles into `all.tar`.
fn archive() -> Result<TempDir> {
    let folder = TempDir::new()?;
    let sample = fs::read_to_string(artifact::repository().join("tests/networks/cluster.yaml"))?;
    let path = folder.path().join("cluster.yaml");
    fs::write(&path, format!("{sample}\n{BACKUPS}"))?;
    let cluster = Cluster::sample(&path)?;
    let files = folder.path().join("files");
    fs::create_dir(&files)?;
    fs::copy("/usr/lib/ipxe/ipxe.lkrn", files.join("ipxe.lkrn"))?;
    for id in 1..=5 {
        fs::write(files.join(format!("node-{id}.yaml")), cluster.bundle(id)?)?;
    }
    let tests = env::var_os("TRILITH_NETWORK_TESTS")
        .context("TRILITH_NETWORK_TESTS names no test binary: ci/test sets it")?;
    run(Command::new("strip").arg(tests).arg("-o").arg(files.join("tests")))?;
    for program in ["trilith-network", "trilith-responder"] {
        let built = match env::var_os("TRILITH_NETWORK_PROGRAMS") {
            Some(folder) => artifact::repository().join(folder).join(program),
            None => artifact::program(program)?,
        };
        run(Command::new("strip").arg(built).arg("-o").arg(files.join(program)))?;
    }
    run(Command::new("tar")
        .arg("-cf")
        .arg(folder.path().join("all.tar"))
        .arg("-C")
        .arg(files)
        .arg("."))?;
    Ok(folder)
}
