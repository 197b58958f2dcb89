//! The API with which an operator gives this node a new configuration (`trilith apply`): `GET` of
//! the configuration in force, and requests to try and keep a new bundle, and to store the one of
//! an absent node. All need a certificate with the right to change the cluster. The task that
//! follows the node bundle ([`crate::daemon`]) carries the requests out.

pub(crate) mod pending; // pending bundles on their way between nodes

use axum::extract::{Query, Request, State};
use axum::http::StatusCode;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use tokio::sync::{mpsc, oneshot, watch};
use trilith_cluster::apply::pending::PATH as PENDING;
use trilith_cluster::apply::{Configuration, survival};
use trilith_config::operators::Right;
use trilith_config::pending_bundle::PendingBundle;
use trilith_protocol::configuration::{KEEP, Keep, Offer, OfferQuery, PATH};
use trilith_types::names::NodeName;

use crate::error::chain;
use crate::peers::{Client, Dialer};
use crate::system::ceph::note_survivors;

/// Why a request was refused, as a status code and text for people.
pub(crate) type Refusal = (StatusCode, String);

/// A request, with the channel for its answer.
#[derive(Debug)]
pub(crate) enum Change {
    /// Use this bundle on trial.
    Offer(Offer, oneshot::Sender<Result<Configuration, Refusal>>),
    /// Keep the bundle that is on trial.
    Keep(Keep, oneshot::Sender<Result<Configuration, Refusal>>),
    /// Store the pending bundle of another node.
    Store(PendingBundle, oneshot::Sender<Result<Configuration, Refusal>>),
    /// Use this pending bundle of this node, which a coordinator has stored.
    Pending(PendingBundle),
}

/// The end of the API at the task that follows the node bundle.
pub(crate) struct Changes {
    /// The requests.
    pub(crate) requests: mpsc::Receiver<Change>,
    /// The configuration in force; `None`: the node has no bundle.
    pub(crate) in_force: watch::Sender<Option<Configuration>>,
}

/// The end of the API that sends the requests.
#[derive(Clone)]
pub(crate) struct Access {
    requests: mpsc::Sender<Change>,
    in_force: watch::Receiver<Option<Configuration>>,
    dialer: watch::Receiver<Option<Dialer>>,
}

/// Creates both ends of the API.
pub(crate) fn channel(dialer: watch::Receiver<Option<Dialer>>) -> (Access, Changes) {
    let (requests, received) = mpsc::channel(1);
    let (sender, in_force) = watch::channel(None);
    (Access { requests, in_force, dialer }, Changes { requests: received, in_force: sender })
}

/// The routes for operators.
pub(crate) fn routes(access: Access) -> Router {
    Router::new()
        .route(PATH, get(give).post(offer))
        .route(KEEP, post(keep))
        .route(PENDING, post(store))
        .route(survival::PATH, post(survive))
        .with_state(access)
        .layer(middleware::from_fn(only_admins))
}

pub(crate) async fn only_admins(
    Extension(client): Extension<Client>,
    request: Request,
    next: Next,
) -> Response {
    match client {
        Client::Operator(operator) if operator.right == Right::Upgrade => next.run(request).await,
        Client::Operator(_) | Client::Node(_) => {
            let reason = "this certificate is read-only: create an admin certificate with \
                          `trilith cluster operator --admin`";
            (StatusCode::FORBIDDEN, reason).into_response()
        }
    }
}

async fn give(State(access): State<Access>) -> Result<Json<Configuration>, Refusal> {
    let in_force = access.in_force.borrow().clone();
    in_force.map(Json).ok_or((StatusCode::NOT_FOUND, "this node has no bundle yet".to_owned()))
}

async fn offer(
    State(access): State<Access>,
    Query(query): Query<OfferQuery>,
    Json(offer): Json<Offer>,
) -> Result<Json<Configuration>, Refusal> {
    let (answer, answered) = oneshot::channel();
    access.send(Change::Offer(offer.with(&query), answer), answered).await
}

async fn keep(
    State(access): State<Access>,
    Json(keep): Json<Keep>,
) -> Result<Json<Configuration>, Refusal> {
    let (answer, answered) = oneshot::channel();
    access.send(Change::Keep(keep, answer), answered).await
}

async fn store(
    State(access): State<Access>,
    Json(bundle): Json<PendingBundle>,
) -> Result<(), Refusal> {
    let (answer, answered) = oneshot::channel();
    let Json(_) = access.send(Change::Store(bundle.clone(), answer), answered).await?;
    let dialer = access.dialer.borrow().clone();
    if let Some(dialer) = dialer {
        tokio::spawn(pending::pass_on(dialer, bundle));
    }
    Ok(())
}

async fn survive(Json(names): Json<Vec<NodeName>>) -> Result<(), Refusal> {
    note_survivors(&names)
        .map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, chain(&error).to_string()))
}

impl Access {
    /// The configuration in force; `None`: the node has no bundle.
    pub(crate) fn in_force(&self) -> Option<Configuration> {
        self.in_force.borrow().clone()
    }

    async fn send(
        &self,
        change: Change,
        answered: oneshot::Receiver<Result<Configuration, Refusal>>,
    ) -> Result<Json<Configuration>, Refusal> {
        let stops = |()| (StatusCode::SERVICE_UNAVAILABLE, "the agent is stopping".to_owned());
        self.requests.send(change).await.map_err(|_| stops(()))?;
        answered.await.map_err(|_| stops(()))?.map(Json)
    }
}
