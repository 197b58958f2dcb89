//! `/storage/ceph/volume`: volumes. PVC makes no difference between these, the own disks of VMs, and those of mirrors.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use trilith_cluster::vms::api::VmView;
use trilith_cluster::vms::pools::PoolList;
use trilith_cluster::vms::volume::{Volume, VolumeState, VolumeView};
use trilith_endpoints as endpoints;
use trilith_pvc::imports::Import;
use trilith_pvc::names;
use trilith_types::names::VolumeName;
use trilith_types::vms::Spec;

use super::{Answer, Ask, Route, instead, message, pools, receive, route, snapshots, vms};
use crate::failure::Failure;

/// The size of the objects of a volume, as a power of two.
const ORDER: u8 = 22;

pub(super) fn routes() -> Vec<Route> {
    // After its first changed blocks, a sending cluster repeats their arguments in every request.
    let change_arguments = "new_size new_name force? pool volume snapshot source_snapshot";
    vec![
        route("GET /storage/ceph/volume", "limit pool", list),
        route("POST /storage/ceph/volume", "volume pool size force?", create),
        route("GET /storage/ceph/volume/*/*", "pool volume snapshot source_snapshot", list),
        route("POST /storage/ceph/volume/*/*", "size force?", create),
        route("PUT /storage/ceph/volume/*/*", change_arguments, change),
        route("DELETE /storage/ceph/volume/*/*", "", delete),
        route("POST /storage/ceph/volume/*/*/clone", "new_volume force? force_flag?", clone),
    ]
}

/// A volume as `POOL/NAME`.
pub(super) fn source(ask: &Ask, volume: &Volume) -> String {
    format!("{}/{}", pools::of(ask, volume), names::shown_volume(&volume.name))
}

/// Finds a volume by `POOL/NAME`.
pub(super) fn find<'a>(ask: &'a Ask, source: &str) -> Result<&'a Volume, Failure> {
    let (pool, name) = source.split_once('/').unwrap_or_default();
    let found = names::volume(name)
        .ok()
        .and_then(|name| Some(&ask.records.volumes.get(name.as_str())?.value));
    let found =
        found.filter(|it| it.state() == VolumeState::Ready && ask.names.pool(pool) == Ok(&it.pool));
    found.ok_or_else(|| match own_disk(ask, source) {
        Some(_) => instead(
            "this disk is part of its VM, and can only grow: take a snapshot of the VM, or clone, rename or delete the VM",
        ),
        None => Failure::missing("volume", source),
    })
}

/// Finds the own disk of a VM, with its number.
fn own_disk(ask: &Ask, source: &str) -> Option<(VmView, usize)> {
    vms::all(ask).find_map(|vm| {
        let number = vms::domain(ask, &vm)
            .devices
            .disks
            .iter()
            .take(vm.spec.disks.len())
            .position(|it| it == source)?;
        Some((vm, number))
    })
}

/// Finds the disk of an import, with its number.
fn mirrored<'a>(ask: &'a Ask, source: &str) -> Option<(&'a Import, usize)> {
    let mut imports = ask.records.imports.values().map(|it| &it.value);
    imports.find_map(|it| Some((it, it.round.sources.iter().position(|it| it == source)?)))
}

/// The volume in the path, as `POOL/NAME`.
fn named(ask: &Ask) -> String {
    format!("{}/{}", ask.name(0), ask.name(1))
}

fn describe(source: &str, size: u64) -> Value {
    let (pool, name) = source.split_once('/').unwrap_or_default();
    let stats = json!({
        "size": names::shown_size(size), "objects": size.div_ceil(1 << ORDER), "order": ORDER,
        "object_size": 1 << ORDER, "format": 2, "features": [],
    });
    json!({"name": name, "pool": pool, "stats": stats})
}

/// All volumes and disks in JSON.
pub(super) fn all(ask: &Ask) -> Vec<Value> {
    let disks = |sources: &[String], spec: &Spec| -> Vec<Value> {
        // A sender requires that the disks of a new mirror do not exist.
        let all = sources.iter().zip(&spec.disks).filter(|(_, disk)| disk.size > 0);
        all.map(|(source, disk)| describe(source, disk.size)).collect()
    };
    let mirrors = ask
        .records
        .imports
        .values()
        .flat_map(|it| disks(&it.value.round.sources, &it.value.round.spec));
    let own = vms::all(ask).flat_map(|vm| disks(&vms::domain(ask, &vm).devices.disks, &vm.spec));
    let hidden: BTreeSet<_> = ask
        .records
        .volumes
        .values()
        .flat_map(|it| snapshots::of(ask, &it.value))
        .map(|(_, it)| &it.id)
        .collect();
    let volumes = ask
        .records
        .volumes
        .values()
        .map(|it| &it.value)
        .filter(|it| it.state() == VolumeState::Ready && !hidden.contains(&it.id));
    mirrors.chain(own).chain(volumes.map(|it| describe(&source(ask, it), it.size))).collect()
}

