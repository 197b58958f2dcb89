//! `/storage/ceph`: the state of Ceph, its pools and its OSDs, as the monitors report them.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use trilith_cluster::vms::pools::PoolList;
use trilith_endpoints as endpoints;
use trilith_node::diagnosis::table;
use trilith_types::names::size;
use trilith_types::vms::volumes::POOL;

use super::pools::added;
use super::{Answer, Ask, Route, route, volumes};
use crate::failure::Failure;

/// PVC's text for an unknown value.
const UNKNOWN: &str = "N/A";

pub(super) fn routes() -> Vec<Route> {
    vec![
        route("GET /storage/ceph/status", "", status),
        route("GET /storage/ceph/utilization", "", utilization),
        route("GET /storage/ceph/pool", "limit", pools),
        route("GET /storage/ceph/pool/*", "", pools),
        route("GET /storage/ceph/osd", "limit", osds),
        route("GET /storage/ceph/osd/*", "", osds),
    ]
}

/// Sends a question to the monitors.
pub(super) async fn read(ask: &Ask, prefix: &'static str) -> Answer {
    let answer = if prefix == "df" {
        ask.backend.read_space().await
    } else {
        let command = json!({"prefix": prefix, "format": "json"}).to_string();
        ask.backend.ask_monitors(&command).await
    };
    answer.map_err(|error| Failure::away(format!("cannot read the state of Ceph: {error}")))
}

/// The items of a list in JSON.
pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// The item of a list with this value in a field, or null.
fn item<'a>(list: &'a Value, field: &str, value: &Value) -> &'a Value {
    items(list).iter().find(|it| it[field] == *value).unwrap_or(&Value::Null)
}

/// A text in JSON.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or(UNKNOWN)
}

/// Whether a pool has the disks of VMs. `name` is the field with its name.
pub(super) fn is_for_vms(name: &Value) -> bool {
    text(name).starts_with(POOL)
}

async fn status(ask: Ask) -> Answer {
    let status = read(&ask, "status").await?;
    let (health, osds) = (&status["health"], &status["osdmap"]);
    let mut lines = vec![format!("health: {}", text(&health["status"]))];
    let checks = health["checks"].as_object().into_iter().flatten();
    lines.extend(checks.map(|(_, it)| format!("  {}", text(&it["summary"]["message"]))));
    lines.push(format!("monitors in quorum: {}", items(&status["quorum_names"]).len()));
    lines.push(format!(
        "OSDs: {}, {} up, {} in",
        osds["num_osds"], osds["num_up_osds"], osds["num_in_osds"]
    ));
    let groups = items(&status["pgmap"]["pgs_by_state"]).iter();
    lines.extend(
        groups.map(|it| format!("placement groups: {} {}", it["count"], text(&it["state_name"]))),
    );
    Ok(json!({"type": "status", "primary_node": ask.node(), "ceph_data": lines.join("\n")}))
}

async fn utilization(ask: Ask) -> Answer {
    let PoolList { pools } = ask.get(endpoints::list_pools()).await?;
    let mut rows = vec![["pool", "used", "free"].map(str::to_owned)];
    rows.extend(
        pools
            .iter()
            .map(|it| [ask.names.shown_pool(&it.name).to_owned(), size(it.used), size(it.free)]),
    );
    Ok(
        json!({"type": "utilization", "primary_node": ask.node(), "ceph_data": table::lines(&rows).join("\n")}),
    )
}

async fn pools(ask: Ask) -> Answer {
    let (space, map) = tokio::try_join!(read(&ask, "df"), read(&ask, "osd dump"))?;
    let volumes = volumes::all(&ask);
    let own = items(&space["pools"]).iter().filter(|it| is_for_vms(&it["name"]));
    let own = own.map(|it| (ask.names.shown_pool(text(&it["name"])), it));
    let added = added(&ask.records)
        .map(|(name, pool, _)| (name, item(&space["pools"], "name", &pool.into())));
    let all = added.chain(own).collect::<BTreeMap<_, _>>().into_iter().map(|(shown, pool)| {
        let (name, it) = (text(&pool["name"]), &pool["stats"]);
        let stats = json!({
            "id": pool["id"], "stored_bytes": it["stored"], "free_bytes": it["max_avail"],
            "used_bytes": it["bytes_used"], "used_percent": it["percent_used"], "num_objects": it["objects"],
            "num_object_clones": UNKNOWN, "num_object_copies": UNKNOWN, "num_objects_degraded": UNKNOWN,
            "read_ops": it["rd"], "read_bytes": it["rd_bytes"], "write_ops": it["wr"], "write_bytes": it["wr_bytes"],
        });
        json!({
            "name": shown, "stats": stats,
            "tier": name.split_once('-').map_or("default", |(_, tier)| tier),
            "pgs": item(&map["pools"], "pool", &pool["id"])["pg_num"].to_string(),
            "volume_count": volumes.iter().filter(|it| volumes::is_in(&ask, it, shown)).count(),
        })
    });
    Ok(ask.select(("pool", 0), &["name"], all.collect())?.into())
}

async fn osds(ask: Ask) -> Answer {
    let (space, map, hosts) =
        tokio::try_join!(read(&ask, "osd df"), read(&ask, "osd dump"), read(&ask, "osd metadata"))?;
    let all = items(&map["osds"]).iter().map(|osd| {
        let (it, host) = (item(&space["nodes"], "id", &osd["osd"]), item(&hosts, "id", &osd["osd"]));
        let node = text(&host["hostname"]).split('.').next();
        let kib = |field: &str| it[field].as_u64().unwrap_or(0);
        let part = |field: &str| (it[field].as_f64().unwrap_or(0.0) * 100.0).round() / 100.0;
        let stats = json!({
            "uuid": osd["uuid"], "up": osd["up"], "in": osd["in"], "node": node, "class": text(&it["device_class"]),
            "utilization": part("utilization"), "var": part("var"), "pgs": it["pgs"].as_u64().unwrap_or(0),
            "weight": part("crush_weight"), "reweight": part("reweight"),
            "kb": kib("kb"), "kb_used": kib("kb_used"), "kb_avail": kib("kb_avail"),
            "used": size(kib("kb_used") << 10), "avail": size(kib("kb_avail") << 10),
            "wr_ops": UNKNOWN, "rd_ops": UNKNOWN, "wr_data": UNKNOWN, "rd_data": UNKNOWN,
        });
        json!({
            "id": osd["osd"].to_string(), "fsid": osd["uuid"], "node": node, "stats": stats, "is_split": false,
            "device": text(&host["bluestore_bdev_partition_path"]), "db_device": text(&host["bluefs_db_partition_path"]),
        })
    });
    Ok(ask.select(("OSD", 0), &["id"], all.collect())?.into())
}
