//! `trilith-share`: sends the releases in this node's slots to the other nodes of the cluster.
//!
//! Releases are public, and the receiver verifies them, so requests are not authorized here. The agent, which cannot
//! read disks, authenticates the other nodes (mutual TLS) and forwards their requests. This program can only read slots
//! and has no network access. It ends when it is idle, and its socket unit starts it again.
//!
//! `GET /v1/releases` lists the releases ([`trilith_lifecycle::update::peers::Shared`]). `GET /v1/releases/ROOT
//! HASH/root` and `…/tree` return a range of them.

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileExt as _;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures_util::stream;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Bytes, Frame, Incoming};
use hyper::header::{CONTENT_LENGTH, RANGE};
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};
use trilith_disks::block::Devices;
use trilith_disks::held;
use trilith_lifecycle::update::peers::{Held, RELEASES, Run, Shared};
use trilith_types::names::RootHash;

/// The idle time after which the program ends.
const IDLE: Duration = Duration::from_mins(1);
/// The time limit for a response, including its time in the queue.
const LIMIT: Duration = Duration::from_mins(1);
/// The largest number of connections.
const MOST: usize = 32;
/// The number of responses that are sent at a time. The others wait, because the node's own work has priority.
const PERMITS: usize = 4;
/// The rate of a response in bytes per second. All responses together take half the capacity of a slow disk or a 1
/// Gbit/s link.
const RATE: u64 = 16 << 20;
/// The number of bytes to read at a time.
const PIECE: u64 = 256 << 10;

type Body = UnsyncBoxBody<Bytes, io::Error>;

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The unit's standard error is the journal.
            eprintln!("trilith-share: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<()> {
    let socket = io::stdin().as_fd().try_clone_to_owned().context("cannot open standard input")?;
    let listener = std::os::unix::net::UnixListener::from(socket);
    listener.set_nonblocking(true).context("standard input is not a socket")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the runtime")?.block_on(serve(listener))
}

async fn serve(listener: std::os::unix::net::UnixListener) -> Result<()> {
    let listener = UnixListener::from_std(listener).context("standard input is not a socket")?;
    let permits = Arc::new(Semaphore::new(PERMITS));
    let mut guests = JoinSet::new();
    loop {
        // Cancel-safe: `accept` and `join_next` are documented as cancel-safe. A connection that comes while the
        // program ends waits at the socket.
        tokio::select! {
            accepted = timeout(IDLE, listener.accept()) => match accepted {
                Ok(accepted) => {
                    let (stream, _) = accepted.context("cannot accept a connection")?;
                    if guests.len() < MOST {
                        guests.spawn(guest(stream, Arc::clone(&permits)));
                    }
                }
                Err(_) if guests.is_empty() => return Ok(()),
                Err(_) => {}
            },
            Some(_) = guests.join_next() => {}
        }
    }
}

async fn guest(stream: UnixStream, permits: Arc<Semaphore>) {
    let service = service_fn(|request| {
        let permits = Arc::clone(&permits);
        async move { Ok::<_, !>(answer(&request, permits).await) }
    });
    let talk = hyper::server::conn::http1::Builder::new()
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    // The client notices a broken connection or a timeout itself.
    let _ = timeout(LIMIT, talk).await;
}

async fn answer(request: &Request<Incoming>, permits: Arc<Semaphore>) -> Response<Body> {
    let given = match request.uri().path().strip_prefix(RELEASES) {
        Some("") => list(),
        Some(path) => give(path, request, permits).await,
        None => Err((StatusCode::NOT_FOUND, "unknown path".into())),
    };
    given.unwrap_or_else(|(code, reason)| {
        let mut refusal = Response::new(text(reason));
        *refusal.status_mut() = code;
        refusal
    })
}

fn text(text: String) -> Body {
    Full::new(Bytes::from(text)).map_err(|never| match never {}).boxed_unsync()
}

/// The status and text of a refused request.
type Refusal = (StatusCode, String);

/// An error that the client has not caused.
fn failed(error: impl std::fmt::Display) -> Refusal {
    (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}"))
}

fn list() -> Result<Response<Body>, Refusal> {
    let held = held::all(&Devices::here()).map_err(failed)?;
    let roots = held.into_iter().map(|it| it.root_hash).collect();
    let shared = serde_json::to_string(&Shared { roots, fetching: None }).map_err(failed)?;
    Ok(Response::new(text(shared)))
}

async fn give(
    path: &str,
    request: &Request<Incoming>,
    permits: Arc<Semaphore>,
) -> Result<Response<Body>, Refusal> {
    let named = path.strip_prefix('/').and_then(|path| path.split_once('/'));
    let named = named.and_then(|(root, part)| {
        Some((RootHash::try_from(root.to_owned()).ok()?, part.parse::<Held>().ok()?))
    });
    let (root_hash, part) = named
        .ok_or_else(|| (StatusCode::BAD_REQUEST, "the path names no part of a release".into()))?;
    let range = request.headers().get(RANGE).and_then(|range| range.to_str().ok());
    let run = range.and_then(Run::of_header);
    let run = run.ok_or_else(|| {
        (StatusCode::RANGE_NOT_SATISFIABLE, "the request must have one range".into())
    })?;
    let permit = permits.acquire_owned().await.map_err(failed)?;
    // Look up the slots only now: they may have changed while the request was waiting.
    let held = held::all(&Devices::here()).map_err(failed)?;
    let held = held.into_iter().find(|it| it.root_hash == root_hash);
    let held =
        held.ok_or_else(|| (StatusCode::NOT_FOUND, "this node does not have the release".into()))?;
    let device = match part {
        Held::Root => held.root,
        Held::Tree => held.tree,
    };
    let file = File::open(&device);
    let file = file.map_err(|error| failed(format!("{}: {error}", device.display())))?;
    let begun = Instant::now();
    let reading = Reading { file, run, done: 0, begun, _permit: permit };
    let body = StreamBody::new(stream::try_unfold(reading, Reading::next)).boxed_unsync();
    let answer = Response::builder().status(StatusCode::PARTIAL_CONTENT);
    answer.header(CONTENT_LENGTH, run.size).body(body).map_err(failed)
}

/// A range that is being sent.
struct Reading {
    file: File,
    run: Run,
    done: u64,
    begun: Instant,
    _permit: OwnedSemaphorePermit,
}

impl Reading {
    /// Returns the next bytes, delayed to keep the rate.
    async fn next(mut self) -> io::Result<Option<(Frame<Bytes>, Self)>> {
        if self.done == self.run.size {
            return Ok(None);
        }
        let due = Duration::from_micros(self.done.saturating_mul(1_000_000) / RATE);
        sleep_until(self.begun + due).await;
        let length = PIECE.min(self.run.size - self.done);
        let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut bytes, self.run.from + self.done)?;
        self.done += length;
        Ok(Some((Frame::data(bytes.into()), self)))
    }
}
