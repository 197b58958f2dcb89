//! Finds the OSDs that are down, with their nodes. Ceph's health checks omit those that are `out`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::Cluster;
use super::answer::Reply;

/// The question for the CRUSH map, which has a host for each node with OSDs.
pub fn question() -> Value {
    json!({"prefix": "osd tree", "format": "json"})
}

/// The node of each OSD that is down, from the reply to [`question`]. Replaced OSDs are left out, because the cluster removes
/// them by itself.
pub fn read(cluster: &Cluster, reply: Option<&Reply>) -> BTreeMap<u32, String> {
    let Some(Reply::Answer(tree)) = reply else { return BTreeMap::new() };
    let entries = || tree["nodes"].as_array().into_iter().flatten();
    let with_node = |osd: &Value| {
        let number = osd["id"].as_u64().filter(|it| !cluster.replaced.contains_key(it))?;
        let host = entries().find(|entry| {
            entry["children"].as_array().is_some_and(|children| children.contains(&osd["id"]))
        })?;
        Some((u32::try_from(number).ok()?, host["name"].as_str()?.to_owned()))
    };
    entries().filter(|entry| entry["status"] == "down").filter_map(with_node).collect()
}

#[cfg(test)]
mod tests {
    use super::super::Replaced;
    use super::*;

    #[test]
    fn osds_that_are_down_have_their_node_unless_they_are_replaced() {
        let osd = |id: u32, status: &str| json!({"id": id, "type": "osd", "status": status});
        let root = json!({"id": -1, "name": "default", "type": "root", "children": [-3]});
        let host = json!({"id": -3, "name": "n3", "type": "host", "children": [2, 1, 0]});
        let tree = json!({"nodes": [root, host, osd(0, "up"), osd(1, "down"), osd(2, "down")]});
        let cluster = Cluster { replaced: [(2, Replaced::In)].into(), ..Cluster::default() };
        assert_eq!(read(&cluster, Some(&Reply::Answer(tree))), [(1, "n3".to_owned())].into());
        assert!(read(&cluster, None).is_empty());
    }
}
