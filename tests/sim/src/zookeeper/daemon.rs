//! The process of a server. It answers the requests of each connection one after the other.

use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::sync::mpsc::unbounded_channel;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use trilith_config::cluster_file::NetworkName;
use trilith_host::net::Address;
use trilith_host::task::spawn;
use trilith_node::ports::ZOOKEEPER;
use trilith_types::names::NodeId;
use zookeeper_client::MultiWriteError;

use super::ensemble::Ensemble;
use super::member::{Link, Member, News};
use super::tree::{Identity, Write};
use super::wire::{Answer, End, Hello, Message, Outcome, RETRY, Receiver, Request};
use super::with;
use crate::world::process::Process;
use crate::world::world;

/// `tickTime`.
const TICK: Duration = Duration::from_millis(500);
/// The time that a client has for its first message.
const GREETING: Duration = Duration::from_secs(10);
/// The size of the largest request (`jute.maxbuffer`). A larger one ends its connection.
const LARGEST: usize = 0xf_ffff;

/// Removes a server from the ensemble at the end of its process.
struct Running(NodeId);

impl Drop for Running {
    fn drop(&mut self) {
        with(|it| it.leave(self.0));
        with(|it| _ = it.members.remove(&self.0));
    }
}

/// The main function of the unit.
pub(super) async fn run() -> Result<()> {
    let process = Process::current();
    let node = process.server.id;
    let network = world().config.nodes[&node].network(NetworkName::Cluster).cloned();
    let address = network.and_then(|it| Some(it.addresses.first()?.address.addr()));
    let address = address.context("the node has no address in the cluster network")?;
    // The port is open also without a quorum. Sessions do not use it here, but the API tries it.
    let mut probes = process.server.listen(Address::Tcp((address, ZOOKEEPER).into()));
    let (sender, mut news) = unbounded_channel();
    with(|it| _ = it.members.insert(node, Member::new(process, sender)));
    let _running = Running(node);
    let mut tick = Instant::now();
    loop {
        if Instant::now() >= tick {
            tick = Instant::now() + TICK;
            with(|it| it.tick(node));
        }
        let due = with(|it| it.members.get_mut(&node)?.learn()).map_or(tick, |due| due.min(tick));
        let next = tokio::select! {
            next = news.recv() => next,
            Some(_) = probes.recv() => None,
            () = sleep_until(due) => None,
        };
        if let Some(News::Client(end)) = next {
            accept(node, *end);
        }
    }
}

/// Serves a new connection. A server without a quorum closes it.
fn accept(node: NodeId, End { output, input }: End<Message, Request>) {
    let (task, closed) = oneshot::channel();
    let id = with(|it| {
        let member = it.members.get_mut(&node).filter(|member| member.term.is_some())?;
        it.connections += 1;
        output.send(Message::Ready);
        member.links.insert(it.connections, Link::new(output, task));
        Some(it.connections)
    });
    let Some(id) = id else { return };
    let connection = Connection { node, id };
    spawn(async move {
        tokio::select! {
            biased;
            _ = closed => {}
            _ = connection.serve(input) => {}
        }
        connection.member(|member| member.links.remove(&id));
    });
}

/// The task of a connection. Each function returns `None` to close it.
struct Connection {
    node: NodeId,
    id: i64,
}

impl Connection {
    fn member<R>(&self, work: impl FnOnce(&mut Member) -> R) -> Option<R> {
        with(|it| it.members.get_mut(&self.node).map(work))
    }

    fn link<R>(&self, work: impl FnOnce(&mut Link) -> R) -> Option<R> {
        self.member(|member| member.links.get_mut(&self.id).map(work))?
    }

