//! The HTTP client for the certificate authority. Each request has limits for its time and its size.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::BoxError;
use axum::body::Bytes;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::response::Parts;
use axum::http::{Request, Response, StatusCode};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use reqwest::{Body, Certificate, Client};
use trilith_cluster::certificate::LONGEST_PAUSE;
use trilith_config::cluster_file::api::Acme;
use trilith_host::Boxed;

/// The time limit of a request. Some authorities validate or sign before they answer.
const LIMIT: Duration = Duration::from_mins(2);
/// The time limit of a connection.
const CONNECT: Duration = Duration::from_secs(20);

#[derive(Clone)]
pub(super) struct Http {
    client: Client,
    /// The longest pause in seconds that a refusal has demanded. The library's errors lack it.
    pause: Arc<AtomicU64>,
}

impl Http {
    pub(super) fn new(acme: &Acme, pause: Arc<AtomicU64>) -> reqwest::Result<Self> {
        let mut client = Client::builder().https_only(true).connect_timeout(CONNECT).timeout(LIMIT);
        if let Some(pem) = &acme.authority {
            client = client.tls_certs_only(Certificate::from_pem_bundle(pem.as_str().as_bytes())?);
        }
        Ok(Self { client: client.build()?, pause })
    }

    async fn send(&self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, BoxError> {
        let url = request.uri().clone();
        let request = reqwest::Request::try_from(request.map(Body::wrap))?;
        let (parts, body) =
            Response::<Body>::from(self.client.execute(request).await?).into_parts();
        self.pause.fetch_max(demanded_pause(&parts), Ordering::Relaxed);
        let kind = parts.headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
        if !parts.status.is_success() && !kind.is_some_and(|it| it.contains("json")) {
            return Err(format!("{url} answers with {}", parts.status).into());
        }
        let body = trilith_http::body(body).await?;
        Ok(BytesResponse { parts, body: Box::new(body) })
    }
}

impl HttpClient for Http {
    fn request(&self, request: Request<BodyWrapper<Bytes>>) -> Boxed<Result<BytesResponse, Error>> {
        let http = self.clone();
        Box::pin(async move { http.send(request).await.map_err(Error::Other) })
    }
}

/// The seconds in `Retry-After` of a refusal. A rate limit without a number of seconds gets the longest regular pause.
fn demanded_pause(answer: &Parts) -> u64 {
    let text = answer.headers.get(RETRY_AFTER).and_then(|it| it.to_str().ok());
    match text.and_then(|it| it.parse().ok()) {
        Some(seconds) if !answer.status.is_success() => seconds,
        None if answer.status == StatusCode::TOO_MANY_REQUESTS => LONGEST_PAUSE,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_demands_a_pause() {
        let cases = [(200_u16, "3", 0), (503, "9", 9), (429, "90", 90), (429, "", LONGEST_PAUSE)];
        for (status, header, expected) in cases {
            let answer = Response::builder().status(status).header(RETRY_AFTER, header);
            assert_eq!(demanded_pause(&answer.body(()).unwrap().into_parts().0), expected);
        }
    }
}
