//! The blocklist. An OSD learns of a new entry late, or from the first request of a client with a newer map.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use serde_json::{Map, Value};
use trilith_types::names::NodeId;

use crate::world::world;

/// The time for which an entry lasts by default (`mon_osd_blocklist_default_expire`).
pub(super) const EXPIRE: Duration = Duration::from_hours(1);

/// The clients that an entry stands for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    /// All with this address.
    Address(IpAddr),
    /// All in a network with this length of its prefix.
    Range(Ipv4Addr, u32),
    /// The one with this nonce on a node.
    Client(NodeId, u64),
}

struct Entry {
    /// The time from which the OSDs have it.
    known: Duration,
    end: Duration,
}

#[derive(Default)]
pub(super) struct Blocklist(BTreeMap<Target, Entry>);

/// The address from which the clients on a node connect.
fn address(node: NodeId) -> Option<IpAddr> {
    let world = world();
    let network = world.config.nodes[&node].network(world.config.settings.ceph.public_network)?;
    Some(network.addresses.first()?.address.addr())
}

impl Target {
    /// Reads the address in a command `osd blocklist`.
    pub(super) fn of(command: &Value) -> Option<Self> {
        let (address, number) = command["addr"].as_str()?.split_once('/')?;
        if command["range"] == "range" {
            let bits = number.parse().ok().filter(|bits| *bits <= 32)?;
            return Some(Self::Range(address.parse().ok()?, bits));
        }
        let socket: SocketAddr = address.parse().ok()?;
        (socket.port() == 0 && number == "0").then_some(Self::Address(socket.ip()))
    }

    fn hits(self, node: NodeId, nonce: Option<u64>) -> bool {
        match self {
            Self::Address(blocked) => address(node) == Some(blocked),
            Self::Range(network, bits) => matches!(
                address(node),
                Some(IpAddr::V4(own)) if (own.to_bits() ^ network.to_bits()).leading_zeros() >= bits
            ),
            Self::Client(_, blocked) => nonce == Some(blocked),
        }
    }

    fn written(self) -> Option<String> {
        let (address, number) = match self {
            Self::Address(address) => (address, 0),
            Self::Range(network, bits) => (network.into(), bits.into()),
            Self::Client(node, nonce) => (address(node)?, nonce),
        };
        Some(format!("{}/{number}", SocketAddr::new(address, 0)))
    }
}

impl Blocklist {
    pub(super) fn add(&mut self, target: Target, length: Duration) {
        let now = world().elapsed();
        let known = now + world().millis(50..=5000);
        self.0.entry(target).or_insert(Entry { known, end: now }).end = now + length;
    }

    pub(super) fn remove(&mut self, target: Target) {
        self.0.remove(&target);
    }

    pub(super) fn expire(&mut self) {
        let now = world().elapsed();
        self.0.retain(|_, entry| now < entry.end);
    }

    /// Brings the OSDs up to date, as the request of a client with the newest map does.
    pub(super) fn spread(&mut self) {
        for entry in self.0.values_mut() {
            entry.known = Duration::ZERO;
        }
    }

    /// Whether the newest map blocks a client; without a nonce, a new one.
    pub(super) fn lists(&self, node: NodeId, nonce: Option<u64>) -> bool {
        self.0.keys().any(|target| target.hits(node, nonce))
    }

    /// Whether the OSDs refuse a client that has an older map.
    pub(super) fn refuses(&self, node: NodeId, nonce: u64) -> bool {
        let mut hits = self.0.iter().filter(|(target, _)| target.hits(node, Some(nonce)));
        hits.any(|(_, entry)| entry.known <= world().elapsed())
    }

    pub(super) fn addresses(&self) -> BTreeSet<IpAddr> {
        let whole = |it: &Target| if let Target::Address(it) = it { Some(*it) } else { None };
        self.0.keys().filter_map(whole).collect()
    }

    /// The ranges or the other entries, as in `osd dump`, but with seconds in place of dates.
    pub(super) fn dump(&self, ranges: bool) -> Map<String, Value> {
        let entries = self.0.iter().filter(|(it, _)| matches!(it, Target::Range(..)) == ranges);
        let end = |entry: &Entry| Value::from(entry.end.as_secs().to_string());
        entries.filter_map(|(target, entry)| Some((target.written()?, end(entry)))).collect()
    }
}
