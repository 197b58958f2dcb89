//! `/v1/networks/NAME/reservations`: addresses that only one card can get.

use std::net::IpAddr;

use axum::Json;
use trilith_cluster::networks::api::NetworkView;
use trilith_cluster::networks::settings::{NetworkSettings as _, SettingChanges as _};
use trilith_types::networks::Reservation;

use super::nets::edit;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Path, Strict};

/// Serves `reserve_address`.
pub(super) async fn add(
    call: Call,
    Path(name): Path<String>,
    Strict(request): Strict<Reservation>,
) -> Result<Json<NetworkView>, Failure> {
    edit(&call, name, |it, name| it.reserve(name, request)).await
}

/// Serves `release_address`.
pub(super) async fn remove(
    call: Call,
    Path((name, address)): Path<(String, IpAddr)>,
) -> Result<Json<NetworkView>, Failure> {
    edit(&call, name, |it, name| it.network_mut(name)?.release(address)).await
}
