//! Decides which packets the witness of two servers drops, if one of the three links among them is
//! broken.
//!
//! Each of them then still has a majority, so no lease ends. But Ceph's monitors elect without end,
//! and if the broken link is the one between the servers, no write reaches both of its copies. The
//! witness turns such a fault into the loss of one member, which all services handle. It only drops
//! packets, so safety does not depend on this.

use std::fmt::Write as _;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use trilith_node::ports::CEPH_MONITOR;
use trilith_types::names::NodeId;

use super::Millis;

/// The time for which a link must be broken. Keepers that start need some seconds to connect.
/// Postgres must wait longer for its replica: see [`trilith_node::render::patroni`].
const EXCLUSION_DELAY: Millis = 10_000;

/// The file with the [`Preference`], which outlives a boot.
pub const STORED: &str = "/var/lib/trilith-witness/preference.json";

/// The table of nftables.
const TABLE: &str = "inet trilith-witness";

/// The role of a node in a cluster with a witness.
#[derive(Debug)]
pub enum Seat {
    /// The cluster has no witness, or the node is neither the witness nor one of the servers.
    Other,
    /// The node is one of the two servers. The value is the other server.
    Beside(NodeId),
    /// The node is the witness; `None` while the list of coordinators changes.
    Witness(Option<Witness>),
}

impl Seat {
    /// The role of a node. `pair`: the two servers, if there are two and a witness.
    pub fn of(own_node: NodeId, is_witness: bool, pair: &[NodeId]) -> Self {
        match *pair {
            _ if is_witness => Self::Witness(pair.try_into().ok().map(Witness::new)),
            [first, other] | [other, first] if first == own_node => Self::Beside(other),
            _ => Self::Other,
        }
    }
}

/// The packets that the witness drops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exclusion {
    /// All packets of this server, because the servers do not reach each other. The other one
    /// continues alone.
    Server(NodeId),
    /// The packets of Ceph's monitors, because the witness reaches only one server. The servers
    /// form the quorum.
    Monitors,
}

/// The server that continues if the two are apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preference {
    /// The last server to run without the other.
    server: NodeId,
    /// Whether the servers have reached each other since.
    have_met: bool,
}

/// The state of the two servers, as the witness observes it.
#[derive(Debug)]
pub struct Witness {
    /// The first server has all data: it was the last to run without the other.
    servers: [Server; 2],
    /// Whether the servers have reached each other since.
    have_met: bool,
    /// The exclusion that the links call for. It comes into force after [`EXCLUSION_DELAY`].
    pending: Option<Pending>,
    /// The exclusion that is in force.
    exclusion: Option<Exclusion>,
}

/// An exclusion, and the time since which the links have called for it without a break.
#[derive(Debug, Clone, Copy)]
struct Pending {
    exclusion: Exclusion,
    since: Millis,
}

#[derive(Debug, Clone, Copy)]
struct Server {
    id: NodeId,
    /// Whether the server's requests reach the witness, also on the storage network.
    is_reachable: bool,
    /// Whether the server has last reported that it does not reach the other server.
    is_apart: bool,
}

impl Witness {
    /// A witness that starts. It prefers the first server until the other has run alone.
    pub fn new(servers: [NodeId; 2]) -> Self {
        let servers = servers.map(|id| Server { id, is_reachable: false, is_apart: false });
        Self { servers, have_met: true, pending: None, exclusion: None }
    }

    /// The state that must be stored for a later process.
    pub fn preference(&self) -> Preference {
        Preference { server: self.servers[0].id, have_met: self.have_met }
    }

    /// Restores the preference of an earlier process.
    pub fn remember(&mut self, preference: Preference) {
        if self.servers.iter().any(|server| server.id == preference.server) {
            self.prefer(preference.server);
            self.have_met = preference.have_met;
        }
    }

    /// Records whether a server reports that it does not reach the other server.
    pub(super) fn record_report(&mut self, from: NodeId, is_apart: bool) {
        for server in self.servers.iter_mut().filter(|server| server.id == from) {
            server.is_apart = is_apart;
        }
    }

    /// The exclusion that is in force.
    pub(super) fn exclusion(&self) -> Option<Exclusion> {
        self.exclusion
    }

    /// Begins or ends an exclusion.
    pub(super) fn advance(&mut self, is_reachable: impl Fn(NodeId) -> bool, now: Millis) {
        for server in &mut self.servers {
            server.is_reachable = is_reachable(server.id);
        }
        let [preferred, other] = self.servers;
        if self.servers.iter().any(|server| server.is_reachable && !server.is_apart) {
            self.have_met = true;
        } else if self.have_met && preferred.is_reachable != other.is_reachable {
            // The server that runs alone gets writes that the other server lacks.
            self.prefer(if preferred.is_reachable { preferred.id } else { other.id });
        }

        self.pending = self.needed_exclusion().map(|exclusion| {
            let unchanged = self.pending.filter(|pending| pending.exclusion == exclusion);
            unchanged.unwrap_or(Pending { exclusion, since: now })
        });
        let due = self.pending.filter(|pending| now >= pending.since + EXCLUSION_DELAY);
        self.exclusion = due.map(|pending| pending.exclusion);
        if self.exclusion == Some(Exclusion::Server(self.servers[0].id)) {
            self.prefer(self.servers[1].id);
        }
    }

