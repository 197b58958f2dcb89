//! The space in Ceph's pools for VMs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use trilith_node::ceph::space::{ADVICE, Pressure};
use trilith_types::names::size;
use trilith_types::vms::Spec;
use trilith_types::vms::volumes::POOL;
use utoipa::ToSchema;

use super::api::Fault;
use super::space::Rooms;

/// The command with which the monitors report the space of all pools.
pub const QUESTION: &str = r#"{"prefix": "df", "detail": "detail", "format": "json"}"#;

/// The command with which the monitors report the number of copies in each pool.
pub const COPIES: &str = r#"{"prefix": "osd pool ls", "detail": "detail", "format": "json"}"#;

/// The used part in per cent from which people are warned.
const NEARLY_FULL: u8 = 75;

/// The bytes of one part in a stripe of an erasure code (`osd_pool_erasure_code_stripe_unit`).
const STRIPE_UNIT: u128 = 4096;

/// A pool with its space. All sizes are in bytes, and count each block once, however many copies it has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Pool {
    /// Its name.
    pub name: String,
    /// The size of its data, with snapshots and images.
    pub used: u64,
    /// The data that it can still take so that Ceph can rebuild the worst loss of a disk or a node. Imports, uploads and
    /// clones wait when there is none.
    pub free: u64,
    /// The data that it can still take until the first OSD is nearly full. Restores, replicas and scheduled snapshots wait
    /// when there is none.
    #[serde(default)]
    pub spare: u64,
    /// Whether its VMs are paused, or cannot write.
    #[serde(default)]
    pub full: bool,
    /// The size of all disks and volumes in it, also of those in the trash. Only written blocks take space.
    pub promised: u64,
}

/// A list of pools, sorted by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PoolList {
    /// The pools.
    pub pools: Vec<Pool>,
}

#[derive(Deserialize)]
struct Answer {
    pools: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    name: String,
    stats: Stats,
}

#[derive(Deserialize)]
struct Stats {
    stored: u64,
    max_avail: u64,
    /// 0: there is no quota.
    #[serde(default)]
    quota_bytes: u64,
}

/// Corrects the answer to [`QUESTION`] with that to [`COPIES`]. Ceph divides raw space by the number of copies that exist
/// now, so `stored` and `max_avail` grow by half while one of three nodes is off.
pub fn count_all_copies(space: &mut Value, copies: &Value) {
    for pool in space.get_mut("pools").and_then(Value::as_array_mut).into_iter().flatten() {
        let layout =
            copies.as_array().into_iter().flatten().find(|it| it["pool_name"] == pool["name"]);
        if let Some((stored, free)) = layout.and_then(|it| with_all_copies(&pool["stats"], it)) {
            pool["stats"]["stored"] = stored.into();
            pool["stats"]["max_avail"] = free.into();
        }
    }
}

/// The used and the free space of a pool, if Ceph reports more free space than there is.
fn with_all_copies(stats: &Value, layout: &Value) -> Option<(u64, u64)> {
    let number = |value: &Value| value.as_u64().map(u128::from);
    // A stripe of an erasure code has one unit for each part with data. Other pools have no stripes.
    let parts = (number(&layout["stripe_width"])? / STRIPE_UNIT).max(1);
    let free = (number(&stats["avail_raw"])? * parts).checked_div(number(&layout["size"])?)?;
    let reported = number(&stats["max_avail"]).filter(|it| *it > free)?;
    let stored = number(&stats["stored"])? * free / reported;
    Some((stored.try_into().ok()?, free.try_into().ok()?))
}

impl PoolList {
    /// Reads the answer to [`QUESTION`], whose free space needs [`Self::limit`]. Only the pools for VMs are listed, whose names begin with `machines`.
    /// `disks`: the pool and the size in bytes of each disk and volume.
    ///
    /// # Errors
    /// The answer has another form.
    pub fn read<'a>(
        answer: Value,
        disks: impl Iterator<Item = (&'a str, u64)>,
    ) -> serde_json::Result<Self> {
        let mut sizes: BTreeMap<&str, u64> = BTreeMap::new();
        for (pool, size) in disks {
            let sum = sizes.entry(pool).or_default();
            *sum = sum.saturating_add(size);
        }
        let pool = |Entry { name, stats: Stats { stored, max_avail, quota_bytes } }| {
            let limit =
                if quota_bytes == 0 { u64::MAX } else { quota_bytes.saturating_sub(stored) };
            let promised = sizes.get(name.as_str()).copied().unwrap_or(0);
            let free = max_avail.min(limit);
            Pool { name, used: stored, free, spare: free, full: limit == 0, promised }
        };
        let entries = serde_json::from_value::<Answer>(answer)?.pools.into_iter();
        let mut pools: Vec<Pool> =
            entries.filter(|it| it.name.starts_with(POOL)).map(pool).collect();
        pools.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(Self { pools })
    }

    /// Lowers Ceph's free space, which ends with the first full OSD or the quota, to the room in each pool.
    pub fn limit(&mut self, rooms: &Rooms) {
        for pool in &mut self.pools {
            let Some(room) = rooms.get(&pool.name) else { continue };
            pool.free = pool.free.min(room.free);
            pool.spare = pool.spare.min(room.spare);
            pool.full |= room.pressure >= Pressure::Critical;
        }
    }

