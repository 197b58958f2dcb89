//! `/v1/login-code`: a person who is signed in on the page lets `trilith login` sign in too.

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use trilith_cluster::access::login_codes::{AskLogin, ConfirmLogin, LoginCode};
use trilith_cluster::access::people::api::{SignInView, SignedIn};

use crate::access::{Outcome, refuse};
use crate::api::{now, random};
use crate::call::Call;
use crate::failure::Failure;
use crate::records::retry;
use crate::request::Strict;
use crate::sign_ins;

/// Serves `ask_login_code`.
pub(super) async fn ask(
    call: Call,
    Strict(request): Strict<AskLogin>,
) -> Result<Response, Failure> {
    let code = LoginCode::new(&request, call.client.from)?;
    retry(|| async {
        let records = call.records()?;
        let Some((changes, new, text)) = code.redeem(&records, &random()?, now()) else {
            return Ok(Some((StatusCode::ACCEPTED, Json(code.clone())).into_response()));
        };
        let SignInView { name, role, expires, .. } =
            new.view(&records, now()).ok_or_else(|| refuse("the access has just ended"))?;
        if !call.writer()?.commit(changes).await? {
            return Ok(None);
        }
        let signed =
            SignedIn { name, role, expires, token: Some(text), recovery_codes: Vec::new() };
        sign_ins::log(&signed, call.client.from, "with a confirmed code");
        Ok::<_, Failure>(Some(sign_ins::answer(signed, false)))
    })
    .await
}

/// Serves `confirm_login_code`.
pub(super) async fn confirm(
    call: Call,
    Strict(request): Strict<ConfirmLogin>,
) -> Result<Response, Failure> {
    let Some(own) = call.client.sign_in() else {
        let reason = "only a sign-in can confirm a code: sign in on the page of the cluster";
        return Err(Failure::conflict(reason));
    };
    let code = LoginCode::typed(&request, call.client.from)?;
    call.write(|records| Ok(code.confirm(records, own, now())?.and(call.client.proof(records)?)))
        .await?;
    let outcome = Outcome(format!("for a command at {}", code.address));
    Ok((StatusCode::NO_CONTENT, Extension(outcome), ()).into_response())
}
