//! Tests bonds and VLANs, including NICs that are unplugged and plugged in again.

use anyhow::Result;
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::machine::REACTION;
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_types::status::State;

#[test]
fn bonds_and_vlans_converge_and_heal() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = Cluster::sample(&artifact::cluster("bonds.yaml"))?;
    let mut node = Node::boot(&network, &cluster, 1)?;
    node.wait_booted()?;
    node.ping_all()?;

    // Each port of the bond is tested, so one of them is the active port.
    for port in [0, 1] {
        a_pulled_nic_is_named_and_taken_back(&mut node, port)?;
    }
    for port in [0, 1] {
        node.machine().set_cable(port, false)?;
        everything_answers(&node)?;
        node.machine().set_cable(port, true)?;
        node.wait_converged()?;
        both_ports_are_used(&node)?;
        everything_answers(&node)?;
    }
    Ok(())
}

fn a_pulled_nic_is_named_and_taken_back(node: &mut Node<'_>, port: usize) -> Result<()> {
    node.machine().pull(port)?;
    node.wait_status("the status names the missing NIC", |status| {
        status
            .subjects
            .get("network")
            .is_some_and(|network| matches!(network.state, State::Degraded { .. }))
    })?;
    everything_answers(node)?;
    node.machine().put_back(port)?;
    node.wait_converged()?;
    // All addresses must answer at every moment: a port that joins the bond must not attract traffic too early.
    node.ping_all()?;
    both_ports_are_used(node)?;
    everything_answers(node)
}

/// Waits until the delay of a port that has returned is over. The bond and each port have a line with their state.
fn both_ports_are_used(node: &Node<'_>) -> Result<()> {
    let all_up = "test $(grep -c 'MII Status: up' /proc/net/bonding/bond0) = 3";
    node.console().until("both ports are used", REACTION, || node.ssh(all_up).map(drop))
}

/// Pings until all addresses answer. The first pings may be lost, because a switch learns the new port from the next
/// frames.
fn everything_answers(node: &Node<'_>) -> Result<()> {
    node.console().until("every address answers", REACTION, || node.ping_all())
}
