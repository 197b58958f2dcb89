//! `/v1/tokens`: tokens, with which programs and people use the API without a certificate.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use trilith_cluster::access::changes;
use trilith_cluster::access::endings::DependentList;
use trilith_cluster::access::tokens::{CreateToken, Token, TokenList, TokenView};
use trilith_cluster::vms::api::Problem;

use crate::access::Outcome;
use crate::api::{Shared, now, random};
use crate::call::Call;
use crate::ending::{EndingCall, Keep};
use crate::failure::Failure;
use crate::records::Records;
use crate::request::Path;
use crate::request::Strict;

/// List the tokens.
///
/// The list also has expired tokens, but not the secrets.
#[utoipa::path(
    get, path = "/v1/tokens", tag = "access", operation_id = "list_tokens",
    responses((status = 200, description = "All tokens, sorted by name.", body = TokenList))
)]
pub(crate) async fn list(State(api): State<Shared>) -> Result<Json<TokenList>, Failure> {
    let records = api.records()?;
    let tokens = records.tokens.values().map(|token| token.value.view(&records, None));
    Ok(Json(TokenList { tokens: tokens.collect() }))
}

/// Create a token.
///
/// Only this answer contains the token itself. It is valid on every node.
#[utoipa::path(
    post, path = "/v1/tokens", tag = "access", operation_id = "create_token",
    request_body = CreateToken,
    responses(
        (status = 200, description = "The token that would be created.", body = TokenView),
        (status = 201, description = "The token.", body = TokenView),
        (status = 400, description = "The request has wrong values.", body = Problem, content_type = "application/problem+json"),
        (status = 409, description = "There is such a token already.", body = Problem, content_type = "application/problem+json"),
    )
)]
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

/// Revoke a token.
///
/// It is no longer valid on any node, and the consoles that it has opened are closed. The tokens, accounts and invitations
/// that have come from it end too.
#[utoipa::path(
    delete, path = "/v1/tokens/{name}", tag = "access", operation_id = "revoke_token",
    params(("name" = String, Path, description = "The name of the token."), Keep),
    responses(
        (status = 200, description = "The plan: the tokens, accounts and invitations that depend on it.", body = DependentList),
        (status = 204, description = "The token is revoked."),
        (status = 404, description = "There is no such token.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn revoke(
    call: EndingCall,
    Path(name): Path<String>,
) -> Result<Response, Failure> {
    call.answer(|ending| ending.revoke_token(&name)).await
}
