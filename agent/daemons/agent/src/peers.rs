//! The peer API: the agents exchange facts about their nodes, over mutual TLS on the cluster network.
//!
//! A server provides this node's facts ([`Facts`]) and status. For each coordinator, a client keeps a view of its facts
//! by long polling: one request at a time, answered when the facts change. A node counts as unreachable when its
//! connection ends; the clocks of two machines are never compared.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::rc::Rc;
use std::sync::Arc;

use axum::Router;
use rustls::ServerConfig;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tracing::warn;
use trilith_config::secrets::{Identity, NodeSecrets};
use trilith_node::peers::{Facts, Members};
use trilith_node::quorum::{Others, PeerReport};
use trilith_types::names::NodeId;
use trilith_types::status::{NodeStatus, PeerStatus};

use crate::error::chain;
use crate::report::{Report, unix_now};

mod client; // keeps the view of one node up to date
mod dial; // connections to the cluster's nodes
mod door; // the TLS listener, and which clients it accepts
pub(crate) mod http; // one HTTP request to a service of a node
mod operators; // the listeners for operators and metrics collectors
mod revoked; // people whose certificates are revoked
mod server; // the server for the other nodes
#[cfg(test)]
mod tests;
mod tls; // mutual TLS with the cluster's authority

pub(crate) use dial::{DialError, Dialer, ends};
pub(crate) use door::Client;

/// The nodes that this node communicates with, and its certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Membership {
    pub(crate) circle: Members,
    pub(crate) identity: Identity,
    /// The certificates of the authorities that sign for operators, in PEM.
    operators: String,
}

impl Membership {
    pub(crate) fn new(circle: Members, secrets: &NodeSecrets) -> Self {
        let operators = secrets.operator_authorities().to_owned();
        Self { circle, identity: secrets.identity.clone(), operators }
    }

    /// The TLS configurations of the servers for other nodes and for operators, and the client for other nodes.
    fn ends(&self) -> Result<([Arc<ServerConfig>; 2], Dialer), tls::IdentityError> {
        let for_operators = Identity { authority: self.operators.clone(), ..self.identity.clone() };
        Ok(([tls::server(&self.identity)?, tls::server(&for_operators)?], Dialer::new(self)?))
    }
}

/// The last known state of another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum View {
    /// The node's agent answers with these facts.
    Reachable { facts: Box<Facts>, since: u64 },
    /// The node's agent does not answer, for this reason.
    Unreachable { reason: String, since: u64 },
}

/// The views of the followed nodes. A node that was not asked yet has no entry.
pub(crate) type Views = BTreeMap<NodeId, View>;

/// The reports of these nodes on one subject, without nodes that were not asked yet.
pub(crate) fn witnesses<'a>(
    views: &Views,
    nodes: impl Iterator<Item = &'a NodeId>,
    subject: &str,
) -> Others {
    nodes.filter_map(|id| Some((*id, views.get(id)?.witness(subject)))).collect()
}

impl View {
    /// The node's report on one subject.
    fn witness(&self, subject: &str) -> PeerReport {
        match self {
            Self::Reachable { facts, .. } => PeerReport::Says(Box::new(facts.details(subject))),
            Self::Unreachable { reason, .. } => PeerReport::Silent(reason.clone()),
        }
    }

    fn status(&self) -> PeerStatus {
        match self {
            Self::Reachable { since, .. } => PeerStatus { silent: None, since: *since },
            Self::Unreachable { reason, since } => {
                PeerStatus { silent: Some(reason.clone()), since: *since }
            }
        }
    }
}

/// The shared views, for the tasks that update them.
#[derive(Clone)]
struct PeerViews {
    views: Arc<watch::Sender<Views>>,
}

impl PeerViews {
    /// Stores the last answer of a node, or the reason why there is none. `since` stays while the node's reachability
    /// does.
    fn set(&self, node: NodeId, news: Result<Facts, String>) {
        self.views.send_if_modified(|views| {
            let (old, now) = (views.get(&node), unix_now());
            let view = match (news, old) {
                (Ok(facts), Some(View::Reachable { since, .. })) => {
                    View::Reachable { facts: Box::new(facts), since: *since }
                }
                (Ok(facts), _) => View::Reachable { facts: Box::new(facts), since: now },
                (Err(reason), Some(View::Unreachable { since, .. })) => {
                    View::Unreachable { reason, since: *since }
                }
                (Err(reason), _) => View::Unreachable { reason, since: now },
            };
            let changed = old != Some(&view);
            views.insert(node, view);
            changed
        });
    }
}

/// Additional routes for authenticated clients.
#[derive(Clone, Default)]
pub(crate) struct Routes {
    /// For operators.
    pub(crate) operators: Router,
    /// For the other nodes of the cluster.
    pub(crate) nodes: Router,
    /// For metrics collectors.
    pub(crate) metrics: Router,
}

/// Runs the peer API: the server, and a client for each followed node.
pub(crate) struct Talk {
    membership: watch::Receiver<Option<Membership>>,
    views: Arc<watch::Sender<Views>>,
    dialer: watch::Sender<Option<Dialer>>,
}