    /// Makes a server the first of `servers`, because it runs without the other one.
    fn prefer(&mut self, id: NodeId) {
        self.servers.sort_by_key(|server| server.id != id);
        self.have_met = false;
    }

    /// The exclusion that the present state of the links calls for.
    fn needed_exclusion(&self) -> Option<Exclusion> {
        let [preferred, other] = self.servers;
        if let Some(Exclusion::Server(_)) = self.exclusion {
            // The packets of the excluded server are dropped, so only the preferred one reports.
            return self.exclusion.filter(|_| preferred.is_reachable && preferred.is_apart);
        }
        match (preferred.is_reachable, other.is_reachable) {
            (true, true) if preferred.is_apart => Some(Exclusion::Server(other.id)),
            (true, true) if other.is_apart => Some(Exclusion::Server(preferred.id)),
            (true, false) if !preferred.is_apart => Some(Exclusion::Monitors),
            (false, true) if !other.is_apart => Some(Exclusion::Monitors),
            _ => None,
        }
    }
}

/// The commands of nftables that drop the packets from these addresses. With `only_monitors`,
/// others pass.
pub fn rules(addresses: &[IpAddr], only_monitors: bool) -> String {
    let ports = ["sport", "dport"].map(|end| format!("tcp {end} {CEPH_MONITOR} "));
    let ports = if only_monitors { ports.to_vec() } else { vec![String::new()] };
    let mut text = format!("table {TABLE}\ndelete table {TABLE}\n");
    if addresses.is_empty() {
        return text;
    }
    let _ = writeln!(text, "table {TABLE} {{\nchain input {{\ntype filter hook input priority 0;");
    for address in addresses {
        let family = if address.is_ipv6() { "ip6" } else { "ip" };
        for port in &ports {
            let _ = writeln!(text, "{family} saddr {address} {port}drop");
        }
    }
    text + "}\n}\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keeper::tests::id;

    /// The exclusion at the end of each phase. A phase has its seconds, and a letter for each
    /// server: `w` is well, `a` is apart from the other one, and `-` is silent. A phase without
    /// seconds is a restart of the witness.
    fn after(phases: &[(u64, &str)]) -> Vec<Option<Exclusion>> {
        let (mut witness, mut now) = (Witness::new([1, 2].map(id)), 0);
        let mut pass = |(seconds, states): &(u64, &str)| {
            let state = |node: NodeId| states.as_bytes()[usize::from(u16::from(node)) - 1];
            if *seconds == 0 {
                let stored = witness.preference();
                witness = Witness::new([1, 2].map(id));
                witness.remember(stored);
            }
            for _ in 0..*seconds {
                now += 1000;
                let out = witness.exclusion();
                let hears = |node| state(node) != b'-' && out != Some(Exclusion::Server(node));
                let senders = [1, 2].map(id).into_iter().filter(|it| hears(*it));
                senders.for_each(|node| witness.record_report(node, state(node) == b'a'));
                witness.advance(hears, now);
            }
            witness.exclusion()
        };
        phases.iter().map(&mut pass).collect()
    }

    #[test]
    fn one_server_is_shut_out_while_they_are_apart() {
        let out = Some(Exclusion::Server(id(2)));
        let phases =
            [(5, "ww"), (9, "aa"), (1, "ww"), (9, "aa"), (2, "aa"), (600, "aa"), (1, "ww")];
        assert_eq!(after(&phases), [None, None, None, None, out, out, None]);
    }

    #[test]
    fn the_loss_of_a_server_excludes_nothing_and_admits_the_other() {
        let out = Some(Exclusion::Server(id(2)));
        let phases = [(5, "ww"), (60, "a-"), (5, "ww"), (60, "aa"), (1, "-a"), (60, "--")];
        assert_eq!(after(&phases), [None, None, None, out, None, None]);
    }

    #[test]
    fn the_server_with_the_newest_data_continues() {
        let last = |phases: &[(u64, &str)]| after(phases).pop().unwrap();
        let [first, second] = [1, 2].map(|it| Some(Exclusion::Server(id(it))));
        assert_eq!(last(&[(5, "ww"), (60, "-a"), (60, "aa")]), first, "it returns without a cable");
        assert_eq!(last(&[(5, "ww"), (60, "aa"), (60, "-a"), (60, "aa")]), second, "it restarts");
        assert_eq!(last(&[(60, "-a"), (5, "ww"), (60, "a-"), (60, "aa")]), second);
        assert_eq!(
            last(&[(5, "ww"), (60, "wa")]),
            first,
            "only one can confirm the other's silence"
        );
    }

    #[test]
    fn the_server_that_boots_first_after_a_power_cut_does_not_win_with_old_data() {
        let phases = [(5, "ww"), (60, "aa"), (0, ""), (60, "-a"), (60, "aa")];
        assert_eq!(after(&phases).pop().unwrap(), Some(Exclusion::Server(id(2))));
    }

    #[test]
    fn the_witness_leaves_the_monitors_while_only_it_misses_a_server() {
        let out = Some(Exclusion::Monitors);
        let phases = [(5, "ww"), (11, "w-"), (1, "a-"), (11, "-w"), (1, "ww")];
        assert_eq!(after(&phases), [None, out, None, out, None]);
    }
}
