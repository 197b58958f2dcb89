//! Reads the network settings of this computer, without root and without other programs. A file that
//! this system lacks gives no values.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use ipnet::Ipv4Net;
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use trilith_types::names::Host;

/// The kernel's main table of IPv4 routes.
const ROUTES: &str = "/proc/thread-self/net/route";

/// The files with DNS servers. The first two name the servers behind a resolver on loopback.
const RESOLVERS: [&str; 3] = [
    "/run/systemd/resolve/resolv.conf",
    "/run/NetworkManager/no-stub-resolv.conf",
    "/etc/resolv.conf",
];

/// The files and folders with time servers. Those from DHCP come first.
const TIME_SERVERS: [&str; 10] = [
    "/run/NetworkManager/devices",
    "/run/systemd/netif/state",
    "/run/chrony-dhcp",
    "/run/systemd/timesyncd.conf.d",
    "/etc/systemd/timesyncd.conf.d",
    "/etc/systemd/timesyncd.conf",
    "/etc/chrony/sources.d",
    "/etc/chrony/chrony.conf",
    "/etc/chrony.conf",
    "/etc/ntpsec/ntp.conf",
];

/// The IPv4 addresses with their interfaces. An interface that got no lease has a link-local one,
/// which is left out.
pub(super) fn addresses() -> Result<Vec<(String, Ipv4Net)>> {
    let of = |entry: InterfaceAddress| {
        let address = entry.address?.as_sockaddr_in()?.ip();
        let mask = entry.netmask?.as_sockaddr_in()?.ip();
        let net = Ipv4Net::with_netmask(address, mask).ok()?;
        (!address.is_loopback() && !address.is_link_local()).then_some((entry.interface_name, net))
    };
    Ok(getifaddrs().context("cannot list the network interfaces")?.filter_map(of).collect())
}

/// The routers of the default routes, the preferred one first.
pub(super) fn gateways() -> Vec<Ipv4Addr> {
    gateways_in(&read(&[ROUTES]))
}

/// The DNS servers.
pub(super) fn resolvers() -> Vec<IpAddr> {
    resolvers_in(&read(&RESOLVERS))
}

/// The time servers. A `pool` is the default of a distribution, and is left out.
pub(super) fn time_servers() -> Vec<Host> {
    time_servers_in(&read(&TIME_SERVERS))
}

/// The text of these files, and of the files in these folders.
fn read(paths: &[&str]) -> String {
    let files = paths.iter().flat_map(|path| files(Path::new(path)));
    files.filter_map(|file| fs::read_to_string(file).ok()).collect::<Vec<_>>().join("\n")
}

fn files(path: &Path) -> Vec<PathBuf> {
    let Ok(folder) = fs::read_dir(path) else { return vec![path.to_owned()] };
    let mut all: Vec<PathBuf> = folder.flatten().map(|entry| entry.path()).collect();
    all.retain(|file| file.is_file() && !file.ends_with("README"));
    all.sort();
    all
}

fn gateways_in(routes: &str) -> Vec<Ipv4Addr> {
    let default = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, "00000000", gateway, _, _, _, metric, "00000000", ..] = fields[..] else {
            return None;
        };
        // The kernel prints the bytes of the address as a number of this processor.
        let gateway = Ipv4Addr::from(u32::from_str_radix(gateway, 16).ok()?.to_ne_bytes());
        let metric: u32 = metric.parse().ok()?;
        (!gateway.is_unspecified()).then_some((metric, gateway))
    };
    let mut all: Vec<(u32, Ipv4Addr)> = routes.lines().filter_map(default).collect();
    all.sort_unstable();
    all.into_iter().map(|(_, gateway)| gateway).collect()
}

fn resolvers_in(text: &str) -> Vec<IpAddr> {
    let values = text.lines().filter_map(|line| line.strip_prefix("nameserver"));
    values.filter_map(|value| value.split_whitespace().next()?.parse().ok()).collect()
}

fn time_servers_in(text: &str) -> Vec<Host> {
    let mut names = Vec::new();
    for line in text.lines().map(str::trim) {
        if let Some(("NTP" | "dhcp4.ntp_servers", list)) = line.split_once('=') {
            names.extend(list.split_whitespace());
        } else if let Some(("server", rest)) = line.split_once([' ', '\t']) {
            names.extend(rest.split_whitespace().next());
        }
    }
    names.into_iter().filter_map(|name| Host::try_from(name.to_owned()).ok()).collect()
}

#[cfg(test)]
mod tests {
    use trilith_protocol::discover::lan::list;

    use super::*;

    #[test]
    #[cfg(target_endian = "little")]
    fn the_default_route_with_the_lowest_metric_comes_first() {
        let routes = "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT
                      wlan0 00000000 0101A8C0 0003 0 0 600 00000000 0 0 0
                      eth0 00000000 FE00000A 0003 0 0 100 00000000 0 0 0
                      tun0 00000000 0100080A 0003 0 0 0 00000080 0 0 0
                      wg0 00000000 00000000 0001 0 0 0 00000000 0 0 0";
        assert_eq!(list(&gateways_in(routes)), "10.0.0.254, 192.168.1.1");
    }

    #[test]
    fn only_active_lines_name_servers() {
        let resolvers = "# nameserver 10.0.0.9\nnameserver\t10.0.0.1 # a\nnameserver fe80::1%eth0";
        assert_eq!(list(&resolvers_in(resolvers)), "10.0.0.1");
        let time = "#NTP=a.example\nFallbackNTP=b.example\nNTP=10.0.0.1 c.example\npool d.example\n\
                    server e.example iburst\ndhcp4.ntp_servers=10.0.0.2\nserver ]x[";
        assert_eq!(list(&time_servers_in(time)), "10.0.0.1, c.example, e.example, 10.0.0.2");
    }
}
