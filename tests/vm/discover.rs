//! Tests the way from three blank servers to a cluster, as docs/tutorial.md describes it. They boot
//! from one medium that has no data of them, and nobody enters a MAC address or a network.
//!
//! The cluster has one coordinator, because three emulated ones overload two cores. `trio` tests those.

use std::fs;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::command::{attempt, run};
use trilith_tests::machine::{Bus, Disk, Machine, Nic, Place, REACTION, Spec};
use trilith_tests::network::{Network, Switch};
use trilith_tests::node::Node;

use crate::install::{SIZE, runs_from};
use crate::routine::IDLE;
use crate::sriov::NOTHING;
use crate::trio::{FORMED, MEMORY, PEER, all_formed, lan};

/// The names that the operator gives the nodes.
const NAMES: [&str; 3] = ["anna", "bert", "carl"];
/// The options of `trilith discover`. The test's own host has no default route, and the nodes cannot reach its servers.
const ANSWERS: [&str; 10] =
    ["--gateway", PEER, "--dns", PEER, "--ntp", PEER, "--backups", "none", "--alerts", "none"];
/// The size of each server's disk for Ceph, in GiB. The OS gets the smaller disk.
const DATA: u32 = 100;
/// Switches Java's optimising compiler off, which would take most of an emulated processor for many minutes.
pub(crate) const LESS_COMPILING: (&str, &str) =
    ("zookeeper.service", "[Service]\nEnvironment=JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1\n");

#[test]
fn three_blank_servers_and_one_medium_become_a_cluster() -> Result<()> {
    let network = Network::isolate()?;
    let switch = lan(&network)?;
    let folder = TempDir::new()?;
    let start = Instant::now();
    let done = |what: &str| eprintln!("after {} s: {what}", start.elapsed().as_secs());

    let cluster = Cluster::init(folder.path(), &["attic"])?;
    let medium = cluster.file().with_file_name("medium.raw");
    run(cluster.usb(&artifact::image()?, &medium)?.arg("--discover"))?;
    done("the medium is written");
    let medium = Disk::medium(medium, Bus::Usb);
    let servers = (1..=3).map(|number| switch_on(&switch, &medium, number));
    let mut servers = servers.collect::<Result<Vec<_>>>()?;
    for server in &servers {
        server.console().wait("waiting to be found by `trilith discover`", FORMED)?;
    }
    done("all servers wait to be found");
    discover(&cluster, &servers)?;
    fill_in(&cluster)?;
    done("the cluster file is complete");

    let cluster = Cluster::open(folder.path())?;
    install(&cluster, &mut servers)?;
    done("all servers are installed");
    let nodes = servers.into_iter().map(|server| node(server, &cluster));
    let nodes = nodes.collect::<Result<Vec<_>>>()?;
    all_formed(&nodes)?;
    done("all quorums have formed");
    for node in &nodes {
        let disk = node.ssh("grep --files-with-matches SYSTEM /sys/block/nvme*/device/serial")?;
        runs_from(node, disk.split('/').nth(3).context("no system disk")?)?;
    }
    Ok(())
}

/// Switches on a server with two empty disks.
fn switch_on(switch: &Switch, medium: &Disk, number: u8) -> Result<Machine> {
    let tap = format!("tap{number}");
    switch.tap(&tap)?;
    let own = [("SYSTEM", SIZE), ("DATA", DATA)];
    let own = own.map(|(serial, size)| Disk::empty(serial, Bus::Nvme, size));
    Machine::start(Spec {
        disks: [medium.clone()].into_iter().chain(own).collect(),
        nics: vec![Nic { mac: format!("52:54:00:00:{number:02x}:00"), tap, place: Place::Slot }],
        memory: MEMORY,
        drop_ins: IDLE.map(|it| (it, NOTHING)).into_iter().chain([LESS_COMPILING]).collect(),
        // An emulated processor does not speculate.
        kernel_argument: Some("mitigations=off"),
        ..Spec::new(&format!("server{number}"))
    })
}

/// Searches for the servers, and takes the proposed cluster file.
fn discover(cluster: &Cluster, servers: &[Machine]) -> Result<()> {
    let console = servers.first().context("no server")?.console();
    let table = console.until("all servers are found", REACTION, || {
        let table = run(&mut cluster.discover(&ANSWERS)?)?;
        let rows = table.lines().skip_while(|line| !line.starts_with("node "));
        ensure!(rows.count() == 1 + servers.len() && !table.starts_with("node "), "{table}");
        Ok(table)
    })?;
    eprintln!("{table}");
    let file = cluster.file();
    fs::rename(file.with_extension("proposed.yaml"), &file).context("no proposed cluster file")
}

/// Changes the names, leaves one coordinator, and checks the file.
fn fill_in(cluster: &Cluster) -> Result<()> {
    cluster.edit(|file| {
        file["coordinators"] = vec![1].into();
        let nodes = file["nodes"].as_sequence_mut().into_iter().flatten();
        nodes.zip(NAMES).for_each(|(node, name)| node["name"] = name.into());
    })?;
    let mut check = Command::new(artifact::program("trilith")?);
    run(check.args(["config", "check"]).arg(cluster.file())).map(drop)
}

/// Installs all servers with `trilith apply`. The medium stays in them.
fn install(cluster: &Cluster, servers: &mut [Machine]) -> Result<()> {
    for server in servers.iter_mut() {
        server.qmp().forget_events();
    }
    // The monitors do not run here (`IDLE`), so the command would wait for them.
    let (applied, text) = attempt(&mut cluster.apply(&["--install", "--detach"])?)?;
    eprintln!("{text}");
    let restarts = |name: &&str| text.contains(&format!("{name}: restarts"));
    ensure!(applied && NAMES.iter().all(restarts), "not all servers are installed");
    servers.iter_mut().try_for_each(|server| server.wait_reset(FORMED))
}

/// The node that a server has become.
fn node(server: Machine, cluster: &Cluster) -> Result<Node<'_>> {
    let nic = server.hardware().spec.nics.first().context("the server has no NIC")?;
    let mut nodes = cluster.config().nodes.values();
    let node = nodes.find(|node| node.matches.macs.iter().any(|mac| mac.to_string() == nic.mac));
    let id = node.context("the cluster file does not have the server")?.id.into();
    Node::of(server, cluster, id)
}
