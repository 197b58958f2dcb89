//! Free space in /var: limits for each service that writes there, removal of old files, and a warning before it is
//! full.
//!
//! ZooKeeper, Postgres, a Ceph monitor and the journal share /var, and all of them stop when it is full. So everything
//! that a fault could write without end has a limit: either a setting of the service, derived from the table in this
//! module, or [`CLEANED`], where the agent removes the oldest entries. Files that a person put there are only reported.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_lifecycle::mirror;
use trilith_types::names::size;
use trilith_types::problem::problem;
use trilith_types::status::Details;
use trilith_types::subject::{OnFailure, Plan, Subject};

#[cfg(test)]
mod tests;

/// The file system with all data that a node keeps over a restart.
pub const FOLDER: &str = "/var";

/// The state of the encryption, which `trilith-var-encryption.service` writes.
pub const ENCRYPTION: &str = "/run/trilith-var-encryption/state";

/// Maximum share of /var for one purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Share {
    /// Thousandths of the size of /var.
    permille: u64,
    /// Upper limit in MiB.
    most: u64,
}

/// The whole journal (`SystemMaxUse`), even if the cluster file permits more.
pub const JOURNAL: Share = Share { permille: 100, most: 1 << 20 };
/// The history of metrics (`storage.tsdb.retention.size`), even if the cluster file permits more.
pub const METRICS: Share = Share { permille: 100, most: 1 << 20 };
/// Queued log entries while the log server does not answer.
pub const LOG_QUEUE: Share = Share { permille: 10, most: 256 };
/// One transaction log of ZooKeeper (`snapSizeLimitInKb`). The logs since the third last snapshot are kept.
pub const ZOOKEEPER_LOG: Share = Share { permille: 15, most: 1024 };
/// Temporary files of one query (`temp_file_limit`).
pub const POSTGRES_TEMPORARY: Share = Share { permille: 50, most: 16 << 10 };
/// Space that the journal (`SystemKeepFree`) and downloads of releases leave free.
pub const FREE: Share = Share { permille: 50, most: 1024 };

/// Free space below which the agent reports a problem.
const LOW: Share = Share { permille: 100, most: 4 << 10 };

/// Folders of which the agent removes the oldest entries.
pub const CLEANED: [Cleaned; 3] = [
    Cleaned::new("/var/lib/ceph/crash", "crash dump", Share { permille: 10, most: 256 }),
    Cleaned::new("/var/lib/ceph/crash/posted", "crash dump", Share { permille: 5, most: 64 }),
    Cleaned::new("/var/log/libvirt/qemu", "log of a VM", Share { permille: 20, most: 512 }),
];

/// Other folders that may fill /var, with what a person can do about each.
pub const WATCHED: [(&str, &str); 7] = [
    (
        "/var/lib/postgresql",
        "delete data that is not needed, and bring replicas back that are away: WAL is kept for them",
    ),
    ("/var/lib/ceph/mon", "the monitor's store shrinks when all placement groups are active+clean"),
    ("/var/lib/zookeeper", "ZooKeeper removes old logs within an hour"),
    ("/var/lib/libvirt", "move disks and saved VMs into Ceph"),
    ("/var/lib/trilith-update", "finish or cancel the update: its downloads are removed then"),
    ("/var/lib/prometheus", "set a smaller `history.metrics_size` in the cluster file"),
    ("/var/log/journal", "set a smaller `logging.keep` in the cluster file"),
];

/// A folder of which the agent removes the oldest entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cleaned {
    /// Its path.
    pub folder: &'static str,
    /// Kind of the entries.
    what: &'static str,
    /// Maximum share of all entries together.
    share: Share,
}

impl Cleaned {
    const fn new(folder: &'static str, what: &'static str, share: Share) -> Self {
        Self { folder, what, share }
    }
}

impl Share {
    /// The limit in bytes for a /var of this size. For an unknown size (0), it is the upper limit.
    pub fn of(self, size: u64) -> u64 {
        let most = self.most << 20;
        if size == 0 { most } else { most.min(size / 1000 * self.permille) }
    }
}

/// The free space in /var.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Var;

/// Role of the node, which determines the services that a full /var would stop.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Desired {
    /// Whether the node is a coordinator.
    pub coordinator: bool,
}

/// Observed state of the node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Observed {
    /// Size of the file system in bytes.
    pub size: u64,
    /// Bytes that services can still write.
    pub free: u64,
    /// Maximum number of files; 0 if there is no limit.
    pub files: u64,
    /// Number of files that can still be created.
    pub free_files: u64,
    /// The entries of the folders in [`CLEANED`].
    pub entries: BTreeMap<String, Vec<Entry>>,
    /// Bytes in the folders of [`WATCHED`]; measured only when little space is free.
    pub taken: BTreeMap<String, u64>,
    /// The state of the encryption, as text for people.
    pub encryption: Option<String>,
    /// The state of the mirror of the system disk.
    pub mirror: Option<mirror::State>,
}

