//! Identifies clients by their certificates and tokens, lets each use the routes for its role
//! ([`trilith_core::cluster::access::routes`]), and logs all changes.

use std::time::Duration;

use axum::Extension;
use axum::extract::{MatchedPath, Request, State};
use axum::http::header::{AUTHORIZATION, CONNECTION, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use tracing::info;
use trilith_core::cluster::access::changes::is_revoked;
use trilith_core::cluster::access::tokens::{self, Token};
use trilith_core::cluster::access::{Role, routes, tickets};
use trilith_core::cluster::history::Entry;
use trilith_core::cluster::records::Versioned;
use trilith_core::config::operators::{Operator, person};
use trilith_core::types::names::VmId;
use trilith_host::task::spawn;

use crate::api::{Api, Shared, now};
use crate::door::Client;
use crate::failure::Failure;
use crate::quotas;
use crate::records::{self, Records};

/// The result of a change in words, for the log. Routes add it to the extensions of their response.
#[derive(Debug, Clone)]
pub(crate) struct Outcome(pub(crate) String);

/// The identity of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The name in its certificate, or `token:NAME`.
    pub(crate) name: String,
    role: Role,
    /// The record of its token; `None`: it has an operator's certificate.
    token: Option<Versioned<Token>>,
    /// The only VM whose console it may open, if it has a ticket. The other fields are those of the ticket's issuer.
    pub(crate) ticket: Option<VmId>,
}

impl From<Operator> for Identity {
    fn from(operator: Operator) -> Self {
        Self { role: operator.right.into(), name: operator.name, token: None, ticket: None }
    }
}

impl Identity {
    /// The holder of a token; `None`: there is no such token.
    fn of_token(text: &str, records: &Records) -> Option<Self> {
        let token = records.tokens.get(&tokens::name(text)?)?;
        token.value.is(text).then(|| Self {
            name: format!("token:{}", token.value.name),
            role: token.value.role,
            token: Some(token.clone()),
            ticket: None,
        })
    }

    /// The identity that the holder of its ticket for a VM gets.
    pub(crate) fn for_ticket(&self, vm: VmId) -> Self {
        Self { ticket: Some(vm), ..self.clone() }
    }

    /// The reason why the cluster no longer accepts this identity.
    fn refusal(&self, records: &Records) -> Option<String> {
        let person = person(&self.name);
        match &self.token {
            Some(token) if records.tokens.get(&token.value.name) != Some(token) => {
                Some(format!("the token {person} was revoked"))
            }
            Some(token) if token.value.expires <= now() => {
                Some(format!("the token {person} has expired"))
            }
            None if is_revoked(records, person) => {
                Some(format!("the certificates of {person} were revoked"))
            }
            _ => None,
        }
    }
}

impl Client {
    /// The VM of its ticket; `None`: it has not used one.
    pub(crate) fn ticket(&self) -> Option<&VmId> {
        self.identity.as_ref()?.ticket.as_ref()
    }

    /// Whether it has used a token, and not an operator's certificate.
    pub(crate) fn has_token(&self) -> bool {
        self.identity.as_ref().is_some_and(|identity| identity.token.is_some())
    }

    /// Refuses a client whose role has not the rights of `least`.
    pub(crate) fn may(&self, least: Option<Role>) -> Result<(), Failure> {
        let role = self.identity.as_ref().map(|identity| identity.role);
        let Some(least) = least.filter(|least| role < Some(*least)) else { return Ok(()) };
        let role = role.map_or("no role".to_owned(), |role| format!("the role {role}"));
        let reason = format!(
            "{} has {role}, but this needs {least}: use a token with this role (`trilith token create`), or a \
             certificate with all rights (`trilith cluster operator --admin`)",
            self.name()
        );
        Err(Failure::new(StatusCode::FORBIDDEN, reason))
    }
}

/// Lets the routes answer the requests that the client may make.
pub(crate) async fn check(
    State(api): State<Shared>,
    Extension(mut client): Extension<Client>,
    mut request: Request,
    next: Next,
) -> Response {
    api.records.wake().await;
    let path = request.extensions().get::<MatchedPath>();
    // Only identified clients learn which paths do not exist.
    let least = path
        .map_or(Some(Role::Viewer), |path| routes::least(request.method().as_str(), path.as_str()));
    if least.is_some() {
        match identify(&api, &client, &request) {
            Ok(identity) => client.identity = Some(identity),
            Err(refusal) => return last(refusal.into_response()),
        }
    }
    let is_stranger = client.identity.is_none();
    request.extensions_mut().insert(client.clone());
    let response = if least > Some(Role::Viewer) {
        // In a task of its own, so that a change is completed and logged even if the client disconnects.
        let changed = spawn(change(api, client, least, request, next)).await;
        changed.unwrap_or_else(|_| Failure::internal("the request has failed").into_response())
    } else {
        next.run(request).await
    };
    if is_stranger { last(response) } else { response }
}

