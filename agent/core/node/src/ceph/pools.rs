//! Ceph's pools, the capabilities of its clients, replaced OSDs, monitors of former coordinators, and the health of the
//! whole cluster. Only the coordinator whose monitor is the leader manages them.
//!
//! The cluster file sets the number of copies, the failure domain and the device class. Ceph's autoscaler sets the
//! number of placement groups.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::Erasure;
use trilith_config::cluster_file::device_classes::Class;
use trilith_config::secrets::ceph_key::KeyType;
use trilith_lifecycle::versions::Major;
use trilith_types::problem::problem;
use trilith_types::status::{Details, Values, values};
use trilith_types::subject::{Plan, Subject};

pub mod answer; // answers of the monitors
mod clients; // capabilities of Ceph's clients
pub mod down; // OSDs that are down
pub mod health; // which of Ceph's warnings are problems
mod monitors; // monitors of former coordinators
mod step; // one change as a command
mod target; // desired pools, given the existing ones
#[cfg(test)]
mod tests;

pub use answer::questions;
pub use monitors::manages;
pub use step::{Step, is_missed};

/// Pool of the VMs' disks.
pub const MACHINES: &str = "machines";

/// Application of the pools (`osd pool application`).
const APPLICATION: &str = "rbd";

/// Capabilities of a client (`caps`), by the kind of daemon: `mon`, `mgr`, `osd`.
pub type Capabilities = BTreeMap<String, String>;

/// Ceph's pools.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pools;

/// The desired pools and clients.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Desired {
    /// The desired pools by name. Other pools are not changed.
    pub pools: BTreeMap<String, DesiredPool>,
    /// Desired capabilities of the clients that were created with the cluster. Later releases may need others.
    #[serde(default)]
    pub clients: BTreeMap<String, Capabilities>,
    /// The monitors of the coordinators, by name.
    #[serde(default)]
    pub monitors: BTreeSet<String>,
}

/// Desired settings of a pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DesiredPool {
    /// Number of copies (`size`).
    pub size: u8,
    /// Number of copies below which the pool stops writing (`min_size`).
    pub min_size: u8,
    /// Failure domain of the copies: `host`, `rack`.
    pub domain: String,
    /// Device classes of the OSDs, the fastest first: the first carries a new pool, and each other class gets a pool of
    /// its own. Empty: the pool uses every OSD.
    #[serde(default)]
    pub classes: Vec<Class>,
    /// Whether the cluster file sets the class. Only then is an existing pool moved, which copies all of its data.
    #[serde(default)]
    pub chosen: bool,
    /// The code of a further pool with erasure coding.
    #[serde(default)]
    pub erasure: Option<Erasure>,
    /// Whether the cluster file declines the room for rebuilds.
    #[serde(default)]
    pub declines_reserve: bool,
}

/// Observed state of the node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Observed {
    /// State of the whole cluster; `None` unless this node's monitor is the leader.
    pub cluster: Option<Cluster>,
    /// Whether this node had opened an OSD of the cluster before that state was read.
    pub has_open_osd: bool,
    /// The version of Ceph's libraries, which QEMU and Trilith use.
    pub libraries: Major,
}

/// State of the whole cluster, as `ceph status` reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Cluster {
    /// `HEALTH_OK`, `HEALTH_WARN`, `HEALTH_ERR`.
    pub health: String,
    /// The failed health checks, by their names.
    pub checks: BTreeMap<String, health::Check>,
    /// Monitors in the quorum, of all monitors.
    pub monitors: Share,
    /// Every monitor in Ceph's map, and whether it is in the quorum.
    pub monitor_map: BTreeMap<String, bool>,
    /// Active managers, 0 or 1, of all managers with the standbys.
    pub managers: Share,
    /// OSDs that are up, of all OSDs.
    pub osds: Share,
    /// OSDs that get data (`in`).
    pub osds_in: u64,
    /// The node of each OSD that is down and not replaced.
    pub down_osds: BTreeMap<u32, String>,
    /// OSDs that are down and whose disk carries a newer OSD that is up: they will never return.
    pub replaced: BTreeMap<u64, Replaced>,
    /// How many placement groups are in each state.
    pub placement: BTreeMap<String, u64>,
    /// Used bytes on all OSDs, of their size.
    pub space: Share,
    /// The existing pools.
    pub pools: BTreeMap<String, Pool>,
    /// The CRUSH rules.
    pub rules: BTreeSet<String>,
    /// The device classes of the existing OSDs.
    pub classes: BTreeSet<String>,
    /// Capabilities of the existing clients among the desired ones.
    pub clients: BTreeMap<String, Capabilities>,
    /// Whether all daemons know keys of the type `aes256k`.
    pub knows_aes256k: bool,
}

