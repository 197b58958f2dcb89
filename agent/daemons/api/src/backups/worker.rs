//! Requests to `trilith-backup`, which has the keys of the targets.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::time::timeout;
use trilith_cluster::backups::orders::{Order, Reply, SOCKET};
use trilith_cluster::backups::owner;
use trilith_host::net::{Stream, connect_unix};
use trilith_types::names::BackupName;

use crate::api::Api;
use crate::permits::Permits;
use crate::work::WorkError;

/// The time limit of a question. Clients wait a minute for an answer.
const PATIENCE: Duration = Duration::from_secs(50);
/// The permits for questions of clients. Each is a process.
static QUESTIONS: Permits = Permits(4);

/// A running order, or the reason why it has not begun. The work ends with this value.
pub(super) struct Worker(std::io::Result<Lines<BufReader<Stream>>>);

impl Worker {
    pub(super) async fn start(api: &Api, target: &BackupName, order: &Order) -> Self {
        let lines = connect_unix(SOCKET).await.map(|stream| BufReader::new(stream).lines());
        Self(lines).give(api, target, order).await
    }

    /// Gives an order to a process that is new, or has done a [step](Order::is_step).
    pub(super) async fn give(self, api: &Api, target: &BackupName, order: &Order) -> Self {
        let id = api.records.state().ok().and_then(|it| owner::id(&it).map(str::to_owned));
        let send = async {
            let (mut lines, line) = (self.0?, format!("{}\n", json!((target, order, id))));
            lines.get_mut().write_all(line.as_bytes()).await?;
            Ok(lines)
        };
        Self(send.await)
    }

    pub(super) async fn next(&mut self) -> Reply {
        let line = match &mut self.0 {
            Ok(lines) => timeout(PATIENCE, lines.next_line()).await.ok().and_then(|it| it.ok()?),
            Err(error) => return Reply::Failed(format!("cannot start trilith-backup: {error}")),
        };
        let reply = line.and_then(|line| serde_json::from_str(&line).ok());
        reply.unwrap_or_else(|| {
            Reply::Failed("trilith-backup has ended or hangs: see its journal".into())
        })
    }
}

/// Carries out a short order for a client.
pub(crate) async fn ask<T: DeserializeOwned>(
    api: &Api,
    target: &BackupName,
    order: &Order,
) -> Result<T, WorkError> {
    let answer = async {
        let (_permit, mut worker) =
            (QUESTIONS.acquire().await, Worker::start(api, target, order).await);
        loop {
            match worker.next().await {
                Reply::Progress(_) => {}
                last => return result(target, last),
            }
        }
    };
    let late = |_| {
        WorkError::failed(format!(
            "the target {target} does not answer within {} s",
            PATIENCE.as_secs()
        ))
    };
    timeout(PATIENCE, answer).await.map_err(late)?
}

/// The result in the last reply.
pub(super) fn result<T: DeserializeOwned>(
    target: &BackupName,
    reply: Reply,
) -> Result<T, WorkError> {
    match reply {
        Reply::Done(value) => serde_json::from_value(value)
            .map_err(|it| WorkError::failed(format!("cannot parse the backup: {it}"))),
        Reply::Failed(reason) | Reply::Refused(reason) | Reply::Full(reason) => {
            Err(WorkError::failed(format!("target {target}: {reason}")))
        }
        Reply::Missing | Reply::Progress(_) => Err(WorkError::NoBackup(target.clone())),
    }
}