/// Identifies the client of a request. A token or a ticket has priority over the certificate of the connection.
pub(crate) fn identify(api: &Api, client: &Client, request: &Request) -> Result<Identity, Failure> {
    let identity = match (request.headers().get(AUTHORIZATION), &client.identity) {
        (Some(header), _) => bearer(api, header, request.extensions().get())?,
        (None, Some(identity)) => identity.clone(),
        (None, None) => {
            let reason = "an operator's certificate or a token is needed: `trilith cluster operator` and \
                          `trilith token create` create them";
            return Err(refuse(reason));
        }
    };
    let records = api.records()?;
    if let Some(reason) = identity.refusal(&records) {
        return Err(refuse(reason));
    }
    // The holder of a ticket gets one answer, and no lasting connection.
    if identity.ticket.is_none() {
        client.identified.admit(&identity.name)?;
    }
    Ok(identity)
}

/// Identifies a client of PVC's API by the token in its header `X-Api-Key`.
pub(crate) fn by_key(api: &Api, client: &mut Client, key: &str) -> Result<(), Failure> {
    let records = api.records()?;
    let reason = "the header `X-Api-Key` has no valid token: `trilith token create` creates one";
    let identity = Identity::of_token(key, &records).ok_or_else(|| refuse(reason))?;
    identity.refusal(&records).map_or(Ok(()), |reason| Err(refuse(reason)))?;
    client.identified.admit(&identity.name)?;
    client.identity = Some(identity);
    Ok(())
}

/// The holder of the token or the ticket in a header `Authorization: Bearer TEXT`.
fn bearer(
    api: &Api,
    header: &HeaderValue,
    route: Option<&MatchedPath>,
) -> Result<Identity, Failure> {
    let parts = header.to_str().ok().and_then(|header| header.split_once(' '));
    let parts = parts.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    let text = parts.map_or("", |(_, text)| text.trim());
    if !text.starts_with(tickets::PREFIX) {
        let found = Identity::of_token(text, &*api.records()?);
        return found.ok_or_else(|| refuse("the header `Authorization` has no valid token"));
    }
    if !route.is_some_and(|route| tickets::PATHS.contains(&route.as_str())) {
        return Err(refuse("a ticket opens only the console or the screen of a VM"));
    }
    let reason = "the ticket is used, has expired or is from another node: request a new one";
    api.tickets.redeem(text).ok_or_else(|| refuse(reason))
}

fn refuse(reason: impl Into<String>) -> Failure {
    Failure::new(StatusCode::UNAUTHORIZED, reason.into())
}

/// Marks the last answer of a connection. A client without a valid token needs a new connection for each try.
pub(crate) fn last(mut response: Response) -> Response {
    let is_refusal = response.status() == StatusCode::UNAUTHORIZED;
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("close"));
    if is_refusal {
        headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

/// Lets a route carry out a change, and logs it with its outcome. The opening of a console counts as a change.
async fn change(
    api: Shared,
    client: Client,
    least: Option<Role>,
    request: Request,
    next: Next,
) -> Response {
    let what = format!("{} {}", request.method(), request.uri());
    let response = match client.may(least) {
        Ok(()) => next.run(request).await,
        Err(refusal) => refusal.into_response(),
    };
    let (who, from, status) = (client.name(), client.from, response.status());
    if status == StatusCode::FORBIDDEN && quotas::sums_refusal(&api, &client) {
        return response;
    }
    // Another node carries the change out, and logs it.
    if status != StatusCode::TEMPORARY_REDIRECT {
        let outcome = response.extensions().get::<Outcome>();
        let outcome = outcome.map(|Outcome(text)| format!(": {text}")).unwrap_or_default();
        let ticket = if client.ticket().is_some() { "a ticket of " } else { "" };
        let audit =
            Entry::audit((who, from), &what, status.as_u16(), &format!("{status}{outcome}"));
        info!(target: "audit", operator = who, %from, audit, "{ticket}{who} from {from}: {what}: {status}{outcome}");
    }
    response
}

/// Waits until the cluster no longer accepts a client, whose console then closes.
pub(crate) async fn refused(api: &Api, client: &Client) {
    let Some(identity) = &client.identity else { return };
    let life = identity.token.as_ref().map_or(Duration::MAX, |token| {
        Duration::from_secs(token.value.expires.saturating_sub(now()))
    });
    let is_over = |state: &records::State| {
        state.as_ref().is_ok_and(|records| identity.refusal(records).is_some())
    };
    api.records.wait(life, is_over).await;
}
