//! `/v1/networks/NAME/reservations`: addresses that only one card can get.

use std::net::IpAddr;

use axum::Json;
use trilith_cluster::networks::api::NetworkView;
use trilith_types::networks::Reservation;

use super::nets::edit;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Path, Strict};

/// Reserve an address of a network.
#[utoipa::path(
    post, path = "/v1/networks/{name}/reservations", tag = "networks", operation_id = "reserve_address",
    params(("name" = String, Path, description = "The name of the network.")),
    request_body = Reservation,
    responses((status = 200, description = "The network.", body = NetworkView))
)]
pub(super) async fn add(
    call: Call,
    Path(name): Path<String>,
    Strict(request): Strict<Reservation>,
) -> Result<Json<NetworkView>, Failure> {
    edit(&call, name, |it, name| it.reserve(name, request)).await
}

/// End the reservation of an address.
#[utoipa::path(
    delete, path = "/v1/networks/{name}/reservations/{address}", tag = "networks", operation_id = "release_address",
    params(
        ("name" = String, Path, description = "The name of the network."),
        ("address" = String, Path, description = "The reserved address."),
    ),
    responses((status = 200, description = "The network.", body = NetworkView))
)]
pub(super) async fn remove(
    call: Call,
    Path((name, address)): Path<(String, IpAddr)>,
) -> Result<Json<NetworkView>, Failure> {
    edit(&call, name, |it, name| it.network_mut(name)?.release(address)).await
}
