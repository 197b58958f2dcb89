//! Selects the health checks of Ceph that are reported as problems: those that need a person.

use super::Cluster;
use crate::types::problem::{Problem, problem};

/// Warnings that do not go away by themselves and lead to errors or lost data: disks and pools that fill up (writes
/// stop at 95 %), failing disks, missing data. Other warnings, such as an OSD that is down for a restart, end by
/// themselves; the status shows them, but not as problems.
const NEED_A_PERSON: [&str; 17] = [
    "BLUESTORE_SPURIOUS_READ_ERRORS",
    "DEVICE_HEALTH",
    "DEVICE_HEALTH_IN_USE",
    "DEVICE_HEALTH_TOOMANY",
    "MON_DISK_BIG",
    "MON_DISK_LOW",
    "OBJECT_UNFOUND",
    "OSD_BACKFILLFULL",
    "OSD_FULL",
    "OSD_NEARFULL",
    "OSD_TOO_MANY_REPAIRS",
    "PG_BACKFILL_FULL",
    "PG_RECOVERY_FULL",
    "POOL_BACKFILLFULL",
    "POOL_FULL",
    "POOL_NEARFULL",
    "POOL_NEAR_FULL",
];

/// Every failed check while Ceph reports `HEALTH_ERR`, otherwise only those that need a person.
pub(super) fn problems(cluster: &Cluster) -> impl Iterator<Item = Problem> {
    let error = cluster.health == "HEALTH_ERR";
    let told = move |name: &str| error || NEED_A_PERSON.contains(&name);
    let checks = cluster.checks.iter().filter(move |(name, _)| told(name));
    checks.map(|(name, reason)| match name.as_str() {
        "AUTH_INSECURE_SERVICE_TICKETS" if cluster.knows_aes256k => {
            problem(name, format!("{reason}: run `trilith cluster replace-ceph-keys`"))
        }
        _ => problem(name, reason.clone()),
    })
}
