//! `/v1/tokens`: tokens, with which programs and people use the API without a certificate.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use trilith_cluster::access::changes;
use trilith_cluster::access::tokens::{CreateToken, Token, TokenList};

use crate::access::Outcome;
use crate::api::{Shared, now, random};
use crate::call::Call;
use crate::ending::EndingCall;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::Path;
use crate::request::Strict;

/// Serves `list_tokens`.
pub(crate) async fn list(State(api): State<Shared>) -> Result<Json<TokenList>, Failure> {
    let records = api.records()?;
    let tokens = records.tokens.values().map(|token| token.value.view(&records, None));
    Ok(Json(TokenList { tokens: tokens.collect() }))
}

/// Serves `create_token`.
pub(crate) async fn create(
    call: Call,
    Strict(request): Strict<CreateToken>,
) -> Result<Response, Failure> {
    let faults = request.faults();
    if !faults.is_empty() {
        return Err(Failure::wrong(faults));
    }
    let (token, text) = Token::new(&request, &random()?, call.client.name(), now());
    let sponsored = |records: &Records| token.with_origin(call.client.origin(records));
    let records = call.records()?;
    let shown = sponsored(&records).view(&records, (!call.plan).then_some(text));
    call.write(|records| {
        Ok(call.client.proof(records)?.and(changes::create_token(
            records,
            &sponsored(records),
            now(),
        )?))
    })
    .await?;
    if call.plan {
        return Ok(Json(shown).into_response());
    }
    let outcome = Outcome(format!("created {} with the role {}", token.name, token.role));
    let mut response = (StatusCode::CREATED, Json(shown)).into_response();
    response.extensions_mut().insert(outcome);
    Ok(response)
}

/// Serves `revoke_token`.
pub(crate) async fn revoke(
    call: EndingCall,
    Path(name): Path<String>,
) -> Result<Response, Failure> {
    call.answer(|ending| ending.revoke_token(&name)).await
}
