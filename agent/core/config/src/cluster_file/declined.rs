//! The protection that a cluster file does without on purpose. Any other that is missing is a problem in the status.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_types::names::{LabelKey, LabelValue};

use super::given::{Given, Table};
use super::raw::{RawFile, RawHeartbeat};

/// The protection that the cluster file declines.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declined {
    /// The labels of the VMs that need no backup; empty: no VM needs one. `None`: all need one.
    pub backups: Option<BTreeMap<LabelKey, LabelValue>>,
    /// Whether alerts need no receiver.
    pub receivers: bool,
    /// Whether an outage of the whole cluster needs no report from outside.
    pub heartbeat: bool,
    /// Whether the VMs of a failed node need no room on the others.
    pub room: bool,
}

impl Declined {
    /// An empty table or a zero declines, and an absent key does not.
    pub(super) fn of(file: &RawFile) -> Self {
        let backups = file.backups.get().and_then(|raw| {
            if is_empty(&raw.schedules) {
                return Some(BTreeMap::new());
            }
            let labels = raw.not_needed.get()?.labels.get().into_iter().flat_map(Table::entries);
            Some(labels.filter_map(|(key, it)| Some((key.clone(), it.get()?.clone()))).collect())
        });
        let heartbeat = file.alerts.get().and_then(|it| it.heartbeat.get());
        Self {
            backups,
            receivers: file.alerts.get().is_some_and(|it| is_empty(&it.receivers)),
            heartbeat: heartbeat.is_some_and(RawHeartbeat::is_empty),
            room: file.vms.get().is_some_and(|it| it.survive.get() == Some(&0)),
        }
    }

    /// Whether a VM with these labels needs a backup.
    pub fn needs_backup(&self, labels: &BTreeMap<LabelKey, LabelValue>) -> bool {
        let has = |(key, value): (&LabelKey, &LabelValue)| labels.get(key) == Some(value);
        self.backups.as_ref().is_none_or(|declined| !declined.iter().all(has))
    }
}

fn is_empty<K, V>(table: &Given<Table<K, V>>) -> bool {
    table.get().is_some_and(|it| it.0.is_empty())
}
