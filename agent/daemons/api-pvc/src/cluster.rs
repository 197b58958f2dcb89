//! The status of the cluster, its faults, and tasks.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde_json::{Value, json};
use trilith_cluster::fencing::{Availability, LONGEST_HOLD};
use trilith_cluster::vms::tasks::{TaskList, TaskState};
use trilith_endpoints as endpoints;
use trilith_types::names::TaskId;
use trilith_types::utc;

use super::ask::progress;
use super::ceph::{self, items, text};
use super::{Answer, Ask, Route, VERSION, message, metrics, networks, nodes, route, vms, volumes};
use crate::failure::Failure;

/// The health in per cent that a fault costs. PVC's monitoring warns at 90, and is critical at 50.
const WARNING: u64 = 10;
const CRITICAL: u64 = 50;

pub(super) fn routes() -> Vec<Route> {
    vec![
        route("GET /", "", |_| async { Ok(message("PVC API version 1.0, answered by Trilith")) }),
        route("GET /status", "", status),
        route("POST /status", "state?", maintain),
        route("GET /status/primary_node", "", primary),
        route("GET /faults", "sort_key", list_faults),
        route("GET /faults/*", "", list_faults),
        route("GET /tasks", "", tasks),
        route("GET /tasks/*", "", task),
        route("GET /metrics", "", metrics::health),
        route("GET /metrics/health", "", metrics::health),
        route("GET /backup", "", export),
    ]
}

/// The present faults of nodes, VMs and Ceph. They have no history, so their times are the present one.
fn faults(nodes: &[Value], vms: &[Value], ceph: &Answer) -> Vec<Value> {
    let (now, mut all) = (utc::format(trilith_host::clock::system().as_secs()), Vec::new());
    let now = now.replace('T', " ").replace('Z', "");
    let mut add = |kind: &str, name: &str, cost: u64, why: &str| {
        all.push(json!({
            "id": format!("{kind}-{name}"), "health_delta": cost, "message": format!("{kind} {name}: {why}"),
            "status": "new", "first_reported": now, "last_reported": now, "acknowledged_at": "",
        }));
    };
    for node in nodes.iter().filter(|it| it["health"] != 100) {
        let cost = if node["health"] == 0 { CRITICAL } else { WARNING };
        add("node", text(&node["name"]), cost, text(&node["health_details"][0]["message"]));
    }
    for vm in vms.iter().filter(|it| it["failed_reason"] != "") {
        add("vm", text(&vm["name"]), WARNING, text(&vm["failed_reason"]));
    }
    match ceph {
        Err(why) => add("ceph", "monitors", CRITICAL, &why.to_string()),
        Ok(status) => {
            let checks = status["health"]["checks"].as_object().into_iter().flatten();
            for (name, check) in checks.filter(|(_, it)| it["muted"] != true) {
                let cost = if check["severity"] == "HEALTH_WARN" { WARNING } else { CRITICAL };
                add("ceph", name, cost, text(&check["summary"]["message"]));
            }
        }
    }
    all
}

async fn list_faults(ask: Ask) -> Answer {
    let keys =
        ["first_reported", "last_reported", "acknowledged_at", "status", "health_delta", "message"];
    let key = ask.text("sort_key").map_or(Ok("health_delta"), |_| ask.choice("sort_key", &keys))?;
    let mut all =
        faults(&nodes::all(&ask).await?, &vms::list::all(&ask), &ceph::read(&ask, "status").await);
    all.sort_by_key(|it| (Reverse(it[key].as_u64()), it[key].to_string()));
    Ok(ask.select(("fault", 0), &["id"], all)?.into())
}

/// The status. If Ceph does not answer, that is a fault, and its numbers are 0.
pub(super) async fn status(ask: Ask) -> Answer {
    let (nodes, vms) = (nodes::all(&ask).await?, vms::list::all(&ask));
    let Availability { primary, hold, .. } = ask.get(endpoints::get_availability()).await?;
    let (ceph, map, snapshots) = tokio::join!(
        ceph::read(&ask, "status"),
        ceph::read(&ask, "osd dump"),
        super::snapshots::all(&ask)
    );
    let (faults, map, settings) =
        (faults(&nodes, &vms, &ceph), map.unwrap_or_default(), ask.settings());
    let messages = faults.iter().map(
        |it| json!({"id": it["id"], "health_delta": it["health_delta"], "text": it["message"]}),
    );
    let health = nodes.iter().map(|it| {
        let messages: Value =
            items(&it["health_details"]).iter().map(|it| text(&it["message"])).collect();
        (text(&it["name"]), json!({"health": it["health"], "messages": messages}))
    });
    let osd = |it: &Value| {
        let (up, inside) =
            (if it["up"] == 1 { "up" } else { "down" }, if it["in"] == 1 { "in" } else { "out" });
        json!({"id": it["osd"].to_string(), "up": up, "in": inside})
    };
    let osds: Vec<Value> = items(&map["osds"]).iter().map(osd).collect();
    let short: Value = vms
        .iter()
        .map(|it| json!({"uuid": it["uuid"], "name": it["name"], "state": it["state"]}))
        .collect();
    Ok(json!({
        "cluster_name": settings.cluster, "pvc_version": VERSION, "maintenance": hold.is_some().to_string(),
        "primary_node": text(&json!(primary)), "upstream_ip": text(&json!(settings.floating.first())),
        "cluster_health": {
            "health": 100_u64.saturating_sub(sum(&faults, "/health_delta")), "messages": messages.collect::<Value>(),
        },
        "node_health": health.collect::<Value>(), "nodes": count(&nodes, &["daemon_state", "domain_state"]),
        "vms": count(&vms, &["state"]), "osds": count(&osds, &["up", "in"]),
        "networks": ask.records.networks.networks.len(), "volumes": volumes::all(&ask).len(),
        "pools": items(&map["pools"]).iter().filter(|it| ceph::is_for_vms(&it["pool_name"])).count(),
        "snapshots": snapshots.map_or(0, |all| all.len()),
        "resources": resources(&nodes, &ceph.unwrap_or_default()["pgmap"]),
        "detail": {"node": nodes, "vm": short, "osd": osds, "faults": faults},
    }))
}

