//! `/v1/peers`: the clusters that VMs are replicated to and from.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use trilith_core::cluster::replicas::api::{
    InvitePeer, JoinPeer, PeerInvitation, PeerList, PeerView,
};
use trilith_core::cluster::replicas::peers::{Invitation, Peer, PeerRules, address};
use trilith_core::cluster::replicas::promotion::NO_NETWORK;
use trilith_core::cluster::replicas::protocol::Greeting;
use trilith_core::cluster::vms::api::Fault;
use trilith_core::cluster::vms::format::EIGHTH;
use trilith_core::types::names::{ClusterName, hex};
use trilith_core::types::vms::UPSTREAM;
use trilith_zookeeper::Change;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::pools;
use crate::api::{Api, Shared, now, random};
use crate::call::Call;
use crate::failure::Failure;
use crate::peers::{find, put};
use crate::records::{Records, path};
use crate::request::{Optional, Path, Strict};

/// Maximum of addresses of a peer.
const ADDRESSES: usize = 16;

/// All routes for peers.
pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .routes(routes!(set, remove))
        .routes(routes!(invite))
        .routes(routes!(join))
}

/// List the peers.
#[utoipa::path(
    get, path = "/v1/peers", tag = "peers", operation_id = "list_peers",
    responses((status = 200, description = "The peers.", body = PeerList))
)]
async fn list(State(api): State<Shared>) -> Result<Json<PeerList>, Failure> {
    Ok(Json(PeerList { peers: api.records()?.peers.values().map(|it| it.value.view()).collect() }))
}

/// Invite a cluster.
///
/// Only this answer contains the invitation. The other cluster connects to TCP port 29816 of a coordinator.
#[utoipa::path(
    post, path = "/v1/peers/{name}/invite", tag = "peers", operation_id = "invite_peer",
    params(("name" = String, Path, description = "The name of the peer.")),
    request_body = Option<InvitePeer>,
    responses((status = 200, description = "The invitation.", body = PeerInvitation))
)]
async fn invite(
    call: Call,
    Path(name): Path<String>,
    Optional(request): Optional<InvitePeer>,
) -> Result<Json<PeerInvitation>, Failure> {
    let api = &call.api;
    api.may_change(&call.uri)?;
    let own = api
        .settings
        .nodes
        .values()
        .filter(|it| it.coordinator)
        .flat_map(|it| &it.addresses)
        .take(ADDRESSES);
    let given = if request.addresses.is_empty() {
        own.map(ToString::to_string).collect()
    } else {
        request.addresses
    };
    let (key, secret) = (api.peers.ends()?.key.clone(), hex(&random()?).into());
    let invitation = Invitation {
        cluster: api.settings.cluster.clone(),
        addresses: addresses(&given)?,
        key,
        secret,
    };
    call.write(|records| {
        let mut peer = unpaired(api, records, &name, request.replace)?;
        peer.invite(&invitation.secret, now());
        Ok(put(api, records, &peer))
    })
    .await?;
    Ok(Json(PeerInvitation { invitation: invitation.text() }))
}

/// Join a cluster with its invitation.
#[utoipa::path(
    post, path = "/v1/peers/{name}/join", tag = "peers", operation_id = "join_peer",
    params(("name" = String, Path, description = "The name of the peer.")),
    request_body = JoinPeer,
    responses((status = 200, description = "The peer.", body = PeerView))
)]
async fn join(
    call: Call,
    Path(name): Path<String>,
    Strict(request): Strict<JoinPeer>,
) -> Result<Json<PeerView>, Failure> {
    let (api, records) = (&call.api, call.records()?);
    let Invitation { addresses: given, key, secret, .. } =
        Invitation::parse(request.invitation.reveal()).map_err(|it| Failure::bad(it.0))?;
    if key == api.peers.ends()?.key {
        return Err(Failure::conflict(
            "this cluster has made the invitation: use it in the other one",
        ));
    }
    let joined = |records: &Records| {
        if let Some((other, _)) = records
            .peers
            .iter()
            .find(|(other, it)| **other != name && it.value.key.as_ref() == Some(&key))
        {
            return Err(Failure::conflict(format!("that cluster is the peer {other} already")));
        }
        let old = unpaired(api, records, &name, request.replace)?;
        Ok(Peer {
            key: Some(key.clone()),
            invitation: None,
            addresses: addresses(&given)?,
            problem: None,
            ..old
        })
    };
    let peer = joined(&records)?;
    if !call.plan {
        api.peers
            .dial(&peer, &Greeting::Join(secret))
            .await
            .map_err(|it| Failure::conflict(it.to_string()))?;
    }
    call.write(|records| Ok(put(api, records, &joined(records)?))).await.map(|()| Json(peer.view()))
}

