//! Keeps other users of this computer and other web sites out of `trilith web`.
//!
//! The page exchanges the one-time token of the link for a key, and sends the key with each request. A cookie would not be
//! safe here: browsers send it to every port of 127.0.0.1, also to those of other users.

use std::sync::{Mutex, PoisonError};

use hyper::header::{AUTHORIZATION, COOKIE, HOST, ORIGIN, SEC_WEBSOCKET_PROTOCOL};
use hyper::{Method, Request, StatusCode};
use trilith_http::browser::is_foreign;
use trilith_types::names::sha256_bytes;
use uuid::Uuid;

/// The access to one listener.
pub(super) struct Guard {
    hosts: [String; 2],
    stage: Mutex<Stage>,
}

/// The secret that is valid now, as a digest, so that the time of a comparison reveals nothing.
#[derive(PartialEq)]
enum Stage {
    Token([u8; 32]),
    Key([u8; 32]),
    SignedOut,
}

/// The treatment of a request.
#[derive(Debug, PartialEq)]
pub(super) enum Decision {
    /// It goes to the cluster.
    Pass,
    /// It had the token, and gets this key.
    SignedIn(String),
    SignedOut,
    Refuse(StatusCode, &'static str),
}

impl Guard {
    /// Returns the guard for a port, and its one-time token.
    pub(super) fn new(port: u16) -> (Self, String) {
        let token = secret();
        let port = if port == 80 { String::new() } else { format!(":{port}") };
        let hosts = ["127.0.0.1", "localhost"].map(|host| format!("{host}{port}"));
        (Self { hosts, stage: Mutex::new(Stage::Token(digest(&token))) }, token)
    }

    /// Decides about a request, and removes the headers that are not meant for the cluster.
    pub(super) fn decide<B>(&self, request: &mut Request<B>) -> Decision {
        let decision = self.check(request);
        for name in [AUTHORIZATION, COOKIE, ORIGIN, SEC_WEBSOCKET_PROTOCOL] {
            request.headers_mut().remove(name);
        }
        decision
    }

    fn check<B>(&self, request: &Request<B>) -> Decision {
        let (headers, method, path) = (request.headers(), request.method(), request.uri().path());
        // The name of another site can resolve to 127.0.0.1 (DNS rebinding).
        if !headers.get(HOST).is_some_and(|host| self.hosts.iter().any(|own| host == own)) {
            return Decision::Refuse(StatusCode::FORBIDDEN, "the request is for another host");
        }
        let is_file = ["/", "/console"].contains(&path)
            || (path.starts_with("/web/") && !path.contains(".."));
        if is_file && method == Method::GET {
            return Decision::Pass;
        }
        if is_foreign(headers, "http") {
            return Decision::Refuse(
                StatusCode::FORBIDDEN,
                "the request comes from another web site",
            );
        }
        // The list of protocols is the only header that a page can give to a WebSocket.
        let header = headers.get(AUTHORIZATION).or_else(|| headers.get(SEC_WEBSOCKET_PROTOCOL));
        let given = header.and_then(|it| it.to_str().ok()?.rsplit([' ', ',']).next());
        let given = digest(given.unwrap_or_default());
        let mut stage = self.stage.lock().unwrap_or_else(PoisonError::into_inner);
        match (method, path) {
            (&Method::POST, "/sign-in") if *stage == Stage::Token(given) => {
                let key = secret();
                *stage = Stage::Key(digest(&key));
                Decision::SignedIn(key)
            }
            _ if *stage != Stage::Key(given) => Decision::Refuse(
                StatusCode::UNAUTHORIZED,
                "the link of `trilith web` works once: start the command again for a new one",
            ),
            (&Method::DELETE, "/sign-in") => {
                *stage = Stage::SignedOut;
                Decision::SignedOut
            }
            // A node would put the operator's own token into a cookie.
            (_, "/sign-in") => {
                Decision::Refuse(StatusCode::CONFLICT, "this browser has signed in already")
            }
            _ => Decision::Pass,
        }
    }
}

/// A text with 244 random bits.
fn secret() -> String {
    format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple())
}

fn digest(secret: &str) -> [u8; 32] {
    sha256_bytes(secret.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(line: &str, secret: &str) -> Request<()> {
        let (method, path) = line.split_once(' ').unwrap();
        let request = Request::builder().method(method).uri(path).header(HOST, "127.0.0.1:8000");
        request.header(AUTHORIZATION, format!("Bearer {secret}")).body(()).unwrap()
    }

    fn status(guard: &Guard, mut request: Request<()>) -> u16 {
        if let Decision::Refuse(status, _) = guard.decide(&mut request) {
            status.as_u16()
        } else {
            200
        }
    }

    fn sign_in(guard: &Guard, token: &str) -> String {
        let Decision::SignedIn(key) = guard.decide(&mut request("POST /sign-in", token)) else {
            panic!("refused")
        };
        key
    }

    #[test]
    fn the_token_works_once_and_its_key_until_the_browser_signs_out() {
        let (guard, token) = Guard::new(8000);
        assert_eq!(status(&guard, request("POST /sign-in", "")), 401);
        assert_eq!(status(&guard, request("GET /v1/vms", &token)), 401);
        let key = sign_in(&guard, &token);
        for (line, secret, expected) in [
            ("POST /sign-in", &*token, 401),
            ("POST /sign-in", &key, 409),
            ("GET /web/main.js", "", 200),
            ("GET /web/../v1/vms", "", 401),
            ("DELETE /sign-in", "", 401),
            ("GET /v1/vms", &key, 200),
            ("DELETE /sign-in", &key, 200),
            ("GET /v1/vms", &key, 401),
        ] {
            assert_eq!(status(&guard, request(line, secret)), expected, "{line}");
        }
    }

    #[test]
    fn other_hosts_and_origins_are_refused_and_nodes_get_no_local_secrets() {
        let (guard, token) = Guard::new(8000);
        let key = sign_in(&guard, &token);
        let with = |name, value: &str| {
            let mut request = request("POST /v1/vms", &key);
            request.headers_mut().insert(name, value.parse().unwrap());
            request
        };
        assert_eq!(status(&guard, with(HOST, "example.net:8000")), 403);
        assert_eq!(status(&guard, with(ORIGIN, "http://127.0.0.1:8001")), 403);
        assert_eq!(status(&guard, with(ORIGIN, "http://127.0.0.1:8000")), 200);
        let mut passed = with(COOKIE, "other=1");
        assert_eq!(guard.decide(&mut passed), Decision::Pass);
        assert_eq!(passed.headers().keys().collect::<Vec<_>>(), [HOST]);
    }
}
