//! Replicas that need a new copy of the database, and the limit for write-ahead log (WAL) kept for absent replicas.
//!
//! Postgres removes WAL that every known replica has. Patroni forgets a replica that is away for half an hour
//! (`member_slots_ttl`). When that replica returns, the leader may no longer have the WAL that it needs next. It then
//! requests that WAL every 5 s for ever, while its new replication slot makes the leader keep all WAL from then on.
//! Only a new copy of the database helps, which Patroni creates on request (`POST /reinitialize`).

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use trilith_types::names::NodeId;

use super::{Answer, Desired, Observed, Server};

/// Size of a WAL file, as initdb sets it.
const SEGMENT: u64 = 16 << 20;

/// Time in seconds for which a replica's position must not change before it counts as stuck: a replica that has just
/// started first replays its own WAL.
const STILL: u64 = 30;

/// WAL for absent replicas may fill one part in [`SHARE`] of the file system, and at least [`LEAST`] bytes. ZooKeeper
/// and Ceph's monitor use the same file system.
const SHARE: u64 = 10;
const LEAST: u64 = 256 << 20;

/// A member that does not stream from the leader, as seen from the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Absent {
    /// State of its Postgres: `running`, `creating replica`, …
    pub state: String,
    /// Its role: `replica`, …
    pub role: String,
    /// Its timeline.
    pub timeline: Option<u64>,
    /// The last position in the WAL that it has received or replayed.
    pub position: Option<u64>,
    /// Seconds for which the position has not changed.
    pub still: u64,
}

/// The start of the oldest WAL file, from the files' names without their timeline; `None` if there are none.
pub fn oldest<'a>(names: impl IntoIterator<Item = &'a str>) -> Option<u64> {
    let start = |name: &str| {
        let (high, low) = name.split_at_checked(8)?;
        let number = |text| u64::from_str_radix(text, 16).ok();
        Some((number(high)? << 32) + number(low)? * SEGMENT)
    };
    names.into_iter().filter_map(start).min()
}

/// The member that needs a new copy of the database, as the leader decides: one at a time.
///
/// Without synchronous replication, a former leader may hold commits that no other member has. It is then on another
/// timeline, and a person must decide about it.
pub(super) fn outdated(desired: &Desired, observed: &Observed) -> Option<NodeId> {
    let (answer, oldest) = (leader(observed)?, observed.oldest?);
    let is_busy = observed.absent.values().any(|absent| absent.state == "creating replica");
    if answer.paused || answer.unlocked || is_busy {
        return None;
    }
    let is_outdated = |absent: &Absent| {
        // A replica requests whole files.
        let needs = absent.position.map(|position| position - position % SEGMENT);
        let is_copy = desired.synchronous || absent.timeline == answer.timeline;
        let is_stuck = absent.state == "running" && absent.still >= STILL;
        absent.role == "replica" && is_stuck && is_copy && needs.is_some_and(|needs| needs < oldest)
    };
    observed.absent.iter().find(|(_, absent)| is_outdated(absent)).map(|(id, _)| *id)
}

/// The shared configuration with a limit for the WAL that is kept for absent replicas. A replica that needs removed WAL
/// gets a new copy.
pub(super) fn bounded(shared: &Value, disk: Option<u64>) -> Value {
    let mut shared = shared.clone();
    if let Some(disk) = disk {
        let most = (disk / SHARE).max(LEAST) >> 20;
        shared["postgresql"]["parameters"]["max_slot_wal_keep_size"] = json!(format!("{most}MB"));
    }
    shared
}

fn leader(observed: &Observed) -> Option<&Answer> {
    match &observed.server {
        Server::Up(answer) if answer.leads() && answer.state == "running" => Some(answer),
        Server::Up(_) | Server::Away(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Files of all timelines count: Postgres removes them by position.
    #[test]
    fn the_oldest_wal_file_is_found_across_timelines() {
        let names = ["0000000100000007", "00000001000000FE", "0000000200000000"];
        assert_eq!(oldest(names), Some((1 << 32) + 7 * SEGMENT));
        assert_eq!(oldest(["", "history", "00000001"]), None);
    }

    #[test]
    fn wal_for_absent_replicas_is_limited_to_a_share_of_the_disk() {
        let kept = |disk| {
            bounded(&json!({"ttl": 30}), disk)
                .pointer("/postgresql/parameters/max_slot_wal_keep_size")
                .cloned()
        };
        assert_eq!(kept(Some(100 << 30)), Some(json!("10240MB")));
        assert_eq!(kept(Some(1 << 30)), Some(json!("256MB")));
        assert_eq!(kept(None), None);
    }
}
