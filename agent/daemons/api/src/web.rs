//! The layer around the routes for browsers. It serves the web page, and adds what a browser needs to use the API: a cookie
//! instead of a header, a WebSocket instead of a stream, and answers instead of redirects to other nodes.

use std::path::PathBuf;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Router};
use trilith_http::browser::is_foreign;

use self::relay::Relay;
pub(crate) use self::socket::Pipe;
use self::socket::Socket;
use crate::access::{identify, last};
use crate::api::Shared;
use crate::door::Client;
use crate::failure::Failure;

mod cookie; // signing in and out
mod files; // the files of the page
pub(crate) mod relay; // requests that another node answers
mod socket; // consoles and events over WebSockets

/// The folder of the page in the image.
pub(crate) const FILES: &str = "/usr/share/trilith/web";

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
    Web { api, files, relay }: &Web,
    mut client: Client,
    mut request: Request,
    next: Next,
) -> Result<Response, Failure> {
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
    if request.uri().path() == cookie::PATH {
        return cookie::answer(api, &client, &request, has_header);
    }
    let socket = Socket::take(&mut request)?;
    if !has_cookie && socket.is_none() {
        return Ok(next.run(request).await);
    }
    let mut response = if has_cookie {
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