/// Whether a volume or a snapshot in JSON is in a pool, by any of its names.
pub(super) fn is_in(ask: &Ask, it: &Value, pool: &str) -> bool {
    let own = it["pool"].as_str().unwrap_or_default();
    let is_exact = pools::is_added(ask, own) || pools::is_added(ask, pool);
    if is_exact { own == pool } else { ask.names.pool(own) == ask.names.pool(pool) }
}

async fn list(ask: Ask) -> Answer {
    let mut all = all(&ask);
    if let Ok(pool) = ask.name_or(0, "pool") {
        // A VM can have volumes with the same name in two pools of PVC that are one pool here.
        let is_exact = mirrored(&ask, &named(&ask)).is_some();
        all.retain(|it| if is_exact { it["pool"] == pool } else { is_in(&ask, it, pool) });
    }
    Ok(ask.select(("volume", 1), &["name"], all)?.into())
}

/// Refuses more bytes that could fill a pool above 80 %, unless the request is forced.
async fn has_room(ask: &Ask, pool: &str, more: u64) -> Result<(), Failure> {
    if ask.is("force") || ask.is("force_flag") {
        return Ok(());
    }
    let PoolList { pools } = ask.get(endpoints::list_pools()).await?;
    if pools
        .iter()
        .any(|it| it.name == pool && it.used.saturating_add(more) > (it.used + it.free) / 5 * 4)
    {
        return Err(Failure::conflict(format!(
            "this could fill the pool {pool} above 80 %: add disks, or use --force"
        )));
    }
    Ok(())
}

/// Converts a new name, unless a disk of a VM or of a mirror has it.
fn new_name(ask: &Ask, name: &str) -> Result<VolumeName, Failure> {
    if all(ask).iter().any(|it| it["name"] == name) {
        return Err(Failure::conflict(format!(
            "there is a volume {name:?} already: choose another name"
        )));
    }
    Ok(names::volume(name)?)
}

async fn create(ask: Ask) -> Answer {
    let (pool, name) =
        (ask.names.pool(ask.name_or(0, "pool")?)?, new_name(&ask, ask.name_or(1, "volume")?)?);
    let size = names::size(ask.need("size")?)?;
    has_room(&ask, pool, size).await?;
    add(&ask, json!({"name": name, "pool": pool, "size": size})).await
}

async fn clone(ask: Ask) -> Answer {
    let (from, name) = (find(&ask, &named(&ask))?, new_name(&ask, ask.need("new_volume")?)?);
    has_room(&ask, &from.pool, from.size).await?;
    add(&ask, json!({"name": name, "from": from.name})).await
}

async fn add(ask: &Ask, request: Value) -> Answer {
    let VolumeView { id, name, .. } =
        ask.send(endpoints::create_volume(), request).await?.json()?;
    pools::join(ask, ask.name_or(0, "pool")?, &id).await?;
    Ok(message(format!("The volume {name} is created.")))
}

async fn change(ask: Ask) -> Answer {
    match (ask.text("new_size"), ask.text("new_name")) {
        (Some(size), None) => resize(&ask, &named(&ask), names::size(size)?).await,
        (None, Some(name)) => {
            let (old, name) = (&find(&ask, &named(&ask))?.name, new_name(&ask, name)?);
            ask.send(endpoints::rename_volume(old), json!({"name": name})).await?;
            Ok(message(format!("The volume {old} is {name} now.")))
        }
        _ => Err(Failure::bad("give either new_size or new_name")),
    }
}

async fn resize(ask: &Ask, source: &str, size: u64) -> Answer {
    if let Some(disk) = mirrored(ask, source) {
        return receive::resize(ask, disk, size).await;
    }
    if let Some((mut vm, number)) = own_disk(ask, source) {
        let disk = &mut vm.spec.disks[number];
        has_room(ask, disk.pool(), size.saturating_sub(disk.size)).await?;
        disk.size = size;
        let change = json!({"spec": vm.spec}).to_string();
        let call = endpoints::change_vm(&vm.name);
        ask.wait(&ask.forward(call.target(), &vm.version, change.into()).await?).await?;
    } else {
        let volume = find(ask, source)?;
        has_room(ask, &volume.pool, size.saturating_sub(volume.size)).await?;
        ask.send(endpoints::resize_volume(&volume.name), json!({"size": size})).await?;
    }
    Ok(message(format!("{source} has {} now.", names::shown_size(size))))
}

async fn delete(ask: Ask) -> Answer {
    let name = &find(&ask, &named(&ask))?.name;
    purge(&ask, name).await.map(|()| message(format!("The volume {name} is deleted.")))
}

/// Deletes a volume with its snapshots, and waits until its name is free.
pub(super) async fn purge(ask: &Ask, name: &VolumeName) -> Result<(), Failure> {
    let snapshots = ask.records.volumes.get(name.as_str()).map(|it| snapshots::of(ask, &it.value));
    ask.send(endpoints::delete_volume(name), Value::Null).await?;
    for (_, it) in snapshots.unwrap_or_default() {
        ask.send(endpoints::delete_volume(&it.name), Value::Null).await?;
    }
    ask.backend.wait_until_removed(name.as_str()).await
}
