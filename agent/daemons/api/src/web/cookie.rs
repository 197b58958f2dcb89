//! The cookie of a browser that has signed in. It contains the token of the sign-in, so it works after a restart of the API
//! and after the floating address has moved.

use axum::http::header::{AUTHORIZATION, COOKIE, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use trilith_cluster::access::sign_ins::LIFETIME;
use trilith_cluster::records::Transaction;
use trilith_config::secrets::Secret;
use trilith_endpoints::{Declaration as _, set_cookie};

use crate::access::{bearer_text, last};
use crate::call::Call;
use crate::failure::Failure;
use crate::sign_ins;

/// POST with a token signs in, and DELETE signs out.
pub(crate) const PATH: &str = set_cookie::ENDPOINT.path;
/// With this prefix, other hosts of the domain cannot set the cookie (RFC 6265bis, 4.1.3).
const NAME: &str = "__Host-trilith=";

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

/// Exchanges a token for a cookie with a sign-in. The cookie gets the given token if that is a sign-in already.
pub(crate) async fn sign_in(call: Call, headers: HeaderMap) -> Result<Response, Failure> {
    let api = &call.api;
    let new = match call.client.token_holder() {
        _ if call.plan => return Ok(StatusCode::NO_CONTENT.into_response()),
        Some(holder) => {
            api.may_change(&call.uri)?;
            sign_ins::store(api, holder, |_| Ok(Transaction::default())).await?.token
        }
        None => None,
    };
    let given = headers.get(AUTHORIZATION).map_or("", bearer_text);
    let cookie = header(new.as_ref().map_or(given, Secret::reveal), LIFETIME);
    Ok((StatusCode::NO_CONTENT, [(SET_COOKIE, cookie)]).into_response())
}

/// Removes the cookie with the answer to a sign-out, also if that has failed.
pub(super) fn remove(answer: Response) -> Response {
    let has_ended = answer.status() == StatusCode::UNAUTHORIZED;
    let answer = if has_ended { StatusCode::NO_CONTENT.into_response() } else { answer };
    last(([(SET_COOKIE, header("", 0))], answer).into_response())
}

/// The value of the header `Set-Cookie`.
pub(crate) fn header(token: &str, seconds: u64) -> String {
    format!("{NAME}{token}; Max-Age={seconds}; Path=/; Secure; HttpOnly; SameSite=Strict")
}
