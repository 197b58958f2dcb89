//! `/v1/oidc`: signing in at the site's OIDC provider. These routes are open to strangers.

use axum::Json;
use axum::extract::{DefaultBodyLimit, State};
use axum::response::Response;
use trilith_cluster::access::oidc::{Finish, Offer, Started};
use trilith_cluster::access::people::api::SignedIn;
use trilith_cluster::vms::api::Problem;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::api::Shared;
use crate::call::Call;
use crate::failure::Failure;
use crate::oidc::Provider;
use crate::request::Strict;
use crate::sign_ins;

/// The longest request, in bytes. Some providers have codes of several kilobytes.
const LONGEST: usize = 16 << 10;

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::new()
        .routes(routes!(offer))
        .routes(routes!(start))
        .routes(routes!(finish))
        .layer(DefaultBodyLimit::max(LONGEST))
}

/// Show the identity provider.
#[utoipa::path(
    get, path = "/v1/oidc", tag = "access", operation_id = "get_oidc",
    responses((status = 200, description = "The provider, if there is one.", body = Offer))
)]
async fn offer(State(api): State<Shared>) -> Json<Offer> {
    Json(Offer { issuer: api.settings.oidc().map(|oidc| oidc.issuer.as_str().to_owned()) })
}

/// Start the sign-in of a browser at the identity provider.
#[utoipa::path(
    post, path = "/v1/oidc/start", tag = "access", operation_id = "start_oidc",
    responses(
        (status = 200, description = "The page to open, and the secret to keep.", body = Started),
        (status = 502, description = "The provider is down, or does not fit the settings.", body = Problem, content_type = "application/problem+json"),
    )
)]
async fn start(call: Call) -> Result<Json<Started>, Failure> {
    ask(&call, Provider::start).await.map(Json)
}

/// Finish the sign-in of a browser.
#[utoipa::path(
    post, path = "/v1/oidc/finish", tag = "access", operation_id = "finish_oidc",
    request_body = Finish,
    responses(
        (status = 200, description = "The sign-in. Its token is in a cookie.", body = SignedIn),
        (status = 502, description = "The provider is down, or does not fit the settings.", body = Problem, content_type = "application/problem+json"),
    )
)]
async fn finish(call: Call, Strict(request): Strict<Finish>) -> Result<Response, Failure> {
    let holder = ask(&call, move |provider| provider.finish(request)).await?;
    Ok(sign_ins::answer(sign_ins::begin(&call.api, call.client.from, holder).await?, true))
}

/// Runs one step with the provider, and logs its failure.
async fn ask<T, F>(call: &Call, step: impl FnOnce(Provider) -> F) -> Result<T, Failure>
where
    T: Send + 'static,
    F: Future<Output = Result<T, Failure>> + Send + 'static,
{
    let Call { api, client, .. } = call;
    // A code counts once, so only a node that can record the sign-in may use it.
    call.records()?;
    let provider = api.oidc.provider(&api.settings).await?;
    let result = api.oidc.limited(Box::pin(step(provider))).await;
    result.inspect_err(|failure| sign_ins::log_refusal(api, client, &failure.to_string()))
}
