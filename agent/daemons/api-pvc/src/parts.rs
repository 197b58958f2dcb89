//! `/provisioner/template` and `/provisioner/script`: the parts from which profiles are made.
//!
//! PVC's scripts install an OS as root on a node. Here, the image with the name of a script takes its place.

use serde_json::{Value, json};
use trilith_pvc::objects::{Content, Object};
use trilith_pvc::{labels, names};
use trilith_types::names::{ImageName, NodeName};
use trilith_types::vms::{Disk, Firmware, Spec};

use super::vms::meta;
use super::{Answer, Ask, Route, instead, message, objects, partly, route};
use crate::failure::Failure;

/// The answer to a change of a template.
const CHANGED: &str = "The template is changed. Profiles that were made from it stay as they are.";

pub(super) fn routes() -> Vec<Route> {
    let system = "name vcpus vram serial? vnc? vnc_bind node_limit node_selector node_autostart? migration_method migration_max_downtime";
    let disk = "pool source_volume disk_size filesystem filesystem_arg+ mountpoint";
    vec![
        route("GET /provisioner/template", "limit", templates),
        route("GET /provisioner/template/*", "limit", list),
        route("GET /provisioner/template/*/*", "", list),
        route("POST /provisioner/template/system", system, add_system),
        route("POST /provisioner/template/network", "name mac_template", |ask| {
            add(ask, Content::Network(Vec::new()))
        }),
        route("POST /provisioner/template/storage", "name", |ask| {
            add(ask, Content::Storage([].into()))
        }),
        route("DELETE /provisioner/template/system/*", "", |ask| objects::delete(ask, "system")),
        route("DELETE /provisioner/template/network/*", "", |ask| objects::delete(ask, "network")),
        route("DELETE /provisioner/template/storage/*", "", |ask| objects::delete(ask, "storage")),
        route("POST /provisioner/template/network/*/net/*", "permit_duplicate?", add_card),
        route("DELETE /provisioner/template/network/*/net/*", "", |ask| remove(ask, "network")),
        route("POST /provisioner/template/storage/*/disk/*", disk, add_disk),
        route("DELETE /provisioner/template/storage/*/disk/*", "", |ask| remove(ask, "storage")),
        route("GET /provisioner/script", "limit", scripts),
        route("GET /provisioner/script/*", "", scripts),
        route("POST /provisioner/script", "name data", add_script),
        route("DELETE /provisioner/script/*", "", |ask| objects::delete(ask, "script")),
    ]
}

fn describe(ask: &Ask, Object { name, content }: &Object, id: usize) -> Value {
    let mut it = match content {
        Content::System(spec) => json!({
            "vcpu_count": spec.cpus, "vram_mb": spec.memory >> 20, "serial": true, "vnc": true, "vnc_bind": null,
            "node_limit": spec.placement.nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(","),
            "node_selector": "mem", "node_autostart": labels::get(spec, labels::AUTOSTART).is_some(),
            "migration_method": labels::get(spec, labels::METHOD), "migration_max_downtime": null,
        }),
        Content::Network(all) => {
            json!({"mac_template": null, "networks": all.iter().map(|it| json!({"vni": it})).collect::<Value>()})
        }
        Content::Storage(all) => {
            let disks = all.iter().map(|(id, it)| {
                json!({
                    "disk_id": id, "disk_size_gb": it.size >> 30, "pool": ask.names.shown_pool(it.pool()),
                    "source_volume": null, "filesystem": null, "filesystem_args": null, "mountpoint": null,
                })
            });
            json!({"disks": disks.collect::<Value>()})
        }
        Content::Script(image) => {
            json!({"script": format!("# The image {image} replaces this script.")})
        }
        Content::Pool { pool, .. } => json!({"pool": pool}),
    };
    (it["id"], it["name"]) = (id.into(), name.as_str().into());
    it
}