/// An entry of a folder in [`CLEANED`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    /// Its name.
    pub name: String,
    /// Its size in bytes, including its content if it is a folder.
    pub bytes: u64,
    /// Time of its last change, in seconds since 1970-01-01 UTC.
    pub changed: u64,
    /// Whether a process still writes to it.
    #[serde(default)]
    pub in_use: bool,
}

/// Removal of one entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remove {
    /// The path of an entry.
    pub path: String,
    /// Kind of the entry.
    what: &'static str,
    /// Size of the entry.
    bytes: u64,
}

impl Observed {
    /// Whether so little space is free that the agent reports a problem.
    pub fn is_low(&self) -> bool {
        self.size > 0 && (self.free < LOW.of(self.size) || self.free_files < self.files / 20)
    }
}

impl Subject for Var {
    const NAME: &'static str = "var";
    type Desired = Desired;
    type Observed = Observed;
    type Step = Remove;

    /// Files are independent: a failure for one does not stop the removal of others.
    const ON_FAILURE: OnFailure = OnFailure::GoOn;

    fn plan(desired: &Desired, observed: &Observed) -> Plan<Remove> {
        let mut plan = Plan::default();
        for cleaned in &CLEANED {
            plan.steps.extend(too_much(*cleaned, observed));
        }
        if observed.is_low() {
            plan.problems.push(problem(FOLDER, trouble(*desired, observed)));
        }
        let mirror = observed.mirror.iter().filter(|it| it.is_problem);
        plan.problems.extend(mirror.map(|it| problem("mirror", it.text.clone())));
        plan
    }

    fn details(_desired: &Desired, observed: &Observed) -> Details {
        let free =
            format!("{} % of {}", percent(observed.free, observed.size), size(observed.size));
        let encryption = observed.encryption.clone().map(|it| ("encryption".to_owned(), it));
        let mirror = observed.mirror.clone().map(|it| ("mirror".to_owned(), it.text));
        Details {
            more: encryption.into_iter().chain(mirror).chain([("free".to_owned(), free)]).collect(),
            ..Details::default()
        }
    }
}

/// The oldest entries of a folder that exceed its share. The newest entry always stays, since it shows the current
/// problem.
fn too_much(cleaned: Cleaned, observed: &Observed) -> Vec<Remove> {
    let Some(entries) = observed.entries.get(cleaned.folder) else { return Vec::new() };
    let mut entries: Vec<&Entry> = entries.iter().collect();
    entries.sort_by_key(|entry| (entry.changed, &entry.name));
    entries.pop();
    let share = cleaned.share.of(observed.size);
    // When little space is free, old dumps and logs are the least important data.
    let share = if observed.is_low() { share / 8 } else { share };
    let all = observed.entries.get(cleaned.folder).into_iter().flatten();
    let mut taken: u64 = all.map(|entry| entry.bytes).sum();
    let mut removed = Vec::new();
    for entry in entries.into_iter().filter(|entry| !entry.in_use) {
        if taken <= share {
            break;
        }
        taken -= entry.bytes;
        let path = format!("{}/{}", cleaned.folder, entry.name);
        removed.push(Remove { path, what: cleaned.what, bytes: entry.bytes });
    }
    removed
}

/// Reports the free space, the consequences of a full /var, the largest folders, and what to do.
fn trouble(desired: Desired, observed: &Observed) -> String {
    let Observed { free, size: all, files, free_files, .. } = observed;
    let left = if *free < LOW.of(*all) {
        format!("only {} % of {} are free", percent(*free, *all), size(*all))
    } else {
        format!("only {} % of its {files} files are free", percent(*free_files, *files))
    };
    let stops = if desired.coordinator {
        "When it is full, ZooKeeper, Postgres and the Ceph monitor of this node stop"
    } else {
        "When it is full, messages are lost and updates fail"
    };
    format!("{left}. {stops}. {}", advice(observed))
}

/// How to free space, beginning with the largest folders.
fn advice(observed: &Observed) -> String {
    let Observed { size: all, taken, .. } = observed;
    let mut largest: Vec<(&str, &str, u64)> = WATCHED
        .iter()
        .filter_map(|(folder, help)| Some((*folder, *help, *taken.get(*folder)?)))
        .filter(|(_, _, bytes)| bytes.saturating_mul(10) > *all)
        .collect();
    largest.sort_by_key(|(_, _, bytes)| std::cmp::Reverse(*bytes));
    let parts = largest
        .iter()
        .take(2)
        .map(|(folder, help, bytes)| format!("{folder} takes {} %: {help}", percent(*bytes, *all)));
    let parts: Vec<String> = parts.collect();
    if parts.is_empty() {
        format!("Delete what you do not need below {FOLDER}, or use a larger disk")
    } else {
        parts.join(". ")
    }
}

/// Percentage, rounded down.
fn percent(part: u64, all: u64) -> u64 {
    part.saturating_mul(100) / all.max(1)
}

impl fmt::Display for Remove {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "remove {} ({}, {})", self.path, self.what, size(self.bytes))
    }
}
