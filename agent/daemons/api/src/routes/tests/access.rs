use std::collections::BTreeSet;

use axum::http::header::{AUTHORIZATION, CONNECTION, WWW_AUTHENTICATE};
use axum::http::request::Builder;
use trilith_cluster::access::Role;
use trilith_cluster::access::operators::RevokedOperator;
use trilith_cluster::access::people::{Invitation, User};
use trilith_cluster::access::sign_ins::{Holder, SignIn};
use trilith_cluster::access::tokens::{CreateToken, Token};
use trilith_endpoints::least_role;
use trilith_types::names::TokenName;

use super::*;
use crate::api::{now, random};

const ISSUER: &str = "https://id.test";

/// Records with a valid token for each role, and the texts of these tokens.
pub(super) fn with_tokens() -> (Records, [String; 4]) {
    let mut records = records();
    let texts = Role::ALL.map(|role| {
        let request = json!({"name": role, "role": role, "lifetime": 600});
        let request: CreateToken = serde_json::from_value(request).unwrap();
        let (value, text) = Token::new(&request, &[7; 32], "admin:alice", now());
        records.snapshot.tokens.insert(request.name, Versioned { value, version: 0, created: 16 });
        text.reveal().to_owned()
    });
    (records, texts)
}

pub(super) fn bearer(token: &str) -> Builder {
    Request::builder().header(AUTHORIZATION, format!("Bearer {token}"))
}

/// Every method and path in the OpenAPI document.
pub(super) fn operations() -> BTreeSet<(String, String)> {
    let document = serde_json::to_value(trilith_endpoints::document()).unwrap();
    let mut all = BTreeSet::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        for method in item.as_object().unwrap().keys() {
            all.insert((method.to_uppercase(), path.clone()));
        }
    }
    all
}

#[test]
fn the_document_has_all_endpoints_but_itself_and_the_cookie() {
    let listed =
        trilith_endpoints::all().filter(|it| !["/v1/openapi.json", "/sign-in"].contains(&it.path));
    let listed = listed.map(|it| (it.method.as_str().to_owned(), it.path.to_owned()));
    assert_eq!(listed.collect::<BTreeSet<_>>(), operations());
}

#[tokio::test]
async fn every_endpoint_has_a_handler_that_reads_the_parameters_of_its_path() {
    let (records, [.., owner]) = with_tokens();
    let routes = with_provider(Some(ISSUER), records);
    for endpoint in trilith_endpoints::all() {
        let request = bearer(&owner).method(endpoint.method.as_str());
        let request = request.uri(endpoint.path.replace("{name}", "web01"));
        let request = request.body(Body::from("null")).unwrap();
        let (_, _, answer) = answer_of(routes.clone(), None, request).await;
        let detail = answer["detail"].as_str().unwrap_or_default();
        for fault in ["there is no such path", "has other methods", "number of path arguments"] {
            assert!(!detail.contains(fault), "{}: {detail}", endpoint.id);
        }
    }
}

/// Adds sign-ins with this role by password, by a provider and by its token. Returns their texts.
fn sign_in(records: &mut Snapshot, role: Role) -> [String; 3] {
    let request = serde_json::from_value(json!({"name": role, "role": role})).unwrap();
    let user = User::new(&request, Invitation::new(&[7; 32], 1, 0).unwrap().0, "admin", 0);
    records.set(&Key::of(&user), &user, 0, 16);
    let Token { name, sha256, .. } =
        records.tokens.values().find(|it| it.value.role == role).unwrap().value.clone();
    let (issuer, subject) = (ISSUER.to_owned(), role.to_string());
    let provider = Holder::Provider { issuer, subject, name: role.to_string(), role };
    [user.holder(), provider, Holder::Token { name, sha256 }].map(|holder| {
        let (record, text) = SignIn::new(holder, &random().unwrap(), now());
        records.set(&Key::of(&record), &record, 0, 16);
        text.reveal().to_owned()
    })
}

