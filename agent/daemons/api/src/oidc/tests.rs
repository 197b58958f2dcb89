use std::collections::BTreeMap;
use std::future::{pending, ready};
use std::sync::{Arc, Mutex};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair as _};
use axum::extract::State;
use axum::http::{HeaderMap, Uri};
use axum::{Json, Router};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use futures_util::FutureExt as _;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use trilith_cluster::access::Role;
use trilith_cluster::access::oidc::Finish;
use trilith_cluster::access::sign_ins::Holder;

use super::provider::hash;
use super::token::{Expected, verify};
use super::*;
use crate::api::now;

/// The answers of a provider by their paths, and those of its token endpoint by their codes.
type Answers = Arc<Mutex<BTreeMap<String, Value>>>;

/// A provider on the loopback interface.
struct Site {
    issuer: String,
    answers: Answers,
    connector: Connector,
}

fn fields(text: &str) -> BTreeMap<String, String> {
    form_urlencoded::parse(text.as_bytes()).into_owned().collect()
}

/// The code of a browser is its PKCE challenge, so only the right verifier finds the tokens.
async fn answer(
    State(answers): State<Answers>,
    uri: Uri,
    headers: HeaderMap,
    body: String,
) -> (StatusCode, Json<Value>) {
    let (mut answers, form) = (answers.lock().unwrap(), fields(&body));
    let found = if uri.path() == "/token" {
        // Like Okta, it accepts exactly one of the two ways to name the client.
        let basic = format!("Basic {}", STANDARD.encode("trilith:a%20%2B"));
        let is_known = match (headers.get("authorization"), form.get("client_id")) {
            (Some(header), None) => *header == basic,
            (None, Some(id)) => id == "trilith",
            _ => false,
        };
        answers.remove(&hash(&form["code_verifier"])).filter(|_| is_known)
    } else {
        answers.get(uri.path()).cloned()
    };
    let json = found.unwrap_or_else(|| json!({"error": "invalid_grant"}));
    (if json["error"].is_null() { StatusCode::OK } else { StatusCode::BAD_REQUEST }, Json(json))
}

