//! Failures of nodes in the lab's cluster, and what the cluster does about them.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_core::cluster::fencing::Availability;
use trilith_core::cluster::vms::api::VmView;

use crate::api::trilith;
use crate::lab::{Container, Lab};
use crate::quorums::{PATIENCE, all_formed};

/// The state that `trilith cluster availability` shows.
pub fn state(lab: &Lab) -> Result<Availability> {
    Ok(serde_json::from_str(&trilith(lab, "cluster availability --json")?)?)
}

/// The primary. Fails unless there is one, no node is ill, and every node can be fenced.
pub fn is_ready(lab: &Lab) -> Result<Container<'_>> {
    let state = state(lab)?;
    let is_missing = !state.fences.is_empty() || !state.silent.is_empty();
    ensure!(!is_missing && state.unprotected.is_empty() && state.ill.is_empty(), "{state:?}");
    lab.node(state.primary.context("there is no primary")?.as_str())
}

/// Waits until [`is_ready`] succeeds.
pub fn ready(lab: &Lab) -> Result<Container<'_>> {
    lab.node("n4")?.until("all nodes are protected", PATIENCE, || is_ready(lab))
}

/// Waits until the QEMU of a VM runs on another node than `failed`, and returns the time since the failure.
pub fn runs_elsewhere(lab: &Lab, vm: &VmView, failed: &str, since: Instant) -> Result<Duration> {
    let others: Vec<_> = lab.nodes().filter(|node| node.name() != failed && node.is_on()).collect();
    // Without the brackets, the pattern would also match the shell that looks for it.
    let find = format!("pgrep --full '[-]uuid {}'", vm.id);
    others.first().context("no node is left")?.until(
        "the VM runs on another node",
        PATIENCE,
        || {
            ensure!(others.iter().any(|node| node.shell(&find).is_ok()), "it runs nowhere");
            Ok(since.elapsed())
        },
    )
}

/// Switches a fenced node on, and waits until Ceph admits it again.
pub fn bring_back(lab: &Lab, name: &str) -> Result<()> {
    let other = lab.nodes().find(Container::is_on).context("no node is on")?;
    // Ceph also blocks single clients, with another number behind the slash.
    let blocked =
        || other.shell("timeout 60 ceph osd blocklist ls | { grep --count ':0/0 ' || true; }");
    ensure!(blocked()?.trim() == "3", "Ceph does not block all three addresses of {name}");
    lab.start(name)?;
    all_formed(lab)?;
    ready(lab)?;
    ensure!(blocked()?.trim() == "0", "Ceph still blocks {name}");
    Ok(())
}
