//! Computes the free space of Ceph's pools, and whether the data of some OSDs would fit on the others.
//!
//! Ceph's own figure holds only while all disks work. With as many nodes as copies, it rebuilds a lost disk on the other
//! disks of the same node, which with two disks doubles the data of the second one. So this module predicts the fill of
//! each OSD after a loss. It uses three limits, which follow the ratios in Ceph's map:
//!
//! | fill of an OSD | default | effect |
//! |---|---|---|
//! | `nearfull` | 85 % | after the worst loss, the end of [`Room::free`]; with all OSDs, the end of [`Room::spare`] |
//! | `backfillfull` | 90 % | a rebuild that would exceed it does not fit: [`Space::shortage`] |
//! | two points below `full` | 93 % | VMs pause: [`Pressure::Critical`] |

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

pub use answer::{RESERVE_KEY, questions};
use spread::Spread;

mod answer; // answers of the monitors
pub(crate) mod planned; // the space that a cluster file will have
pub mod sample; // such answers for tests and the simulator
mod spread; // the part of a pool on each OSD
#[cfg(test)]
mod tests;

/// The remedy for a pool without space.
pub const ADVICE: &str = "add disks, or delete data that `trilith pool usage` lists";

/// The distance from Ceph's full ratio at which VMs pause. QEMU cannot pause a VM whose writes already wait.
const PAUSE_MARGIN: f64 = 0.02;
/// The further distance at which they continue.
const RESUME_MARGIN: f64 = 0.01;
/// The number of nodes whose losses are tried, the largest first. In larger clusters, the losses hardly differ.
const TRIED_NODES: usize = 16;
/// The smallest [`Room::allowance`] in bytes, so that a writer reaches its limit in a few steps.
const LEAST_ALLOWANCE: u64 = 32 << 20;

/// The OSDs and the pools for VMs.
#[derive(Debug, Clone, PartialEq)]
pub struct Space {
    /// The OSDs that are `in` and have a weight, by their numbers.
    osds: BTreeMap<u64, Osd>,
    pools: BTreeMap<String, Layout>,
    /// The OSDs that have the flag `noout` themselves.
    noout: BTreeSet<u64>,
    ratios: Ratios,
    /// Whether free space leaves room for a rebuild (`ceph.rebuild_reserve`).
    keeps_reserve: bool,
}

#[derive(Debug, Clone, PartialEq)]
struct Osd {
    /// The names of the buckets above it, by their types, such as `host`.
    buckets: BTreeMap<String, String>,
    class: String,
    weight: f64,
    /// Its size in bytes.
    size: f64,
    /// Its used bytes; `None`: it has not reported them to the active manager.
    used: Option<f64>,
    is_up: bool,
}

/// The placement of a pool's data.
#[derive(Debug, Clone, PartialEq)]
struct Layout {
    id: i64,
    /// The number of copies, or of all parts of an erasure code.
    copies: u32,
    /// The number of parts with data; 1 without erasure coding.
    data_parts: u32,
    /// The type of bucket that has at most one copy.
    domain: String,
    class: Option<String>,
    /// The bytes of all its copies, also on OSDs that are `out` and still hand over their data.
    used: f64,
    /// Whether Ceph has stopped its writes, also for a quota.
    is_full: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
struct Ratios {
    #[serde(rename = "nearfull_ratio")]
    nearfull: f64,
    #[serde(rename = "backfillfull_ratio")]
    backfillfull: f64,
    #[serde(rename = "full_ratio")]
    full: f64,
}

/// The data that a pool can still take. Sizes are in bytes, and count each block once.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Room {
    /// The free space: after this much, Ceph could still rebuild the worst loss of a disk or a node.
    pub free: u64,
    /// The space until the first OSD is nearly full, if nothing is lost. Restores, replicas and snapshots may use it.
    pub spare: u64,
    /// The state of its fullest OSD.
    pub pressure: Pressure,
    /// The nodes whose data Ceph could not rebuild.
    pub needed_nodes: BTreeSet<String>,
    /// The nodes with a disk whose data Ceph could not rebuild.
    pub needed_disks: BTreeSet<String>,
    /// Its OSDs that are down and still `in`.
    pub down: BTreeSet<u64>,
    /// Those of them that have the flag `noout`, so that Ceph does not rebuild their data.
    pub held: BTreeSet<u64>,
}

/// A program of the product that writes much data. Each kind stops at its own limit, before running VMs would.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Writer {
    /// It adds new data, and stops at the end of [`Room::free`]: imports, uploads and clones.
    Import,
    /// It brings data back or protects it, and stops at the end of [`Room::spare`].
    Restore,
}

/// How near a pool is to the end of all writes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Pressure {
    /// VMs can write.
    #[default]
    Low,
    /// Running VMs can write, but paused ones would soon pause again.
    High,
    /// VMs must pause.
    Critical,
    /// Ceph has stopped all writes.
    Full,
}

/// The reason why data does not fit: the OSD that would be the fullest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortage {
    /// Its number.
    pub osd: u64,
    /// The name of its node.
    pub node: String,
    /// Its fill afterwards, in per cent.
    pub percent: u64,
    /// The highest fill that Ceph permits for a rebuild, in per cent.
    pub limit: u64,
}

impl Space {
    /// The room in each pool for VMs, by its name.
    pub fn rooms(&self) -> BTreeMap<String, Room> {
        self.pools.iter().map(|(name, layout)| (name.clone(), self.room(layout))).collect()
    }

    /// The name and the room of the pool with this ID.
    pub fn room_by_id(&self, id: i64) -> Option<(&str, Room)> {
        let (name, layout) = self.pools.iter().find(|(_, layout)| layout.id == id)?;
        Some((name, self.room(layout)))
    }

