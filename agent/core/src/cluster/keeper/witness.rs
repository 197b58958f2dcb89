//! Decides which packets the witness of two servers drops, if one of the three links among them is broken.
//!
//! Each of them then still has a majority, so no lease ends. But Ceph's monitors elect without end, and if the broken link is the
//! one between the servers, no write reaches both of its copies. The witness turns such a fault into the loss of one member,
//! which all services handle. It only drops packets, so safety does not depend on this.

use std::fmt::Write as _;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::Millis;
use crate::node::render::ports::CEPH_MONITOR;
use crate::types::names::NodeId;

/// The time for which a link must be broken. Keepers that start need some seconds to connect. Postgres must wait
/// longer for its replica: see [`crate::node::render::patroni`].
const PATIENCE: Millis = 10_000;

/// The file with the [`Preference`], which outlives a boot.
pub const STORED: &str = "/var/lib/trilith-witness/preference.json";

/// The table of nftables.
const TABLE: &str = "inet trilith-witness";

/// The part of a node in a cluster with a witness.
#[derive(Debug)]
pub enum Seat {
    /// It has none.
    Other,
    /// It is one of the two servers, and this is the other one.
    Beside(NodeId),
    /// It is the witness; `None` while the list of coordinators changes.
    Witness(Option<Witness>),
}

impl Seat {
    /// The part of a node. `pair`: the two servers, if there are two and a witness.
    pub fn of(me: NodeId, is_witness: bool, pair: &[NodeId]) -> Self {
        match *pair {
            _ if is_witness => Self::Witness(pair.try_into().ok().map(Witness::new)),
            [first, other] | [other, first] if first == me => Self::Beside(other),
            _ => Self::Other,
        }
    }
}

/// The packets that the witness drops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exclusion {
    /// All of this server, because the servers do not reach each other. The other one continues alone.
    Server(NodeId),
    /// Those of Ceph's monitors, because it reaches only one server. The servers form the quorum.
    Monitors,
}

/// The server that continues if the two are apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preference {
    /// The last one to run without the other.
    server: NodeId,
    /// Whether they have reached each other since.
    have_met: bool,
}

/// What the witness knows about the two servers.
#[derive(Debug)]
pub struct Witness {
    /// The first one has all data: it was the last to run without the other.
    servers: [Server; 2],
    /// Whether they have reached each other since.
    have_met: bool,
    /// The exclusion that is due, and since when.
    due: Option<(Exclusion, Millis)>,
    present: Option<Exclusion>,
}

#[derive(Debug, Clone, Copy)]
struct Server {
    id: NodeId,
    /// Whether the witness hears it, also over Ceph's network.
    is_heard: bool,
    /// Whether it has last said that it does not hear the other server.
    is_apart: bool,
}

impl Witness {
    /// A witness that starts. It prefers the first server until the other has run alone.
    pub fn new(servers: [NodeId; 2]) -> Self {
        let servers = servers.map(|id| Server { id, is_heard: false, is_apart: false });
        Self { servers, have_met: true, due: None, present: None }
    }

    /// What a later process must know.
    pub fn preference(&self) -> Preference {
        Preference { server: self.servers[0].id, have_met: self.have_met }
    }

    /// Takes over the preference of an earlier process.
    pub fn remember(&mut self, Preference { server, have_met }: Preference) {
        if self.servers.iter().any(|it| it.id == server) {
            self.prefer(server);
            self.have_met = have_met;
        }
    }

    /// Notes what a node says about the other server.
    pub(super) fn note(&mut self, from: NodeId, is_apart: bool) {
        self.servers.iter_mut().filter(|it| it.id == from).for_each(|it| it.is_apart = is_apart);
    }

    /// The present exclusion.
    pub(super) fn present(&self) -> Option<Exclusion> {
        self.present
    }

    /// Begins or ends an exclusion.
    pub(super) fn advance(&mut self, hears: impl Fn(NodeId) -> bool, now: Millis) {
        self.servers.iter_mut().for_each(|it| it.is_heard = hears(it.id));
        let [first, second] = self.servers;
        if self.servers.iter().any(|it| it.is_heard && !it.is_apart) {
            self.have_met = true;
        } else if self.have_met && first.is_heard != second.is_heard {
            self.prefer(if first.is_heard { first.id } else { second.id });
        }
        let cause = self.cause();
        self.due = cause.map(|it| self.due.filter(|(due, _)| *due == it).unwrap_or((it, now)));
        self.present = self.due.filter(|(_, since)| now >= since + PATIENCE).map(|(it, _)| it);
        if self.present == Some(Exclusion::Server(self.servers[0].id)) {
            self.prefer(self.servers[1].id);
        }
    }

    fn prefer(&mut self, id: NodeId) {
        self.servers.sort_by_key(|it| it.id != id);
        self.have_met = false;
    }

    fn cause(&self) -> Option<Exclusion> {
        let [first, second] = self.servers;
        if let Some(Exclusion::Server(_)) = self.present {
            return self.present.filter(|_| first.is_heard && first.is_apart);
        }
        match (first.is_heard, second.is_heard) {
            (true, true) if first.is_apart => Some(Exclusion::Server(second.id)),
            (true, true) if second.is_apart => Some(Exclusion::Server(first.id)),
            (true, false) if !first.is_apart => Some(Exclusion::Monitors),
            (false, true) if !second.is_apart => Some(Exclusion::Monitors),
            _ => None,
        }
    }
}

/// The commands of nftables that drop the packets from these addresses. With `only_monitors`, others pass.
pub fn rules(addresses: &[IpAddr], only_monitors: bool) -> String {
    let ports = ["sport", "dport"].map(|end| format!("tcp {end} {CEPH_MONITOR} "));
    let ports = if only_monitors { ports.to_vec() } else { vec![String::new()] };
    let mut text = format!("table {TABLE}\ndelete table {TABLE}\n");
    if addresses.is_empty() {
        return text;
    }
    let _ = writeln!(text, "table {TABLE} {{\nchain input {{\ntype filter hook input priority 0;");
    for (address, port) in addresses.iter().flat_map(|it| ports.iter().map(move |port| (it, port)))
    {
        let family = if address.is_ipv6() { "ip6" } else { "ip" };
        let _ = writeln!(text, "{family} saddr {address} {port}drop");
    }
    text + "}\n}\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::vms::decision::tests::id;

    /// The exclusion at the end of each phase. A phase has its seconds, and a letter for each server: `w` is well, `a` is apart
    /// from the other one, and `-` is silent. A phase without seconds is a restart of the witness.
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
                let out = witness.present();
                let hears = |node| state(node) != b'-' && out != Some(Exclusion::Server(node));
                let senders = [1, 2].map(id).into_iter().filter(|it| hears(*it));
                senders.for_each(|node| witness.note(node, state(node) == b'a'));
                witness.advance(hears, now);
            }
            witness.present()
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
