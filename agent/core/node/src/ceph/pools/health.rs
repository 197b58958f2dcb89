//! Selects the health checks of Ceph that need a person: some at once, and all others when they last, unless they are harmless.
//!
//! Those of the first kind are problems of the subject. The others are findings for the overview, which knows the disk of each
//! OSD, and whether the fault of a node explains them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_types::problem::{Problem, problem};
use trilith_types::status::values::Finding;

use super::Cluster;

/// The file with the [`Ages`], so that they outlast a restart of the agent.
pub const AGES: &str = "/run/trilith/ceph-checks.yaml";

/// The seconds after which a check counts as lasting.
const LASTING: u64 = 1800;

/// Warnings that do not go away by themselves and lead to errors or lost data: disks and pools that fill up (writes
/// stop at 95 %), failing disks, missing data.
const URGENT: [&str; 15] = [
    "DEVICE_HEALTH",
    "DEVICE_HEALTH_IN_USE",
    "DEVICE_HEALTH_TOOMANY",
    "MON_DISK_BIG",
    "MON_DISK_LOW",
    "OBJECT_UNFOUND",
    "OSD_BACKFILLFULL",
    "OSD_FULL",
    "OSD_NEARFULL",
    "PG_BACKFILL_FULL",
    "PG_RECOVERY_FULL",
    "POOL_BACKFILLFULL",
    "POOL_FULL",
    "POOL_NEARFULL",
    "POOL_NEAR_FULL",
];

/// Warnings about OSDs whose disk has returned damaged data. They are findings at once.
pub const DAMAGE: [&str; 2] = ["BLUESTORE_SPURIOUS_READ_ERRORS", "OSD_TOO_MANY_REPAIRS"];

/// Errors that end when Ceph has repaired the data.
const REPAIRED: [&str; 2] = ["OSD_SCRUB_ERRORS", "PG_DAMAGED"];

/// Warnings of Ceph 20 about the keys that clients with the libraries of Ceph 18 need. They are muted, because they would last
/// for ever, and hide the next warning.
pub(super) const OLD_CLIENTS: [&str; 3] =
    ["AUTH_INSECURE_CLIENT_KEY_TYPE", "AUTH_INSECURE_KEYS_ALLOWED", "AUTH_INSECURE_KEYS_CREATABLE"];

/// Checks that are no finding, however long they last. The same holds for `OSD_DOWN`, `OSD_HOST_DOWN` and so on.
const HARMLESS: [&str; 10] = [
    // It ends by itself some hours after a replacement of the keys.
    "AUTH_INSECURE_ROTATING_SERVICE_KEY_TYPE",
    // Other problems of the overview have these faults.
    "OSD_SCRUB_ERRORS",
    "PG_AVAILABILITY",
    "RECENT_CRASH",
    // The cluster file has asked for it.
    "POOL_NO_REDUNDANCY",
    // Ceph's balancer and autoscaler are at work.
    "MANY_OBJECTS_PER_PG",
    "OBJECT_MISPLACED",
    "POOL_PG_NUM_NOT_POWER_OF_TWO",
    "POOL_TOO_FEW_PGS",
    "POOL_TOO_MANY_PGS",
];

/// The seconds for which each check has failed, by its name.
pub type Ages = BTreeMap<String, u64>;

/// A failed health check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Check {
    /// Its summary.
    pub summary: String,
    /// The lines of `ceph health detail`.
    pub details: Vec<String>,
    /// Whether its severity is `HEALTH_ERR`.
    pub is_error: bool,
    /// Whether a person has muted it.
    pub is_muted: bool,
    /// The seconds for which it has failed.
    pub age: u64,
}

impl Cluster {
    /// Gives the checks their ages, from those that they had `elapsed` seconds ago. Returns the new ones.
    pub fn age_checks(&mut self, before: &Ages, elapsed: u64) -> Ages {
        for (name, check) in &mut self.checks {
            check.age = before.get(name).map_or(0, |age| age.saturating_add(elapsed));
        }
        self.checks.iter().map(|(name, check)| (name.clone(), check.age)).collect()
    }
}

