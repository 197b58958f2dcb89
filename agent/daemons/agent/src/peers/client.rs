//! Keeps the view of one node up to date: requests its facts, and again after each answer.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::header::{ETAG, HOST, IF_NONE_MATCH};
use axum::http::{HeaderValue, Request, Response, StatusCode};
use hyper::body::Incoming;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use trilith_http::BodyError;
use trilith_node::peers::{Facts, PORT, Peer, VERSION};
use trilith_types::backoff::Backoff;
use trilith_types::status::NodeStatus;

use super::http::{self, AskError};
use super::{Dialer, PeerViews, server, tls};

/// How long the server may wait for changed facts before it answers that there are none.
const WAIT: Duration = Duration::from_mins(1);
/// Additional time for the answer to arrive.
const GRACE: Duration = Duration::from_secs(10);
/// The first pause after a failure.
const FIRST: Duration = Duration::from_millis(250);
/// The maximum pause: the delay before a node that came back unnoticed is seen again.
const LONGEST: Duration = Duration::from_secs(5);

/// A failed request for a node's facts.
#[derive(Debug, thiserror::Error)]
pub(super) enum FollowError {
    #[error(transparent)]
    Connect(#[from] AskError),
    #[error("{}", tls::explain(.0))]
    Talk(hyper::Error),
    #[error("no answer within {} s", (WAIT + GRACE).as_secs())]
    Late,
    #[error("the node refused the request ({code}): {text}")]
    Refused { code: StatusCode, text: String },
    #[error(transparent)]
    Body(#[from] BodyError),
    #[error("the request is malformed")]
    Request(#[from] axum::http::Error),
    #[error("cannot parse the node's answer: {0}")]
    Parse(#[from] serde_json::Error),
    #[error("the node's agent uses version {0} of the peer API, this agent version {VERSION}")]
    Version(u32),
    #[error("the agent at this address belongs to node {node} of cluster {cluster}")]
    Stranger { node: u16, cluster: String },
}

/// The version field, which every version of the answer has.
#[derive(serde::Deserialize)]
struct AnyVersion {
    version: u32,
}

/// Follows one node.
pub(super) struct Follower {
    peer: Peer,
    dialer: Dialer,
    /// This node's status, with the name of its cluster.
    own: watch::Receiver<NodeStatus>,
}

impl Follower {
    pub(super) fn new(peer: Peer, dialer: Dialer, own: watch::Receiver<NodeStatus>) -> Self {
        Self { peer, dialer, own }
    }

    /// Keeps the view of the node up to date until dropped. `nudge` signals that the node has just connected to this
    /// one, so that another try is worthwhile.
    pub(super) async fn follow(self, board: PeerViews, nudge: Arc<Notify>) {
        let mut backoff = Backoff::new(FIRST, LONGEST);
        loop {
            let mut answered = false;
            let error = match self.session(&board, &mut answered).await {
                Ok(never) => match never {},
                Err(error) => error,
            };
            board.set(self.peer.id, Err(error.to_string()));
            if answered {
                backoff.reset();
            }
            // Cancel-safe: both only wait, and a lost nudge costs one pause.
            tokio::select! {
                () = sleep(jitter(backoff.next_pause())) => {}
                () = nudge.notified() => {}
            }
        }
    }

    /// Repeats the request over one connection until it fails.
    async fn session(&self, board: &PeerViews, answered: &mut bool) -> Result<!, FollowError> {
        let mut sender = http::connect(&self.dialer, self.peer.id, PORT).await?;
        let mut seen: Option<HeaderValue> = None;
        loop {
            let mut request = Request::get(server::FACTS).header(HOST, &self.peer.host);
            if let Some(seen) = &seen {
                let wait = format!("wait={}", WAIT.as_secs());
                request = request.header(IF_NONE_MATCH, seen).header(server::PREFER, wait);
            }
            let request = request.body(Body::empty())?;
            let answer = timeout(WAIT + GRACE, sender.send_request(request));
            let answer = answer.await.map_err(|_| FollowError::Late)?.map_err(FollowError::Talk)?;
            let tag = answer.headers().get(ETAG).cloned();
            if let Some(facts) = self.read(answer).await? {
                board.set(self.peer.id, Ok(facts));
                seen = tag;
            }
            *answered = true;
        }
    }

    /// Reads an answer. `None` if the facts have not changed.
    async fn read(&self, answer: Response<Incoming>) -> Result<Option<Facts>, FollowError> {
        let code = answer.status();
        let body = trilith_http::body(answer.into_body()).await?;
        match code {
            StatusCode::NOT_MODIFIED => return Ok(None),
            StatusCode::OK => {}
            _ => {
                let text = String::from_utf8_lossy(&body).trim().to_owned();
                return Err(FollowError::Refused { code, text });
            }
        }
        self.judge(&body).map(Some)
    }

    /// Requests the facts once.
    pub(super) async fn once(&self) -> Result<Facts, FollowError> {
        let request = Request::get(server::FACTS).body(Body::empty())?;
        let text = http::ask(&self.dialer, (self.peer.id, PORT), request, GRACE).await?;
        self.judge(text.as_bytes())
    }

    /// Parses the facts and checks that they are of this peer.
    fn judge(&self, body: &[u8]) -> Result<Facts, FollowError> {
        let AnyVersion { version } = serde_json::from_slice(body)?;
        if version != VERSION {
            return Err(FollowError::Version(version));
        }
        let facts: Facts = serde_json::from_slice(body)?;
        let own = self.own.borrow().node.as_ref().map(|node| node.cluster.clone());
        if facts.node != self.peer.id || own.is_some_and(|own| own != facts.cluster) {
            return Err(FollowError::Stranger { node: facts.node.into(), cluster: facts.cluster });
        }
        Ok(facts)
    }
}

/// A random time between three quarters of the pause and all of it, so that nodes that failed together do not reconnect
/// together.
fn jitter(pause: Duration) -> Duration {
    // The only source of randomness in the standard library: each `RandomState` has different keys.
    let random = RandomState::new().build_hasher().finish() % 256;
    pause * 3 / 4 + pause / 4 * u32::try_from(random).unwrap_or(0) / 256
}
