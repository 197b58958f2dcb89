//! The cookie of a browser that has signed in. It contains the token, so it works after a restart of the API and after the
//! floating address has moved, and ends when the token is revoked.

use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, COOKIE, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use tracing::info;

use crate::access::{identify, last};
use crate::api::Api;
use crate::door::Client;
use crate::failure::Failure;

/// POST with a token signs in, and DELETE signs out.
pub(super) const PATH: &str = "/sign-in";
/// With this prefix, other hosts of the domain cannot set the cookie (RFC 6265bis, 4.1.3).
const NAME: &str = "__Host-trilith=";
/// The seconds for which a browser keeps the cookie.
const LIFETIME: u32 = 12 * 3600;

/// Replaces the cookie by the header `Authorization`. Returns whether there was one.
pub(super) fn to_header(headers: &mut HeaderMap) -> bool {
    // Other programs on the domain can have cookies that are not ASCII.
    let mut pairs =
        headers.get_all(COOKIE).iter().flat_map(|it| it.as_bytes().split(|c| *c == b';'));
    let token = pairs.find_map(|pair| pair.trim_ascii().strip_prefix(NAME.as_bytes()));
    let header =
        token.and_then(|token| HeaderValue::from_bytes(&[b"Bearer ", token].concat()).ok());
    let Some(mut header) = header else { return false };
    header.set_sensitive(true);
    headers.remove(COOKIE);
    headers.insert(AUTHORIZATION, header);
    true
}

/// Sets or removes the cookie. `has_header`: the client has sent the header `Authorization` itself.
pub(super) fn answer(
    api: &Api,
    client: &Client,
    request: &Request,
    has_header: bool,
) -> Result<Response, Failure> {
    match *request.method() {
        Method::POST if has_header => {
            let (who, from) = (identify(api, client, request)?.name, client.from);
            let header = request.headers().get(AUTHORIZATION).and_then(|it| it.to_str().ok());
            let token = header.and_then(|it| it.split_whitespace().nth(1)).unwrap_or_default();
            info!(operator = who, %from, "{who} from {from} has signed in to the web page");
            Ok(set(token, LIFETIME))
        }
        Method::POST => Err(Failure::new(StatusCode::UNAUTHORIZED, "signing in needs a token")),
        Method::DELETE => Ok(last(set("", 0))),
        _ => Err(Failure::new(StatusCode::METHOD_NOT_ALLOWED, "this path has other methods")),
    }
}

fn set(token: &str, seconds: u32) -> Response {
    let cookie =
        format!("{NAME}{token}; Max-Age={seconds}; Path=/; Secure; HttpOnly; SameSite=Strict");
    (StatusCode::NO_CONTENT, [(SET_COOKIE, cookie)]).into_response()
}
