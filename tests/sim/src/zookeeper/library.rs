//! The task of the client library, which keeps a session connected. It stops and ends with the process of the client.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use trilith_types::names::NodeId;
use trilith_zookeeper::Event;
use zookeeper_client::{Error, MultiWriteError, SessionState, TlsCa};

use super::member::News;
use super::tree::is_within;
use super::wire::{End, Hello, Message, Outcome, Request, connection};
use super::{route, with};
use crate::world::world;

/// The root of a watch, and the queue for its events.
pub(super) type Watcher = (String, UnboundedSender<Event>);

/// The caller of a request.
pub(super) struct Caller {
    pub(super) answer: oneshot::Sender<Outcome>,
    /// The watch that begins with the answer.
    pub(super) watcher: Option<Watcher>,
}

/// The requests that wait for a connection.
type Queue = UnboundedReceiver<(Request, Caller)>;
/// The client's end of a connection.
type Wire = End<Request, Message>;

/// The state of a session in its client.
pub(super) struct Library {
    pub(super) hello: Hello,
    servers: Vec<NodeId>,
    /// The time of the last message from a server.
    heard: Instant,
    /// The callers of the sent requests; `None`: the library itself.
    open: VecDeque<Option<Caller>>,
    watchers: Vec<Watcher>,
}

impl Library {
    pub(super) fn new(hello: Hello, servers: Vec<NodeId>) -> Self {
        Self { hello, servers, heard: Instant::now(), open: VecDeque::new(), watchers: Vec::new() }
    }

    /// The time after which a silent server is given up.
    fn patience(&self) -> Duration {
        self.hello.timeout * 2 / 5
    }

    /// Tries the servers in a random order. A session that finds none counts as expired, also if it still exists.
    pub(super) async fn connect(&mut self) -> Result<Wire, Error> {
        let Hello { timeout: limit, node, .. } = self.hello;
        let end = self.heard + if self.hello.who.session == 0 { limit } else { limit * 7 / 5 };
        world().random(|rng| rng.shuffle(&mut self.servers));
        let servers = self.servers.clone();
        for (attempt, server) in servers.iter().cycle().enumerate() {
            let left = end.saturating_duration_since(Instant::now());
            sleep(pause(attempt, servers.len()).min(left)).await;
            if Instant::now() >= end {
                return Err(Error::Timeout);
            }
            let until = end.min(Instant::now() + self.patience());
            let Ok(Some(wire)) = timeout_at(until, dial(node, *server)).await else { continue };
            if let Some(wire) = self.greet(wire).await? {
                return Ok(wire);
            }
        }
        Err(Error::NoHosts)
    }

    /// Asks a server for the session; `None`: the server does not answer, or closes the connection.
    async fn greet(&mut self, mut wire: Wire) -> Result<Option<Wire>, Error> {
        wire.output.send(Request::Hello(self.hello.clone()));
        let answer = timeout(self.patience(), wire.input.next()).await;
        let Ok(Some(Message::Welcome(session))) = answer else { return Ok(None) };
        self.hello.who.session = session.ok_or(Error::SessionExpired)?;
        self.heard = Instant::now();
        Ok(Some(wire))
    }

    /// Runs until the end of the session. The end of the queue closes it.
    pub(super) async fn run(mut self, mut wire: Wire, mut queue: Queue) {
        loop {
            let error = self.serve(wire, &mut queue).await;
            let is_over = error == Error::SessionExpired;
            if !is_over {
                self.announce(SessionState::Disconnected);
            }
            for caller in self.open.drain(..).flatten() {
                _ = caller.answer.send(Err(error.clone().into()));
            }
            if is_over {
                break;
            }
            let Ok(new) = self.connect().await else { break };
            wire = new;
            self.announce(SessionState::SyncConnected);
        }
        self.announce(SessionState::Expired);
    }

    /// Uses a connection until it ends, and returns the error for its open requests.
    async fn serve(&mut self, mut wire: Wire, queue: &mut Queue) -> Error {
        let (mut sent, mut is_closing) = (Instant::now(), false);
        loop {
            let silent = self.heard + self.patience();
            let may_ping = self.open.iter().all(Option::is_some);
            let ping = sent + self.hello.timeout * 3 / 20;
            let (request, caller) = tokio::select! {
                message = wire.input.next() => match self.receive(message) {
                    Ok(()) => continue,
                    Err(error) => return error,
                },
                next = queue.recv(), if !is_closing => match next {
                    Some((request, caller)) => (request, Some(caller)),
                    None => (Request::Close, None),
                },
                () = sleep_until(silent.min(ping)), if may_ping => (Request::Ping, None),
                () = sleep_until(silent), if !may_ping => (Request::Ping, None),
            };
            if matches!(request, Request::Ping) && Instant::now() >= silent {
                return silence();
            }
            is_closing |= matches!(request, Request::Close);
            wire.output.send(request);
            self.open.push_back(caller);
            with(|it| it.most_open = it.most_open.max(self.open.len()));
            sent = Instant::now();
        }
    }

    fn receive(&mut self, message: Option<Message>) -> Result<(), Error> {
        match message.ok_or(Error::ConnectionLoss)? {
            Message::Answer(
                _,
                Err(MultiWriteError::RequestFailed { source: Error::SessionExpired }),
            ) => return Err(Error::SessionExpired),
            Message::Answer(zxid, outcome) => {
                if let Some(caller) = self.open.pop_front().flatten() {
                    self.hello.seen = self.hello.seen.max(zxid);
                    self.watchers.extend(caller.watcher);
                    _ = caller.answer.send(outcome);
                }
            }
            Message::Event(path) => self.watchers.retain(|(root, events)| {
                !is_within(&path, root) || events.send(Event::Entry(path.clone())).is_ok()
            }),
            Message::Ready | Message::Welcome(_) => {}
        }
        self.heard = Instant::now();
        Ok(())
    }

    fn announce(&mut self, state: SessionState) {
        self.watchers.retain(|(_, events)| events.send(Event::Session(state)).is_ok());
    }
}

/// The error after a server's silence, [`Error::Custom`]. It has no public constructor, so this one comes from a broken
/// certificate, and has the text "fail to read ca".
fn silence() -> Error {
    TlsCa::from_pem("-----BEGIN CERTIFICATE-----\n").err().unwrap_or(Error::Unimplemented)
}

/// Opens a connection with TLS; `None`: the server closes it, or its process does not exist.
async fn dial(node: NodeId, server: NodeId) -> Option<Wire> {
    let world = world();
    world.network.pass(route(node, server)).await;
    world.network.pass(route(server, node)).await;
    let (mut wire, far) = connection(node, server);
    with(|it| it.members.get(&server)?.news.send(News::Client(Box::new(far))).ok())?;
    wire.input.next().await?;
    Some(wire)
}

/// The pause before an attempt to connect. It doubles with each pass through the servers.
fn pause(attempt: usize, servers: usize) -> Duration {
    let (passes, position) = (attempt / servers, attempt % servers);
    let (base, jitter) = match (passes, position) {
        (0, _) => return Duration::ZERO,
        (_, 0) => ((100 * servers) << (passes - 1).min(16), 99),
        _ => (50 * position, 49),
    };
    Duration::from_millis(base as u64) + world().millis(0..=jitter)
}
