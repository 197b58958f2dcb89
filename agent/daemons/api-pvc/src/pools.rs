//! Adds and removes pools. Ceph's pools follow from the cluster file, so an added pool is a named set of volumes in the pool
//! with the same device class and number of copies.

use std::collections::BTreeSet;

use trilith_cluster::vms::volume::Volume;
use trilith_pvc::objects::Content;
use trilith_types::names::VolumeId;
use trilith_types::vms::volumes::POOL;

use super::{Answer, Ask, Route, ceph, instead, objects, partly, route};
use crate::backend::Records;
use crate::failure::Failure;

pub(super) fn routes() -> Vec<Route> {
    vec![
        route("POST /storage/ceph/pool", "pool pgs replcfg tier", add),
        route("POST /storage/ceph/pool/*", "pgs replcfg tier", add),
        route("DELETE /storage/ceph/pool/*", "yes-i-really-mean-it?", remove),
    ]
}

/// The name, the pool in Ceph and the volumes of each added pool.
pub(super) fn added(records: &Records) -> impl Iterator<Item = (&str, &str, &BTreeSet<VolumeId>)> {
    records.pvc.values().filter_map(|it| match &it.value.content {
        Content::Pool { pool, volumes } => Some((it.value.name.as_str(), pool.as_str(), volumes)),
        _ => None,
    })
}

pub(super) fn is_added(ask: &Ask, name: &str) -> bool {
    objects::find(&ask.records, "pool", name).is_ok()
}

/// PVC's name for the pool of a volume.
pub(super) fn of<'a>(ask: &'a Ask, volume: &'a Volume) -> &'a str {
    let found = added(&ask.records).find(|(.., volumes)| volumes.contains(&volume.id));
    found.map_or_else(|| ask.names.shown_pool(&volume.pool), |(name, ..)| name)
}

/// Puts a new volume into a pool if that is an added one, and drops the deleted volumes from it.
pub(super) async fn join(ask: &Ask, name: &str, volume: &VolumeId) -> Result<(), Failure> {
    let change = |it: &mut Content| {
        if let Content::Pool { volumes, .. } = it {
            let present =
                ask.backend.records()?.volumes.values().map(|it| it.value.id.clone()).collect();
            *volumes = volumes.intersection(&present).chain([volume]).cloned().collect();
        }
        Ok(())
    };
    if is_added(ask, name) { objects::edit(ask, "pool", name, change).await } else { Ok(()) }
}

async fn add(ask: Ask) -> Answer {
    let name = ask.name_or(0, "pool")?;
    if ask.names.pool(name).is_ok() {
        return Err(Failure::conflict(format!(
            "the name {name:?} is in use or reserved: choose another one"
        )));
    }
    let pool = ask
        .text("tier")
        .filter(|it| *it != "default")
        .map_or(POOL.to_owned(), |tier| format!("{POOL}-{tier}"));
    let map = ceph::read(&ask, "osd dump").await?;
    let found = ceph::items(&map["pools"]).iter().find(|it| it["pool_name"] == pool);
    let found = found.ok_or_else(|| {
        instead(&format!("there is no pool {pool:?}: leave out the tier, or add such OSDs"))
    })?;
    let copies = format!("copies={},mincopies={}", found["size"], found["min_size"]);
    if ask.text("replcfg").is_some_and(|it| it != copies) {
        return Err(instead(&format!("`ceph` in the cluster file sets {copies} for all pools")));
    }
    let done =
        objects::create(&ask, name, Content::Pool { pool: pool.clone(), volumes: BTreeSet::new() })
            .await?;
    Ok(partly(
        &format!("{done} It is no separate pool in Ceph: its volumes are in {pool}."),
        &ask.given(&["pgs"]),
    ))
}

async fn remove(ask: Ask) -> Answer {
    let name = ask.name(0);
    if !ask.is("yes-i-really-mean-it") {
        return Err(Failure::bad("the argument \"yes-i-really-mean-it\" must be true"));
    }
    if !is_added(&ask, name) && ask.names.pool(name).is_ok() {
        return Err(instead("this pool follows from `ceph` and `pvc.pools` in the cluster file"));
    }
    if let Some(it) = ask.records.volumes.values().find(|it| of(&ask, &it.value) == name) {
        return Err(Failure::conflict(format!(
            "the pool has the volume {}: remove its volumes first",
            it.value.name
        )));
    }
    objects::delete(ask, "pool").await
}
