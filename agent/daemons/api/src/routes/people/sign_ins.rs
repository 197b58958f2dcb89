//! Lists and ends sign-ins.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use trilith_cluster::access::endings::DependentList;
use trilith_cluster::access::people::api::SignInList;
use trilith_cluster::records::Key;

use crate::api::{Shared, now};
use crate::call::Call;
use crate::ending::{EndingCall, Keep};
use crate::failure::Failure;
use crate::request::Path;

/// List the valid sign-ins.
#[utoipa::path(
    get, path = "/v1/sign-ins", tag = "access", operation_id = "list_sign_ins",
    responses((status = 200, description = "The sign-ins, the oldest first.", body = SignInList))
)]
pub(super) async fn list(State(api): State<Shared>) -> Result<Json<SignInList>, Failure> {
    let (records, now) = (api.records()?, now());
    let all = records.sign_ins.values().map(|it| &it.value);
    let trusted = all.filter(|it| it.holder.is_trusted(api.settings.oidc()));
    let mut sign_ins: Vec<_> = trusted.filter_map(|it| it.view(&records, now)).collect();
    sign_ins.sort_by_key(|it| it.created);
    Ok(Json(SignInList { sign_ins }))
}

/// Sign out.
///
/// This ends the sign-in of this request. Certificates and other tokens stay valid.
#[utoipa::path(
    delete, path = "/v1/sign-in", tag = "access", operation_id = "sign_out",
    responses((status = 204, description = "The sign-in has ended."))
)]
pub(super) async fn end(call: Call) -> Result<StatusCode, Failure> {
    if let Some(own) = call.client.sign_in() {
        call.write(|records| Ok(records.delete(&Key::of(own)))).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// End all sign-ins of a person or a token.
///
/// The tokens, accounts and invitations that have come from this holder end too.
#[utoipa::path(
    delete, path = "/v1/sign-ins/{name}", tag = "access", operation_id = "end_sign_ins",
    params(("name" = String, Path, description = "The name in the list of sign-ins, such as `user:alice`; that of a certificate, such as `admin:alice`; or `operator:*` for all certificates."), Keep),
    responses(
        (status = 200, description = "The plan: the tokens, accounts and invitations that depend on it.", body = DependentList),
        (status = 204, description = "The sign-ins have ended."),
    )
)]
pub(super) async fn end_all(
    call: EndingCall,
    Path(name): Path<String>,
) -> Result<Response, Failure> {
    call.answer(|ending| ending.sign_out(&name)).await
}
