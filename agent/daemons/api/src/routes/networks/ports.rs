//! `/v1/ports` and `/v1/network-way`: the ports of VMs, and the way of a packet between them.

use axum::Json;
use axum::extract::State;
use serde::Deserialize;
use trilith_cluster::networks::api::{PortList, PortView, Way};
use trilith_cluster::networks::explain::{World, explain};
use trilith_types::networks::catalog::Member;
use trilith_types::networks::rules::Protocol;

use super::catalog;
use crate::api::Shared;
use crate::failure::Failure;
use crate::request::Params;

/// The connection to explain.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Question {
    from: String,
    to: String,
    protocol: Option<String>,
}

/// Serves `list_ports`.
pub(super) async fn list(State(api): State<Shared>) -> Result<Json<PortList>, Failure> {
    let records = api.records()?;
    let catalog = catalog((*records.networks).clone(), &records);
    let view = |Member { port, card, .. }: Member<'_>| PortView {
        vm: card.name.clone(),
        card: port.card,
        mac: port.mac,
        network: port.network.clone(),
        addresses: port.addresses.clone(),
        groups: card.groups.clone(),
        node: card.node.and_then(|id| Some(api.settings.nodes.get(&id)?.name.clone())),
    };
    let mut ports: Vec<PortView> = catalog.members().map(view).collect();
    ports.sort_by(|one, other| (&one.vm, one.card).cmp(&(&other.vm, other.card)));
    Ok(Json(PortList { ports }))
}

/// Serves `explain_network_way`.
pub(super) async fn way(
    State(api): State<Shared>,
    Params(Question { from, to, protocol }): Params<Question>,
) -> Result<Json<Way>, Failure> {
    let protocol = Protocol::try_from(protocol.as_deref().unwrap_or("icmp"))
        .map_err(|error| Failure::bad(error.to_string()))?;
    let records = api.records()?;
    let upstream =
        api.settings.nodes.iter().map(|(id, node)| (*id, node.addresses.clone())).collect();
    let (catalog, nodes) =
        (catalog((*records.networks).clone(), &records), api.nodes(&records).names);
    let world = World { catalog: &catalog, site: &api.settings.site, nodes, upstream: &upstream };
    Ok(Json(explain(world, &from, &to, protocol)?))
}
