//! Measures pools and OSDs. Only the node with the leading Ceph monitor does so, so each value exists once in the cluster.

use anyhow::{Result, bail};
use serde_json::Value;
use trilith_cluster::overview::{PoolSpace, float};
use trilith_cluster::vms::pools::{COPIES, QUESTION, count_all_copies};
use trilith_cluster::vms::space::Rooms;
use trilith_node::ceph::pools::Pools;
use trilith_node::ceph::pools::answer::Reply;
use trilith_node::ceph::space::{Space, questions};
use trilith_types::subject::Subject as _;
use trilith_types::vms::volumes::POOL;

use super::samples::Samples;
use crate::monitor::Monitor;
use crate::program::{output, program};

pub(super) async fn measure(monitor: &Monitor) -> Result<Samples> {
    let mut all = Samples::default();
    let measured = ask(monitor, &mut all).await;
    let (space, rooms) = measured.as_ref().ok().cloned().flatten().unzip();
    let vitals = &mut monitor.state().vitals;
    vitals.space = space;
    vitals.rooms = rooms.unwrap_or_default();
    measured.map(|_| all)
}

async fn ask(monitor: &Monitor, all: &mut Samples) -> Result<Option<(PoolSpace, Rooms)>> {
    let status = monitor.status().await?;
    let Some(ceph) = status.values(Pools::NAME).and_then(|it| it.ceph.as_ref()) else {
        return Ok(None);
    };
    for (state, count) in &ceph.placement_groups {
        all.add(
            ("storage_placement_groups", "Placement groups of Ceph."),
            &[("state", state)],
            float(*count),
        );
    }
    let mut command = program("/usr/lib/trilith/trilith-rados");
    command.args(["trilith", QUESTION, COPIES, r#"{"prefix": "osd perf", "format": "json"}"#]);
    let text = output(command.args(questions().map(|question| question.to_string()))).await?;
    let mut replies: Vec<Reply> =
        text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let [Reply::Answer(space), Reply::Answer(copies), Reply::Answer(latency), rest @ ..] =
        &mut replies[..]
    else {
        bail!("Ceph refuses the questions")
    };
    count_all_copies(space, copies);
    if let Some(Reply::Answer(fill)) = rest.first() {
        osds(all, fill, latency);
    }
    let rooms = Space::read(rest.iter().cloned())?.rooms();
    Ok(Some((pools(all, space, &rooms), rooms)))
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn pools(all: &mut Samples, answer: &Value, rooms: &Rooms) -> PoolSpace {
    let mut space = PoolSpace::default();
    for entry in items(&answer["pools"]) {
        let (pool, value) = (entry["name"].as_str().unwrap_or_default(), |key: &str| {
            entry["stats"][key].as_f64().unwrap_or_default()
        });
        all.add(
            ("pool_used_bytes", "Data in a pool, without copies."),
            &[("pool", pool)],
            value("stored"),
        );
        let free = rooms.get(pool).map_or_else(|| value("max_avail"), |room| float(room.free));
        all.add(
            ("pool_free_bytes", "Data that a pool can still take, with room for a rebuild."),
            &[("pool", pool)],
            free,
        );
        for (key, direction) in [("rd", "read"), ("wr", "written")] {
            let labels = [("pool", pool), ("direction", direction)];
            all.add(("pool_operations_total", "Operations in a pool."), &labels, value(key));
            all.add(
                ("pool_bytes_total", "Traffic of a pool."),
                &labels,
                value(&format!("{key}_bytes")),
            );
        }
        space.used += value("stored");
        if pool == POOL {
            space.free = free;
        }
    }
    for (state, bytes) in [("used", space.used), ("free", space.free)] {
        all.add(
            ("storage_bytes", "Data in all pools, and free space in the default one."),
            &[("state", state)],
            bytes,
        );
    }
    space
}

fn osds(all: &mut Samples, fill: &Value, latency: &Value) {
    for osd in items(&fill["nodes"]).filter(|item| item["type"] == "osd") {
        let (labels, bytes) = ([("osd", osd["name"].as_str().unwrap_or_default())], |key: &str| {
            osd[key].as_f64().map(|it| it * 1024.0)
        });
        all.add(("osd_up", "1 if an OSD serves."), &labels, f64::from(osd["status"] == "up"));
        all.add(("osd_size_bytes", "Size of an OSD."), &labels, bytes("kb"));
        all.add(("osd_used_bytes", "Used space of an OSD."), &labels, bytes("kb_used"));
    }
    for osd in items(&latency["osdstats"]["osd_perf_infos"]) {
        let seconds = osd["perf_stats"]["commit_latency_ns"].as_f64().map(|it| it / 1e9);
        all.add(
            ("osd_latency_seconds", "Duration of a write on an OSD."),
            &[("osd", &format!("osd.{}", osd["id"]))],
            seconds,
        );
    }
}