/// State of a replaced OSD in Ceph's map.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Replaced {
    /// The OSD is `in`: Ceph still assigns data to it.
    In,
    /// The OSD is `out`, and its copies are not all recreated on other OSDs yet.
    Missed,
    /// Ceph needs nothing of the OSD any more (`osd safe-to-destroy`).
    Free,
}

/// A part of a total, such as 2 of 3.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Share {
    /// The number that work.
    pub of: u64,
    /// The total.
    pub all: u64,
}

/// An existing pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pool {
    /// Number of copies (`size`).
    pub size: u8,
    /// Number of copies below which the pool stops writing (`min_size`).
    pub min_size: u8,
    /// The pool's CRUSH rule.
    pub rule: String,
    /// The applications that are enabled on the pool.
    pub applications: BTreeSet<String>,
    /// Whether the pool will hold most of the data, so that it gets all of its placement groups at once (`bulk`).
    #[serde(default)]
    pub bulk: bool,
    /// Whether it has erasure coding and accepts writes of parts of objects, which disks need.
    #[serde(default)]
    pub overwrites: bool,
    /// Whether its metadata declines the room for rebuilds.
    #[serde(default)]
    pub declines_reserve: bool,
}

impl Subject for Pools {
    const NAME: &'static str = "pools";
    type Desired = Desired;
    type Observed = Observed;
    type Step = Step;

    fn plan(desired: &Desired, observed: &Observed) -> Plan<Step> {
        let mut plan = Plan::default();
        let Some(cluster) = &observed.cluster else { return plan };
        for (name, pool) in &desired.pools {
            target::plan(name, pool, cluster, &mut plan);
        }
        clients::plan(desired, cluster, &mut plan);
        let former = monitors::former(&desired.monitors, &cluster.monitor_map);
        plan.steps.extend(former.cloned().map(Step::RemoveMonitor));
        plan.steps.extend(cluster.replaced.iter().filter_map(|(osd, state)| match state {
            Replaced::In => Some(Step::Out(*osd)),
            Replaced::Missed => None,
            Replaced::Free => Some(Step::Forget(*osd)),
        }));
        // A new OSD is in the map before it is opened.
        if observed.has_open_osd && cluster.osds.all == 0 {
            plan.problems.push(problem("osds", formed_without_osds(desired)));
        }
        plan.steps.extend(health::to_mute(cluster).map(Step::Mute));
        plan.problems.extend(health::problems(cluster));
        plan
    }

    fn details(_desired: &Desired, observed: &Observed) -> Details {
        let Some(cluster) = &observed.cluster else { return Details::default() };
        let share = |share: &Share| values::Share { of: share.of, all: share.all };
        let down_osd = |(number, node): (&u32, &String)| (format!("osd.{number}"), node.clone());
        let checks =
            cluster.checks.iter().filter(|(name, _)| !health::OLD_CLIENTS.contains(&name.as_str()));
        let ceph = values::Ceph {
            health: cluster.health.as_str().into(),
            checks: checks.map(|(name, check)| (name.clone(), check.summary.clone())).collect(),
            findings: health::findings(cluster),
            monitors: share(&cluster.monitors),
            managers: share(&cluster.managers),
            osds: share(&cluster.osds),
            osds_in: cluster.osds_in,
            down_osds: cluster.down_osds.iter().map(down_osd).collect(),
            placement_groups: cluster.placement.clone(),
            pools: cluster.pools.keys().cloned().collect(),
            space: space(cluster.space),
            daemons_know_aes256k: cluster.knows_aes256k,
            knows_aes256k: cluster.knows_aes256k
                && Some(observed.libraries) >= KeyType::Aes256k.needs(),
        };
        Details::of(Values { ceph: Some(ceph), ..Values::default() })
    }
}

/// The way back from an empty cluster that has formed while the disks of its OSDs were missing or unreadable. It has no OSD, so
/// no VM has data in it.
fn formed_without_osds(desired: &Desired) -> String {
    let way = match desired.monitors.first().filter(|_| desired.monitors.len() == 1) {
        Some(name) => format!(
            "to get the VMs back, install {name} again with `--erase-node {name}` while all its disks are connected, and then \
             run: trilith node {name} rebuild"
        ),
        None => "see \"Ceph monitors\" in the manual's page on recovery".into(),
    };
    format!(
        "an empty cluster has formed while the disks with its OSDs were missing; they still have their data, so do not replace \
         them; {way}"
    )
}

/// The space on all OSDs; `None` if there are no OSDs yet.
fn space(Share { of: used, all: size }: Share) -> Option<values::Space> {
    let used = used.saturating_mul(100).checked_div(size)?;
    Some(values::Space { size, used })
}