impl Site {
    async fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("http://{}/", listener.local_addr().unwrap());
        let site = Self { issuer, answers: Answers::default(), connector: Connector::new() };
        let routes: Router = Router::new().fallback(answer).with_state(Arc::clone(&site.answers));
        tokio::spawn(async move { axum::serve(listener, routes).await });
        let mut metadata =
            json!({"issuer": site.issuer, "jwks_uri": format!("{}keys", site.issuer)});
        for name in ["authorization", "token", "userinfo"] {
            metadata[format!("{name}_endpoint")] = format!("{}{name}", site.issuer).into();
        }
        site.set("/.well-known/openid-configuration", metadata);
        site
    }

    fn set(&self, name: &str, json: Value) {
        self.answers.lock().unwrap().insert(name.to_owned(), json);
    }

    async fn provider(&self) -> Provider {
        let roles = json!({"viewer": ["staff"], "admin": ["ops"], "owner": ["bosses"]});
        let oidc = json!({
            "issuer": self.issuer, "client_id": "trilith", "scopes": [], "groups_claim": "groups", "roles": roles,
        });
        let settings = json!({
            "cluster": "attic", "node": 1, "nodes": {}, "zookeeper": [],
            "api": {"name": "cloud.example.net", "oidc": oidc}, "oidc_secret": "a +",
        });
        let settings: Settings = serde_json::from_value(settings).unwrap();
        self.connector.provider(&settings).await.unwrap()
    }

    /// Replaces the key, and signs an ID token for a code. `changes` has other claims, or another `alg`.
    fn issue(&self, code: &str, nonce: &str, changes: &Value) {
        let encode = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        let random = SystemRandom::new();
        let private = EcdsaKeyPair::generate_pkcs8(&ES256, &random).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(&ES256, private.as_ref()).unwrap();
        let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
        let key = json!({"kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y)});
        self.set("/keys", json!({"keys": [{"kty": "unknown"}, key]}));
        let mut claims = json!({
            "alg": "ES256", "iss": self.issuer, "aud": "trilith", "sub": "17", "exp": now() + 300, "nonce": nonce,
            "preferred_username": "ol\nga", "groups": ["ops", "staff"],
        });
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let parts = [json!({"alg": claims["alg"]}), claims];
        let message = parts.map(|part| encode(part.to_string().as_bytes())).join(".");
        let proof = encode(pair.sign(&random, message.as_bytes()).unwrap().as_ref());
        self.set(code, json!({"id_token": format!("{message}.{proof}"), "access_token": "access"}));
    }

    /// The request of a browser that returns from the provider.
    async fn visit(&self, changes: Value) -> Finish {
        let started = self.provider().await.start().await.unwrap();
        assert!(!started.url.contains(&started.secret));
        let query = fields(started.url.split_once('?').unwrap().1);
        let (state, code) = (query["state"].clone(), query["code_challenge"].clone());
        self.issue(&code, &query["nonce"], &changes);
        Finish { secret: started.secret, state, code, iss: Some(self.issuer.clone()) }
    }

    async fn accepts(&self, request: Finish) -> Role {
        let holder = self.provider().await.finish(request).await.unwrap();
        let Holder::Provider { issuer, subject, name, role } = holder else {
            panic!("another holder")
        };
        assert_eq!([issuer, subject, name], [self.issuer.as_str(), "17", "olga"]);
        role
    }

    async fn refuses(&self, request: Finish, status: u16, words: &str) {
        fails(self.provider().await.finish(request).await, status, words);
    }
}

fn fails<T>(result: Result<T, Failure>, expected: u16, words: &str) {
    let Some(Failure::Refused { status, detail, .. }) = result.err() else {
        panic!("not refused: {words}")
    };
    assert!(status == expected && detail.contains(words), "{words}: {status}: {detail}");
}

#[tokio::test]
async fn a_code_gives_the_highest_role_once() {
    let site = Site::new().await;
    let request = site.visit(json!({"exp": 1e11})).await;
    assert_eq!(site.accepts(request.clone()).await, Role::Admin);
    site.refuses(request, 401, "invalid_grant").await;
}

#[tokio::test]
async fn a_new_key_counts_at_once_and_a_withdrawn_one_does_not() {
    let site = Site::new().await;
    site.accepts(site.visit(json!({})).await).await;
    let old = site.visit(json!({})).await;
    site.accepts(site.visit(json!({})).await).await;
    site.refuses(old, 401, "no signature").await;
}

#[tokio::test]
async fn tokens_with_one_wrong_value_are_refused() {
    let site = Site::new().await;
    for (changes, words) in [
        (json!({"iss": "https://id.example.net/"}), "issuer"),
        (json!({"aud": "wiki"}), "audience"),
        (json!({"aud": "wiki", "azp": "trilith"}), "audience"),
        (json!({"aud": ["trilith", "wiki"]}), "audience"),
        (json!({"azp": "wiki"}), "audience"),
        (json!({"nonce": "another"}), "nonce"),
        (json!({"nonce": null}), "nonce"),
        (json!({"exp": now() - 61}), "expired"),
        (json!({"exp": null}), "expired"),
        (json!({"nbf": now() + 600}), "not yet valid"),
        (json!({"nbf": 1e11}), "not yet valid"),
        (json!({"sub": ""}), "subject"),
        (json!({"alg": "none"}), "algorithm"),
        (json!({"alg": "HS256"}), "algorithm"),
        (json!({"alg": "RS256"}), "no signature"),
    ] {
        site.refuses(site.visit(changes).await, 401, words).await;
    }
}

#[tokio::test]
async fn only_the_browser_that_has_started_can_finish() {
    let site = Site::new().await;
    let other = site.visit(json!({})).await;
    let own = site.visit(json!({})).await;
    site.refuses(Finish { secret: other.secret, ..own.clone() }, 401, "state").await;
    site.refuses(Finish { iss: Some("another".into()), ..own.clone() }, 401, "issuer").await;
    site.accepts(own).await;
}

#[tokio::test]
async fn userinfo_gives_the_groups_if_the_token_has_none() {
    let site = Site::new().await;
    site.set("/userinfo", json!({"sub": "17", "groups": "staff"}));
    assert_eq!(site.accepts(site.visit(json!({"groups": null})).await).await, Role::Viewer);
    site.refuses(site.visit(json!({"groups": ["Ops"]})).await, 403, "has [Ops]").await;
    site.set("/userinfo", json!({"sub": "18", "groups": "staff"}));
    site.refuses(site.visit(json!({"groups": null})).await, 502, "another subject").await;
}

#[tokio::test]
async fn wrong_metadata_is_refused() {
    let site = Site::new().await;
    for (metadata, words) in [
        (json!({"issuer": site.issuer.trim_end_matches('/')}), "its issuer is"),
        (json!({"issuer": site.issuer, "authorization_endpoint": "javascript:0"}), "with HTTPS"),
        (json!("x".repeat(600_000)), "too long"),
    ] {
        site.set("/.well-known/openid-configuration", metadata);
        fails(site.provider().await.start().await, 502, words);
    }
}

#[tokio::test]
async fn a_public_client_names_itself_in_the_body() {
    let site = Site::new().await;
    let public = Provider { secret: None, ..site.provider().await };
    public.finish(site.visit(json!({})).await).await.unwrap();
}

#[tokio::test]
async fn only_a_verified_mail_address_gives_a_role() {
    let site = Site::new().await;
    let finish = async |verified: Value, info: Value| {
        site.set("/userinfo", info);
        let mut provider = site.provider().await;
        provider.settings.groups_claim = "email".to_owned();
        provider
            .finish(site.visit(json!({"email": "bosses", "email_verified": verified})).await)
            .await
    };
    let info = |verified| json!({"sub": "17", "email": "staff", "email_verified": verified});
    for verified in [json!(false), json!("false"), Value::Null] {
        fails(finish(verified, info(false)).await, 403, "email_verified");
    }
    for (verified, expected) in [(json!(true), Role::Owner), (Value::Null, Role::Viewer)] {
        let holder = finish(verified, info(true)).await.unwrap();
        assert!(matches!(holder, Holder::Provider { role, .. } if role == expected));
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_provider_takes_few_places_for_a_limited_time() {
    let connector = Connector::new();
    let silence = pending::<Result<(), Failure>>;
    fails(connector.limited(silence()).await, 502, "in time");
    let start = Instant::now();
    for _ in 0..2 * PLACES {
        // The client disconnects.
        assert!(connector.limited(silence()).now_or_never().is_none());
    }
    tokio::time::advance(PATIENCE / 2).await;
    assert_eq!(connector.limited(ready(Ok(7))).await, Ok(7));
    assert_eq!(start.elapsed().as_secs(), PATIENCE.as_secs());
}

/// The token and the key are from npm's `oidc-provider`.
#[test]
fn rsa_signature_of_a_real_provider_is_verified() {
    let sample: Value = serde_json::from_str(include_str!("rs256.json")).unwrap();
    let (token, keys) = (sample["token"].as_str().unwrap(), sample["keys"].as_array().unwrap());
    let expected =
        Expected { issuer: "https://127.0.0.1:8443", client: "trilith", nonce: "n", now: 0 };
    assert_eq!(verify(token, keys, &expected).unwrap()["sub"], "olga");
    // The subject becomes `olgb`.
    let changed = token.replace("OiJvbGdh", "OiJvbGdi");
    assert!(verify(&changed, keys, &expected).unwrap_err().contains("no signature"));
}
