//! `/v1/public-addresses`: addresses of single VMs, forwarded ports, and load balancers.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use trilith_cluster::networks::api::{NewPublic, PublicList, PublicView};
use trilith_cluster::networks::changes::ObjectChanges as _;
use trilith_cluster::vms::changes::networks::target;
use trilith_types::networks::Public;
use trilith_types::networks::catalog::Catalog;

use super::{catalog, change, parse};
use crate::api::Shared;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Path, Strict};

/// Serves `list_public_addresses`.
pub(super) async fn list(State(api): State<Shared>) -> Result<Json<PublicList>, Failure> {
    let records = api.records()?;
    let catalog = catalog((*records.networks).clone(), &records);
    Ok(Json(PublicList {
        publics: catalog.records.publics.values().map(|it| view(it, &catalog)).collect(),
    }))
}

/// Serves `create_public_address`.
pub(super) async fn put(
    call: Call,
    Path(name): Path<String>,
    Strict(request): Strict<NewPublic>,
) -> Result<Json<PublicView>, Failure> {
    let (name, before) = (parse(name)?, call.records()?);
    let networks = change(&call, |networks, records| {
        networks.add_public(&name, (&request, target(records, &request)?), &call.api.settings.site)
    });
    let catalog = catalog(networks.await?, &before);
    let public = catalog.records.publics.get(&name).map(|public| Json(view(public, &catalog)));
    public.ok_or_else(|| Failure::missing("public address", name.as_str()))
}

/// Serves `delete_public_address`.
pub(super) async fn delete(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    let name = parse(name)?;
    change(&call, |it, _| it.remove_public(&name)).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn view(public: &Public, catalog: &Catalog) -> PublicView {
    let targets = catalog.targets(public).into_iter().filter(|(member, _)| !member.card.deleted);
    let mut vms: Vec<_> = targets.map(|(member, _)| member.card.name.clone()).collect();
    vms.sort();
    PublicView { public: public.clone(), vms }
}
