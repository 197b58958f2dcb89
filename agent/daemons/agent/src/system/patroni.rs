//! The adapter for Patroni: its REST API on this node, the leader's API for the distance to it, and this node's restart
//! lock for Postgres.
//!
//! Patroni sends no events. It is queried at a regular interval, and at once when its process ends (an idle connection
//! shows that) or when another coordinator reports a change. In the steady state that is two requests per [`PERIOD`] on
//! each coordinator, and neither makes Patroni query ZooKeeper. The leader also checks its passwords once a minute.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Method, Request};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_rustls::client::TlsStream;
use trilith_lifecycle::versions::HOLD;
use trilith_node::patroni::{
    Answer, Behind, Change, Desired, Observed, PERMIT, PORT, Patroni, Server, Step,
};
use trilith_node::quorum::{self, Others, PeerReport};
use trilith_node::zookeeper::ZooKeeper;
use trilith_types::names::NodeId;
use trilith_types::status::NodeStatus;
use trilith_types::subject::Subject as _;

use super::files::{self, Watched};
use super::restart_lock::RestartLock;
use crate::error::chain;
use crate::peers::http::{self, AskError};
use crate::peers::{Dialer, Views, ends, witnesses};
use crate::reconcile::{Host, HostError, Spare};
use crate::wake;

mod absent; // members that do not replicate from this one
mod accounts; // the passwords of the database accounts

use absent::Positions;
use accounts::Accounts;

/// Interval between queries without an event. Patroni's own loop runs every `loop_wait`, 10 s by default.
const PERIOD: Duration = Duration::from_secs(10);

/// Timeout of an answer, for which Patroni queries Postgres.
const LIMIT: Duration = Duration::from_secs(5);
/// Timeout of a restart of Postgres, shorter than the timeout of an adapter's call.
const RESTART_LIMIT: Duration = Duration::from_secs(25);

