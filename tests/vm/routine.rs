//! Tests the first upgrade of a site that follows the README: `trilith cluster init`, a stick with the packages of Debian's
//! last point release, and then `trilith upgrade --build`.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::machine::{Bus, Disk, Hardware};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::routine::{Forward, ends};
use trilith_tests::scenarios::Scenarios;
use trilith_tests::upgrade;
use trilith_types::yaml;

use crate::discover::LESS_COMPILING;
use crate::install::{SIZE, TARGET, identity, wait_installed};
use crate::sriov::NOTHING;
use crate::trio::FORMED;

/// The units that do nothing here, to leave the emulated processor to the upgrade.
pub(crate) const IDLE: [&str; 4] = [
    "apparmor.service",
    "prometheus.service",
    "trilith-apparmor.service",
    "trilith-monitor.service",
];

#[test]
fn one_command_upgrades_an_installed_server_on_its_first_day() -> Result<()> {
    let (mut all, forward) = (Scenarios::start(), Forward::open()?);
    let (network, folder) = (Network::isolate()?, TempDir::new_in(artifact::target())?);
    let (cluster, image) = (one_server(&folder)?, artifact::image()?);
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.disks = vec![
        Disk::medium(cluster.medium(&image)?, Bus::Usb),
        Disk::empty(TARGET, Bus::Virtio, SIZE),
        Disk::empty("OSD", Bus::Nvme, 400),
    ];
    spec.drop_ins = IDLE.map(|it| (it, NOTHING)).into_iter().chain([LESS_COMPILING]).collect();
    (spec.cores, spec.memory) = (2, 8192);
    // An emulated processor does not speculate.
    spec.kernel_argument = Some("mitigations=off");
    let mut node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    all.require("a stick installs the node", wait_installed(&mut node))?;
    let mut hardware = node.kill();
    hardware.pull("MEDIUM")?;
    let node = Node::switch_on(hardware, &cluster, 1)?;
    all.require("its services run", node.wait_booted().and_then(|_| serves(&node)))?;
    let (before, old) = (identity(&node)?, upgrade::running(&node)?);

    forward.start(&cluster)?;
    let text = ends(forward.upgrade(&cluster, &[])?, true, "rollout: all nodes run ")
        .inspect_err(|_| print_journal(&node))?;
    ensure!(text.contains(&format!("updates since {old}")) && text.contains("[CVE-relevant: "));
    let new = text.split_whitespace().next_back().context("no output")?.parse()?;
    let ended = upgrade::look(&node)?;
    ensure!(ended.running != old && ended.rests_on(&new) && ended.failed.is_empty(), "{ended}");
    ensure!(identity(&node)? == before, "the node has another identity");
    all.check("its services run again", serves(&node));
    let again = node.console().until("the command finds no fix", Duration::from_mins(10), || {
        ends(forward.upgrade(&cluster, &[])?, true, "to build all the same")
    });
    all.check("no fix is left", again);
    ensure!(upgrade::running(&node)? == ended.running, "the node was upgraded twice");
    all.finish()
}

/// The files of `trilith cluster init --servers 1`, for a server with one disk for Ceph.
fn one_server(folder: &TempDir) -> Result<Cluster> {
    let cluster = Cluster::init(folder.path(), &["attic", "--servers=1"])?;
    cluster.edit(|file| {
        file["node_defaults"]["system_disk"] = yaml::Mapping::new().into();
        file["node_defaults"]["system_disk"]["serial"] = TARGET.into();
        file["node_defaults"]["osds"][0]["count"] = 1.into();
        file["ceph"]["pool"]["size"] = 1.into();
        file["update"]["trial"] = "40m".into();
    })?;
    Ok(cluster)
}

fn print_journal(node: &Node<'_>) {
    for unit in ["trilithd", "trilith-update", "trilith-controller"] {
        let journal = node.ssh(&format!("journalctl --lines 200 --unit {unit}"));
        eprintln!("{unit}:\n{}", journal.unwrap_or_else(|error| format!("{error:#}")));
    }
}

fn serves(node: &Node<'_>) -> Result<()> {
    let wait = "for it in zookeeper ceph osds pools patroni; do \
                trilithd status --subject $it --wait converged --timeout 50 || exit; done";
    node.console().until("its services run", FORMED, || node.ssh(wait)).map(drop)
}