    /// The disks of a description whose pools do not exist.
    pub fn faults(&self, spec: &Spec) -> Vec<Fault> {
        let faults = spec.disks.iter().enumerate().filter_map(|(at, disk)| {
            Some(Fault::new(format!("/spec/disks/{at}/pool"), self.lacks(disk.pool())?))
        });
        faults.collect()
    }

    /// The reason why the name of a pool is refused; `None`: the pool exists.
    pub fn lacks(&self, pool: &str) -> Option<String> {
        let names: Vec<&str> = self.pools.iter().map(|pool| pool.name.as_str()).collect();
        (!names.contains(&pool))
            .then(|| format!("there is no pool {pool:?}, only {}", names.join(", ")))
    }
}

impl Pool {
    /// The used part in per cent; 100 for a pool without any space.
    pub fn percent(&self) -> u8 {
        let (used, free) = (u128::from(self.used), u128::from(self.free));
        let percent = (used * 100).checked_div(used + free);
        percent.and_then(|percent| percent.try_into().ok()).unwrap_or(100)
    }

    /// Why it takes no disk with this number of bytes of data.
    pub fn refuses(&self, bytes: u64) -> Option<String> {
        let (name, needed, free) = (&self.name, size(bytes), size(self.free));
        (bytes > self.free).then(|| {
            format!("the disk has {needed} of data, and the pool {name} has {free} free: {ADVICE}")
        })
    }

    /// The warning for people if it has little or no free space.
    pub fn warning(&self) -> Option<String> {
        let (name, percent) = (&self.name, self.percent());
        let state = match self.free {
            _ if self.full => "is full, and its VMs cannot write".to_owned(),
            0 => "has no free space, so imports and clones wait".to_owned(),
            free if percent >= NEARLY_FULL => {
                format!("is {percent} % full, with {} free", size(free))
            }
            _ => return None,
        };
        Some(format!("the pool {name} {state}: {ADVICE}"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use trilith_node::ceph::space::Room;

    fn pool(stored: u64, max_avail: u64, quota_bytes: u64) -> Pool {
        let stats = json!({"stored": stored, "max_avail": max_avail, "quota_bytes": quota_bytes});
        let pools = json!([{"name": ".mgr", "stats": stats}, {"name": "machines", "stats": stats}]);
        let disks = [("machines", 1 << 30), ("machines", 1 << 30), ("machines-hdd", 1)];
        let mut list = PoolList::read(json!({"pools": pools}), disks.into_iter()).unwrap();
        assert_eq!(list.pools.len(), 1);
        list.pools.remove(0)
    }

    #[test]
    fn free_space_ends_at_the_fullest_osd_or_at_the_quota() {
        let plain = pool(10, 90, 0);
        assert_eq!((plain.free, plain.percent(), plain.promised), (90, 10, 2 << 30));
        assert_eq!([pool(10, 90, 30).free, pool(10, 90, 5).free, pool(10, 9, 30).free], [20, 0, 9]);
    }

    #[test]
    fn missing_copies_add_no_space() {
        let copies = json!([
            {"pool_name": "machines", "size": 3, "stripe_width": 0},
            {"pool_name": "machines-ec-4-2", "size": 6, "stripe_width": 16384},
        ]);
        // The reported values with all OSDs, and without a third or a sixth of them.
        for (name, reported, expected) in [
            ("machines", [(200, 3000), (300, 4500)], (200, 3000)),
            ("machines-ec-4-2", [(500, 6000), (600, 7200)], (500, 6000)),
        ] {
            for (stored, free) in reported {
                let stats = json!({"stored": stored, "max_avail": free, "avail_raw": 9000});
                let mut space = json!({"pools": [{"name": name, "stats": stats}]});
                count_all_copies(&mut space, &copies);
                let pool = PoolList::read(space, std::iter::empty()).unwrap().pools.remove(0);
                assert_eq!((pool.used, pool.free), expected);
            }
        }
    }

    #[test]
    fn a_moved_disk_must_fit_into_the_free_space() {
        assert_eq!([70, 71].map(|it| pool(30, 70, 0).refuses(it).is_some()), [false, true]);
    }

    #[test]
    fn people_are_warned_before_a_pool_is_full() {
        assert_eq!(pool(74, 26, 0).warning(), None);
        assert!(
            pool(3 << 30, 1 << 30, 0).warning().unwrap().contains("75 % full, with 1.0 GiB free")
        );
        assert!(pool(10, 90, 5).warning().unwrap().contains("is full"));
    }

    #[test]
    fn the_free_space_leaves_room_for_a_rebuild() {
        let mut list = PoolList { pools: vec![pool(55, 40, 0)] };
        list.limit(&[("machines".to_owned(), Room { spare: 30, ..Room::default() })].into());
        assert_eq!((list.pools[0].free, list.pools[0].spare), (0, 30));
        assert!(list.pools[0].warning().unwrap().contains("imports and clones wait"));
    }
}
