//! Tests a network that moves to another VLAN with `trilith apply`. Containers have no VLANs, so this
//! needs a VM. It is the only node that is on: its contacts are the gateway and the operator.

use std::time::Instant;

use anyhow::{Result, ensure};
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::command::attempt;
use trilith_tests::machine::{Disk, Hardware, Nic, Place, REACTION, Spec};
use trilith_tests::network::Network;
use trilith_tests::node::Node;

/// The VLANs that the switch carries: first that of the node, then another one.
const VLANS: [u16; 2] = [20, 30];
/// A VLAN that the switch does not carry.
const WRONG: u16 = 40;
/// The address of this network namespace in each of the VLANs. It is the gateway and the operator's
/// computer.
const GATEWAY: &str = "10.10.0.254";

#[test]
fn a_node_follows_to_another_vlan_and_takes_a_wrong_one_back() -> Result<()> {
    let network = Network::isolate()?;
    let switch = network.switch("sw0")?;
    switch.tagged_peer(&VLANS, &[format!("{GATEWAY}/24")])?;
    switch.tap("tap0")?;
    let cluster = Cluster::sample(&artifact::cluster("homelab.yaml"))?;
    cluster.edit(|file| {
        file["links"]["up"]["vlan"]["parent"] = "lan".into();
        file["links"]["up"]["vlan"]["id"] = VLANS[0].into();
        file["networks"]["upstream"]["link"] = "up".into();
        // The services of a coordinator would keep an emulated processor busy during the trial.
        file["coordinators"] = vec![2].into();
    })?;
    let nic = Nic { mac: "52:54:00:00:01:00".into(), tap: "tap0".into(), place: Place::Slot };
    let hardware = Hardware::assemble(Spec {
        disks: vec![Disk::of(artifact::image()?)],
        bundle: Some(cluster.bundle(1)?),
        nics: vec![nic],
        ..Spec::new("hv1")
    })?;
    let node = Node::switch_on(hardware, &cluster, 1)?;
    node.wait_booted()?;
    node.wait_started()?;
    is_in(&node, VLANS[0])?;

    let (applied, text) = move_to(&cluster, VLANS[1])?;
    ensure!(applied && text.contains("up: VLAN 20 on lan becomes VLAN 30 on lan"), "{text}");
    ensure!(text.contains("hv1: keeps it"), "{text}");
    is_in(&node, VLANS[1])?;

    let (applied, text) = move_to(&cluster, WRONG)?;
    let why = format!("it has taken the change back: IPv4 gateway: no answer from {GATEWAY}");
    ensure!(!applied && text.contains(&why), "{text}");
    is_in(&node, VLANS[1])
}

/// Changes the VLAN in the cluster file, and runs `trilith apply`. Returns whether it succeeded, and
/// its output.
fn move_to(cluster: &Cluster, vlan: u16) -> Result<(bool, String)> {
    cluster.edit(|file| file["links"]["up"]["vlan"]["id"] = vlan.into())?;
    let start = Instant::now();
    let done = attempt(&mut cluster.apply(&[])?)?;
    eprintln!("{}VLAN {vlan}: {:.0} s", done.1, start.elapsed().as_secs_f64());
    Ok(done)
}

/// Waits until the network has converged in this VLAN, and checks that the node keeps its bundle.
fn is_in(node: &Node<'_>, vlan: u16) -> Result<()> {
    let link = node
        .console()
        .until("the node answers", REACTION, || node.ssh("ip -d link show dev up"))?;
    ensure!(link.contains(&format!("vlan protocol 802.1Q id {vlan} ")), "{link}");
    let bundle = node.wait_converged()?.bundle;
    ensure!(!bundle.on_trial && bundle.problems.is_empty(), "{bundle:#?}");
    node.ping_all()
}
