//! The program `trilith-rados`, and the answers of the monitors in the form of Ceph 18.2.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};
use trilith_node::ceph::pools::answer::Reply;
use trilith_node::ceph::space::sample::{SampleOsd, answers};
use trilith_types::names::NodeId;
use trilith_types::vms::volumes::POOL;

use super::blocklist::{EXPIRE, Target};
use super::{Ceph, Queue, UNAVAILABLE, arguments, connect, print, request, unknown, until, with};
use crate::world::process::Invocation;
use crate::world::world;

/// The commands that only the administrator may send.
const RESTRICTED: [&str; 4] = ["osd blocklist", "osd down", "mgr fail", "osd require-osd-release"];
/// The commands that change the map, and that every node may send.
const FLAGS: [&str; 2] = ["osd set-group", "osd unset-group"];
/// The name and the number of the version that all daemons run.
const VERSION: (&str, &str) = ("reef", "18.2.7");

pub(super) async fn run(call: Invocation) -> u8 {
    let words = arguments(&call);
    let Invocation { caller, mut stdout, mut stderr, .. } = call;
    let Some((user, groups)) = parse(&words) else {
        unknown(&format!("trilith-rados {}", words.join(" ")));
        return 1;
    };
    if !connect(&caller, user, &mut stderr).await {
        return UNAVAILABLE;
    }
    for group in groups {
        for reply in send(caller.server.id, user == "admin", group).await {
            let line = json!(reply);
            print(&mut stdout, line).await;
        }
    }
    0
}

/// The user, and the commands that are sent at the same time.
fn parse(words: &[String]) -> Option<(&str, Vec<Vec<Value>>)> {
    let (user, commands) = words.split_first()?;
    let commands: Vec<Value> =
        commands.iter().map(|it| serde_json::from_str(it).ok()).collect::<Option<_>>()?;
    let groups = commands.chunk_by(|one, next| one["together"] == true && next["together"] == true);
    Some((user.as_str(), groups.map(<[Value]>::to_vec).collect()))
}

fn prefix(command: &Value) -> &str {
    command["prefix"].as_str().unwrap_or_default()
}

/// Sends commands, and again if the quorum ends before they take effect.
async fn send(node: NodeId, is_admin: bool, commands: Vec<Value>) -> Vec<Reply> {
    let changes =
        commands.iter().map(prefix).any(|it| RESTRICTED.contains(&it) || FLAGS.contains(&it));
    let mut replies = None;
    loop {
        until(|ceph| ceph.daemons.round_trip(node).is_some()).await;
        if let Some(replies) = replies {
            return replies;
        }
        // A change waits for up to `paxos_propose_interval`.
        let usual = world().millis(if changes { 50..=1000 } else { 1..=10 });
        let usual = usual + with(|ceph| ceph.daemons.round_trip(node)).unwrap_or_default();
        let commands = commands.clone();
        let effect = move |ceph: &mut Ceph| {
            let has_quorum = ceph.daemons.has_quorum();
            has_quorum.then(|| commands.iter().map(|it| reply(ceph, is_admin, it)).collect())
        };
        replies = request(Queue::Monitors, usual, effect).await;
    }
}

fn reply(ceph: &mut Ceph, is_admin: bool, command: &Value) -> Reply {
    let done = match prefix(command) {
        name if RESTRICTED.contains(&name) && !is_admin => Err("access denied".to_owned()),
        "status" => Ok(status(ceph)),
        "df" => Ok(space(ceph)),
        "osd pool ls" => Ok(json!([{ "pool_name": POOL, "size": 3, "stripe_width": 0 }])),
        "osd df" => Ok(sample(ceph)[0].take()),
        "osd crush rule dump" => Ok(sample(ceph)[1].take()),
        "osd dump" => Ok(dump(ceph)),
        "osd tree" => Ok(tree(ceph, None)),
        "osd tree-from" => host(ceph, &command["bucket"]).map(|node| tree(ceph, Some(node))),
        "osd ok-to-stop" => may_stop(ceph, command),
        "mon metadata" | "mgr metadata" => {
            let world = world();
            let nodes = world.config.coordinator_nodes();
            Ok(nodes.map(|it| metadata("name", &json!(it.name))).collect())
        }
        "osd metadata" => {
            Ok((0..ceph.daemons.osds.len()).map(|id| metadata("id", &id.into())).collect())
        }
        _ => change(ceph, command).map(|()| Value::Null),
    };
    done.map_or_else(Reply::Refusal, Reply::Answer)
}

fn change(ceph: &mut Ceph, command: &Value) -> Result<(), String> {
    match prefix(command) {
        "osd blocklist" => block(ceph, command).ok_or_else(|| unknown(&command.to_string()))?,
        "osd down" => {
            for node in osds(ceph, command)? {
                ceph.daemons.mark(node, false);
            }
        }
        name if FLAGS.contains(&name) && command["flags"] == "nodown" => {
            ceph.daemons.nodown = name == "osd set-group";
        }
        "osd set-group" if command["flags"] == "noout" => {
            let (node, flags) = flagged(ceph, &command["who"][0])?;
            flags.insert(node);
        }
        "osd unset-group" if command["flags"] == "noout" => {
            let (node, flags) = flagged(ceph, &command["who"][0])?;
            flags.remove(&node);
        }
        "osd require-osd-release" if command["release"] != VERSION.0 => {
            return Err("not supported for this release".to_owned());
        }
        // No answer of the model depends on the active manager.
        "mgr fail" | "osd require-osd-release" => {}
        _ => return Err(unknown(&command.to_string())),
    }
    Ok(())
}