fn is_urgent(name: &str, check: &Check) -> bool {
    URGENT.contains(&name) || (check.is_error && !REPAIRED.contains(&name))
}

fn unmuted(cluster: &Cluster) -> impl Iterator<Item = (&str, &Check)> {
    cluster.checks.iter().filter(|(_, it)| !it.is_muted).map(|(name, it)| (name.as_str(), it))
}

/// Those of [`OLD_CLIENTS`] that fail, and are not muted yet.
pub(super) fn to_mute(cluster: &Cluster) -> impl Iterator<Item = &'static str> {
    OLD_CLIENTS.into_iter().filter(|name| cluster.checks.get(*name).is_some_and(|it| !it.is_muted))
}

/// The checks that are problems at once.
pub(super) fn problems(cluster: &Cluster) -> impl Iterator<Item = Problem> {
    let urgent = unmuted(cluster).filter(|(name, check)| is_urgent(name, check));
    urgent.map(|(name, Check { summary, .. })| match name {
        "AUTH_INSECURE_SERVICE_TICKETS" if cluster.knows_aes256k => {
            problem(name, format!("{summary}: run `trilith cluster replace-ceph-keys`"))
        }
        _ => problem(name, summary.clone()),
    })
}

/// The other checks that need a person.
pub(super) fn findings(cluster: &Cluster) -> BTreeMap<String, Finding> {
    let is_due = |(name, check): &(&str, &Check)| {
        let is_harmless = HARMLESS.contains(name) || name.ends_with("_DOWN");
        DAMAGE.contains(name) || (check.age >= LASTING && !is_harmless && !is_urgent(name, check))
    };
    let finding = |(name, Check { summary, details, .. }): (&str, &Check)| {
        (name.to_owned(), Finding { summary: summary.clone(), details: details.clone() })
    };
    unmuted(cluster).filter(is_due).map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a check is a problem, and whether it is a finding, after these seconds.
    fn judged(name: &str, check: Check, seconds: u64) -> (bool, bool) {
        let mut cluster = Cluster { checks: [(name.into(), check)].into(), ..Cluster::default() };
        let first = cluster.age_checks(&Ages::new(), 9999);
        cluster.age_checks(&first, seconds);
        (problems(&cluster).count() == 1, findings(&cluster).len() == 1)
    }

    #[test]
    fn every_check_that_lasts_is_reported_unless_it_is_harmless_or_muted() {
        let warning = Check::default;
        assert_eq!(judged("A_CHECK_OF_A_LATER_CEPH", warning(), LASTING - 1), (false, false));
        assert_eq!(judged("A_CHECK_OF_A_LATER_CEPH", warning(), LASTING), (false, true));
        assert_eq!(judged("OSD_HOST_DOWN", warning(), LASTING), (false, false));
        assert_eq!(judged("OSD_NEARFULL", warning(), LASTING), (true, false));
        assert_eq!(judged("OSD_TOO_MANY_REPAIRS", warning(), 0), (false, true));
        let muted = || Check { is_muted: true, ..warning() };
        assert_eq!(judged("OSDMAP_FLAGS", muted(), LASTING), (false, false));
    }

    #[test]
    fn only_the_warnings_about_old_clients_are_muted_and_only_once() {
        let muted = |name: &str, is_muted| {
            let checks = [(name.into(), Check { is_muted, ..Check::default() })].into();
            to_mute(&Cluster { checks, ..Cluster::default() }).count()
        };
        assert_eq!([muted(OLD_CLIENTS[0], false), muted(OLD_CLIENTS[0], true)], [1, 0]);
        assert_eq!(muted("AUTH_INSECURE_SERVICE_KEY_TYPE", false), 0);
    }

    #[test]
    fn damaged_data_is_reported_only_if_the_repair_does_not_end_it() {
        let error = || Check { is_error: true, ..Check::default() };
        assert_eq!(judged("PG_DAMAGED", error(), 60), (false, false));
        assert_eq!(judged("PG_DAMAGED", error(), LASTING), (false, true));
        assert_eq!(judged("MON_DISK_CRIT", error(), 0), (true, false));
    }
}
