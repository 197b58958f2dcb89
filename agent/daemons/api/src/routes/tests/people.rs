use std::time::Duration;

use axum::http::request::Builder;
use tokio::time::{Instant, advance, timeout};
use trilith_cluster::access::people::codes;
use trilith_config::secrets::sealing::Sealer;

use super::access::bearer;
use super::web::{cookie, layered};
use super::*;
use crate::access::{by_key, refused};
use crate::api::now;

mod endings; // rights end with their origin; login codes

const PASSWORD: &str = "correct horse battery";

/// A coordinator, with the layer for browsers.
struct Site {
    api: Shared,
    routes: Router,
    /// The step of TOTP at the beginning. This one and the next one stay valid for at least 30 s.
    step: u64,
}

impl Site {
    fn new() -> Self {
        let mut records = records();
        for node in [1, 2] {
            report(&mut records, node).format = FORMAT_OF_0_3;
        }
        Self::with(Handle::in_memory(records))
    }

    fn with(handle: Handle) -> Self {
        let mut settings = api(1, records()).settings.clone();
        settings.sealer = Some(Sealer::new("key".to_owned().into()));
        let api = Api::new(settings, None, handle);
        Self { routes: layered(Arc::clone(&api), 0), api, step: now() / codes::PERIOD }
    }

    /// `line` has the method and the path. The value of a new cookie appears in the answer as `cookie`.
    async fn ask(&self, from: (Builder, Option<Right>), line: &str, body: Value) -> (u16, Value) {
        let (method, path) = line.split_once(' ').unwrap();
        let request = from.0.method(method).uri(path).body(Body::from(body.to_string())).unwrap();
        let (status, headers, mut answer) =
            Box::pin(answer_of(self.routes.clone(), from.1, request)).await;
        if let Some(set) = headers.get("set-cookie") {
            answer["cookie"] = json!(set.to_str().unwrap().split(['=', ';']).nth(1));
        }
        (status.as_u16(), answer)
    }

    async fn owner(&self, line: &str, body: Value) -> (u16, Value) {
        self.ask((Request::builder(), Some(Right::Upgrade)), line, body).await
    }

    async fn browser(&self, token: &Value, line: &str, body: Value) -> (u16, Value) {
        self.ask((cookie(token.as_str().unwrap()), None), line, body).await
    }

    async fn stranger(&self, line: &str, body: Value) -> (u16, Value) {
        self.browser(&json!("stale"), line, body).await
    }

    /// The role of a token; null if it is refused.
    async fn role(&self, token: &Value) -> Value {
        self.browser(token, "GET /v1/identity", Value::Null).await.1["role"].clone()
    }

    fn code(&self, form: &Value, later: u64) -> Value {
        json!(codes::code(form["totp"].as_str().unwrap(), self.step + later))
    }

    /// Invites alice. Returns the request that accepts the invitation.
    async fn invite(&self) -> Value {
        let (_, user) =
            self.owner("POST /v1/users", json!({"name": "alice", "role": "user"})).await;
        let secret = user["link"].as_str().unwrap().strip_prefix("https://10.0.0.1/#invitation=");
        let (_, shown) = self.stranger("POST /v1/invitation", json!({"invitation": secret})).await;
        let code = self.code(&shown, 0);
        json!({"invitation": secret, "password": PASSWORD, "totp": shown["totp"], "code": code})
    }

    async fn accept(&self, form: &Value) -> (u16, Value) {
        self.stranger("POST /v1/invitation/accept", form.clone()).await
    }

    /// Adds alice. Returns her first sign-in, and her next code.
    async fn alice(&self) -> (Value, Value) {
        let form = self.invite().await;
        let (status, first) = self.accept(&form).await;
        assert_eq!((status, &first["name"]), (200, &json!("user:alice")), "{first}");
        (first, self.code(&form, 1))
    }

    async fn sign_in(&self, name: &str, password: &str, code: &Value) -> (u16, Value) {
        let body = json!({"name": name, "password": password, "code": code, "cookie": true});
        self.stranger("POST /v1/sign-in", body).await
    }
}

fn assert_one_wins(answers: &((u16, Value), (u16, Value))) {
    let (one, other) = (answers.0.0, answers.1.0);
    assert_eq!((one.min(other), one.max(other)), (200, 401));
}

#[tokio::test(start_paused = true)]
async fn invitation_survives_mistakes_and_is_accepted_once() {
    let site = Site::new();
    let (form, second) = (site.invite().await, Site::with(site.api.records.clone()));
    for (field, expected) in [("password", 400), ("code", 400), ("totp", 400), ("invitation", 401)]
    {
        let mut wrong = form.clone();
        wrong[field] = json!("short");
        assert_eq!(site.accept(&wrong).await.0, expected, "{field}");
    }
    assert_eq!(site.stranger("POST /v1/invitation/accept?plan=true", form.clone()).await.0, 400);
    assert_one_wins(&tokio::join!(site.accept(&form), second.accept(&form)));
    assert_eq!(site.accept(&form).await.0, 401);
    assert_eq!(site.sign_in("alice", PASSWORD, &form["code"]).await.0, 401);
}