    /// Why the data of these OSDs would not fit on the others; `None`: it fits, or Ceph would not move it, for lack of
    /// failure domains ([`Self::keeps_copies`]). OSDs that are down count as places for data unless they are among these.
    pub fn shortage(&self, leaving: &BTreeSet<u64>) -> Option<Shortage> {
        let each = self.pools.values().map(|layout| Spread::of(&self.osds, layout));
        each.filter_map(|spread| self.overflow(&spread, leaving)).max_by_key(|it| it.percent)
    }

    /// Whether each pool that uses one of these OSDs has a failure domain for each copy without them.
    pub fn keeps_copies(&self, leaving: &BTreeSet<u64>) -> bool {
        let mut each = self.pools.values().map(|layout| Spread::of(&self.osds, layout));
        each.all(|spread| spread.keeps_copies(leaving))
    }

    /// The OSDs of a node that are `in`.
    pub fn osds_of(&self, node: &str) -> BTreeSet<u64> {
        self.osds.iter().filter(|(_, osd)| osd.node() == node).map(|(number, _)| *number).collect()
    }

    /// The OSDs that are down and still `in`.
    pub fn down(&self) -> BTreeSet<u64> {
        self.osds.iter().filter(|(_, osd)| !osd.is_up).map(|(number, _)| *number).collect()
    }

    /// The OSDs that have the flag `noout` themselves, and not by their node or the cluster.
    pub fn noout(&self) -> &BTreeSet<u64> {
        &self.noout
    }

    fn room(&self, layout: &Layout) -> Room {
        let spread = Spread::of(&self.osds, layout);
        let left = |lost: &BTreeSet<u64>| {
            whole(spread.left(lost, self.ratios.nearfull) * f64::from(layout.data_parts))
        };
        let spare = if layout.is_full { 0 } else { left(&BTreeSet::new()) };
        // An OSD without a report may be the fullest, so paused VMs must wait for it.
        let is_known = spread.osds().all(|(_, osd)| osd.used.is_some() || !osd.is_up);
        let least = if is_known { Pressure::Low } else { Pressure::High };
        let pressure = self.pressure(layout, spread.fullest()).max(least);
        let down: BTreeSet<u64> =
            spread.osds().filter(|(_, osd)| !osd.is_up).map(|(number, _)| number).collect();
        let held = &down & &self.noout;
        let mut room = Room { free: spare, spare, pressure, down, held, ..Room::default() };
        if !self.keeps_reserve {
            return room;
        }
        for (node, osds) in largest_nodes(&spread) {
            let largest = osds.iter().max_by_key(|(_, osd)| whole(osd.size));
            let disk = largest.map(|(number, _)| *number).into_iter().collect();
            let all = osds.iter().map(|(number, _)| *number).collect();
            room.free = room.free.min(left(&disk)).min(left(&all));
            room.needed_disks.extend(self.overflow(&spread, &disk).map(|_| node.to_owned()));
            room.needed_nodes.extend(self.overflow(&spread, &all).map(|_| node.to_owned()));
        }
        room
    }

    fn pressure(&self, layout: &Layout, fullest: f64) -> Pressure {
        match self.ratios.full - fullest {
            _ if layout.is_full => Pressure::Full,
            ..PAUSE_MARGIN => Pressure::Critical,
            left if left < PAUSE_MARGIN + RESUME_MARGIN => Pressure::High,
            _ => Pressure::Low,
        }
    }

    fn overflow(&self, spread: &Spread<'_>, leaving: &BTreeSet<u64>) -> Option<Shortage> {
        let (osd, fill) = spread.fullest_receiver(leaving)?;
        let node = self.osds.get(&osd)?.node().to_owned();
        let limit = whole((self.ratios.backfillfull * 100.0).round());
        let percent = whole((fill * 100.0).ceil());
        (fill > self.ratios.backfillfull).then_some(Shortage { osd, node, percent, limit })
    }
}

impl Room {
    /// The bytes that a writer may write until it asks again. Ceph's figures lag behind, and others write as well, so this is
    /// half of its room.
    ///
    /// # Errors
    /// The reason for people, if the writer must stop.
    pub fn allowance(&self, pool: &str, writer: Writer) -> Result<u64, String> {
        let (left, state) = match writer {
            Writer::Import if self.spare > 0 => (self.free, "has no free space"),
            Writer::Import | Writer::Restore => (self.spare, "is nearly full"),
        };
        if left == 0 {
            return Err(format!("the pool {pool} {state}: {ADVICE}"));
        }
        Ok((left / 2).max(LEAST_ALLOWANCE))
    }

    /// Whether schedules should take no snapshots. While copies are missing, deleted snapshots free nothing, so that limit is
    /// lower.
    pub fn stops_snapshots(&self) -> bool {
        self.spare == 0 || (self.free == 0 && !self.down.is_empty())
    }
}

/// The nodes with the most space in a pool, each with its OSDs there.
fn largest_nodes<'a>(spread: &Spread<'a>) -> Vec<(&'a str, Vec<(u64, &'a Osd)>)> {
    let mut nodes: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for (number, osd) in spread.osds() {
        nodes.entry(osd.node()).or_default().push((number, osd));
    }
    let mut nodes = Vec::from_iter(nodes);
    nodes.sort_by_key(|(_, osds)| Reverse(whole(osds.iter().map(|(_, osd)| osd.size).sum())));
    nodes.truncate(TRIED_NODES);
    nodes
}

impl Osd {
    fn node(&self) -> &str {
        self.buckets.get("host").map_or("", String::as_str)
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { osd, node, percent, limit } = self;
        write!(f, "osd.{osd} on {node} would be {percent} % full, and must stay below {limit} %")
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the conversion saturates, so a negative number is 0"
)]
fn whole(number: f64) -> u64 {
    number as u64
}
