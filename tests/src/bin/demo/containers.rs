//! The whole cluster of a cluster file in containers on this host. It stays until `ci/demo stop`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow};
use trilith_config::cluster_file::{self, Role};
use trilith_lab::artifact;
use trilith_lab::lab::{Container, Lab, Nspawn, Plan, Spec, Wait};
use trilith_lab::quorums::{PATIENCE, address, form};
use trilith_lab::rehearsal::remap::{Remapped, remap};
use trilith_lab::rehearsal::room;

use crate::guest::{self, VM};
use crate::web;

/// The example cluster. A downloaded demo runs the one of its own release.
const EXAMPLE: &str = include_str!("../../../clusters/valid/homelab.yaml");

/// The folder of the lab that `ci/lab` uses if none is named, so that its commands work on the demo.
pub(super) fn folder() -> PathBuf {
    artifact::target().join("lab/default")
}

/// Opens the lab of a running demo.
pub(super) fn open() -> Result<Lab> {
    Lab::open(&folder()).context("no demo runs in containers: `ci/demo` starts one")
}

/// Starts all nodes and a VM from `disk`, and shows what to try. Without a file, the cluster is the example.
pub(super) fn run(file: Option<&Path>, disk: &Path, say: impl Fn(&str)) -> Result<()> {
    let read = |path: &Path| {
        fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
    };
    let text = file.map(read).transpose()?.unwrap_or_else(|| EXAMPLE.to_owned());
    let Remapped { file: adapted, changes } = remap(&text)?;
    if let Some(path) = file {
        say(&format!("{} runs in containers, with these replacements:", path.display()));
        for change in &changes {
            println!("         {change}");
        }
    }
    let lab = make(&adapted)?;
    let names = lab.names();
    say(&format!("{} nodes start: {}", names.len(), names.join(", ")));
    names.iter().try_for_each(|name| lab.start(name))?;
    form(&lab, |stage| {
        say(stage);
        Ok(())
    })?;
    for node in lab.nodes() {
        node.wait(Wait::Converged, PATIENCE)?;
    }
    say("the cluster runs");
    lab.cluster().make_operator(&["--admin"])?;
    let has_network = guest::serve_dhcp(&lab)?;
    guest::create(&lab, disk, has_network)?;
    if has_network {
        say(&format!("the VM {VM} boots Linux"));
        say(&format!("the VM {VM} answers at {}", guest::wait(&lab)?));
    } else {
        say(&format!(
            "the VM {VM} boots Linux, without a card: upstream has no IPv4 subnet for it"
        ));
    }
    println!("\n{}\n{}", summary(&lab)?, next_steps(names[0], names[names.len() - 1], has_network));
    web::show_link()
}

/// The lab, with all nodes off, if they fit into the memory of this machine.
fn make(file: &str) -> Result<Lab> {
    let config = cluster_file::load(file)
        .map_err(|problems| anyhow!("the cluster file for containers has errors: {problems:#?}"))?;
    Plan::wires(&config)?;
    room::check(&config, room::available()?)?;
    let temporary = tempfile::tempdir()?;
    let path = temporary.path().join("cluster.yaml");
    fs::write(&path, file)?;
    Lab::up(&folder(), &Spec { cluster: path, nspawn: Nspawn::Image, ..Spec::sample()? })
}

/// A line for each node.
fn summary(lab: &Lab) -> Result<String> {
    let config = lab.cluster().config();
    let lines = lab.nodes().map(|node| line(&node)).collect::<Result<Vec<_>>>()?;
    Ok(format!("Cluster {} runs:\n{}", config.name, lines.concat()))
}

fn line(node: &Container<'_>) -> Result<String> {
    let role = match node.config()?.role {
        Role::Coordinator => "ZooKeeper, Ceph monitor, Postgres, VMs",
        Role::Hypervisor => "VMs",
    };
    let disks = match node.disks().count() {
        0 => String::new(),
        1 => ", 1 OSD".to_owned(),
        count => format!(", {count} OSDs"),
    };
    Ok(format!("  {:8} {:15} {role}{disks}\n", node.name(), address(node)?))
}

fn next_steps(first: &str, last: &str, has_network: bool) -> String {
    let login = if has_network {
        ("ci/demo login".to_owned(), "log in to the VM")
    } else {
        (format!("ci/demo trilith vm console {VM}"), "a shell in the VM; ctrl-] leaves")
    };
    let steps = [
        login,
        ("ci/demo trilith vm list".to_owned(), "the VMs; `ci/demo trilith` runs any other command"),
        (format!("ci/demo trilith vm move {VM}"), "move the VM to another node while it runs"),
        (format!("ci/lab exec {first} trilithd status"), "every service of a node, with its state"),
        (format!("ci/lab kill {last}"), "cut the power of a node; `ci/lab start` brings it back"),
        ("ci/demo stop".to_owned(), "end the demo, and remove its cluster"),
    ];
    let width = steps.iter().map(|(command, _)| command.len()).max().unwrap_or_default();
    let steps = steps.map(|(command, effect)| format!("  {command:width$}  {effect}\n"));
    format!("Try:\n{}", steps.concat())
}
