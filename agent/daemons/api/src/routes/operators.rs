//! `/v1/revoked-operators`: people whose certificates the cluster refuses, although they have not expired.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use trilith_cluster::access::changes;
use trilith_cluster::access::operators::{RevokedList, RevokedOperator};
use trilith_cluster::records::format::FORMAT;
use trilith_types::names::PersonName;

use crate::api::{Shared, now};
use crate::call::Call;
use crate::ending::EndingCall;
use crate::failure::Failure;
use crate::request::Path;

/// Serves `list_revoked_operators`.
pub(crate) async fn list(State(api): State<Shared>) -> Result<Json<RevokedList>, Failure> {
    let records = api.records()?;
    Ok(Json(RevokedList { operators: changes::revocations(&records) }))
}

/// Serves `revoke_operator`.
pub(crate) async fn revoke(
    call: EndingCall,
    Path(name): Path<String>,
) -> Result<Response, Failure> {
    let name = PersonName::try_from(name).map_err(|error| Failure::bad(error.to_string()))?;
    let creator = call.call.client.name().to_owned();
    let record = RevokedOperator { format: FORMAT, name, created: now(), creator };
    call.answer(|ending| ending.revoke_operator(&record)).await
}

/// Serves `restore_operator`.
pub(crate) async fn restore(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    call.write(|records| Ok(changes::restore_operator(records, &name)?)).await?;
    Ok(StatusCode::NO_CONTENT)
}
