//! Ceph's flag `nodown` while the nodes of the whole cluster go off.
//!
//! Without it, the OSDs that stop last become active alone for a moment. Ceph then assumes that they have taken writes, and
//! serves their data after the return only when they are back. With two copies, that makes one server indispensable.
//!
//! The flag is on the root of the CRUSH hierarchy, so that one of an operator for the cluster or for a host stays.

use serde_json::{Value, json};

use super::site::{Phase, Shutdown};
use crate::cluster::records::Snapshot;
use crate::cluster::vms::format::FIFTEENTH;

/// Whether the flag must be set before this record is written, and while it exists. An earlier release would not remove it.
pub fn is_wanted(record: Option<&Shutdown>, records: &Snapshot) -> bool {
    let mut reports = records.nodes.values().filter(|it| !it.boot.is_empty());
    record.is_some_and(|it| it.phase == Phase::Nodes)
        && reports.all(|it| it.format >= FIFTEENTH && !it.on_trial)
}

/// The command that sets or removes the flag.
pub fn command(set: bool) -> Value {
    let prefix = if set { "osd set-group" } else { "osd unset-group" };
    json!({ "prefix": prefix, "flags": "nodown", "who": ["default"] })
}
