//! The agreement between the servers: elections, commits, and the lifetime of sessions.
//!
//! The servers exchange no messages here. Each step checks whether its messages would pass, and takes their time.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use trilith_types::names::NodeId;
use zookeeper_client::{Error, MultiWriteError};

use super::member::{Member, News, Term};
use super::route;
use super::tree::{Identity, Transaction, Tree, Write};
use super::wire::Hello;
use crate::world::world;

/// The time after which leader and follower give each other up (`syncLimit`).
const SYNC_LIMIT: Duration = Duration::from_secs(3);
/// The longest pause between two searches for other servers (`fastleader.maxNotificationInterval`).
const SEARCH: Duration = Duration::from_secs(5);

/// A session, as the leader tracks it.
pub(super) struct Tracked {
    /// The node of its client.
    pub(super) node: NodeId,
    timeout: Duration,
    heard: Instant,
}

/// The state of all servers.
#[derive(Default)]
pub(super) struct Ensemble {
    /// The committed state.
    pub(super) tree: Tree,
    pub(super) members: BTreeMap<NodeId, Member>,
    /// The result of the last election.
    term: Option<Term>,
    sessions: BTreeMap<i64, Tracked>,
    /// The requests that only the leader has logged, by their sessions. They take effect if it leads the next term too.
    proposals: BTreeMap<i64, (Identity, Write)>,
    /// The number of connections so far.
    pub(super) connections: i64,
    pub(super) requests: u64,
    pub(super) syncs: u64,
    /// The most requests that one session has had open.
    pub(super) most_open: usize,
    pub(super) size: usize,
    pub(super) losses: f64,
    pub(super) lags: BTreeMap<NodeId, Duration>,
    pub(super) slowness: Duration,
}

/// The smallest majority of the servers.
fn majority() -> usize {
    world().servers.values().filter(|server| server.is_coordinator).count() / 2 + 1
}

impl Ensemble {
    /// The time for a message between two servers and its answer; `None`: they have no contact.
    fn round_trip(&self, from: NodeId, to: NodeId) -> Option<Duration> {
        let runs = |node| self.members.get(&node).is_some_and(|it| it.process.is_running());
        let (world, way) = (world(), route(from, to));
        let time = world.network.delay(way)? + world.network.delay(way.back())?;
        (runs(from) && runs(to) && time <= SYNC_LIMIT).then_some(time)
    }

    /// The servers in a term, or in none, that have contact with a server, with the times of their round trips.
    fn contacts(&self, node: NodeId, term: Option<Term>) -> Vec<(Duration, NodeId)> {
        let same = self.members.iter().filter(|(_, member)| member.term == term);
        same.filter_map(|(other, _)| Some((self.round_trip(node, *other)?, *other))).collect()
    }

    /// The time in which a majority confirms a proposal; `None`: the leader of this term has no majority.
    fn confirmation(&self, term: Term) -> Option<Duration> {
        self.members.get(&term.leader).filter(|leader| leader.term == Some(term))?;
        let mut contacts = self.contacts(term.leader, Some(term));
        contacts.sort_unstable();
        Some(contacts.get(majority() - 1)?.0)
    }

    /// The leader, if it can commit.
    pub(super) fn leader(&self) -> Option<NodeId> {
        let term = self.term?;
        self.confirmation(term).map(|_| term.leader)
    }

    /// The time for a round trip from a server to its leader. A `sync` needs no more than that: no majority confirms it.
    pub(super) fn time_to_sync(&self, node: NodeId) -> Option<Duration> {
        let term = self.members.get(&node)?.term?;
        self.members.get(&term.leader).filter(|leader| leader.term == Some(term))?;
        self.round_trip(node, term.leader)
    }

    /// The time from a request at a server to its commit.
    pub(super) fn time_to_commit(&self, node: NodeId) -> Option<Duration> {
        Some(self.time_to_sync(node)? / 2 + self.confirmation(self.members.get(&node)?.term?)?)
    }

    /// Does the periodic work of a server.
    pub(super) fn tick(&mut self, node: NodeId) {
        let Some(member) = self.members.get(&node) else { return };
        let has_contact = match member.term {
            None => return self.search(node),
            Some(_) if member.heard.elapsed() > SYNC_LIMIT => return self.leave(node),
            Some(term) if term.leader == node => self.lead(term),
            Some(_) => self.time_to_sync(node).is_some(),
        };
        if has_contact && let Some(member) = self.members.get_mut(&node) {
            member.heard = Instant::now();
        }
    }

    /// Collects the active sessions from the followers, and ends silent ones. Returns whether the leader has a majority.
    fn lead(&mut self, term: Term) -> bool {
        let (contacts, now) = (self.contacts(term.leader, Some(term)), Instant::now());
        for (_, node) in &contacts {
            let active = self.members.get_mut(node).map(|member| mem::take(&mut member.active));
            for id in active.unwrap_or_default() {
                self.sessions.entry(id).and_modify(|session| session.heard = now);
            }
        }
        self.expire(|session| session.heard + session.timeout <= now);
        contacts.len() >= majority()
    }