/// A failed request to Patroni.
#[derive(Debug, thiserror::Error)]
enum PatroniError {
    #[error("this node has no certificate yet")]
    NoCertificate,
    #[error("Patroni: {0}")]
    Ask(#[from] AskError),
    #[error("the request is malformed")]
    Request(#[from] axum::http::Error),
}

/// This node's part of the database cluster.
pub(crate) struct Database {
    views: watch::Receiver<Views>,
    dialer: watch::Receiver<Option<Dialer>>,
    lock: RestartLock,
    accounts: Accounts,
    positions: Positions,
    files: Watched,
    /// This node's status.
    status: watch::Receiver<NodeStatus>,
    /// Whether this node's ZooKeeper was in a quorum at the last observation.
    keeper: bool,
    /// This node and the other coordinators, at the last observation.
    circle: Option<(NodeId, Vec<NodeId>)>,
    /// The last reports of the other coordinators.
    heard: Heard,
    /// An idle connection to Patroni, which closes when its process ends.
    standing: Option<TlsStream<TcpStream>>,
    /// The time of the next query.
    due: Option<Instant>,
    requests: u64,
}

impl Database {
    /// Creates the adapter without an observation.
    pub(crate) fn new(
        views: watch::Receiver<Views>,
        dialer: watch::Receiver<Option<Dialer>>,
        status: watch::Receiver<NodeStatus>,
    ) -> Self {
        let lock = RestartLock::of(Patroni::NAME, None);
        let (accounts, positions) = (Accounts::default(), Positions::default());
        let files = Watched::default();
        let (circle, heard) = (None, Heard::default());
        let (standing, due, requests) = (None, None, 0);
        Self {
            views,
            dialer,
            lock,
            accounts,
            positions,
            files,
            status,
            keeper: false,
            circle,
            heard,
            standing,
            due,
            requests,
        }
    }

    async fn look(&mut self, desired: &Desired) -> Result<Observed, HostError> {
        let spare = Spare::begin();
        self.files.on(self.lock.paths().into_iter().chain([HOLD.into()]))?;
        let me = desired.node;
        let nodes: Vec<_> = desired.members.keys().copied().filter(|id| *id != me).collect();
        self.keeper = keeps(&self.status.borrow_and_update());
        self.heard = Heard::of(&self.views.borrow_and_update(), &nodes);
        self.circle = Some((me, nodes));
        let Heard { others, keeper } = self.heard.clone();
        let keeper = keeper || self.keeper;
        let lock = self.lock.look()?;
        let server = if desired.members.contains_key(&me) {
            self.server(desired, &others).await
        } else {
            Server::Away("this node is not a coordinator".into())
        };
        let absent = self.absent(desired, &server, &others).await;
        let (stale, unasked) = match spare.ask(self.accounts.stale(desired, &server)).await {
            Some(Ok(stale)) => (stale, None),
            Some(Err(error)) => (BTreeSet::new(), Some(chain(&error).to_string())),
            None => (BTreeSet::new(), Some("PostgreSQL did not answer in time".into())),
        };
        // Without an answer no member is copied again; the next observation repeats the query.
        let oldest = if absent.is_empty() { None } else { spare.ask(self.accounts.oldest()).await };
        self.due = desired.members.contains_key(&me).then(|| Instant::now() + PERIOD);
        let permit = Path::new(PERMIT).exists();
        Ok(Observed {
            server,
            stale,
            unasked,
            absent,
            oldest: oldest.and_then(Result::ok).flatten(),
            disk: absent::disk(),
            keeper,
            permit,
            held: Path::new(HOLD).exists(),
            restart_lock: lock,
            others,
        })
    }

    /// The state of Patroni on this node, with the further queries that it makes necessary.
    async fn server(&mut self, desired: &Desired, others: &Others) -> Server {
        let mut answer = match self.status(desired.node).await {
            Ok(answer) => answer,
            Err(error) => {
                self.standing = None;
                return Server::Away(error.to_string());
            }
        };
        self.stand(desired.node).await;
        if answer.leads() {
            answer.shared = self.shared(desired.node).await;
            if !answer.restart.is_empty() {
                answer.behind_configuration = self.behind(others, answer.shared.as_ref()).await;
            }
        } else if let Some(leader) = quorum::leader(others) {
            answer.leader = self.status(leader).await.ok().and_then(|leader| leader.position);
        }
        Server::Up(Box::new(answer))
    }

    /// Keeps an idle connection to Patroni open.
    async fn stand(&mut self, node: NodeId) {
        let dialer = self.dialer.borrow_and_update().clone();
        if let (None, Some(dialer)) = (&self.standing, dialer) {
            self.standing = dialer.dial(node, PORT).await.ok();
        }
    }

    /// The members that have not loaded this configuration yet, or wait for their own restart.
    async fn behind(&mut self, others: &Others, shared: Option<&Value>) -> Behind {
        let mut behind = Behind::new();
        for node in others.keys().copied() {
            let aware = self.shared(node).await;
            let waits = self.status(node).await.is_ok_and(|answer| {
                answer.restart.values().any(|change| *change != Change::Shrinks)
            });
            // A member that does not answer does not agree to a restart either.
            if aware.as_ref() != shared || waits {
                behind.insert(node);
            }
        }
        behind
    }

    async fn status(&mut self, node: NodeId) -> Result<Answer, PatroniError> {
        let text = self.ask(node, (Method::GET, "/patroni"), Body::empty(), LIMIT).await?;
        Ok(Answer::parse(&text).unwrap_or_else(|| Answer {
            state: "in a state that is not understood".into(),
            ..Answer::default()
        }))
    }

    async fn shared(&mut self, node: NodeId) -> Option<Value> {
        let text = self.ask(node, (Method::GET, "/config"), Body::empty(), LIMIT).await.ok()?;
        serde_json::from_str(&text).ok()
    }

    async fn ask(
        &mut self,
        node: NodeId,
        (method, path): (Method, &str),
        body: Body,
        limit: Duration,
    ) -> Result<String, PatroniError> {
        let dialer = self.dialer.borrow_and_update().clone();
        let dialer = dialer.ok_or(PatroniError::NoCertificate)?;
        self.requests = self.requests.saturating_add(1);
        let request = Request::builder().method(method).uri(path).body(body)?;
        Ok(http::ask(&dialer, (node, PORT), request, limit).await?)
    }

    async fn carry_out(&mut self, step: &Step) -> Result<(), HostError> {
        let Some((me, _)) = self.circle else { return Ok(()) };
        match step {
            Step::Password(account) => self.accounts.set(*account).await?,
            Step::Permit => files::publish(Path::new(PERMIT), "")?,
            Step::RestartLock(step) => self.lock.carry_out(step)?,
            Step::Configure(patch) => {
                let patch = Body::from(patch.to_string());
                self.ask(me, (Method::PATCH, "/config"), patch, LIMIT).await?;
            }
            Step::Restart => {
                let only = Body::from(r#"{"restart_pending": true}"#);
                self.ask(me, (Method::POST, "/restart"), only, RESTART_LIMIT).await?;
            }
            Step::Reinitialize(node) => {
                self.accounts.remove_lost_slots().await?;
                let text = Body::from("{}");
                self.ask(*node, (Method::POST, "/reinitialize"), text, LIMIT).await?;
                self.positions = Positions::default();
            }
        }
        Ok(())
    }
}

/// Whether this node's ZooKeeper is in a quorum.
fn keeps(status: &NodeStatus) -> bool {
    let zookeeper = status.subjects.get(ZooKeeper::NAME);
    zookeeper.is_some_and(|zookeeper| zookeeper.details.role.is_some())
}

/// The relevant reports of the other coordinators.
#[derive(Clone, Default, PartialEq)]
struct Heard {
    /// The reports about Patroni.
    others: Others,
    /// Whether the ZooKeeper of one of them is in a quorum.
    keeper: bool,
}

impl Heard {
    fn of(views: &Views, nodes: &[NodeId]) -> Self {
        let keeps = |witness: &PeerReport| matches!(witness, PeerReport::Says(details) if details.role.is_some());
        let keeper = witnesses(views, nodes.iter(), ZooKeeper::NAME).values().any(keeps);
        Self { others: witnesses(views, nodes.iter(), Patroni::NAME), keeper }
    }
}

impl Host<Patroni> for Database {
    async fn observe(&mut self, desired: &Desired) -> Result<Observed, HostError> {
        self.look(desired).await
    }

    async fn apply(&mut self, step: &Step) -> Result<(), HostError> {
        self.carry_out(step).await
    }

    async fn changed(&mut self) {
        let nodes = self.circle.as_ref().map_or(&[][..], |(_, nodes)| nodes);
        let (kept, heard) = (self.keeper, &self.heard);
        // Cancel-safe: all are documented as cancel-safe; a closed connection stays closed, and the deadline is an
        // absolute time.
        tokio::select! {
            () = self.files.changed() => {}
            () = wake::becomes(&mut self.views, |views| Heard::of(views, nodes) != *heard) => {}
            () = wake::becomes(&mut self.status, |status| keeps(status) != kept) => {}
            () = wake::changed(&mut self.dialer) => {}
            () = ends(&mut self.standing) => self.standing = None,
            () = wake::at(self.due) => {}
        }
    }

    fn requests(&self) -> u64 {
        self.requests
    }
}
