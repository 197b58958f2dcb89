//! The layer around the routes for browsers. It serves the web page, and adds what a browser needs to use the API: a cookie
//! instead of a header, a WebSocket instead of a stream, and answers instead of redirects to other nodes.

use std::path::PathBuf;
use std::sync::Arc;

use axum::body::to_bytes;
use axum::extract::{MatchedPath, Request, State};
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Router};
use trilith_endpoints::least_role;
use trilith_http::browser::is_foreign;

use self::relay::Relay;
pub(crate) use self::socket::Pipe;
use self::socket::Socket;
use crate::access::{await_sign_in, identify, last, refuse};
use crate::api::Shared;
use crate::door::Client;
use crate::failure::Failure;

pub(crate) mod cookie; // signing in and out
mod files; // the files of the page
pub(crate) mod relay; // requests that another node answers
mod socket; // consoles and events over WebSockets

/// The folder of the page in the image.
pub(crate) const FILES: &str = "/usr/share/trilith/web";
/// Maximum size of the body of a sign-in, which strangers can send.
const SMALL: usize = 32 << 10;

/// The state of the layer.
pub(crate) struct Web {
    pub(crate) api: Shared,
    /// The folder of the page.
    pub(crate) files: PathBuf,
    pub(crate) relay: Relay,
}

impl Web {
    /// Adds the layer to the routes.
    pub(crate) fn around(self, routes: Router) -> Router {
        routes.layer(middleware::from_fn_with_state(Arc::new(self), layer))
    }
}

async fn layer(
    State(web): State<Arc<Web>>,
    Extension(client): Extension<Client>,
    request: Request,
    next: Next,
) -> Response {
    let answer = answer(&web, client, request, next).await;
    answer.unwrap_or_else(|failure| last(failure.into_response()))
}

async fn answer(
    web: &Web,
    mut client: Client,
    mut request: Request,
    next: Next,
) -> Result<Response, Failure> {
    let Web { api, files, relay } = web;
    api.records.wake().await;
    let has_header = request.headers().contains_key(AUTHORIZATION);
    let has_cookie = !has_header && cookie::to_header(request.headers_mut());
    if let Some(file) = files::get(files, request.method(), request.uri(), request.headers()).await
    {
        // A browser that has signed in keeps its connection.
        return Ok(if identify(api, &client, &request).is_ok() { file } else { last(file) });
    }
    // A browser adds cookies and certificates to the requests of any site, but never this header.
    if !has_header && is_foreign(request.headers(), "https") {
        return Err(Failure::new(StatusCode::FORBIDDEN, "the request comes from another web site"));
    }
    if is_sign_in(&request) {
        return sign_in(web, &client, request, next, has_header).await;
    }
    let headers = request.headers();
    await_sign_in(api, headers).await;
    let socket = Socket::take(&mut request)?;
    let is_relayed = has_cookie || relay::under_name(api, &client, &request).is_some();
    if !is_relayed && socket.is_none() {
        return Ok(next.run(request).await);
    }
    let mut response = if is_relayed {
        client.identity = Some(identify(api, &client, &request)?);
        relay.answer(api, &client, request, next).await
    } else {
        next.run(request).await
    };
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    Ok(match socket {
        Some(socket) => socket.open(response),
        None => response,
    })
}

/// Whether a request is a step of signing in, or removes the cookie.
fn is_sign_in(request: &Request) -> bool {
    let path = request.extensions().get::<MatchedPath>().map_or("", MatchedPath::as_str);
    path == cookie::PATH || (path != "/v1" && least_role(request.method().as_str(), path).is_none())
}

/// Answers such a request, if necessary through a coordinator. A cookie that has ended does not hinder it.
async fn sign_in(
    web: &Web,
    client: &Client,
    request: Request,
    next: Next,
    has_header: bool,
) -> Result<Response, Failure> {
    let (parts, body) = request.into_parts();
    let method = (parts.uri.path() == cookie::PATH).then(|| parts.method.clone());
    if method == Some(Method::POST) && !has_header {
        return Err(refuse("signing in needs a token"));
    }
    let body = to_bytes(body, SMALL).await.map_err(|_| {
        Failure::new(StatusCode::PAYLOAD_TOO_LARGE, "the request is too large, or incomplete")
    })?;
    let request = Request::from_parts(parts, body.into());
    let mut answer = web.relay.answer(&web.api, client, request, next).await;
    answer.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(if method == Some(Method::DELETE) { cookie::remove(answer) } else { last(answer) })
}
