//! `/v1/peers`: the clusters that VMs are replicated to and from.

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Json, Router};
use trilith_cluster::records::format::FOURTEENTH;
use trilith_cluster::replicas::api::{InvitePeer, JoinPeer, PeerInvitation, PeerList, PeerView};
use trilith_cluster::replicas::changes::peers::{
    self, ADDRESSES, addresses, find, joined, put, unknown_networks, unpaired,
};
use trilith_cluster::replicas::peers::{Invitation, Peer, PeerRules};
use trilith_cluster::replicas::protocol::Greeting;
use trilith_cluster::vms::api::Fault;
use trilith_types::names::hex;

use super::handler::router;
use crate::api::{Shared, now, random};
use crate::call::Call;
use crate::failure::Failure;
use crate::pools;
use crate::records::Records;
use crate::request::{Optional, Path, Strict};

/// All routes for peers.
pub(super) fn routes() -> Router<Shared> {
    router! {
        list_peers => list,
        set_peer => set,
        remove_peer => remove,
        invite_peer => invite,
        join_peer => join,
    }
}

/// Serves `list_peers`.
async fn list(State(api): State<Shared>) -> Result<Json<PeerList>, Failure> {
    Ok(Json(PeerList { peers: api.records()?.peers.values().map(|it| it.value.view()).collect() }))
}

/// Serves `invite_peer`.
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
        .filter(|it| it.coordinator && !it.witness)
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
        let mut peer = unpaired(api.cluster(records), &name, request.replace)?;
        peer.invite(&invitation.secret, now());
        peer.inviters = call.client.origin(records).sponsors;
        peer.format = FOURTEENTH;
        Ok(call.client.proof(records)?.and(put(records, &peer)))
    })
    .await?;
    Ok(Json(PeerInvitation { invitation: invitation.text() }))
}

/// Serves `join_peer`.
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
    let peer_in =
        |records: &Records| joined(api.cluster(records), &name, (&key, &given), request.replace);
    let peer = peer_in(&records)?;
    if !call.plan {
        api.peers
            .dial(&peer, &Greeting::Join(secret))
            .await
            .map_err(|it| Failure::conflict(it.to_string()))?;
    }
    call.write(|records| Ok(put(records, &peer_in(records)?))).await.map(|()| Json(peer.view()))
}

/// Serves `set_peer`.
async fn set(
    call: Call,
    Path(name): Path<String>,
    Strict(rules): Strict<PeerRules>,
) -> Result<Json<PeerView>, Failure> {
    let records = call.records()?;
    let old = find(&records, &name)?;
    let mut faults = unknown_networks(&records, old, &rules);
    if rules.pools != old.rules.pools {
        let all = pools::read(&records).await?;
        faults.extend(
            rules.pools.values().filter_map(|it| Some(Fault::new("/pools", all.lacks(it)?))),
        );
    }
    if !faults.is_empty() {
        return Err(Failure::wrong(faults));
    }
    call.write(|now| Ok(put(now, &Peer { rules: rules.clone(), ..find(now, &name)?.clone() })))
        .await?;
    Ok(Json(PeerView { rules, ..old.view() }))
}

/// Serves `remove_peer`.
async fn remove(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    call.write(|records| Ok(peers::remove(records, &name)?)).await?;
    Ok(StatusCode::NO_CONTENT)
}
