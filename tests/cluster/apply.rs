//! Tests `trilith apply`: a changed cluster file reaches running nodes, and nodes take back a
//! change that separates them from the others, their gateway or the operator. A node that was off
//! gets the change when it returns.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_tests::command::{attempt, run};
use trilith_tests::lab::{Container, Lab, Spec};
use trilith_tests::quorums::{PATIENCE, all_formed, start};
use trilith_tests::scenarios::Scenarios;
use trilith_types::yaml::{self, Value};

use crate::say;

/// The gateway and time server in the lab's cluster file, which the host has.
const GATEWAY: &str = "10.30.0.254";
/// An address on the upstream network that no machine has.
const NOBODY: &str = "10.30.0.99";

#[test]
fn nodes_follow_a_changed_cluster_file_and_take_a_wrong_one_back() -> Result<()> {
    let mut all = Scenarios::start();
    let lab = &Lab::tied(&Spec::sample()?)?;
    start(lab, &lab.names())?;
    all_formed(lab)?;
    ensure!(apply(lab, &[])? == (true, "all nodes have this configuration\n".into()));
    // A failure can leave a wrong value in the cluster file, which all later scenarios would apply.
    all.require("a single copy", a_single_copy_needs_a_confirmation(lab))?;
    all.require("a change reaches every node", right_values_reach_every_node(lab))?;
    all.require("a wrong MTU", an_mtu_that_a_switch_does_not_support_is_taken_back(lab))?;
    all.require("a wrong subnet", a_wrong_subnet_is_taken_back(lab))?;
    let outdated = std::fs::read(secrets(lab))?;
    all.require("a new password of BGP", a_new_password_of_bgp_reaches_all_nodes_together(lab))?;
    all.require("an outdated copy", outdated_secrets_need_a_confirmation(lab, &outdated))?;
    all.check("a node that was off", a_node_that_was_off_gets_the_change_when_it_returns(lab));
    all.check("a removed ID", the_id_of_a_removed_node_needs_a_confirmation(lab));
    all.finish()
}

/// Runs `trilith apply` on a neighbour on the upstream network. Returns whether it succeeded, and its output.
pub(crate) fn apply(lab: &Lab, words: &[&str]) -> Result<(bool, String)> {
    let done = lab.inside(|| attempt(&mut lab.cluster().apply(words)?))?;
    println!("{}", done.1);
    Ok(done)
}