#[tokio::test(start_paused = true)]
async fn two_coordinators_accept_each_code_once() {
    let site = Site::new();
    let ((first, next), second) = (site.alice().await, Site::with(site.api.records.clone()));
    for code in [&next, &first["recovery_codes"][0]] {
        let [one, other] = [&site, &second].map(|it| it.sign_in("alice", PASSWORD, code));
        assert_one_wins(&tokio::join!(one, other));
        assert_eq!(site.sign_in("alice", PASSWORD, code).await.0, 401);
    }
    assert_eq!(site.owner("GET /v1/users", Value::Null).await.1["users"][0]["recovery_codes"], 9);
}

#[tokio::test(start_paused = true)]
async fn refusals_are_alike_and_a_stranger_locks_nobody_out() {
    let site = Site::new();
    let (_, next) = site.alice().await;
    let refusal = site.sign_in("alice", PASSWORD, &json!("1")).await;
    for name in ["alice"; 6].into_iter().chain(["bob"]) {
        let start = Instant::now();
        assert_eq!(site.sign_in(name, "guess", &next).await, refusal);
        assert_eq!(start.elapsed().as_secs(), 1);
    }
    let (_, signed) = site.sign_in("Alice", PASSWORD, &next).await;
    assert!(signed["token"].is_null() && site.role(&signed["cookie"]).await == "user");
    assert_eq!(site.sign_in("alice", &"a".repeat(40_000), &next).await.0, 413);
}

#[tokio::test(start_paused = true)]
async fn wrong_codes_pause_the_app_but_not_the_recovery_codes() {
    let site = Site::new();
    let (first, next) = site.alice().await;
    for code in [&json!("1"); 5].into_iter().chain([&next]) {
        assert_eq!(site.sign_in("alice", PASSWORD, code).await.0, 401);
    }
    assert_eq!(site.sign_in("alice", PASSWORD, &first["recovery_codes"][0]).await.0, 200);
    advance(Duration::from_secs(30)).await;
    assert_eq!(site.sign_in("alice", PASSWORD, &next).await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn sign_ins_and_their_consoles_follow_the_person() {
    for (line, body, role) in [
        ("PATCH /v1/users/alice", json!({"role": "viewer"}), json!("viewer")),
        ("POST /v1/users/alice/reset", json!({}), Value::Null),
        ("DELETE /v1/users/alice", Value::Null, Value::Null),
        ("DELETE /v1/sign-ins/user:alice", Value::Null, Value::Null),
    ] {
        let site = Site::new();
        let token = site.alice().await.0["token"].clone();
        let from = Ipv4Addr::LOCALHOST.into();
        let mut client = Client { from, identity: None, identified: Arc::default() };
        by_key(&site.api, &mut client, token.as_str().unwrap()).unwrap();
        let closes = || timeout(Duration::from_secs(1), refused(&site.api, &client));
        site.owner(&format!("{line}?plan=true"), body.clone()).await;
        assert!(closes().await.is_err(), "{line}");
        site.owner(line, body).await;
        assert!(closes().await.is_ok(), "{line}");
        // A new person with the name of a deleted one does not revive the sign-in.
        site.owner("POST /v1/users", json!({"name": "alice", "role": "owner"})).await;
        assert_eq!(site.role(&token).await, role, "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn new_password_needs_the_old_one_and_ends_other_sign_ins() {
    let site = Site::new();
    let ((first, next), chosen) = (site.alice().await, "another long phrase");
    let (own, spare) = (&first["token"], &first["recovery_codes"]);
    let (_, other) = site.sign_in("alice", PASSWORD, &spare[0]).await;
    for (password, expected) in [("guess", 403), (PASSWORD, 204)] {
        let body = json!({"password": password, "code": next, "new_password": chosen});
        assert_eq!(site.browser(own, "PUT /v1/password", body).await.0, expected);
    }
    assert!(site.role(own).await == "user" && site.role(&other["cookie"]).await.is_null());
    assert_eq!(site.sign_in("alice", PASSWORD, &spare[1]).await.0, 401);
    assert_eq!(site.sign_in("alice", chosen, &spare[1]).await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn cookie_for_a_token_ends_at_the_sign_out_and_with_the_token() {
    let site = Site::new();
    let (_, created) = site.owner("POST /v1/tokens", json!({"name": "ci", "role": "user"})).await;
    let paste = async |token: &Value| {
        let from = (bearer(token.as_str().unwrap()), None);
        site.ask(from, "POST /sign-in", Value::Null).await.1["cookie"].clone()
    };
    let (one, other) = (paste(&created["token"]).await, paste(&created["token"]).await);
    assert_eq!(paste(&one).await, one, "a sign-in does not renew itself");
    for _ in 0..2 {
        let left = site.browser(&one, "DELETE /sign-in", Value::Null).await;
        assert_eq!(left, (204, json!({"cookie": ""})));
    }
    assert!(site.role(&one).await.is_null() && site.role(&other).await == "user");
    site.owner("DELETE /v1/tokens/ci", Value::Null).await;
    assert!(site.role(&other).await.is_null());
}
