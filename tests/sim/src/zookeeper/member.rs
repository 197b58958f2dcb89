//! The state of one server: its copy of the tree, the transactions that it has yet to apply, and its connections.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use trilith_types::names::NodeId;
use zookeeper_client::Permission;

use super::route;
use super::tree::{Identity, Transaction, Tree, is_within};
use super::wire::{End, Message, RETRY, Request, Sender};
use crate::world::process::Process;
use crate::world::world;

/// The time from one election to the next.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Term {
    pub(super) epoch: i64,
    pub(super) leader: NodeId,
}

/// A reason for the process of a server to wake up.
pub(super) enum News {
    Commit,
    Client(Box<End<Message, Request>>),
}

/// The connection of a client. Dropping it closes the connection, and ends its task.
pub(super) struct Link {
    pub(super) output: Sender<Message>,
    pub(super) who: Identity,
    /// The roots of its watches.
    pub(super) watches: BTreeSet<String>,
    _task: oneshot::Sender<()>,
}

/// A server whose process exists.
pub(super) struct Member {
    pub(super) process: Arc<Process>,
    pub(super) news: UnboundedSender<News>,
    /// `None`: it looks for a leader, and serves no clients.
    pub(super) term: Option<Term>,
    /// The time of its last contact with the leader; for the leader, with a majority.
    pub(super) heard: Instant,
    /// The end of its election, once that can succeed.
    pub(super) elected: Option<Instant>,
    /// Decides an election between servers with the same log, as the order of their messages would.
    pub(super) luck: u32,
    pub(super) tree: Tree,
    /// The number of the last transaction in its tree.
    pub(super) applied: watch::Sender<i64>,
    /// The committed transactions that its tree lacks, each with the time at which it is applied.
    pub(super) backlog: VecDeque<(Instant, Arc<Transaction>)>,
    /// The sessions that have sent something since the leader's last ping.
    pub(super) active: BTreeSet<i64>,
    pub(super) links: BTreeMap<i64, Link>,
}

impl Link {
    pub(super) fn new(output: Sender<Message>, task: oneshot::Sender<()>) -> Self {
        Self { output, who: Identity::default(), watches: BTreeSet::new(), _task: task }
    }

    fn notify(&self, transaction: &Transaction) {
        for (path, acl) in &transaction.events {
            let is_watched = self.watches.iter().any(|root| is_within(path, root));
            if is_watched && self.who.may(Permission::READ, acl) {
                self.output.send(Message::Event(path.clone()));
            }
        }
    }
}

impl Member {
    pub(super) fn new(process: Arc<Process>, news: UnboundedSender<News>) -> Self {
        Self {
            process,
            news,
            term: None,
            heard: Instant::now(),
            elected: None,
            luck: world().random(|rng| rng.u32(..)),
            tree: Tree::default(),
            applied: watch::Sender::new(0),
            backlog: VecDeque::new(),
            active: BTreeSet::new(),
            links: BTreeMap::new(),
        }
    }

    /// The number of the last transaction in its log.
    pub(super) fn logged(&self) -> i64 {
        self.backlog.back().map_or(self.tree.zxid, |(_, transaction)| transaction.zxid)
    }

    /// Begins to serve, with the leader's tree.
    pub(super) fn join(&mut self, term: Term, tree: &Tree) {
        (self.term, self.heard, self.elected) = (Some(term), Instant::now(), None);
        self.tree.clone_from(tree);
        self.applied.send_replace(tree.zxid);
    }

    /// Stops serving, and closes all connections.
    pub(super) fn leave(&mut self) {
        (self.term, self.heard) = (None, Instant::now());
        self.luck = world().random(|rng| rng.u32(..));
        self.tree.zxid = self.logged();
        self.backlog.clear();
        self.active.clear();
        self.links.clear();
    }

    /// Applies the transactions that are due, and sends their events. Returns the time for the next one.
    pub(super) fn learn(&mut self) -> Option<Instant> {
        loop {
            let (due, now) = (self.backlog.front()?.0, Instant::now());
            if due > now {
                return Some(due);
            }
            if world().network.delay(route(self.term?.leader, self.process.server.id)).is_none() {
                return Some(now + RETRY);
            }
            let (_, transaction) = self.backlog.pop_front()?;
            self.tree.apply(&transaction);
            self.links.retain(|_, link| transaction.closes != Some(link.who.session));
            for link in self.links.values() {
                link.notify(&transaction);
            }
            self.applied.send_replace(transaction.zxid);
        }
    }
}
