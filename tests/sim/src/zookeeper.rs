//! ZooKeeper: one log, a server on each coordinator with its own copy of the tree, and the client library.
//!
//! The times are those of the nodes' `zoo.cfg` and of zookeeper-client 0.11.2.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use trilith_cluster::records::part::SMALL;
use trilith_config::cluster_file::NetworkName;
use trilith_host::Parts;
use trilith_types::names::NodeId;

use crate::world::network::Route;
use crate::world::server::Server;
use crate::world::units::Unit;
use crate::world::{State, world};

mod client; // the requests of a session
mod daemon; // the process of a server, and its connections
mod ensemble; // elections, commits and sessions
mod library; // the connection of a session
mod member; // one server's copy of the tree, and its watches
#[cfg(test)]
mod tests;
mod tree; // entries, access lists and transactions
mod wire; // messages, and their way through the network

use ensemble::Ensemble;

/// The role of a server in the quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// It orders all changes, and ends silent sessions.
    Leader,
    /// It passes changes on to the leader, and answers reads from its own copy.
    Follower,
}

/// The unit `zookeeper`, on coordinators.
pub fn units(server: &Server) -> Vec<Unit> {
    // Both times include the start of Java.
    let (after, restart) = (Duration::from_secs(3), Duration::from_secs(2));
    let unit = Unit { name: "zookeeper", after, restart, run: || Box::pin(daemon::run()) };
    if server.is_coordinator { vec![unit] } else { Vec::new() }
}

/// Lets a process open sessions.
pub fn provide(parts: &Parts) {
    parts.add::<dyn trilith_zookeeper::Ensemble>(Arc::new(client::Connector));
    parts.add::<dyn trilith_zookeeper::Size>(Arc::new(Size));
}

/// The choice of [`set_size`].
struct Size;

impl trilith_zookeeper::Size for Size {
    fn nodes(&self) -> usize {
        with(|it| it.size)
    }
}

/// Lets the nodes behave as in a large cluster. To be called before they start.
pub fn set_large(is_large: bool) {
    set_size(if is_large { SMALL + 1 } else { 0 });
}

/// The same with a number of nodes, which also decides the pauses between the sessions of hypervisors.
pub fn set_size(nodes: usize) {
    with(|it| it.size = nodes);
}

/// The committed content of all entries, by their paths.
pub fn entries() -> BTreeMap<String, Vec<u8>> {
    with(|it| it.tree.nodes.iter().map(|(path, node)| (path.clone(), node.data.to_vec())).collect())
}

/// The committed content of one entry; `None`: it does not exist.
pub fn entry(path: &str) -> Option<Arc<[u8]>> {
    with(|it| Some(Arc::clone(&it.tree.nodes.get(path)?.data)))
}

/// The number of the last committed transaction. [`entries`] changes only with this number.
pub fn transaction() -> i64 {
    with(|it| it.tree.zxid)
}

/// Whether a leader can commit changes.
pub fn has_quorum() -> bool {
    with(|it| it.leader().is_some())
}

/// The role of the server on a node; `None`: it serves no clients.
pub fn role(node: NodeId) -> Option<Role> {
    let term = with(|it| it.members.get(&node).filter(|it| it.process.is_running())?.term)?;
    Some(if term.leader == node { Role::Leader } else { Role::Follower })
}

/// The number of requests that the servers have received, without pings.
pub fn requests() -> u64 {
    with(|it| it.requests)
}

/// The same without `sync`, which each controller also sends while nothing happens.
pub fn requests_for_entries() -> u64 {
    with(|it| it.requests - it.syncs)
}

/// Sets the probability that a connection ends between the commit of a change and its answer.
pub fn lose_answers(probability: f64) {
    with(|it| it.losses = probability);
}

/// Sets the time after which the server on a node applies a committed change to its copy.
pub fn lag(node: NodeId, time: Duration) {
    with(|it| _ = it.lags.insert(node, time));
}

/// Sets the additional time for each request. Each entry in a request takes a further sixteenth of it.
pub fn slow(time: Duration) {
    with(|it| it.slowness = time);
}

/// Ends the sessions of all programs on a node. It has no effect without a quorum.
pub fn expire_sessions(node: NodeId) {
    with(|it| it.expire(|session| session.node == node));
}

/// Removes all entries and sessions, as the loss of all system disks does. To be called while the coordinators are off.
#[cfg(test)]
pub(crate) fn erase() {
    with(|it| *it = Ensemble::default());
}

/// Makes the leader give up its role, which ends all connections.
pub fn elect() {
    with(|it| it.leader().into_iter().for_each(|leader| it.leave(leader)));
}

fn with<R>(work: impl FnOnce(&mut Ensemble) -> R) -> R {
    world().model::<State<Ensemble>>().with(work)
}

fn route(from: NodeId, to: NodeId) -> Route {
    Route { from, to, network: NetworkName::Cluster }
}
