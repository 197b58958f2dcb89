//! The client of the site's OIDC provider.
//!
//! It keeps nothing between requests. The state, the nonce and the PKCE verifier are hashes of a secret that the browser
//! keeps, and each sign-in reads the provider's endpoints and keys again. So any coordinator can finish a sign-in,
//! unfinished ones take no memory, and a change of the keys counts at once.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client};
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::{Instant, timeout_at};
use trilith_config::cluster_file::api::Oidc;
use trilith_node::render::api::settings::Settings;

pub(crate) use self::provider::Provider;
use crate::call::Call;
use crate::failure::Failure;

mod provider; // the code flow
#[cfg(test)]
mod tests;
mod token; // verifies ID tokens

/// Maximum of concurrent requests to the provider. Further ones queue: a refusal would let a stranger keep people out.
const PLACES: usize = 16;
/// The longest wait of a request. It ends before [`crate::door`] closes the connection of a stranger.
const PATIENCE: Duration = Duration::from_secs(20);

/// The limited access to the provider.
pub(crate) struct Connector {
    http: OnceCell<Client>,
    places: Arc<Semaphore>,
}

impl Connector {
    pub(crate) fn new() -> Self {
        Self { http: OnceCell::new(), places: Arc::new(Semaphore::new(PLACES)) }
    }

    /// The provider in the settings. It gets no request yet.
    pub(crate) async fn provider(&self, settings: &Settings) -> Result<Provider, Failure> {
        let (Some(name), Some(oidc)) = (settings.name(), settings.oidc()) else {
            let reason =
                "this cluster has no identity provider: set `api.oidc` in the cluster file";
            return Err(Failure::new(StatusCode::NOT_FOUND, reason));
        };
        let http = self.http.get_or_try_init(|| async { client(oidc) }).await?.clone();
        let page = format!("https://{}/", name.as_str());
        Ok(Provider { http, settings: oidc.clone(), secret: settings.oidc_secret.clone(), page })
    }

    /// Runs the requests to the provider for one client. They keep their place if the client disconnects, because a lookup
    /// in DNS occupies a thread and cannot be cancelled.
    pub(crate) async fn limited<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Failure>> + Send + 'static,
    ) -> Result<T, Failure> {
        let late = || unusable("it does not answer in time");
        let end = Instant::now() + PATIENCE;
        let place = timeout_at(end, Arc::clone(&self.places).acquire_owned()).await;
        let place = place.map_err(|_| late())?;
        Call::finish(async move {
            let result = timeout_at(end, work).await;
            drop(place);
            result.map_err(|_| late())?
        })
        .await
    }
}

fn client(oidc: &Oidc) -> Result<Client, Failure> {
    let failed =
        |error: reqwest::Error| unusable(&format!("cannot prepare TLS: {}", cause(&error)));
    // Sign-ins are rare, and a firewall can forget an idle connection.
    let builder = Client::builder().no_proxy().redirect(Policy::none()).pool_max_idle_per_host(0);
    let mut builder = builder.user_agent("trilith");
    if let Some(authority) = &oidc.authority {
        let all = Certificate::from_pem_bundle(authority.as_str().as_bytes()).map_err(failed)?;
        builder = builder.tls_certs_only(all);
    }
    builder.build().map_err(failed)
}

/// The innermost cause of an error.
fn cause(error: &(dyn std::error::Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), cause)
}

/// The provider is down, or it does not fit the settings.
fn unusable(reason: &str) -> Failure {
    let reason = printable(reason, 500);
    let detail = format!(
        "cannot use the identity provider: {reason}; check the provider and `api.oidc`, or sign in another way"
    );
    Failure::new(StatusCode::BAD_GATEWAY, detail)
}

fn refused(reason: &str) -> Failure {
    Failure::new(StatusCode::UNAUTHORIZED, printable(reason, 500))
}

/// The beginning of a text from the provider, for logs and terminals.
fn printable(text: &str, most: usize) -> String {
    text.chars().filter(|it| !it.is_control()).take(most).collect()
}
