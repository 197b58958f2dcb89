//! `/v1/oidc`: signing in at the site's OIDC provider. These routes are open to strangers.

use axum::extract::{DefaultBodyLimit, State};
use axum::response::Response;
use axum::{Json, Router};
use trilith_cluster::access::oidc::{Finish, Offer, Started};

use super::handler::router;
use crate::api::Shared;
use crate::call::Call;
use crate::failure::Failure;
use crate::oidc::Provider;
use crate::request::Strict;
use crate::sign_ins;

/// The longest request, in bytes. Some providers have codes of several kilobytes.
const LONGEST: usize = 16 << 10;

pub(super) fn routes() -> Router<Shared> {
    let router = router! {
        get_oidc => offer,
        start_oidc => start,
        finish_oidc => finish,
    };
    router.layer(DefaultBodyLimit::max(LONGEST))
}

/// Serves `get_oidc`.
async fn offer(State(api): State<Shared>) -> Json<Offer> {
    Json(Offer { issuer: api.settings.oidc().map(|oidc| oidc.issuer.as_str().to_owned()) })
}

/// Serves `start_oidc`.
async fn start(call: Call) -> Result<Json<Started>, Failure> {
    ask(&call, Provider::start).await.map(Json)
}

/// Serves `finish_oidc`.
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