/// The routes of a hypervisor, which sends nothing to the provider.
fn with_provider(issuer: Option<&str>, records: Records) -> Router {
    let roles = json!({"viewer": ["staff"]});
    let oidc = issuer.map(|it| {
        json!({"issuer": it, "client_id": "a", "scopes": [], "groups_claim": "b", "roles": roles})
    });
    let mut settings = api(2, Records::default()).settings.clone();
    settings.api = serde_json::from_value(json!({"name": "cloud.test", "oidc": oidc})).unwrap();
    all(Api::new(settings, None, Handle::fixed(records)))
}

#[tokio::test]
async fn sign_ins_of_a_removed_or_replaced_provider_are_refused() {
    for (issuer, expected) in [(Some(ISSUER), 200), (Some("https://new.test"), 401), (None, 401)] {
        let (mut records, _) = with_tokens();
        let [_, text, _] = sign_in(&mut records.snapshot, Role::Owner);
        let request = bearer(&text).uri("/v1/identity").body(Body::empty()).unwrap();
        assert_eq!(answer_of(with_provider(issuer, records), None, request).await.0, expected);
    }
}

/// The node is no coordinator, so it carries out no change.
#[tokio::test]
async fn each_role_may_use_exactly_the_routes_of_the_table() {
    let (mut records, texts) = with_tokens();
    let mut ways: Vec<_> = Role::ALL.into_iter().zip(texts).collect();
    for role in Role::ALL {
        ways.extend(sign_in(&mut records.snapshot, role).map(|text| (role, text)));
    }
    let routes = with_provider(Some(ISSUER), records);
    for (method, path) in operations() {
        let least = least_role(&method, &path);
        let uri = path.replace("{name}", "web01");
        let roles = ways.iter().map(|(role, text)| (Some(*role), bearer(text)));
        for (role, request) in roles.chain([(None, Request::builder())]) {
            let request =
                request.method(method.as_str()).uri(uri.as_str()).body(Body::from("null"));
            let (status, _, _) = answer_of(routes.clone(), None, request.unwrap()).await;
            let refused = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&status);
            assert_eq!(!refused, role >= least, "{role:?}: {method} {path}: {status}");
        }
    }
}

#[tokio::test]
async fn users_switch_vms_and_only_admins_change_their_descriptions() {
    let (_, [_, user, admin, _]) = with_tokens();
    let spec = json!({"spec": {"memory": 1 << 30}});
    for (token, body, expected) in [
        (&user, &json!({"power": "on"}), StatusCode::TEMPORARY_REDIRECT),
        (&user, &spec, StatusCode::FORBIDDEN),
        (&admin, &spec, StatusCode::TEMPORARY_REDIRECT),
    ] {
        let request = bearer(token).method(Method::PATCH).uri("/v1/vms/web01");
        let request = request.body(Body::from(body.to_string())).unwrap();
        assert_eq!(send(2, with_tokens().0, None, request).await.0, expected, "{body}");
    }
}

/// Each try needs a new connection.
#[tokio::test]
async fn wrong_expired_and_revoked_tokens_are_refused() {
    let (mut records, texts) = with_tokens();
    let [viewer, user, admin, owner] = &texts;
    let names = Role::ALL.map(|role| TokenName::try_from(role.name().to_owned()).unwrap());
    records.snapshot.tokens.get_mut(&names[1]).unwrap().value.expires = now();
    records.snapshot.tokens.remove(&names[2]);
    let wrong = owner.replace("07", "08");
    let answer = async |header: String| {
        let mut copy = super::records();
        copy.snapshot.tokens = records.tokens.clone();
        let request = Request::builder().uri("/v1/vms").header(AUTHORIZATION, header);
        send(1, copy, Some(Right::Upgrade), request.body(Body::empty()).unwrap()).await
    };
    let accepted = [format!("Bearer {viewer}"), format!("bearer {viewer}")];
    for header in accepted {
        assert_eq!(answer(header).await.0, StatusCode::OK);
    }
    let refused =
        [user.as_str(), admin, &wrong, "", "trl_owner_"].map(|token| format!("Bearer {token}"));
    for header in refused.into_iter().chain([format!("Basic {viewer}"), viewer.clone()]) {
        let (status, headers, problem) = answer(header).await;
        assert_eq!(status, StatusCode::UNAUTHORIZED, "{problem}");
        assert_eq!(headers[CONNECTION], "close");
        assert_eq!(headers[WWW_AUTHENTICATE], "Bearer");
    }
}