fn block(ceph: &mut Ceph, command: &Value) -> Option<()> {
    let (target, operation) = (Target::of(command)?, command["blocklistop"].as_str()?);
    let length = command["expire"].as_f64().map_or(EXPIRE, Duration::from_secs_f64);
    match operation {
        "add" => ceph.blocklist.add(target, length),
        "rm" => ceph.blocklist.remove(target),
        _ => return None,
    }
    world().note(format_args!("Ceph's blocklist: {operation} {}", command["addr"].as_str()?));
    Some(())
}

fn name(node: NodeId) -> String {
    world().server(node).name.to_string()
}

/// The node with this name, if it has an OSD.
fn host(ceph: &Ceph, bucket: &Value) -> Result<NodeId, String> {
    let node = ceph.daemons.osds.keys().find(|node| *bucket == name(**node));
    node.copied().ok_or_else(|| format!("bucket {bucket} does not exist"))
}

/// The node of a host or an OSD, and the set with the flags of that kind.
fn flagged<'a>(
    ceph: &'a mut Ceph,
    who: &Value,
) -> Result<(NodeId, &'a mut BTreeSet<NodeId>), String> {
    let Some(number) = who.as_str().and_then(|name| name.strip_prefix("osd.")) else {
        return Ok((host(ceph, who)?, &mut ceph.daemons.noout));
    };
    Ok((osds(ceph, &json!({ "ids": [number] }))?[0], &mut ceph.daemons.noout_osds))
}

/// The nodes of the OSDs in a command.
fn osds(ceph: &Ceph, command: &Value) -> Result<Vec<NodeId>, String> {
    let node = |id: &Value| ceph.daemons.osds.keys().nth(id.as_str()?.parse().ok()?).copied();
    let nodes = command["ids"].as_array().and_then(|ids| ids.iter().map(node).collect());
    nodes.ok_or_else(|| unknown(&command.to_string()))
}

fn may_stop(ceph: &Ceph, command: &Value) -> Result<Value, String> {
    if ceph.daemons.is_active(&osds(ceph, command)?) && ceph.pool.stalled.is_empty() {
        return Ok(json!({ "ok_to_stop": true }));
    }
    Err("unsafe to stop osd(s) at this time (32 PGs are or would become offline)".to_owned())
}

fn metadata(key: &str, value: &Value) -> Value {
    json!({ key: value, "ceph_release": VERSION.0, "ceph_version_short": VERSION.1 })
}

fn status(ceph: &Ceph) -> Value {
    let names: Vec<String> = ceph.daemons.quorum().map(name).collect();
    let counts = [(ceph.daemons.state(), 32), ("peering", ceph.pool.stalled.len())];
    let counts = counts.into_iter().filter(|(_, count)| *count > 0);
    let groups: Vec<Value> =
        counts.map(|(state, count)| json!({ "state_name": state, "count": count })).collect();
    json!({ "quorum_names": names, "pgmap": { "pgs_by_state": groups } })
}

/// The answers about the space on the OSDs.
fn sample(ceph: &Ceph) -> [Value; 3] {
    let osds = ceph.daemons.osds.iter().map(|(node, osd)| SampleOsd {
        node: name(*node),
        size: 100_000,
        used: 1000 * ceph.daemons.fill(),
        is_up: osd.is_up,
        is_in: osd.is_in,
        noout: ceph.daemons.noout_osds.contains(node),
    });
    answers(&osds.collect::<Vec<_>>())
}

/// Each volume has 1 MiB of data. Only [`sample`] shows the fill.
fn space(ceph: &Ceph) -> Value {
    let stored = ceph.pool.images.len() << 20;
    let stats = json!({ "stored": stored, "max_avail": 1_u64 << 46, "avail_raw": 3_u64 << 46, "quota_bytes": 0 });
    json!({ "pools": [{ "name": POOL, "stats": stats }, { "name": "machines-hdd", "stats": stats }] })
}

fn dump(ceph: &Ceph) -> Value {
    let flags: BTreeMap<String, [&str; 1]> =
        ceph.daemons.noout.iter().map(|node| (name(*node), ["noout"])).collect();
    let [single, ranges] = [false, true].map(|ranges| ceph.blocklist.dump(ranges));
    let [.., mut map] = sample(ceph);
    map["crush_node_flags"] = json!(flags);
    map["blocklist"] = json!(single);
    map["range_blocklist"] = json!(ranges);
    map
}

/// The hosts with their OSDs.
fn tree(ceph: &Ceph, only: Option<NodeId>) -> Value {
    let mut nodes = Vec::new();
    for (id, (node, osd)) in (0_i64..).zip(&ceph.daemons.osds) {
        if only.is_none_or(|only| only == *node) {
            let (bucket, status) = (-2 - id, if osd.is_up { "up" } else { "down" });
            nodes.push(
                json!({ "id": bucket, "name": name(*node), "type": "host", "children": [id] }),
            );
            nodes.push(json!({
                "id": id, "name": format!("osd.{id}"), "type": "osd", "status": status, "reweight": u8::from(osd.is_in),
            }));
        }
    }
    json!({ "nodes": nodes, "stray": [] })
}
