//! `/v1/networks`: the networks of VMs.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use serde_json::{Value, json};
use trilith_cluster::networks::api::{ChangeNetwork, NetworkList, NetworkView, NewNetwork};
use trilith_cluster::networks::changes::ObjectChanges as _;
use trilith_cluster::networks::settings::NetworkSettings as _;
use trilith_cluster::records::Refusal;
use trilith_types::names::NetName;
use trilith_types::networks::{Network, Records, Site};

use super::{change, parse};
use crate::api::Shared;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Patch, Path, Strict};

/// Serves `list_networks`.
pub(super) async fn list(State(api): State<Shared>) -> Result<Json<NetworkList>, Failure> {
    let records = api.records()?;
    let networks = records
        .networks
        .networks
        .values()
        .map(|it| view(it, &records.networks, &api.settings.site));
    let nodes =
        records.nodes.iter().filter(|(id, _)| records.alive.contains(id)).map(|(_, node)| node);
    let problems = nodes
        .flat_map(|node| node.networks.problems.iter().map(|it| format!("{}: {it}", node.name)));
    let published_zones = records.dns.zones.keys().map(ToString::to_string).collect();
    Ok(Json(NetworkList {
        networks: networks.collect(),
        problems: problems.collect(),
        published_zones,
    }))
}

/// Serves `get_network`.
pub(super) async fn get(
    State(api): State<Shared>,
    Path(name): Path<String>,
) -> Result<Json<NetworkView>, Failure> {
    find(&api.records()?.networks, &name, &api.settings.site)
}

/// Serves `create_network`.
pub(super) async fn put(
    call: Call,
    Path(name): Path<String>,
    Strict(request): Strict<NewNetwork>,
) -> Result<Json<NetworkView>, Failure> {
    edit(&call, name, |it, name| it.add_network(name, &request, &call.api.settings.site)).await
}

/// Serves `change_network`.
pub(super) async fn patch(
    call: Call,
    Path(name): Path<String>,
    patch: Patch,
) -> Result<Json<NetworkView>, Failure> {
    let site = &call.api.settings.site;
    edit(&call, name, |it, name| {
        let defaults = json!(it.usual_settings(name, site));
        it.change_network(name, &patch.change::<ChangeNetwork>(&Value::Null, &defaults)?, site)
    })
    .await
}

/// Serves `delete_network`.
pub(super) async fn delete(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    let name = parse(name)?;
    change(&call, |it, records| it.remove_network(&name, &records.all_vms())).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Changes the records, and returns the network with this name.
pub(super) async fn edit(
    call: &Call,
    name: String,
    edit: impl Fn(&mut Records, &NetName) -> Result<(), Refusal> + Send + Sync,
) -> Result<Json<NetworkView>, Failure> {
    let name = parse(name)?;
    find(&change(call, |it, _| edit(it, &name)).await?, name.as_str(), &call.api.settings.site)
}

fn find(records: &Records, name: &str, site: &Site) -> Result<Json<NetworkView>, Failure> {
    let network = records.networks.get(name).ok_or_else(|| Failure::missing("network", name))?;
    Ok(Json(view(network, records, site)))
}

fn view(network: &Network, records: &Records, site: &Site) -> NetworkView {
    let ports = records.ports.values().filter(|port| port.network == network.name).count();
    NetworkView { network: network.clone(), mtu: site.mtu(network), ports }
}
