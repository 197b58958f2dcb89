//! Begins sign-ins, for all ways of signing in.

use std::net::IpAddr;

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::SET_COOKIE;
use axum::response::{IntoResponse as _, Response};
use tracing::info;
use trilith_cluster::access::origins::{self, LAPSED};
use trilith_cluster::access::people::api::{SignInView, SignedIn};
use trilith_cluster::access::sign_ins::{self, Holder, LIFETIME, SignIn};
use trilith_cluster::history::Entry;
use trilith_cluster::records::Transaction;

use crate::access::refuse;
use crate::api::{Shared, now, random};
use crate::door::Client;
use crate::failure::Failure;
use crate::quotas;
use crate::records::{Records, Writer, retry};
use crate::web::cookie;

/// Begins a sign-in on a coordinator, and adds it to the history.
pub(crate) async fn begin(api: &Shared, from: IpAddr, holder: Holder) -> Result<SignedIn, Failure> {
    let way = match &holder {
        Holder::Provider { issuer, subject, .. } => format!("as {subject:?} of {issuer}"),
        Holder::User { .. } | Holder::Token { .. } => String::new(),
    };
    let signed =
        store(api, holder.clone(), |records| Ok(origins::renew(records, &holder, now()))).await?;
    log(&signed, from, &way);
    Ok(signed)
}

/// Stores a new sign-in, in one transaction with the changes that `proof` derives from the present records.
pub(crate) async fn store(
    api: &Shared,
    holder: Holder,
    proof: impl Fn(&Records) -> Result<Transaction, Failure> + Send + Sync,
) -> Result<SignedIn, Failure> {
    let writer = Writer::new(api, &holder.name());
    let (new, text) = SignIn::new(holder, &random()?, now());
    let SignInView { name, role, expires, .. } = retry(|| async {
        let records = api.records()?;
        let changes = proof(&records)?.and(sign_ins::create(&records, &new));
        let view = new
            .view(&records, now())
            .ok_or_else(|| refuse(format!("the access has just ended, or {LAPSED}")))?;
        Ok::<_, Failure>(writer.commit(changes).await?.then_some(view))
    })
    .await?;
    Ok(SignedIn { name, role, expires, token: Some(text), recovery_codes: Vec::new() })
}

/// The answer with a new sign-in. Its token is either in a cookie or in the JSON.
pub(crate) fn answer(mut signed: SignedIn, in_cookie: bool) -> Response {
    let token = signed.token.take_if(|_| in_cookie);
    let headers = token.map(|it| [(SET_COOKIE, cookie::header(it.reveal(), LIFETIME))]);
    (headers, Json(signed)).into_response()
}

/// Adds a sign-in to the history.
pub(crate) fn log(signed: &SignedIn, from: IpAddr, way: &str) {
    audit(&signed.name, from, StatusCode::OK, &format!("{way}, role {}", signed.role));
}

/// Adds a refused sign-in to the history. A flood appears as a sum.
pub(crate) fn log_refusal(api: &Shared, client: &Client, reason: &str) {
    if !quotas::sums_refusal(api, client) {
        audit(client.name(), client.from, StatusCode::UNAUTHORIZED, reason);
    }
}

fn audit(who: &str, from: IpAddr, status: StatusCode, text: &str) {
    let audit = Entry::audit((who, from), "sign-in", status.as_u16(), &format!("{status}: {text}"));
    info!(target: "audit", operator = who, %from, audit, "{who} from {from}: sign-in: {status}: {text}");
}
