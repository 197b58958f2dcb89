//! Client of the agent's HTTP API on its Unix socket.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use http_body_util::{BodyExt as _, Empty};
use hyper::Request;
use hyper::body::{Bytes, Incoming};
use hyper::header::HOST;
use tokio::net::UnixStream;
use tokio::sync::mpsc::Sender;
use tokio::time::sleep;
use trilith_node::diagnosis::disks::{self, Disk};
use trilith_node::diagnosis::journal::Line;
use trilith_node::diagnosis::net::Net;
use trilith_node::render::monitor::OVERVIEW;
use trilith_types::status::NodeStatus;

use crate::view::{Cluster, Page};

/// The agent's socket.
const SOCKET: &str = "/run/trilith/agent.sock";
/// The pause before the next try when the agent does not answer.
const AGAIN: Duration = Duration::from_secs(1);
/// The number of earlier journal lines that the page `Logs` starts with.
const LINES: u32 = 500;

/// Updates for the screen.
pub(crate) enum News {
    /// The node's new status.
    Status(Box<NodeStatus>),
    /// The state of the cluster; `None`: it is unknown.
    Cluster(Option<Cluster>),
    /// The agent does not answer, for this reason.
    Silent(String),
    /// The content of a page, from its beginning.
    Page(Page, Vec<String>),
    /// One more entry of the journal.
    Logged(Vec<String>),
}

/// Sends each new status, until the receiver is closed.
pub(crate) async fn follow_status(to: Sender<News>) {
    loop {
        let silent = match stream("/v1/status/news", |line| News::status(&line), &to).await {
            Ok(()) => "the agent closed the connection and may be restarting".to_owned(),
            Err(error) => format!("{error:#}"),
        };
        if to.send(News::Silent(silent)).await.is_err() {
            return;
        }
        sleep(AGAIN).await;
    }
}

/// Sends each new state of the cluster, until the receiver is closed.
pub(crate) async fn follow_cluster(to: Sender<News>) {
    let mut shown = None;
    loop {
        let age = std::fs::metadata(OVERVIEW)
            .and_then(|it| it.modified())
            .ok()
            .and_then(|it| it.elapsed().ok());
        let text = std::fs::read(OVERVIEW).ok().filter(|_| age < Some(Duration::from_mins(1)));
        let cluster: Option<Cluster> =
            text.and_then(|it| serde_json::from_slice(&it).ok()).map(Cluster::of);
        if cluster != shown && to.send(News::Cluster(cluster.clone())).await.is_err() {
            return;
        }
        shown = cluster;
        // The monitor replaces the file this often.
        sleep(Duration::from_secs(5)).await;
    }
}

/// Fetches the content of a page; for the page `Logs`, also each new entry of the journal.
pub(crate) async fn fill(page: Page, to: Sender<News>) {
    let lines = match page {
        Page::Status | Page::Reboot => return,
        Page::Logs => {
            let path = format!("/v1/logs?lines={LINES}&follow=true");
            let line = |json: String| {
                let line: Line = serde_json::from_str(&json).ok()?;
                Some(News::Logged(line.to_string().lines().map(Into::into).collect()))
            };
            stream(&path, line, &to).await.map(|()| Vec::new())
        }
        Page::Net => {
            whole("/v1/net").await.and_then(|it| Ok(serde_json::from_slice::<Net>(&it)?.lines()))
        }
        Page::Disks => whole("/v1/disks").await.and_then(|it| {
            let disks: Vec<Disk> = serde_json::from_slice(&it)?;
            Ok(disks::lines(&disks))
        }),
    };
    let lines = lines.unwrap_or_else(|error| vec![format!("the agent does not answer: {error:#}")]);
    let _ = to.send(News::Page(page, lines)).await;
}

impl News {
    fn status(json: &str) -> Option<Self> {
        Some(Self::Status(Box::new(serde_json::from_str(json).ok()?)))
    }
}

/// Sends each line of a response to the receiver, until the response ends or the receiver is closed.
async fn stream(
    path: &str,
    read: impl Fn(String) -> Option<News>,
    to: &Sender<News>,
) -> Result<()> {
    let mut body = ask(path).await?;
    let mut rest = Vec::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.context("the connection broke during the response")?;
        rest.extend_from_slice(frame.data_ref().map_or_default(AsRef::as_ref));
        while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = rest.drain(..=end).collect();
            let Some(news) = read(String::from_utf8_lossy_owned(line)) else { continue };
            if to.send(news).await.is_err() {
                return Ok(());
            }
        }
    }
    Ok(())
}

async fn whole(path: &str) -> Result<Bytes> {
    Ok(ask(path)
        .await?
        .collect()
        .await
        .context("the connection broke during the response")?
        .to_bytes())
}

async fn ask(path: &str) -> Result<Incoming> {
    let stream =
        UnixStream::connect(SOCKET).await.with_context(|| format!("cannot connect to {SOCKET}"))?;
    let request = Request::get(path).header(HOST, "trilith").body(Empty::<Bytes>::new())?;
    let answer = trilith_http::send(stream, request).await?;
    ensure!(answer.status().is_success(), "HTTP status {}", answer.status());
    Ok(answer.into_body())
}
