//! Ceph's flag `nodown` while the nodes of the whole cluster go off.
//!
//! Without it, the OSDs that stop last become active alone for a moment. Ceph then assumes that they have taken writes, and
//! serves their data after the return only when they are back. With two copies, that makes one server indispensable.
//!
//! The flag is on the root of the CRUSH hierarchy, so that one of an operator for the cluster or for a host stays.

use serde_json::{Value, json};

use super::site::{Phase, Shutdown};
use crate::records::Snapshot;
use crate::records::format::FIFTEENTH;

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

/// The command that must follow the removal of the flag, if Ceph's answer to `osd dump` has it. Under the flag, the monitors drop
/// reports about dead OSDs, and peers send each only once. So all OSDs are marked down, and those that run return in seconds.
pub fn renewal(dump: &Value) -> Option<Value> {
    let flags = dump["crush_node_flags"]["default"].as_array()?;
    let up = dump["osds"].as_array()?.iter().filter(|osd| osd["up"] == 1);
    let ids: Vec<String> = up.map(|osd| osd["osd"].to_string()).collect();
    (flags.contains(&json!("nodown")) && !ids.is_empty())
        .then(|| json!({ "prefix": "osd down", "ids": ids }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn osds_prove_that_they_run_only_after_the_flag() {
        let osds = json!([{"osd": 0, "up": 1}, {"osd": 1, "up": 0}]);
        let after = |flags: Value| renewal(&json!({"osds": osds, "crush_node_flags": flags}));
        assert_eq!(after(json!({"default": ["nodown"]})).unwrap()["ids"], json!(["0"]));
        assert_eq!([json!({}), json!({"default": ["noout"]})].map(after), [None, None]);
    }
}