/// Replace the rules for a peer.
///
/// A disk that has a replica here stays in its pool.
#[utoipa::path(
    put, path = "/v1/peers/{name}", tag = "peers", operation_id = "set_peer",
    params(("name" = String, Path, description = "The name of the peer.")),
    request_body = PeerRules,
    responses((status = 200, description = "The peer.", body = PeerView))
)]
async fn set(
    call: Call,
    Path(name): Path<String>,
    Strict(rules): Strict<PeerRules>,
) -> Result<Json<PeerView>, Failure> {
    let records = call.records()?;
    let old = find(&records, &name)?;
    let exists = |it: &str| {
        [NO_NETWORK, UPSTREAM].contains(&it)
            || records.networks.networks.keys().any(|own| own.as_str() == it)
    };
    let unknown = rules
        .networks
        .iter()
        .filter(|(theirs, it)| !exists(it) && old.rules.networks.get(*theirs) != Some(it));
    let mut faults: Vec<Fault> = unknown
        .map(|(_, it)| Fault::new("/networks", format!("there is no network {it:?}")))
        .collect();
    if rules.pools != old.rules.pools {
        let all = pools::read(&records).await?;
        faults.extend(
            rules.pools.values().filter_map(|it| Some(Fault::new("/pools", all.lacks(it)?))),
        );
    }
    if !faults.is_empty() {
        return Err(Failure::wrong(faults));
    }
    call.write(|now| {
        Ok(put(&call.api, now, &Peer { rules: rules.clone(), ..find(now, &name)?.clone() }))
    })
    .await?;
    Ok(Json(PeerView { rules, ..old.view() }))
}

/// Remove a peer that has no replicas.
#[utoipa::path(
    delete, path = "/v1/peers/{name}", tag = "peers", operation_id = "remove_peer",
    params(("name" = String, Path, description = "The name of the peer.")),
    responses((status = 204, description = "The peer can no longer connect."))
)]
async fn remove(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    call.write(|records| {
        let version =
            records.peers.get(&name).ok_or_else(|| Failure::missing("peer", &name))?.version;
        match records
            .replicas
            .values()
            .find(|it| it.value.peer.as_str() == name)
            .map(|it| &it.value.terms.name)
        {
            Some(vm) => Err(Failure::conflict(format!(
                "{vm} is replicated with {name}: run `trilith replica remove {vm}` first"
            ))),
            None => Ok(vec![Change::Delete { path: path("peers", &name), version }]),
        }
    })
    .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The record that a new pairing changes.
fn unpaired(api: &Api, records: &Records, name: &str, replace: bool) -> Result<Peer, Failure> {
    api.require(records, EIGHTH)?;
    let name = ClusterName::try_from(name.to_owned()).map_err(|it| Failure::bad(it.0))?;
    match find(records, name.as_str()) {
        Ok(old) if old.key.is_some() && !replace => Err(Failure::conflict(format!(
            "{name} is a peer already: add --replace to pair it again"
        ))),
        old => Ok(old.cloned().unwrap_or_else(|_| Peer::new(name))),
    }
}

fn addresses(given: &[String]) -> Result<Vec<String>, Failure> {
    if !(1..=ADDRESSES).contains(&given.len()) {
        return Err(Failure::bad(format!("an invitation has 1 to {ADDRESSES} addresses")));
    }
    given.iter().map(|it| address(it).map_err(|it| Failure::bad(it.0))).collect()
}
