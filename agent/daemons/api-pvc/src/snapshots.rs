//! `/storage/ceph/snapshot`: the snapshots of volumes. Each is a clone, which shares the unchanged blocks of its volume.

use std::future::ready;

use serde_json::{Value, json};
use trilith_cluster::vms::volume::{Volume, VolumeState};
use trilith_endpoints as endpoints;
use trilith_pvc::names;
use trilith_types::names::VolumeName;

use super::{Answer, Ask, Route, instead, message, route, vms, volumes};
use crate::failure::Failure;

pub(super) fn routes() -> Vec<Route> {
    vec![
        route("GET /storage/ceph/snapshot", "limit pool volume", list),
        route("POST /storage/ceph/snapshot", "pool volume snapshot", take),
        route("GET /storage/ceph/snapshot/*/*/*", "", list),
        route("POST /storage/ceph/snapshot/*/*/*", "", take),
        route("PUT /storage/ceph/snapshot/*/*/*", "new_name", rename),
        route("DELETE /storage/ceph/snapshot/*/*/*", "", delete),
        route("POST /storage/ceph/snapshot/*/*/*/rollback", "", |ask| {
            ready(find(&ask).and_then(|it| {
                Err(instead(&format!(
                    "run `trilith volume clone {it} NEW`, and attach that volume"
                )))
            }))
        }),
    ]
}

/// The snapshots of a volume, each with its name in PVC and its clone.
pub(super) fn of<'a>(ask: &'a Ask, volume: &Volume) -> Vec<(String, &'a Volume)> {
    let prefix = names::snapshots_of(&volume.id);
    let all = ask.records.volumes.range(prefix.clone()..);
    let all = all.take_while(|(name, _)| name.starts_with(&prefix));
    let all = all.map(|(_, it)| &it.value).filter(|it| it.state() == VolumeState::Ready);
    all.filter_map(|it| Some((names::shown_volume(&it.name).strip_prefix(&prefix)?.to_owned(), it)))
        .collect()
}

/// The snapshots of all volumes and of the disks of all VMs in JSON.
pub(super) async fn all(ask: &Ask) -> Result<Vec<Value>, Failure> {
    let mut vms = vms::list::all(ask);
    vms::snapshots::add(ask, &mut vms).await?;
    let disks = vms.iter().filter_map(|vm| vm["snapshots"].as_array()).flatten();
    let disks =
        disks.filter_map(|it| it["rbd_snapshots"].as_array()).flatten().filter_map(Value::as_str);
    let single = ask.records.volumes.values().flat_map(|it| {
        of(ask, &it.value)
            .into_iter()
            .map(|(name, _)| format!("{}@{name}", volumes::source(ask, &it.value)))
    });
    let all = disks.map(str::to_owned).chain(single).filter_map(|name| {
        let (source, snapshot) = name.split_once('@')?;
        let (pool, volume) = source.split_once('/')?;
        Some(json!({"pool": pool, "volume": volume, "snapshot": snapshot, "stats": {}}))
    });
    Ok(all.collect())
}

async fn list(ask: Ask) -> Answer {
    let mut all = all(&ask).await?;
    all.retain(|it| ask.name_or(0, "pool").map_or(true, |pool| volumes::is_in(&ask, it, pool)));
    all.retain(|it| ask.name_or(1, "volume").map_or(true, |volume| it["volume"] == volume));
    Ok(ask.select(("snapshot", 2), &["snapshot"], all)?.into())
}

fn volume(ask: &Ask) -> Result<&Volume, Failure> {
    volumes::find(ask, &format!("{}/{}", ask.name_or(0, "pool")?, ask.name_or(1, "volume")?))
}

/// The clone for the snapshot in the path.
fn find(ask: &Ask) -> Result<&VolumeName, Failure> {
    let found = of(ask, volume(ask)?).into_iter().find(|(name, _)| name == ask.name(2));
    found.map(|(_, it)| &it.name).ok_or_else(|| Failure::missing("snapshot", ask.name(2)))
}

/// The name of the clone for a new snapshot.
fn new_name(ask: &Ask, snapshot: &str) -> Result<VolumeName, Failure> {
    names::volume(&(names::snapshots_of(&volume(ask)?.id) + snapshot)).map_err(|_| {
        Failure::bad(format!("{snapshot:?} cannot be the name of a snapshot: use up to 22 of a-z and 0-9, with single '-' between them"))
    })
}

async fn take(ask: Ask) -> Answer {
    let name = new_name(&ask, ask.name_or(2, "snapshot")?)?;
    ask.send(endpoints::create_volume(), json!({"name": name, "from": volume(&ask)?.name})).await?;
    Ok(message(format!("The snapshot is taken. Trilith lists it as the volume {name}.")))
}

async fn rename(ask: Ask) -> Answer {
    let (old, name) = (find(&ask)?, new_name(&ask, ask.need("new_name")?)?);
    ask.send(endpoints::rename_volume(old), json!({"name": name})).await?;
    Ok(message("The snapshot is renamed."))
}

async fn delete(ask: Ask) -> Answer {
    volumes::purge(&ask, find(&ask)?).await.map(|()| message("The snapshot is deleted."))
}
