//! The agent's socket: `GET /status`, also for one subject and after its next pass.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use trilith_host::net::{Address, Stream};
use trilith_host::task;
use trilith_types::names::NodeId;
use trilith_types::status::NodeStatus;

use super::{status, system, vms};
use crate::world::{State, world};

/// The path of the socket.
pub(super) const SOCKET: &str = "/run/trilith/agent.sock";

/// The last status for each subject, with its JSON. The empty name stands for the whole status.
#[derive(Default)]
struct Rendered(BTreeMap<String, (NodeStatus, String)>);

impl Rendered {
    /// The JSON of a status, which is rendered only if it has changed.
    fn json(&mut self, subject: &str, status: NodeStatus) -> serde_json::Result<String> {
        if let Some((_, json)) = self.0.get(subject).filter(|(known, _)| *known == status) {
            return Ok(json.clone());
        }
        let json = serde_json::to_string(&status)?;
        self.0.insert(subject.to_owned(), (status, json.clone()));
        Ok(json)
    }
}

/// The main function.
pub(super) async fn run() -> Result<()> {
    let server = system::begin();
    let mut connections = server.listen(Address::Unix(SOCKET.into()));
    let accept = async {
        while let Some(stream) = connections.recv().await {
            // The client notices a connection that fails.
            task::spawn(answer(server.id, stream));
        }
    };
    tokio::join!(accept, vms::reconcile());
    Ok(())
}

/// Answers one request. An HTTP server would cost several times as much.
async fn answer(node: NodeId, mut stream: Stream) -> Result<()> {
    let mut head = Vec::with_capacity(256);
    while !head.ends_with(b"\r\n\r\n") {
        if stream.read_buf(&mut head).await? == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
    }
    let target = str::from_utf8(&head)?.split(' ').nth(1).context("the request has no path")?;
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let value = |key: &str| query.split('&').find_map(|it| it.strip_prefix(key));
    let subject = value("subject=");
    if let (Some(name), Some(passes)) = (subject, value("passes=")) {
        let limit = Duration::from_secs(value("timeout=").unwrap_or("60").parse()?);
        _ = timeout(limit, next_pass(node, name, passes.parse()?)).await;
    }
    let status = subject.map_or_else(|| status(node), |name| status::only(node, name));
    let (code, body) = if path == "/status" && !status.subjects.is_empty() {
        let rendered = world().server(node).model::<State<Rendered>>();
        ("200 OK", rendered.with(|it| it.json(subject.unwrap_or_default(), status))?)
    } else {
        ("404 Not Found", String::new())
    };
    let response = format!("HTTP/1.1 {code}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    Ok(stream.write_all(response.as_bytes()).await?)
}

/// Waits until a subject has made another number of passes. Only the subjects for VMs count theirs.
async fn next_pass(node: NodeId, name: &str, passes: u64) {
    let mut subjects = vms::status(node);
    drop(subjects.wait_for(|all| all.get(name).is_some_and(|it| it.passes != passes)).await);
}