    /// Makes a server without a leader join the quorum or form one, after the time of an election.
    fn search(&mut self, node: NodeId) {
        let leader = self.leader().filter(|leader| self.round_trip(node, *leader).is_some());
        let voters: Vec<NodeId> = self.contacts(node, None).into_iter().map(|it| it.1).collect();
        let rank = |voter: &&NodeId| self.members.get(*voter).map(|it| (it.logged(), it.luck));
        let wins = voters.len() >= majority() && voters.iter().max_by_key(rank) == Some(&node);
        let Some(member) = self.members.get_mut(&node) else { return };
        if leader.is_none() && !wins {
            member.elected = None;
            return;
        }
        let pause = member.heard.elapsed().min(SEARCH);
        let time =
            || world().millis(200..=1200) + pause.mul_f64(world().random(fastrand::Rng::f64));
        if *member.elected.get_or_insert_with(|| Instant::now() + time()) > Instant::now() {
            return;
        }
        match leader.and(self.term) {
            Some(term) => member.join(term, &self.tree),
            None => self.begin_term(node, &voters),
        }
    }

    fn begin_term(&mut self, leader: NodeId, voters: &[NodeId]) {
        let proposals = mem::take(&mut self.proposals);
        if self.term.is_some_and(|last| last.leader == leader) {
            for (who, write) in proposals.into_values() {
                _ = self.write(&who, &write);
            }
        }
        let term = Term { epoch: self.term.map_or(1, |last| last.epoch + 1), leader };
        (self.term, self.tree.zxid) = (Some(term), term.epoch << 32);
        // A new leader gives each session its whole timeout.
        for session in self.sessions.values_mut() {
            session.heard = Instant::now();
        }
        for (_, member) in self.members.iter_mut().filter(|(node, _)| voters.contains(node)) {
            member.join(term, &self.tree);
        }
        let world = world();
        world.note(format_args!("ZooKeeper has elected {}", world.server(leader).name));
    }

    /// Takes a server out of the quorum. The others leave too if its closed connections show that their term is over.
    pub(super) fn leave(&mut self, node: NodeId) {
        let Some(member) = self.members.get_mut(&node) else { return };
        let Some(term) = member.term else { return };
        member.leave();
        let world = world();
        world.note(format_args!("ZooKeeper on {} has left the quorum", world.server(node).name));
        let rest: Vec<_> = self.members.iter().filter(|(_, it)| it.term == Some(term)).collect();
        if node != term.leader && rest.len() >= majority() {
            return;
        }
        let rest = rest.into_iter().filter(|(_, member)| member.process.is_running());
        let notices = |other: &NodeId| world.network.delay(route(node, *other)).is_some();
        let others: Vec<NodeId> = rest.map(|(other, _)| *other).filter(notices).collect();
        for other in others {
            self.leave(other);
        }
    }

    /// Opens a session, or moves one to a new connection. Returns its ID; `None`: it has ended.
    pub(super) fn admit(&mut self, hello: &Hello) -> Option<i64> {
        let session = Tracked { node: hello.node, timeout: hello.timeout, heard: Instant::now() };
        let id = hello.who.session;
        if id == 0 {
            self.commit(self.tree.next());
            self.sessions.insert(self.tree.zxid, session);
            return Some(self.tree.zxid);
        }
        *self.sessions.get_mut(&id)? = session;
        // The leader refuses requests that arrive late over a former connection.
        self.proposals.remove(&id);
        for member in self.members.values_mut() {
            member.links.retain(|_, link| link.who.session != id);
        }
        Some(id)
    }

    /// Ends the chosen sessions, if there is a quorum.
    pub(super) fn expire(&mut self, is_chosen: impl Fn(&Tracked) -> bool) {
        let chosen = self.sessions.iter().filter(|(_, session)| is_chosen(session));
        let chosen: Vec<_> = chosen.map(|(id, session)| (*id, session.node)).collect();
        if chosen.is_empty() || self.leader().is_none() {
            return;
        }
        let world = world();
        for (id, node) in chosen {
            world.note(format_args!("ZooKeeper expires a session of {}", world.server(node).name));
            self.close(id);
        }
    }

    pub(super) fn close(&mut self, session: i64) {
        if self.sessions.remove(&session).is_some() {
            self.commit(self.tree.close(session));
        }
    }

    /// Notes a request that cannot be committed now, if it reaches the leader from this server.
    pub(super) fn propose(&mut self, node: NodeId, who: &Identity, write: &Write) {
        let is_current = self.members.get(&node).is_some_and(|member| member.term == self.term);
        if is_current && self.time_to_sync(node).is_some() {
            self.proposals.insert(who.session, (who.clone(), write.clone()));
        }
    }

    pub(super) fn write(&mut self, who: &Identity, write: &Write) -> Result<(), MultiWriteError> {
        self.proposals.clear();
        if !self.sessions.contains_key(&who.session) {
            return Err(Error::SessionExpired.into());
        }
        let transaction = self.tree.prepare(who, write)?;
        self.commit(transaction);
        Ok(())
    }

    fn commit(&mut self, transaction: Transaction) {
        // No proposal takes effect after a later one.
        self.proposals.clear();
        self.tree.apply(&transaction);
        let Some(term) = self.term else { return };
        let (world, transaction) = (world(), Arc::new(transaction));
        for (node, member) in self.members.iter_mut().filter(|(_, it)| it.term == Some(term)) {
            let way = world.network.delay(route(term.leader, *node)).unwrap_or_default();
            let due = Instant::now() + way + self.lags.get(node).copied().unwrap_or_default();
            member.backlog.push_back((due, Arc::clone(&transaction)));
            _ = member.news.send(News::Commit);
        }
    }
}
