//! The stored types of the inventory of a target.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::BackupId;

/// The record of a target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// The format of the record.
    pub format: u16,
    /// The address of the target. Another address begins with an empty inventory.
    pub(crate) location: String,
    pub(crate) series: BTreeMap<String, Newest>,
    #[serde(default)]
    pub(crate) count: Count,
    /// Why the last listing has failed.
    pub(crate) problem: Option<String>,
    /// Why the recovery kit could not be copied to the target. The record has format 14 while it has this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) kit_problem: Option<String>,
}

/// The number of all backups since the last job that may have deleted some.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Count {
    /// The [`writers`] that it includes.
    pub(crate) jobs: BTreeSet<String>,
    pub(crate) most: usize,
    pub(crate) found: usize,
}

/// The newest backup of a series.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Newest {
    pub(crate) id: BackupId,
    pub(crate) name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) damage: Option<String>,
    /// Whether its freeze has failed, and its VM still exists.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unfrozen: bool,
    /// When it was first missed, in seconds since 1970-01-01 UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) missed: Option<u64>,
}