    async fn serve(&self, mut input: Receiver<Request>) -> Option<()> {
        let first = timeout(GREETING, input.next()).await.ok()??;
        let Request::Hello(hello) = first else { return None };
        let who = self.greet(hello).await?;
        loop {
            let request = input.next().await.filter(|request| request.size() <= LARGEST)?;
            self.member(|member| member.active.insert(who.session))?;
            if !matches!(request, Request::Ping) {
                sleep(service_time(&request)).await;
            }
            let outcome = self.answer(&who, request).await?;
            let zxid = self.member(|member| member.tree.zxid)?;
            self.link(|link| link.output.send(Message::Answer(zxid, outcome)))?;
        }
    }

    async fn greet(&self, hello: Hello) -> Option<Identity> {
        if self.member(|member| member.tree.zxid)? < hello.seen {
            return None;
        }
        let is_new = hello.who.session == 0;
        self.pass(|it| it.time_to_commit(self.node)).await;
        let session = with(|it| it.admit(&hello));
        let who = Identity { session: session.unwrap_or_default(), ..hello.who };
        self.link(|link| link.who = who.clone())?;
        if is_new {
            self.catch_up().await?;
        }
        self.link(|link| link.output.send(Message::Welcome(session)))?;
        session.map(|_| who)
    }

    async fn answer(&self, who: &Identity, request: Request) -> Option<Outcome> {
        match request {
            Request::Hello(_) => return None,
            Request::Ping => {}
            Request::Close => {
                self.pass(|it| it.time_to_commit(self.node)).await;
                with(|it| it.close(who.session));
                return None;
            }
            Request::Sync(_) => {
                self.pass(|it| it.time_to_sync(self.node)).await;
                self.catch_up().await?;
            }
            Request::Watch(root) => _ = self.link(|link| link.watches.insert(root))?,
            Request::Read(part, paths) => {
                let read = |it: &mut Member| -> Vec<_> {
                    paths.iter().map(|path| it.tree.read(who, part, path)).collect()
                };
                return Some(Ok(Answer::Read(self.member(read)?)));
            }
            Request::Acl(path) => {
                let found = self.member(|member| member.tree.acl(who, &path))?;
                let answer = found.map(|(acl, stat)| Answer::Acl(acl, stat));
                return Some(answer.map_err(MultiWriteError::from));
            }
            Request::Write(write) => return self.write(who, &write).await,
        }
        Some(Ok(Answer::Done))
    }

    async fn write(&self, who: &Identity, write: &Write) -> Option<Outcome> {
        let time = |it: &mut Ensemble| {
            let time = it.time_to_commit(self.node);
            if time.is_none() {
                it.propose(self.node, who, write);
            }
            time
        };
        self.pass(time).await;
        let (done, losses) = with(|it| (it.write(who, write), it.losses));
        if losses > 0.0 && world().chance(losses) {
            return None;
        }
        self.catch_up().await?;
        Some(done.map(|()| Answer::Done))
    }

    /// Waits until a step between the servers is possible both before and after its time.
    async fn pass(&self, time: impl Fn(&mut Ensemble) -> Option<Duration>) {
        let mut has_waited = false;
        loop {
            let needed = with(&time);
            if needed.is_some() && has_waited {
                return;
            }
            has_waited = needed.is_some();
            sleep(needed.map_or(RETRY, |needed| needed + world().millis(1..=3))).await;
        }
    }

    /// Waits until the server has applied all committed transactions, and has sent their events.
    async fn catch_up(&self) -> Option<()> {
        let (last, mut applied) = self.member(|it| (it.logged(), it.applied.subscribe()))?;
        while *applied.borrow_and_update() < last {
            applied.changed().await.ok()?;
        }
        Some(())
    }
}

/// Counts a request, and returns the time that a server needs for it.
fn service_time(request: &Request) -> Duration {
    let entries = u32::try_from(request.paths().len()).unwrap_or(u32::MAX);
    let slowness = with(|it| {
        it.requests += 1;
        it.syncs += u64::from(matches!(request, Request::Sync(_)));
        it.slowness
    });
    Duration::from_millis(1) + slowness + (Duration::from_micros(20) + slowness / 16) * entries
}
