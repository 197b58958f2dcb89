//! The messages between a client and a server, and their way through a TCP connection.

use std::future::pending;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep_until};
use trilith_types::names::NodeId;
use trilith_zookeeper::{Change, Part, acl};
use zookeeper_client::{Acl, MultiReadResult, MultiWriteError, Stat};

use super::route;
use super::tree::{Identity, Write};
use crate::world::network::Route;
use crate::world::server::Power;
use crate::world::{World, world};

/// The time after which TCP repeats a packet for the first time.
pub(super) const RETRY: Duration = Duration::from_millis(200);

/// The first message of a client.
#[derive(Clone)]
pub(super) struct Hello {
    pub(super) node: NodeId,
    pub(super) who: Identity,
    pub(super) timeout: Duration,
    /// The newest transaction that an answer has shown. A server that lacks it refuses the client.
    pub(super) seen: i64,
}

/// A message of a client.
pub(super) enum Request {
    Hello(Hello),
    Ping,
    Close,
    Sync(String),
    Watch(String),
    Read(Part, Vec<String>),
    Acl(String),
    Write(Write),
}

/// The result of a request.
pub(super) enum Answer {
    Done,
    Read(Vec<MultiReadResult>),
    Acl(Vec<Acl>, Stat),
}

pub(super) type Outcome = Result<Answer, MultiWriteError>;

/// A message of a server.
pub(super) enum Message {
    /// The end of the TLS handshake.
    Ready,
    /// The ID of the session; `None`: it has ended.
    Welcome(Option<i64>),
    /// The path of a changed entry.
    Event(String),
    /// The server's last transaction, and the result of the oldest open request.
    Answer(i64, Outcome),
}

impl Request {
    /// The entries that it names.
    pub(super) fn paths(&self) -> Vec<&str> {
        match self {
            Self::Hello(_) | Self::Ping | Self::Close => Vec::new(),
            Self::Sync(path)
            | Self::Watch(path)
            | Self::Acl(path)
            | Self::Write(Write::Acl(path, _)) => vec![path.as_str()],
            Self::Read(_, paths) => paths.iter().map(String::as_str).collect(),
            Self::Write(Write::Changes(changes)) => changes.iter().map(path).collect(),
        }
    }

    /// Its size in ZooKeeper's encoding, within a few bytes for each entry.
    pub(super) fn size(&self) -> usize {
        let paths: usize = self.paths().iter().map(|path| 17 + path.len()).sum();
        let Self::Write(Write::Changes(changes)) = self else { return paths };
        paths + changes.iter().map(content).sum::<usize>()
    }
}

fn path(change: &Change) -> &str {
    let (Change::Create { path, .. }
    | Change::Replace { path, .. }
    | Change::Delete { path, .. }
    | Change::Check { path, .. }) = change;
    path
}

/// The size of the data and the access list of a change.
fn content(change: &Change) -> usize {
    let size = |it: &Acl| 12 + it.scheme().len() + it.id().len();
    match change {
        Change::Create { data, access, .. } => {
            8 + data.len() + acl(access).iter().map(size).sum::<usize>()
        }
        Change::Replace { data, .. } => 4 + data.len(),
        Change::Delete { .. } | Change::Check { .. } => 0,
    }
}

/// One end of a connection.
pub(super) struct End<S, R> {
    pub(super) output: Sender<S>,
    pub(super) input: Receiver<R>,
}

/// The two ends of a new connection.
pub(super) fn connection(
    client: NodeId,
    server: NodeId,
) -> (End<Request, Message>, End<Message, Request>) {
    let (requests, answers) = (pipe(route(client, server)), pipe(route(server, client)));
    (End { output: requests.0, input: answers.1 }, End { output: answers.0, input: requests.1 })
}

fn pipe<T>(route: Route) -> (Sender<T>, Receiver<T>) {
    let (world, (sender, receiver)) = (world(), unbounded_channel());
    let boot = world.server(route.from).power();
    (
        Sender { world: Arc::downgrade(&world), route, queue: sender },
        Receiver { route, boot, queue: receiver, first: None, repeated: Instant::now() },
    )
}

struct Packet<T> {
    sent: Instant,
    /// The time of its arrival; if it is lost, that of its repetition.
    due: Instant,
    is_lost: bool,
    /// `None`: the end of the connection.
    message: Option<T>,
}

/// The sending side of one direction. Dropping it closes the connection.
pub(super) struct Sender<T> {
    /// The state of the model holds senders, and is dropped with the world.
    world: Weak<World>,
    route: Route,
    queue: UnboundedSender<Packet<T>>,
}

impl<T> Sender<T> {
    pub(super) fn send(&self, message: T) {
        self.put(Some(message));
    }

    fn put(&self, message: Option<T>) {
        let Some(world) = self.world.upgrade() else { return };
        let (sent, delay) = (Instant::now(), world.network.delay(self.route));
        let due = sent + delay.unwrap_or(RETRY);
        _ = self.queue.send(Packet { sent, due, is_lost: delay.is_none(), message });
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        self.put(None);
    }
}

/// The receiving side of one direction.
pub(super) struct Receiver<T> {
    route: Route,
    /// The boot of the sender. No packet is repeated after it.
    boot: Power,
    queue: UnboundedReceiver<Packet<T>>,
    first: Option<Packet<T>>,
    /// The time of the last repetition. All lost packets are repeated together.
    repeated: Instant,
}

impl<T> Receiver<T> {
    /// Waits for the next message; `None`: the other end has closed the connection. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<T> {
        loop {
            if self.first.is_none() {
                self.first = self.queue.recv().await;
            }
            let packet = self.first.as_mut()?;
            if packet.due > Instant::now() {
                sleep_until(packet.due).await;
            }
            if !packet.is_lost {
                return self.first.take()?.message;
            }
            if world().server(self.route.from).power() != self.boot {
                return pending().await;
            }
            self.repeated = self.repeated.max(packet.due);
            let delay = world().network.delay(self.route);
            let later = Instant::now() + packet.sent.elapsed().min(Duration::from_mins(2));
            packet.due = delay.map_or(later, |delay| self.repeated + delay);
            packet.is_lost = delay.is_none();
        }
    }
}
