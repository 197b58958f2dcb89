//! `/metrics`: the status of the cluster in the text format of Prometheus, with the names of PVC's metrics of health.

use std::fmt::Write as _;

use serde_json::{Value, json};

use super::ceph::items;
use super::{Answer, Ask, cluster};

/// Metrics with one value, each with its place in the status.
const SINGLE: [(&str, &str); 8] = [
    ("cluster_health", "/cluster_health/health"),
    ("nodes", "/nodes/total"),
    ("vms", "/vms/total"),
    ("osds", "/osds/total"),
    ("networks", "/networks"),
    ("pools", "/pools"),
    ("volumes", "/volumes"),
    ("snapshots", "/snapshots"),
];

/// Metrics that count objects by their state: name, list in the status, field, and all states.
const COUNTS: [(&str, &str, &str, &str); 6] = [
    ("cluster_faults", "faults", "status", "new ack"),
    ("node_daemon_states", "node", "daemon_state", "run dead fenced"),
    ("node_domain_states", "node", "domain_state", "ready flush flushed"),
    (
        "vm_states",
        "vm",
        "state",
        "start shutdown stop disable fail migrate provision mirror delete",
    ),
    ("ceph_osd_up_states", "osd", "up", "up down"),
    ("ceph_osd_in_states", "osd", "in", "in out"),
];

pub(super) async fn health(ask: Ask) -> Answer {
    let (status, mut text) = (cluster::status(ask).await?, String::new());
    let mut gauge = |name: &str, samples: Vec<(String, Value)>| {
        let _ = writeln!(text, "# TYPE pvc_{name} gauge");
        for (labels, value) in samples {
            let _ = writeln!(text, "pvc_{name}{labels} {value}");
        }
    };
    let [node, version, ip] = ["primary_node", "pvc_version", "upstream_ip"].map(|it| &status[it]);
    gauge(
        "info",
        vec![(format!("{{primary_node={node},version={version},upstream_ip={ip}}}"), 1.into())],
    );
    gauge(
        "cluster_maintenance",
        vec![(String::new(), u8::from(status["maintenance"] == "true").into())],
    );
    for (name, place) in SINGLE {
        gauge(
            name,
            status.pointer(place).map(|it| (String::new(), it.clone())).into_iter().collect(),
        );
    }
    let nodes = items(&status["detail"]["node"]).iter();
    gauge(
        "node_health",
        nodes.map(|it| (format!("{{node={}}}", it["name"]), it["health"].clone())).collect(),
    );
    for (name, list, field, states) in COUNTS {
        let label = if field == "status" { field } else { "state" };
        let count =
            |state| items(&status["detail"][list]).iter().filter(|it| it[field] == state).count();
        gauge(
            name,
            states.split(' ').map(|it| (format!("{{{label}={it:?}}}"), count(it).into())).collect(),
        );
    }
    Ok(json!({"metrics": text}))
}
