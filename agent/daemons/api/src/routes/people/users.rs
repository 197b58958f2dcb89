//! `/v1/users`: people who sign in with a password.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use serde_json::Value;
use trilith_cluster::access::people::api::{ChangeUser, InviteUser, ResetUser, UserList, UserView};
use trilith_cluster::access::people::{self, Invitation, User};
use trilith_config::secrets::Secret;

use super::credentials::sealer;
use crate::access::Outcome;
use crate::api::{Shared, now, random};
use crate::call::Call;
use crate::ending::EndingCall;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::{Patch, Path, Strict};

/// Serves `list_users`.
pub(super) async fn list(State(api): State<Shared>) -> Result<Json<UserList>, Failure> {
    let (records, now) = (api.records()?, now());
    let users = records.users.values().map(|it| it.value.view(&records, None, now)).collect();
    Ok(Json(UserList { users }))
}

/// Serves `invite_user`.
pub(super) async fn invite(
    call: Call,
    Strict(request): Strict<InviteUser>,
) -> Result<Response, Failure> {
    let (invitation, link) = invitation(&call, request.lifetime)?;
    let user = User::new(&request, invitation, call.client.name(), now());
    let sponsored = |records: &Records| user.with_origin(call.client.origin(records));
    let records = call.records()?;
    let shown = sponsored(&records).view(&records, link, now());
    call.write(|records| {
        Ok(call.client.proof(records)?.and(people::create(records, &sponsored(records))?))
    })
    .await?;
    let status = if call.plan { StatusCode::OK } else { StatusCode::CREATED };
    let outcome = Outcome(format!("invited {} with the role {}", user.name, user.role));
    Ok((status, Extension(outcome), Json(shown)).into_response())
}

/// Serves `change_user`.
pub(super) async fn change(
    call: EndingCall,
    Path(name): Path<String>,
    patch: Patch,
) -> Result<Response, Failure> {
    let request: ChangeUser = patch.change(&Value::Null, &Value::Null)?;
    let (dependents, after) =
        call.carry_out(|ending| ending.change_role(&name, request.role)).await?;
    let outcome = call.outcome(Some(format!("role {}", request.role)), &dependents);
    let user = people::find(&after, &name)?.view(&after, None, now());
    Ok((outcome, Json(UserView { dependents: Some(dependents), ..user })).into_response())
}

/// Serves `reset_user`.
pub(super) async fn reset(
    call: EndingCall,
    Path(name): Path<String>,
    Strict(request): Strict<ResetUser>,
) -> Result<Response, Failure> {
    let (invitation, link) = invitation(&call.call, request.lifetime)?;
    let (dependents, after) = call.carry_out(|ending| ending.reset(&name, &invitation)).await?;
    let outcome = call.outcome(None, &dependents);
    let user = people::find(&after, &name)?.view(&after, link, now());
    Ok((outcome, Json(UserView { dependents: Some(dependents), ..user })).into_response())
}

/// Serves `delete_user`.
pub(super) async fn delete(
    call: EndingCall,
    Path(name): Path<String>,
) -> Result<Response, Failure> {
    call.answer(|ending| ending.delete_user(&name)).await
}

/// A new invitation, and its link unless it is only planned.
fn invitation(call: &Call, lifetime: u64) -> Result<(Invitation, Option<Secret>), Failure> {
    let api = &call.api;
    // Only coordinators have the key. On another node, this refers the client to one.
    call.records()?;
    sealer(api)?;
    let (invitation, secret) = Invitation::new(&random()?, lifetime, now())?;
    // Browsers do not send the fragment, so it appears in no log.
    let path = format!("/#invitation={}", secret.reveal());
    let link = match api.settings.name() {
        Some(name) => format!("https://{name}{path}"),
        None => api.url(api.settings.node, &path)?,
    };
    Ok((invitation, (!call.plan).then(|| link.into())))
}
