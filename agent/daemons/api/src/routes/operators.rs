//! `/v1/revoked-operators`: people whose certificates the cluster refuses, although they have not expired.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use trilith_cluster::access::changes;
use trilith_cluster::access::endings::DependentList;
use trilith_cluster::access::operators::{RevokedList, RevokedOperator};
use trilith_cluster::records::format::FORMAT;
use trilith_cluster::vms::api::Problem;
use trilith_types::names::PersonName;

use crate::api::{Shared, now};
use crate::call::Call;
use crate::ending::{EndingCall, Keep};
use crate::failure::Failure;
use crate::request::Path;

/// List the people whose certificates are revoked.
#[utoipa::path(
    get, path = "/v1/revoked-operators", tag = "access", operation_id = "list_revoked_operators",
    responses((status = 200, description = "The people, sorted by name.", body = RevokedList))
)]
pub(crate) async fn list(State(api): State<Shared>) -> Result<Json<RevokedList>, Failure> {
    let records = api.records()?;
    Ok(Json(RevokedList { operators: changes::revocations(&records) }))
}

/// Revoke all certificates of a person.
///
/// The cluster refuses present and future certificates with this name. The tokens, accounts and invitations that have
/// come from them end too.
#[utoipa::path(
    put, path = "/v1/revoked-operators/{name}", tag = "access", operation_id = "revoke_operator",
    params(("name" = String, Path, description = "The name of the person: `alice` for `operator:alice` and `admin:alice`."), Keep),
    responses(
        (status = 200, description = "The plan: the tokens, accounts and invitations that depend on it.", body = DependentList),
        (status = 204, description = "The certificates are revoked."),
        (status = 400, description = "This is no name of a person.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn revoke(
    call: EndingCall,
    Path(name): Path<String>,
) -> Result<Response, Failure> {
    let name = PersonName::try_from(name).map_err(|error| Failure::bad(error.to_string()))?;
    let creator = call.call.client.name().to_owned();
    let record = RevokedOperator { format: FORMAT, name, created: now(), creator };
    call.answer(|ending| ending.revoke_operator(&record)).await
}

/// Accept the certificates of a person again.
#[utoipa::path(
    delete, path = "/v1/revoked-operators/{name}", tag = "access", operation_id = "restore_operator",
    params(("name" = String, Path, description = "The name of the person.")),
    responses(
        (status = 204, description = "The certificates are valid again, unless they have expired."),
        (status = 404, description = "The person's certificates are not revoked.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn restore(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    call.write(|records| Ok(changes::restore_operator(records, &name)?)).await?;
    Ok(StatusCode::NO_CONTENT)
}
