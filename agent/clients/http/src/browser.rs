//! Rules for the servers that browsers use: the API of a node, and `trilith web`.

use hyper::HeaderMap;
use hyper::header::{HOST, ORIGIN};

/// The longest body of a request that a server keeps, to send it to another node after a redirect.
pub const REPEATABLE: u64 = 2 << 20;

/// Whether a browser has sent this request for a page of another origin. Another port is another origin, although it shares
/// the cookies. `scheme` is that of the server.
pub fn is_foreign(headers: &HeaderMap, scheme: &str) -> bool {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    let own = format!("{scheme}://{}", host.unwrap_or_default());
    // `none`: a person has entered the URL.
    headers.get("sec-fetch-site").is_some_and(|site| site != "same-origin" && site != "none")
        || headers.get(ORIGIN).is_some_and(|origin| *origin != *own)
}
