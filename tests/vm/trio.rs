//! Tests a whole cluster of three VMs: installed one after the other from one stick, switched on together, and upgraded
//! by a rollout.

use std::fmt::Write as _;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use trilith_tests::cluster::Cluster;
use trilith_tests::command::run;
use trilith_tests::laid::lay;
use trilith_tests::machine::{Bus, Disk, Hardware, Nic, Place, Spec};
use trilith_tests::network::{Network, Switch};
use trilith_tests::node::Node;
use trilith_tests::operator::{Operator, version};
use trilith_tests::server::Server;
use trilith_tests::trip::whole;
use trilith_tests::{artifact, upgrade};
use trilith_types::status::State;
use trilith_types::version::Version;
use trilith_types::yaml::Value;

use crate::discover::LESS_COMPILING;
use crate::faults::next_image;
use crate::install::{SIZE, TARGET, runs_from, wait_installed};
use crate::routine::IDLE;
use crate::sriov::NOTHING;

/// The longest time for the cluster to form. Three emulated VMs on two cores are far slower than servers, which need a
/// minute.
pub(crate) const FORMED: Duration = Duration::from_mins(45);
/// The longest time for a rollout: three restarts, each with the time until the node has rejoined its quorums.
const ROLLOUT: Duration = Duration::from_mins(80);
/// The memory of a VM in MiB, enough for Ceph and Postgres next to the agent.
pub(crate) const MEMORY: u32 = 4096;

/// The quorums of ZooKeeper, Ceph and Patroni form, with OSDs and pools, although no node is configured as the first
/// one.
#[test]
fn three_nodes_installed_from_a_stick_form_their_quorums() -> Result<()> {
    let network = Network::isolate()?;
    let switch = lan(&network)?;
    let cluster = cluster(|_| ())?;
    let stick = Disk::medium(cluster.medium(&artifact::image()?)?, Bus::Usb);
    let start = Instant::now();
    let mut machines = Vec::new();
    for id in 1..=3 {
        machines.push((id, install(&cluster, &switch, &stick, id)?));
        eprintln!("node {id} is installed, after {:.0} s", start.elapsed().as_secs_f64());
    }
    let nodes = form(&cluster, machines)?;
    for node in &nodes {
        runs_from(node, "vda")?;
    }
    let health = nodes.first().context("no node")?.ssh("ceph health")?;
    eprintln!("Ceph: {}", health.trim());
    Ok(())
}

/// `trilith upgrade` upgrades one node after the other without manual steps. Its output is stored next to the VMs'
/// logs.
#[test]
fn a_rollout_upgrades_three_vms() -> Result<()> {
    let network = Network::isolate()?;
    let switch = lan(&network)?;
    let images = [artifact::image()?, next_image()?];
    let operator = Operator::kept(&[&images[0], &images[1]])?;
    let server = Server::start(&operator.releases(), PEER.parse()?)?;
    let trust = operator.trust()?;
    let cluster = cluster(|file| {
        file["update"]["source"] = server.url().into();
        file["update"]["trust"] = trust.into();
        file["update"]["trial"] = "40m".into();
    })?;
    cluster.make_operator(&["--admin"])?;
    let mut machines = Vec::new();
    for id in 1..=3 {
        let hardware = assemble(&cluster, &switch, None, id)?;
        lay(&hardware.file(TARGET)?, &operator, &images[0], false)?;
        machines.push((id, hardware));
    }
    let nodes = form(&cluster, machines)?;
    let new = version(&images[1])?;
    let log = rollout_to(&cluster, &nodes, &new)?;
    fs::write(artifact::machines()?.join(format!("rollout-to-{new}.log")), log)?;
    for node in &nodes {
        node.console().until("its quorums are back after the rollout", FORMED, || stands(node))?;
        ensure!(upgrade::look(node)?.rests_on(&new), "{}", upgrade::look(node)?);
    }
    // Only this format has the flags of single hosts.
    let dump = nodes.first().context("no node")?.ssh("ceph osd dump --format json")?;
    ensure!(!dump.contains("noout"), "noout is left behind: {dump}");
    let one = whole(&operator.manifest(&new)?);
    eprintln!(
        "the web server sent {} bytes for three nodes; one full download has {one}",
        server.take_sent()
    );
    Ok(())
}