/// The number of all objects, and of those in each state. A state consists of these fields.
fn count(all: &[Value], fields: &[&str]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::from([("total".to_owned(), all.len())]);
    for it in all {
        let state: Vec<&str> = fields.iter().map(|field| text(&it[field])).collect();
        *counts.entry(state.join(",")).or_default() += 1;
    }
    counts
}

fn sum(all: &[Value], pointer: &str) -> u64 {
    all.iter().filter_map(|it| it.pointer(pointer)?.as_u64()).sum()
}

/// CPUs, memory in MiB, and the space of Ceph in KiB.
fn resources(nodes: &[Value], space: &Value) -> Value {
    let memory = ["total", "free", "used", "allocated", "provisioned"]
        .map(|it| (it, sum(nodes, &format!("/memory/{it}"))));
    let load: f64 = nodes.iter().filter_map(|it| it["load"].as_f64()).sum();
    let kib = |field: &str| space[field].as_u64().unwrap_or(0) >> 10;
    let mut all = json!({
        "memory": Value::from_iter(memory),
        "cpu": {"total": sum(nodes, "/vcpu/total"), "allocated": sum(nodes, "/vcpu/allocated"), "load": load},
        "disk": {"total": kib("bytes_total"), "used": kib("bytes_used"), "free": kib("bytes_avail")},
    });
    for (kind, used) in [("memory", "used"), ("cpu", "load"), ("disk", "used")] {
        let [used, total] = [used, "total"].map(|field| all[kind][field].as_f64().unwrap_or(0.0));
        all[kind]["utilization"] = (100.0 * used / total.max(1.0)).into();
    }
    all
}

/// Begins or ends the maintenance mode, which is a hold.
async fn maintain(ask: Ask) -> Answer {
    ask.need("state")?;
    if ask.is("state") {
        ask.send(endpoints::hold(), json!({"seconds": LONGEST_HOLD})).await?;
        return Ok(message("Fencing is on hold, for at most 7 days."));
    }
    ask.send(endpoints::end_hold(), Value::Null).await.map(|_| message("Fencing is not on hold."))
}

async fn primary(ask: Ask) -> Answer {
    let Availability { primary, .. } = ask.get(endpoints::get_availability()).await?;
    let primary =
        primary.ok_or_else(|| Failure::away("there is no primary at the moment: try again"))?;
    Ok(json!({"primary_node": primary}))
}

async fn tasks(ask: Ask) -> Answer {
    let TaskList { tasks } = ask.get(endpoints::list_tasks().query("state", "running")).await?;
    let active: Value = tasks
        .iter()
        .map(|it| &it.task)
        .map(|it| json!({"id": it.id, "name": it.action, "args": [], "kwargs": {"by": it.creator}}))
        .collect();
    Ok(json!({"active": {ask.node(): active}, "reserved": {}, "scheduled": {}}))
}

async fn task(ask: Ask) -> Answer {
    let id = TaskId::try_from(ask.name(0).to_owned())
        .map_err(|_| Failure::missing("task", ask.name(0)))?;
    let view = ask.get(endpoints::get_task(&id)).await?;
    let task = &view.task;
    let state = match task.state {
        TaskState::Running => "RUNNING",
        TaskState::Done => "SUCCESS",
        TaskState::Failed | TaskState::Cancelled => "FAILURE",
    };
    let total = task.items.len().max(1);
    let current = if task.state == TaskState::Running { task.finished() } else { total };
    let lines = [vec![progress(task)], view.job_lines()].concat();
    Ok(json!({"state": state, "current": current, "total": total, "status": lines.join("; ")}))
}

/// The definitions of all VMs, networks and volumes, as JSON in a JSON string.
async fn export(ask: Ask) -> Answer {
    let note = "These are definitions only, and no command restores this file. `trilith backup` saves the cluster.";
    let all = json!({"note": note, "vms": vms::list::all(&ask), "networks": networks::all(&ask), "volumes": volumes::all(&ask)});
    Ok(all.to_string().into())
}
