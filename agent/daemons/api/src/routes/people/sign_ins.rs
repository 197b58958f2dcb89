//! Lists and ends sign-ins.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use trilith_cluster::access::people::api::SignInList;
use trilith_cluster::records::Key;

use crate::api::{Shared, now};
use crate::call::Call;
use crate::ending::EndingCall;
use crate::failure::Failure;
use crate::request::Path;

/// Serves `list_sign_ins`.
pub(super) async fn list(State(api): State<Shared>) -> Result<Json<SignInList>, Failure> {
    let (records, now) = (api.records()?, now());
    let all = records.sign_ins.values().map(|it| &it.value);
    let trusted = all.filter(|it| it.holder.is_trusted(api.settings.oidc()));
    let mut sign_ins: Vec<_> = trusted.filter_map(|it| it.view(&records, now)).collect();
    sign_ins.sort_by_key(|it| it.created);
    Ok(Json(SignInList { sign_ins }))
}

/// Serves `sign_out`.
pub(super) async fn end(call: Call) -> Result<StatusCode, Failure> {
    if let Some(own) = call.client.sign_in() {
        call.write(|records| Ok(records.delete(&Key::of(own)))).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Serves `end_sign_ins`.
pub(super) async fn end_all(
    call: EndingCall,
    Path(name): Path<String>,
) -> Result<Response, Failure> {
    call.answer(|ending| ending.sign_out(&name)).await
}