/// Starts a rollout and waits for its end. Returns the output of `trilith upgrade` with times in seconds.
fn rollout_to(cluster: &Cluster, nodes: &[Node<'_>], version: &Version) -> Result<String> {
    let say = |words: &[&str]| run(&mut cluster.upgrade(words)?);
    let node = nodes.first().context("no node")?;
    let plan = node.console().until("the first node may restart", FORMED, || {
        let plan = say(&[version.as_str(), "--plan"])?;
        ensure!(!plan.lines().nth(1).is_some_and(|line| line.starts_with(' ')), "{plan}");
        Ok(plan)
    })?;
    let mut log = plan;
    eprintln!("{log}");
    let start = Instant::now();
    say(&[version.as_str(), "--detach"])?;
    let (over, mut last) = (format!("rollout: all nodes run {version}"), String::new());
    node.console().outlast("the rollout is complete", ROLLOUT, || {
        // The queried node may be restarting.
        let shown = say(&["--detach"])?;
        if shown != last {
            let seconds = start.elapsed().as_secs();
            eprintln!("after {seconds} s:\n{shown}");
            writeln!(log, "after {seconds} s:\n{shown}")?;
            last.clone_from(&shown);
        }
        ensure!(shown.contains(&over) || shown.contains("halted: "), "{shown}");
        Ok(())
    })?;
    ensure!(!last.contains("halted: "), "{last}");
    eprintln!("rollout over three VMs: {} s", start.elapsed().as_secs());
    Ok(log)
}

/// The address of this network namespace, which is the gateway.
pub(crate) const PEER: &str = "10.10.0.254";

/// A switch for all nodes and this network namespace.
pub(crate) fn lan(network: &Network) -> Result<Switch> {
    let switch = network.switch("sw0")?;
    switch.peer(&[format!("{PEER}/24")])?;
    Ok(switch)
}

/// The example cluster with the system disk [`TARGET`].
fn cluster(change: impl FnOnce(&mut Value)) -> Result<Cluster> {
    let cluster = Cluster::sample(&artifact::cluster("homelab.yaml"))?;
    cluster.edit(|file| {
        if let Some(rule) = file["node_defaults"]["system_disk"].as_mapping_mut() {
            rule.clear();
            rule.insert("serial".into(), TARGET.into());
        }
        change(file);
    })?;
    Ok(cluster)
}

/// Switches all nodes on, and waits for their quorums.
fn form(cluster: &Cluster, machines: Vec<(u16, Hardware)>) -> Result<Vec<Node<'_>>> {
    let start = Instant::now();
    let switch_on = |(id, hardware)| Node::switch_on(hardware, cluster, id);
    let nodes = machines.into_iter().map(switch_on).collect::<Result<Vec<_>>>()?;
    all_formed(&nodes)?;
    eprintln!("all quorums have formed {:.0} s after power-on", start.elapsed().as_secs_f64());
    Ok(nodes)
}

/// Waits until the quorums of all nodes have formed.
pub(crate) fn all_formed(nodes: &[Node<'_>]) -> Result<()> {
    let formed = |node: &Node<'_>| {
        node.console().until("all its quorums have formed", FORMED, || stands(node))
    };
    nodes.iter().try_for_each(formed)
}

/// Installs a node, and removes the stick.
fn install(cluster: &Cluster, switch: &Switch, stick: &Disk, id: u16) -> Result<Hardware> {
    let mut node = Node::switch_on(assemble(cluster, switch, Some(stick), id)?, cluster, id)?;
    wait_installed(&mut node)?;
    let mut hardware = node.kill();
    hardware.pull(&stick.serial)?;
    Ok(hardware)
}

/// A node's VM without a stick. The bundle comes from the firmware.
fn assemble(cluster: &Cluster, switch: &Switch, stick: Option<&Disk>, id: u16) -> Result<Hardware> {
    let tap = format!("tap{id}");
    switch.tap(&tap)?;
    let mac = format!("52:54:00:00:{id:02x}:00");
    let own = [
        Disk::empty(TARGET, Bus::Virtio, SIZE),
        // The size that the cluster file requires. The disk is sparse, so it takes no space on the host.
        Disk::empty(&format!("OSD{id}"), Bus::Nvme, 1000),
    ];
    Hardware::assemble(Spec {
        disks: stick.cloned().into_iter().chain(own).collect(),
        bundle: if stick.is_some() { None } else { Some(cluster.bundle(id)?) },
        nics: vec![Nic { mac, tap, place: Place::Slot }],
        memory: MEMORY,
        drop_ins: IDLE.map(|it| (it, NOTHING)).into_iter().chain([LESS_COMPILING]).collect(),
        // An emulated processor does not speculate.
        kernel_argument: Some("mitigations=off"),
        ..Spec::new(cluster.node(id)?.name.as_str())
    })
}

fn stands(node: &Node<'_>) -> Result<()> {
    let status = node.status()?;
    for name in ["zookeeper", "ceph", "osds", "patroni", "pools", "frr"] {
        let subject = status.subjects.get(name).with_context(|| format!("no subject {name}"))?;
        if subject.state != State::Converged {
            // Repeated commands would take the emulated processor from the services.
            let wait = format!("trilithd status --subject {name} --wait converged --timeout 50");
            let _converged = node.ssh(&wait);
            bail!("{name}: {subject:#?}");
        }
    }
    Ok(())
}
