//! Tests echo requests on the real kernel, through a virtual switch.

use tokio::task::LocalSet;
use trilith_config::cluster_file::NetworkName;
use trilith_tests::command::sh;
use trilith_tests::network::{Neighbour, Network};

use super::*;

/// Connects a NIC of this network namespace and one of the neighbour's to a switch. All pass packets of 9000 bytes.
fn plug(network: &Network, far: &Neighbour) {
    network.switch("sw").unwrap();
    for (nic, port) in [("near", "port1"), ("far", "port2")] {
        sh(&format!("ip link add {nic} type veth peer name {port}")).unwrap();
        sh(&format!("ip link set {port} mtu 9000 master sw up")).unwrap();
    }
    far.take("far").unwrap();
    far.sh("ip link set far mtu 9000 up").unwrap();
    far.sh("ip addr add 10.0.0.2/24 dev far").unwrap();
    far.sh("ip addr add fd00::2/64 dev far nodad").unwrap();
    sh("ip link set near mtu 9000 up").unwrap();
    sh("ip addr add 10.0.0.1/24 dev near").unwrap();
    sh("ip addr add fd00::1/64 dev near nodad").unwrap();
}

fn target(address: &str) -> Target {
    let node = reach::Neighbour {
        id: 2.try_into().unwrap(),
        name: "n2".to_owned().try_into().unwrap(),
        mtu: 9000.try_into().unwrap(),
    };
    let contact = Contact::Nodes(NetworkName::Storage);
    Target { contact, address: address.parse().unwrap(), node: Some(node) }
}

#[test]
#[ignore = "needs root"]
fn a_switch_that_drops_large_packets_is_noticed() {
    let network = Network::isolate().unwrap();
    let far = Neighbour::new().unwrap();
    plug(&network, &far);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let targets = [target("10.0.0.2"), target("fd00::2")];
    let problems = || runtime.block_on(LocalSet::new().run_until(too_large(&targets)));
    assert_eq!(problems(), []);
    sh("ip link set port2 mtu 1500").unwrap();
    let found = problems();
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(found[0].to_string().contains("does not answer packets of 9000 bytes"), "{found:?}");
    far.sh("ip link set far down").unwrap();
    assert_eq!(problems(), [], "a node that is off says nothing about the switch");
}

#[test]
#[ignore = "needs root"]
fn a_link_is_measured_and_fragments_do_not_pass_for_its_mtu() {
    let network = Network::isolate().unwrap();
    let far = Neighbour::new().unwrap();
    plug(&network, &far);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let routes = ["10.0.0.2", "fd00::2"].map(|address| Route {
        network: NetworkName::Storage,
        peer: 2.try_into().unwrap(),
        address: address.parse().unwrap(),
        mtu: 9000,
        is_loaded: true,
    });
    // IPv6 may need a moment after the links have come up.
    assert!((0..10).any(|_| runtime.block_on(echo::answers(routes[1].address, SMALL)).unwrap()));
    let links = || runtime.block_on(measure(&routes)).unwrap();
    for link in links() {
        assert!(link.passes_mtu && link.lost == 0 && link.speed > Some(0), "{link:?}");
    }
    for address in ["10.0.0.2", "fd00::2"] {
        sh(&format!("ip route add {address} dev near mtu 1500")).unwrap();
    }
    for link in links() {
        assert!(!link.passes_mtu && link.lost == 0, "{link:?}");
    }
}

#[test]
#[ignore = "needs root"]
fn without_an_error_a_missing_gateway_is_told_from_one_that_ignores_connections() {
    let network = Network::isolate().unwrap();
    let far = Neighbour::new().unwrap();
    plug(&network, &far);
    // No packet comes back, be it an answer of the neighbour or an error of this kernel.
    sh("nft add table inet deaf").unwrap();
    sh("nft add chain inet deaf in { type filter hook input priority 0 ; policy drop ; }").unwrap();
    let gateway = |contact, address| Target { contact, node: None, ..target(address) };
    let missing = gateway(Contact::Router(NetworkName::Cluster), "10.0.0.9");
    let targets = [gateway(Contact::Gateway4, "10.0.0.2"), missing];
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let found = runtime.block_on(LocalSet::new().run_until(contacts(&targets)));
    assert_eq!(found, [Contact::Gateway4].into());
}