fn a_single_copy_needs_a_confirmation(lab: &Lab) -> Result<()> {
    let (cluster, before) = (lab.cluster(), lab.cluster().text()?);
    cluster.edit(|file| file["ceph"]["pool"]["size"] = 1.into())?;
    let mut unconfirmed = cluster.operate(&["apply"])?;
    unconfirmed.arg("--identity").arg(cluster.identity());
    let (applied, text) = lab.inside(|| attempt(&mut unconfirmed))?;
    ensure!(!applied && text.contains("ceph.pool.size: 3 (default) -> 1"), "{text}");
    ensure!(text.contains("one lost disk loses data") && text.contains("add --yes"), "{text}");
    let (_, json) = apply(lab, &["--plan", "--json"])?;
    ensure!(json.contains(r#""key": "ceph.pool.size""#), "{json}");
    std::fs::write(cluster.file(), before)?;
    ensure!(apply(lab, &[])? == (true, "all nodes have this configuration\n".into()));
    Ok(())
}

fn secrets(lab: &Lab) -> PathBuf {
    lab.cluster().file().with_file_name("secrets.age")
}

fn outdated_secrets_need_a_confirmation(lab: &Lab, outdated: &[u8]) -> Result<()> {
    let newest = std::fs::read(secrets(lab))?;
    std::fs::write(secrets(lab), outdated)?;
    let (_, plan) = apply(lab, &["--plan"])?;
    std::fs::write(secrets(lab), newest)?;
    ensure!(plan.contains("needs a confirmation:\n   secrets.age: "), "{plan}");
    ensure!(apply(lab, &[])? == (true, "all nodes have this configuration\n".into()));
    Ok(())
}

fn the_id_of_a_removed_node_needs_a_confirmation(lab: &Lab) -> Result<()> {
    let (cluster, before) = (lab.cluster(), lab.cluster().text()?);
    lab.kill("n4")?;
    let survivor = lab.node("n1")?;
    cluster.edit(|file| _ = file["nodes"].as_sequence_mut().and_then(Vec::pop))?;
    survivor.until("n4 is removed", PATIENCE, || {
        let (applied, text) = apply(lab, &[])?;
        ensure!(applied, "{text}");
        Ok(())
    })?;
    std::fs::write(cluster.file(), before)?;
    let (_, plan) = apply(lab, &["--plan"])?;
    ensure!(plan.contains("nodes[n4].id: a removed node had the ID 4"), "{plan}");
    Ok(())
}

/// Changes a value of the cluster file's upstream network, and returns the file before.
fn upstream(lab: &Lab, change: impl FnOnce(&mut Value)) -> Result<Value> {
    let before = yaml::from_str(&lab.cluster().text()?)?;
    lab.cluster().edit(|file| change(&mut file["networks"]["upstream"]["ipv4"]))?;
    Ok(before)
}

/// Waits until a command shows the old value instead of the new one. A node reports that it takes a change back when it begins to.
fn is_back(node: &Container<'_>, command: &str, [old, new]: [&str; 2]) -> Result<()> {
    node.until("the change is taken back", Duration::from_secs(20), || {
        let shown = node.shell(command)?;
        ensure!(shown.contains(old) && !shown.contains(new), "{shown}");
        Ok(())
    })
}

pub(crate) fn right_values_reach_every_node(lab: &Lab) -> Result<()> {
    lab.cluster().edit(|file| {
        file["links"]["core"]["mtu"] = 8000.into();
        file["time"]["servers"] = vec![GATEWAY, "10.30.0.253"].into();
        let key =
            "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti bob";
        if let Some(keys) = file["ssh"]["keys"].as_sequence_mut() {
            keys.push(key.into());
        }
    })?;
    let (planned, text) = apply(lab, &["--plan"])?;
    ensure!(planned && text.contains("core: MTU 9000 becomes 8000"), "{text}");
    ensure!(text.contains("left for VMs:\n") && !text.contains("unknown"), "{text}");
    let since = Instant::now();
    let (applied, text) = apply(lab, &[])?;
    ensure!(applied && text.contains("next:\n  trilith status"), "{text}");
    say("4 nodes have a changed MTU, time server and SSH key", since);
    for node in lab.nodes() {
        let mtu = node.shell("cat /sys/class/net/eth1/mtu")?;
        ensure!(mtu.trim() == "8000", "{}: {mtu}", node.name());
        node.shell("grep -q 10.30.0.253 /etc/chrony/chrony.conf").context("the time server")?;
        node.shell("grep -q bob /run/trilith/authorized_keys").context("the SSH key")?;
        let status = node.status()?;
        ensure!(!status.bundle.on_trial && status.bundle.problems.is_empty(), "{status:?}");
    }
    all_formed(lab)
}

/// The switch port of n1 passes only packets of the present MTU. n4 changes first, and cannot know
/// this. n1 cannot exchange large packets with n4, and takes the change back.
fn an_mtu_that_a_switch_does_not_support_is_taken_back(lab: &Lab) -> Result<()> {
    let nics = &lab.plan().node("n1")?.nics;
    let port = &nics.iter().find(|nic| nic.name == "eth1").context("n1 has no eth1")?.port;
    let limit = |mtu: &str| run(lab.outside("ip").args(["link", "set", port, "mtu", mtu]));
    limit("8000")?;
    lab.cluster().edit(|file| file["links"]["core"]["mtu"] = 9000.into())?;
    let since = Instant::now();
    let (applied, text) = apply(lab, &[])?;
    say("an MTU that a switch does not support is taken back", since);
    let reason = "n1: it has taken the change back: network cluster: n4 (10.30.1.4) does not \
                  answer packets of 9000 bytes";
    ensure!(!applied && text.contains(reason), "{text}");
    is_back(&lab.node("n1")?, "cat /sys/class/net/eth1/mtu", ["8000", "9000"])?;
    limit("9216")?;
    // The interrupted change continues, although its stages now end sessions.
    lab.cluster().rotate("bgp")?;
    ensure!(apply(lab, &[])?.0);
    all_formed(lab)
}

/// The first node takes the change back, and the others never get it.
pub(crate) fn a_wrong_gateway_is_taken_back(lab: &Lab) -> Result<()> {
    let before = upstream(lab, |ipv4| ipv4["gateway"] = NOBODY.into())?;
    let since = Instant::now();
    let (applied, text) = apply(lab, &[])?;
    say("a wrong gateway is taken back", since);
    ensure!(
        !applied && text.contains(&format!("back: IPv4 gateway: no answer from {NOBODY}")),
        "{text}"
    );
    for node in lab.nodes() {
        is_back(&node, "ip route show default", [GATEWAY, NOBODY])?;
    }
    lab.cluster().edit(|file| *file = before)?;
    ensure!(apply(lab, &[])?.0);
    all_formed(lab)
}

/// All nodes move to a subnet in which the operator cannot reach them.
fn a_wrong_subnet_is_taken_back(lab: &Lab) -> Result<()> {
    let before = upstream(lab, |ipv4| {
        ipv4["subnet"] = "10.77.0.0/24".into();
        ipv4["gateway"] = "10.77.0.254".into();
        ipv4["floating"] = "10.77.0.250".into();
    })?;
    let since = Instant::now();
    let (applied, text) = apply(lab, &[])?;
    say("a wrong subnet is taken back by all nodes", since);
    ensure!(!applied && text.contains("all nodes change at the same time"), "{text}");
    for node in lab.nodes() {
        is_back(&node, "ip -brief address show eth0", ["10.30.0.", "10.77.0."])?;
    }
    lab.cluster().edit(|file| *file = before)?;
    ensure!(apply(lab, &[])?.0);
    all_formed(lab)
}

/// It is refused with a change that goes node by node. Alone, it is applied when the sessions use it.
fn a_new_password_of_bgp_reaches_all_nodes_together(lab: &Lab) -> Result<()> {
    lab.cluster().rotate("bgp")?;
    lab.cluster().edit(|file| file["links"]["core"]["mtu"] = 8000.into())?;
    let (applied, text) = apply(lab, &[])?;
    ensure!(!applied && text.contains("refused: new password of BGP"), "{text}");
    lab.cluster().edit(|file| file["links"]["core"]["mtu"] = 9000.into())?;
    let since = Instant::now();
    ensure!(apply(lab, &[])?.0);
    say("4 nodes have a new password of BGP", since);
    for node in lab.nodes() {
        let summary = node.shell("vtysh -d bgpd -c 'show bgp l2vpn evpn summary json'")?;
        let summary: serde_json::Value = serde_json::from_str(&summary)?;
        ensure!(summary["failedPeers"] == 0, "{}: {summary}", node.name());
    }
    all_formed(lab)
}

/// n4 has the new time server after its start, without another command.
fn a_node_that_was_off_gets_the_change_when_it_returns(lab: &Lab) -> Result<()> {
    let node = lab.node("n4")?;
    lab.kill("n4")?;
    lab.cluster().edit(|file| file["time"]["servers"] = vec!["10.30.0.252"].into())?;
    let (applied, text) = apply(lab, &[])?;
    ensure!(applied && text.contains("n4 gets its bundle when it returns"), "{text}");
    let edition = lab.node("n1")?.status()?.bundle.edition;
    let since = Instant::now();
    lab.start("n4")?;
    node.wait_status("it keeps the new bundle", PATIENCE, |status| {
        status.bundle.edition == edition && !status.bundle.on_trial
    })?;
    say("a node that was off has the changed time server", since);
    node.until("chrony has the new time server", PATIENCE, || {
        node.shell("grep -q 10.30.0.252 /etc/chrony/chrony.conf")
    })?;
    all_formed(lab)
}