#[tokio::test]
async fn all_certificates_of_a_revoked_person_are_refused() {
    for (name, expected) in [("alice", StatusCode::UNAUTHORIZED), ("bob", StatusCode::OK)] {
        let record = json!({"format": 1, "name": name, "created": 7, "creator": "admin"});
        let value = serde_json::from_value(record).unwrap();
        let mut records = records();
        records.snapshot.set(&Key::<RevokedOperator>::named(name), &value, 0, 16);
        let request = Request::builder().uri("/v1/vms").body(Body::empty()).unwrap();
        let (status, _, problem) = send(1, records, Some(Right::Upgrade), request).await;
        assert_eq!(status, expected, "{problem}");
    }
}

#[tokio::test]
async fn person_with_an_unreadable_revocation_is_refused() {
    let mut records = records();
    records.snapshot.set_unreadable(&Key::<RevokedOperator>::named("alice"));
    let request = Request::builder().uri("/v1/vms").body(Body::empty()).unwrap();
    let (status, _, problem) = send(1, records, Some(Right::Upgrade), request).await;
    assert_eq!(status, StatusCode::UNAUTHORIZED, "{problem}");
}

/// A client that may search learns that the node does not exist.
#[tokio::test]
async fn logs_are_for_operators_and_for_the_tokens_of_admins() {
    let (_, [_, user, admin, _]) = with_tokens();
    for (request, right, expected) in [
        (bearer(&user), None, 403),
        (bearer(&admin), None, 404),
        (Request::builder(), Some(Right::Look), 404),
    ] {
        let request = request.uri("/v1/logs?node=hv9").body(Body::empty()).unwrap();
        assert_eq!(send(1, with_tokens().0, right, request).await.0, expected);
    }
}

#[tokio::test]
async fn only_admins_control_the_gateway_of_a_share() {
    let (mut records, texts) = with_tokens();
    let mut vm = records.vm_named("web01").unwrap().value.clone();
    let share = json!({"kind": "nfs", "name": "web01", "address": "10.0.0.50/24", "clients": []});
    vm.spec.share = serde_json::from_value(share).unwrap();
    records.snapshot.set(&Key::of(&vm), &vm, 3, 16);
    let routes = all(api(1, records));
    let token = |role: Role| &texts[Role::ALL.iter().position(|it| *it == role).unwrap()];
    let rows = trilith_endpoints::all()
        .filter(|it| it.path.starts_with("/v1/vms/") && it.role == Some(Role::User));
    let tries = rows.map(|it| (Role::User, it.method.as_str(), it.path));
    for (role, method, path) in tries.chain([(Role::Admin, "GET", "/v1/vms/{name}/console")]) {
        let body = match path {
            "/v1/vms/{name}" => json!({"power": "off"}),
            "/v1/vms/{name}/snapshots" => json!({"name": "monday"}),
            _ => json!({}),
        };
        let uri = path.replace("{name}", "web01").replace("{snapshot}", "monday");
        let request =
            bearer(token(role)).method(method).uri(uri).body(Body::from(body.to_string()));
        let (status, _, answer) = answer_of(routes.clone(), None, request.unwrap()).await;
        assert_eq!(
            status == StatusCode::FORBIDDEN,
            role == Role::User,
            "{method} {path}: {answer}"
        );
    }
}