/// The objects of a kind that the request selects. `number`: the `*` with a name.
fn select(ask: &Ask, kind: &str, number: usize) -> Answer {
    let all = ask.records.pvc.values().filter(|it| it.value.kind() == kind);
    let all = all.zip(1..).map(|(it, id)| describe(ask, &it.value, id));
    Ok(ask.select(("template or script", number), &["name"], all.collect())?.into())
}

async fn templates(ask: Ask) -> Answer {
    ["system", "network", "storage"]
        .iter()
        .map(|kind| Ok((format!("{kind}_templates"), select(&ask, kind, 0)?)))
        .collect()
}

async fn list(ask: Ask) -> Answer {
    select(&ask, ask.name(0), 1)
}

async fn scripts(ask: Ask) -> Answer {
    select(&ask, "script", 0)
}

async fn add(ask: Ask, content: Content) -> Answer {
    let left_out = [meta::left_out(&ask)?, ask.given(&["vnc_bind", "mac_template"])].concat();
    Ok(partly(&objects::create(&ask, ask.need("name")?, content).await?, &left_out))
}

async fn add_system(mut ask: Ask) -> Answer {
    ask.strip_prefix("node_");
    let cpus = ask.need("vcpus").and(ask.parsed("vcpus"))?.unwrap_or_default();
    let memory = names::size(&format!("{}M", ask.need("vram")?))?;
    let mut spec = Spec { firmware: Firmware::Bios, ..Spec::new(cpus, memory) };
    meta::apply(&ask, &mut spec)?;
    add(ask, Content::System(spec.into())).await
}

async fn add_card(ask: Ask) -> Answer {
    let vni = ask.name(1).to_owned();
    ask.names.network(&vni)?;
    let change = |it: &mut Content| match it {
        Content::Network(all) if ask.is("permit_duplicate") || !all.contains(&vni) => {
            all.push(vni.clone());
            Ok(())
        }
        _ => Err(Failure::conflict(format!("the template has the network {vni} already"))),
    };
    objects::edit(&ask, "network", ask.name(0), change).await.map(|()| message(CHANGED))
}

async fn add_disk(ask: Ask) -> Answer {
    if ask.text("source_volume").is_some() {
        return Err(instead(
            "add the content with `trilith image add`, under the name of the profile's script",
        ));
    }
    let (id, pool) = (ask.name(1), Some(ask.names.pool(ask.need("pool")?)?.to_owned()));
    let disk = Disk { pool, ..Disk::new(names::size(&format!("{}G", ask.need("disk_size")?))?) };
    let change = |it: &mut Content| match it {
        Content::Storage(all) if !all.contains_key(id) => {
            all.insert(id.to_owned(), disk.clone());
            Ok(())
        }
        _ => Err(Failure::conflict(format!("the template has the disk {id:?} already"))),
    };
    objects::edit(&ask, "storage", ask.name(0), change).await?;
    Ok(partly(CHANGED, &ask.given(&["filesystem", "filesystem_arg", "mountpoint"])))
}

/// Removes a card or a disk from a template.
async fn remove(ask: Ask, kind: &'static str) -> Answer {
    let id = ask.name(1);
    let change = |it: &mut Content| {
        let removed = match it {
            Content::Network(all) => all.extract_if(.., |it| it == id).next().map(drop),
            Content::Storage(all) => all.remove(id).map(drop),
            _ => None,
        };
        removed.ok_or_else(|| Failure::missing("entry", id))
    };
    objects::edit(&ask, kind, ask.name(0), change).await.map(|()| message(CHANGED))
}

async fn add_script(ask: Ask) -> Answer {
    let name = ImageName::try_from(ask.need("name")?.to_owned())?;
    if !ask.records.images.contains_key(&name) {
        return Err(instead(&format!(
            "no script runs on a node. An image takes its place: run `trilith image add {name} FILE` first"
        )));
    }
    objects::create(&ask, name.as_str(), Content::Script(name.clone())).await?;
    Ok(message(format!(
        "The script is neither stored nor run. Profiles with it get the image {name} on their first disk."
    )))
}
