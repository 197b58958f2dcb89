//! Renders `chrony.conf`: the coordinators synchronize with each other and serve time to the other nodes, with or
//! without the time servers of the cluster file.

use std::fmt::Write as _;

use trilith_config::cluster_file::NetworkName;

use super::{Facts, HEADER};
use crate::services::owned::chrony::{CONFIG, UNIT};
use crate::services::{Checker, Desired, DesiredUnit, File};

/// The difference in seconds up to which clocks agree. It is below `maxchange`, so chrony corrects it.
pub const TOLERANCE: u64 = 10;
/// The options of a source that is a coordinator.
const COORDINATOR: &str = "iburst minpoll 4 maxpoll 7";
/// The line that only coordinators have.
const ORPHAN: &str = "local stratum 10 orphan\n";

/// The sources in a rendered `chrony.conf`.
#[derive(Debug, PartialEq, Eq)]
pub struct Sources {
    /// The time servers.
    pub servers: Vec<String>,
    /// The other coordinators.
    pub coordinators: Vec<String>,
    /// Whether this node is a coordinator.
    pub coordinates: bool,
}

impl Sources {
    /// Reads the text of the file.
    pub fn of(config: &str) -> Self {
        let hosts = |options: &str| {
            let lines = config.lines().filter(|line| line.ends_with(options));
            lines.filter_map(|line| line.split(' ').nth(1)).map(str::to_owned).collect()
        };
        let coordinates = config.contains(ORPHAN);
        Self { servers: hosts(" iburst"), coordinators: hosts(COORDINATOR), coordinates }
    }
}

/// chrony on every node.
pub fn desired(facts: Facts<'_>) -> Desired {
    let mut desired = Desired::default();
    desired.files.insert(CONFIG.into(), File::new(config(facts)).checked_by(Checker::Chrony));
    desired.units.insert(UNIT, DesiredUnit::default().restarts_on(CONFIG));
    desired
}

/// `chrony.conf`.
fn config(facts: Facts<'_>) -> String {
    let mut text = HEADER.to_owned();
    for server in &facts.config.time_servers {
        let _ = writeln!(text, "server {server} iburst");
    }
    // Coordinators are peers of each other; other nodes are their clients.
    let kind = if facts.coordinates() { "peer" } else { "server" };
    for (node, address) in facts.coordinators(NetworkName::Cluster) {
        if node.id != facts.node.id {
            let _ = writeln!(text, "{kind} {address} {COORDINATOR}");
        }
    }
    if facts.coordinates() {
        text.push_str(&service(facts));
    } else {
        text.push_str("port 0\n");
    }
    text.push_str(CLOCK);
    text
}

/// Settings of a coordinator as a time server.
///
/// Without a better source, one coordinator is the reference for all nodes (`orphan`), always the same while it is
/// reachable.
fn service(facts: Facts<'_>) -> String {
    let mut text = ORPHAN.to_owned();
    let subnets =
        facts.config.networks.get(NetworkName::Cluster).into_iter().flat_map(|net| &net.subnets);
    for subnet in subnets {
        let _ = writeln!(text, "allow {}", subnet.net);
    }
    text
}

/// chrony ignores errors of more than 15 seconds, because a single source can cause them. `trilith-clock.service` corrects
/// those by a vote.
const CLOCK: &str = "\
makestep 1 -1
maxchange 15 0 -1
rtcsync
driftfile /var/lib/chrony/drift
dumpdir /var/lib/chrony
leapseclist /usr/share/zoneinfo/leap-seconds.list
# chronyc works only on this node, through its socket.
cmdport 0
";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sources_are_read_from_the_rendered_file() {
        let first = trilith_golden::section("render/eight-node1", "etc/chrony/chrony.conf");
        let last = trilith_golden::section("render/eight-node8", "etc/chrony/chrony.conf");
        let [first, last] = [first, last].map(|text| Sources::of(&text));
        assert_eq!(first.servers, ["ntp1.example.net", "ntp2.example.net"]);
        assert_eq!(first.coordinators, last.coordinators[1..]);
        assert!(first.coordinates && !last.coordinates);
    }
}
