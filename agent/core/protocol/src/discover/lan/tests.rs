//! Tests the choice of addresses and servers, and the lines that they replace.

use trilith_config::cluster_file::{NetworkName, check, load};

use super::*;
use crate::discover::tests::template;

fn address(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(192, 168, 1, last)
}

fn home() -> Addresses {
    let subnet = "192.168.1.0/24".parse().unwrap();
    Addresses { subnet, gateway: Some(address(1)), floating: address(240) }
}

fn hosts(names: &str) -> Vec<Host> {
    names.split_whitespace().map(|name| Host::try_from(name.to_owned()).unwrap()).collect()
}

#[test]
fn the_highest_free_block_is_chosen() {
    for (case, free, last_id, expected) in [
        ("an empty network", vec![(2, 254)], 3, Some(240)),
        ("a host where the cluster would grow", vec![(2, 248), (250, 254)], 3, Some(230)),
        ("more than nine nodes", vec![(2, 253)], 14, Some(230)),
        ("no round block", vec![(11, 16), (101, 104)], 3, Some(101)),
        ("only the floating address is missing", vec![(101, 103)], 3, None),
        ("a router that answers for all", vec![], 1, None),
    ] {
        let free = free.into_iter().flat_map(|(first, last): (u8, u8)| first..=last);
        let free: BTreeSet<Ipv4Addr> = free.map(address).collect();
        assert_eq!(choose(&free, last_id), expected.map(address), "{case}");
    }
}

#[test]
fn at_most_the_neighbourhood_of_this_computer_is_probed() {
    for (subnet, first, last) in [("192.168.0.0/16", 1, 254), ("192.168.1.64/28", 65, 78)] {
        let expected: Vec<Ipv4Addr> = (first..=last).map(address).collect();
        assert_eq!(candidates(subnet.parse().unwrap(), address(70)), expected, "{subnet}");
    }
}

#[test]
fn only_servers_that_nodes_can_reach_are_proposed() {
    for (own, expected) in [
        ("127.0.0.53 9.9.9.9 9.9.9.9 192.168.1.2", "9.9.9.9, 192.168.1.2"),
        ("127.0.0.53 100.100.100.100 fd00::1 169.254.169.253", "192.168.1.1"),
    ] {
        let own: Vec<IpAddr> = own.split(' ').map(|it| it.parse().unwrap()).collect();
        assert_eq!(list(&dns(&own, Some(address(1)))), expected);
    }
    assert_eq!(list(&dns(&[], None)), "none");
    for (own, is_online, expected) in [
        ("ntp.example.net 192.168.1.2", true, hosts("ntp.example.net 192.168.1.2")),
        ("ntp.example.net 192.168.1.2", false, hosts("192.168.1.2")),
        ("127.127.1.0", true, hosts(&PUBLIC_TIME.join(" "))),
        ("", false, hosts("")),
    ] {
        assert_eq!(time(&hosts(own), is_online), expected, "{own}");
    }
}

#[test]
fn the_template_gets_the_network() {
    let text = home().write(&template());
    let text = with_dns(&text, &[address(1).into()]).unwrap();
    let text = with_time(&text, &hosts("ntp.example.net fd00::1")).unwrap();
    assert!(!is_unedited(&text) && !text.contains("192.0.2.254") && !text.contains("RFC 5737"));
    let checked = check(&text);
    assert!(checked.problems.iter().all(|it| !it.path.starts_with("networks")), "{checked:#?}");
    let config = checked.config.unwrap();
    assert_eq!(list(&config.dns_servers), "192.168.1.1");
    assert_eq!(list(&config.time_servers), "ntp.example.net, fd00::1");
    let upstream = &config.networks.get(NetworkName::Upstream).unwrap().subnets[0];
    assert_eq!(upstream.gateway, Some(IpAddr::V4(address(1))));
    assert_eq!(upstream.floating, Some(IpAddr::V4(address(240))));
    let own = config.nodes.values().map(|node| node.networks[0].addresses[0].address.addr());
    assert!(own.eq([241, 242, 243].map(|last| IpAddr::V4(address(last)))));
}

#[test]
fn a_network_without_a_router_and_without_servers_is_valid() {
    let text = Addresses { gateway: None, ..home() }.write(&template());
    let text = with_time(&with_dns(&text, &[]).unwrap(), &[]).unwrap();
    let config = load(&text).unwrap();
    assert!(config.dns_servers.is_empty() && config.time_servers.is_empty());
}

#[test]
fn the_example_is_recognised_until_its_subnet_is_replaced() {
    assert!(is_example(&template().replace("gateway: 192.0.2.254", "gateway: 192.0.2.200")));
    assert!(!is_example(&(home().write(&template()) + "# subnet: 192.0.2.0/24\n")));
}

#[test]
fn edited_lines_are_not_replaced() {
    assert!(is_unedited(&template()));
    for (old, new) in [
        ("subnet: 192.0.2.0/24", "subnet: 10.0.0.0/24"),
        ("gateway: 192.0.2.254", "gateway: 192.0.2.200"),
        ("    ipv4:\n", "    ipv4:\n      offset: 30\n"),
    ] {
        assert!(!is_unedited(&template().replace(old, new)), "{new}");
    }
    let edited = template().replace("servers: [192.0.2.254]", "servers: [10.0.0.1]");
    assert_eq!(with_dns(&edited, &[]), None);
    assert_eq!(with_time(&edited, &[]), None);
}
