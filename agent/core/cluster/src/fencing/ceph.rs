//! The commands for Ceph's monitors about silent and fenced nodes, and the meaning of their
//! answers.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use serde_json::{Value, json};
use trilith_node::ceph::groups::is_serving;
use trilith_types::names::NodeName;

use super::Fence;

/// The time after which Ceph would admit a fenced node by itself, in seconds: ten years. Ceph's
/// default is one hour.
const BLOCK_SECONDS: u32 = 10 * 365 * 86_400;

/// The commands that shut all Ceph clients of a node out.
pub fn block(fence: &Fence) -> Vec<Value> {
    let add = |address| {
        json!({
            "prefix": "osd blocklist",
            "blocklistop": "add",
            "addr": address,
            "expire": f64::from(BLOCK_SECONDS),
        })
    };
    fence.addresses.iter().map(blocklist_entry).map(add).collect()
}

/// The commands that undo [`block`].
pub fn admit(fence: &Fence) -> Vec<Value> {
    let remove =
        |address| json!({ "prefix": "osd blocklist", "blocklistop": "rm", "addr": address });
    fence.addresses.iter().map(blocklist_entry).map(remove).collect()
}

/// An address with port and nonce 0, which stands for all clients that have it.
fn blocklist_entry(address: &IpAddr) -> String {
    format!("{}/0", SocketAddr::new(*address, 0))
}

/// The question for the map of OSDs, which has the blocklist.
pub fn map() -> Value {
    json!({ "prefix": "osd dump", "format": "json" })
}

/// The addresses of which Ceph blocks all clients, from the answer to [`map`].
pub fn blocked(map: &Value) -> Option<BTreeSet<IpAddr>> {
    let entries = map["blocklist"].as_object()?.keys();
    // Entries with another nonce or port block a single client, and are no fences.
    let without_nonce =
        entries.filter_map(|entry| entry.strip_suffix("/0")?.parse::<SocketAddr>().ok());
    Some(without_nonce.filter(|socket| socket.port() == 0).map(|socket| socket.ip()).collect())
}

/// The question for the OSDs of a node. Ceph refuses it if the node has none.
pub fn osds(node: &NodeName) -> Value {
    json!({ "prefix": "osd tree-from", "bucket": node, "format": "json" })
}

/// The command with which Ceph stops waiting for OSDs, from answers to [`osds`]; `None`: none is
/// up, as after an orderly shutdown. Without it, the disks of all VMs would hang for half a minute.
///
/// It needs no fence. An OSD that still runs can complete no write, and joins again when it learns
/// of the command. Until its read lease ends, 16 s after its last contact, it may answer reads with
/// old data: `definitely_dead` skips the wait for that. Only a client without the new map asks it,
/// which is never the one that has written the newer data.
///
/// An OSD that is marked down six times in ten minutes exits. That counts as no crash, and its unit
/// starts it again.
pub fn down(answers: &[Value]) -> Option<Value> {
    let tree_items = answers.iter().filter_map(|answer| answer["nodes"].as_array()).flatten();
    let ids: Vec<String> =
        tree_items.filter(|osd| osd["status"] == "up").map(|osd| osd["id"].to_string()).collect();
    (!ids.is_empty()).then(|| json!({ "prefix": "osd down", "ids": ids, "definitely_dead": true }))
}

/// The command without which a manager that returns would become active while it is blocked.
pub fn fail_manager(node: &NodeName) -> Value {
    json!({ "prefix": "mgr fail", "who": node })
}

/// The availability of Ceph's data for a VM that starts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Storage {
    /// The monitors have not answered.
    #[default]
    Unknown,
    /// Some data is unavailable, or may be.
    Partial,
    /// All data is available.
    Available,
}

impl Storage {
    /// The command whose answer [`Self::read`] takes.
    pub fn question() -> Value {
        json!({ "prefix": "status", "format": "json" })
    }

    /// Reads the answer. Without a manager, the monitors repeat its last report about the data.
    pub fn read(status: &Value) -> Self {
        let groups = status["pgmap"]["pgs_by_state"].as_array().into_iter().flatten();
        let mut state_names = groups.filter_map(|group| group["state_name"].as_str());
        let is_recent = status["mgrmap"]["available"] != false;
        if is_recent && state_names.all(is_serving) { Self::Available } else { Self::Partial }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_command_marks_the_running_osds_of_all_nodes_down() {
        let host = |id: u8, status: &str| json!({ "nodes": [{ "id": -3 }, { "id": id, "status": status }] });
        assert_eq!(
            down(&[host(1, "up"), host(2, "down"), host(3, "up")]).unwrap()["ids"],
            json!(["1", "3"])
        );
        assert_eq!(down(&[host(2, "down"), Value::Null]), None);
    }

    #[test]
    fn entries_of_single_clients_are_no_fences() {
        let map = json!({ "blocklist": { "10.0.0.1:0/0": "", "[fd00::1]:0/0": "", "10.0.0.2:0/70": "", "10.0.0.3:6800/0": "" } });
        assert_eq!(
            blocked(&map),
            Some(["10.0.0.1", "fd00::1"].map(|it| it.parse().unwrap()).into())
        );
        assert_eq!(blocked(&Value::Null), None);
    }

    #[test]
    fn data_is_not_known_to_be_available_without_a_manager() {
        let read = |available| {
            let groups = json!({ "pgs_by_state": [{ "state_name": "active+clean" }] });
            Storage::read(&json!({ "pgmap": groups, "mgrmap": { "available": available } }))
        };
        assert_eq!([true, false].map(read), [Storage::Available, Storage::Partial]);
    }

    #[test]
    fn data_with_too_few_copies_is_unavailable() {
        let read = |state| {
            Storage::read(&json!({ "pgmap": { "pgs_by_state": [{ "state_name": state }] } }))
        };
        assert_eq!(
            ["active+undersized", "undersized+peered"].map(read),
            [Storage::Available, Storage::Partial]
        );
        assert_eq!(read("stale+active+clean"), Storage::Partial);
    }
}
