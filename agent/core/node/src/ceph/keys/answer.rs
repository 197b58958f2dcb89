//! Asks the monitors about keys and OSDs, and parses their answers.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};

use super::{Cluster, Entity, Osd, RECORD};
use crate::ceph::pools::Replaced;
use crate::ceph::pools::answer::{Map, Reply, ReplyError, answer};

/// An entry in the answer to `auth export`. `auth ls` does not show pending keys.
#[derive(Deserialize)]
struct Named {
    entity: String,
    #[serde(flatten)]
    rest: Entity,
}

/// The answer to `osd tree`.
#[derive(Deserialize)]
struct Tree {
    nodes: Vec<Bucket>,
}

#[derive(Deserialize)]
struct Bucket {
    name: String,
    /// OSDs, and further buckets with negative numbers.
    #[serde(default)]
    children: Vec<i64>,
}

/// The commands that read the state. The OSDs come before the keys, so that a new OSD never seems to have no key.
pub fn questions() -> Vec<Value> {
    let lists = ["osd dump", "osd tree", "auth export", "mon dump"]
        .map(|it| json!({"prefix": it, "format": "json"}));
    lists.into_iter().chain([json!({"prefix": "config-key dump", "key": RECORD})]).collect()
}

/// Reads the replies to [`questions`].
///
/// # Errors
/// A reply is missing, is a refusal, or has another form.
pub fn cluster(replies: Vec<Reply>) -> Result<Cluster, ReplyError> {
    let mut replies = replies.into_iter();
    let map: Map = answer("osd dump", replies.next())?;
    let tree: Tree = answer("osd tree", replies.next())?;
    let entities: Vec<Named> = answer("auth export", replies.next())?;
    let ciphers = answer("mon dump", replies.next())?;
    let values: BTreeMap<String, String> = answer("config-key dump", replies.next())?;
    let hosts = tree.nodes.iter().flat_map(|it| it.children.iter().map(|id| (*id, &it.name)));
    let hosts: BTreeMap<i64, &String> = hosts.collect();
    let osds = map.osds.into_iter().map(|osd| {
        let host = hosts.get(&osd.number.cast_signed()).map(ToString::to_string);
        let down =
            (osd.up == 0).then_some(if osd.data == 0 { Replaced::Missed } else { Replaced::In });
        (osd.number, Osd { host: host.unwrap_or_default(), uuid: osd.uuid, down })
    });
    Ok(Cluster {
        entities: entities.into_iter().map(|it| (it.entity, it.rest)).collect(),
        // Without a readable record, all keys are replaced once more.
        old: values.get(RECORD).and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default(),
        osds: osds.collect(),
        ciphers,
    })
}