impl Talk {
    /// Creates the peer API without a membership. The returned sender sets it.
    pub(crate) fn new() -> (Self, watch::Sender<Option<Membership>>) {
        let (sender, membership) = watch::channel(None);
        let views = Arc::new(watch::Sender::new(Views::new()));
        (Self { membership, views, dialer: watch::Sender::new(None) }, sender)
    }

    /// Subscribes to the views of the followed nodes.
    pub(crate) fn views(&self) -> watch::Receiver<Views> {
        self.views.subscribe()
    }

    /// The dialer for connections to the cluster's nodes; `None` while this node has no certificate.
    pub(crate) fn dialer(&self) -> watch::Receiver<Option<Dialer>> {
        self.dialer.subscribe()
    }

    /// Runs until the agent stops. Starts when the network has settled.
    pub(crate) async fn run(mut self, report: Report, routes: Routes) -> anyhow::Result<()> {
        let mut status = report.subscribe();
        let settled = |status: &NodeStatus| {
            status.subjects.get("network").is_some_and(|network| network.has_settled)
        };
        status.wait_for(settled).await?;
        loop {
            let membership = self.membership.borrow_and_update().clone();
            // Dropped, with all its tasks and connections, when the nodes or the certificate change.
            let mut round = JoinSet::new();
            self.views.send_replace(Views::new());
            if let Some(membership) = membership {
                self.start(&mut round, &membership, &report, &routes);
            }
            self.membership.changed().await?;
        }
    }

    /// Starts all tasks for one membership.
    fn start(
        &self,
        round: &mut JoinSet<()>,
        membership: &Membership,
        report: &Report,
        routes: &Routes,
    ) {
        let circle = &membership.circle;
        report.set_addresses(addresses(circle));
        let board = PeerViews { views: Arc::clone(&self.views) };
        let show = show(circle.clone(), report.clone(), self.views());
        round.spawn_local(show);
        let ([server_tls, operator_tls], dialer) = match membership.ends() {
            Ok(ends) => ends,
            Err(error) => {
                let reason = format!("cannot use this node's certificate: {}", chain(&error));
                warn!("peers: {reason}");
                for node in &circle.followed {
                    board.set(*node, Err(reason.clone()));
                }
                return;
            }
        };
        self.dialer.send_replace(Some(dialer.clone()));
        let mut nudges = BTreeMap::new();
        for peer in circle.followed.iter().filter_map(|id| circle.others.get(id)) {
            let nudge = Arc::new(Notify::new());
            nudges.insert(peer.id, Arc::clone(&nudge));
            let own = report.subscribe();
            let follower = client::Follower::new(peer.clone(), dialer.clone(), own);
            round.spawn_local(follower.follow(board.clone(), nudge));
        }
        let people = operators::door(Arc::clone(&operator_tls));
        for ip in &circle.operators {
            let routes = operators::logged(routes.operators.clone());
            round.spawn_local(Rc::clone(&people).listen(*ip, routes));
        }
        for address in &circle.metrics {
            let door = operators::metrics_door(Arc::clone(&operator_tls), address.port());
            round.spawn_local(door.listen(address.ip(), routes.metrics.clone()));
        }
        let addresses = circle.me.addresses.clone();
        let door = server::door(circle.clone(), server_tls, nudges);
        let more = routes.nodes.clone();
        round.spawn_local(server::serve(door, addresses, report.subscribe(), more));
    }
}

/// Serves operators on all IPv6 addresses of a server that is not part of the cluster yet.
pub(crate) async fn serve_operators(identity: Identity, port: u16, routes: Router) {
    match tls::server(&identity) {
        Ok(tls) => {
            let door = operators::discover_door(tls, port);
            door.listen(Ipv6Addr::UNSPECIFIED.into(), operators::logged(routes)).await;
        }
        Err(error) => warn!("discover: cannot use the key on the medium: {}", chain(&error)),
    }
}

/// The addresses of a node for operators and for other nodes, without duplicates if both networks are the same.
fn addresses(circle: &Members) -> Vec<String> {
    let inside = circle.me.addresses.iter().filter(|ip| !circle.operators.contains(ip));
    circle.operators.iter().chain(inside).map(ToString::to_string).collect()
}

/// Requests the facts of each followed node once, for `trilithd plan`.
pub(crate) async fn ask_once(circle: &Members, dialer: &Dialer) -> Views {
    let own = Report::new().subscribe();
    let mut views = Views::new();
    for peer in circle.followed.iter().filter_map(|id| circle.others.get(id)) {
        let follower = client::Follower::new(peer.clone(), dialer.clone(), own.clone());
        let since = unix_now();
        let view = match follower.once().await {
            Ok(facts) => View::Reachable { facts: Box::new(facts), since },
            Err(error) => View::Unreachable { reason: error.to_string(), since },
        };
        views.insert(peer.id, view);
    }
    views
}

/// Copies the reachability of the followed nodes into the status.
async fn show(circle: Members, report: Report, mut views: watch::Receiver<Views>) {
    loop {
        let name = |id: &NodeId| circle.others.get(id).map(|peer| peer.name.to_string());
        let peers = views
            .borrow_and_update()
            .iter()
            .filter_map(|(id, view)| Some((name(id)?, view.status())))
            .collect();
        report.set_peers(peers);
        if views.changed().await.is_err() {
            return;
        }
    }
}
