//! Sends commands to Ceph's monitors, through librados in a separate process (`trilith-rados`, whose documentation has
//! the reason).

use serde_json::{Value, json};
use tracing::warn;
use trilith_node::ceph::pools::answer::Reply;
use trilith_node::ceph::pools::is_missed;

use super::exec::{self, ExecError};
use crate::error::chain;

#[cfg(test)]
mod tests;

/// The path of the program.
const PROGRAM: &str = "/usr/lib/trilith/trilith-rados";

/// A failed command.
#[derive(Debug, thiserror::Error)]
pub(super) enum RadosError {
    #[error(transparent)]
    Exec(#[from] ExecError),
    #[error("cannot parse the answer of {PROGRAM}")]
    Answer(#[from] serde_json::Error),
    #[error("the monitors refused the command: {0}")]
    Refused(String),
}

/// Sends commands to the monitors as this Ceph user (`admin`, `trilith`), over one connection.
pub(super) async fn ask(user: &str, commands: &[Value]) -> Result<Vec<Reply>, RadosError> {
    ask_by(PROGRAM, user, commands).await
}

async fn ask_by(program: &str, user: &str, commands: &[Value]) -> Result<Vec<Reply>, RadosError> {
    let arguments = [user.to_owned()].into_iter().chain(commands.iter().map(Value::to_string));
    let output = exec::answer(program, &arguments.collect::<Vec<_>>()).await?;
    output.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}

/// Why these OSDs of a node must not stop together now; `None` if all data stays available without them.
pub(super) async fn objection(user: &str, osds: &[String]) -> Option<String> {
    let command = json!({ "prefix": "osd ok-to-stop", "ids": osds, "format": "json" });
    let refused = order(user, &command).await.err()?;
    Some(chain(&refused).to_string())
}

/// Those of these OSDs whose data has all its copies without them. Without an answer, as without a manager, there are
/// none.
pub(super) async fn spared(user: &str, osds: &[u64]) -> Vec<u64> {
    spared_by(PROGRAM, user, osds).await
}

async fn spared_by(program: &str, user: &str, osds: &[u64]) -> Vec<u64> {
    if osds.is_empty() {
        return Vec::new();
    }
    let questions: Vec<Value> = osds.iter().copied().map(is_missed).collect();
    let replies = ask_by(program, user, &questions).await.unwrap_or_else(|error| {
        warn!("cannot ask Ceph whether replaced OSDs are still needed: {}", chain(&error));
        Vec::new()
    });
    let spared = osds.iter().zip(replies).filter(|(_, reply)| matches!(reply, Reply::Answer(_)));
    spared.map(|(osd, _)| *osd).collect()
}

/// Sends one command to the monitors. A refusal is an error.
pub(super) async fn order(user: &str, command: &Value) -> Result<(), RadosError> {
    accepted(ask(user, std::slice::from_ref(command)).await?.pop())
}

/// Like [`order`], for a command with input, which may be a secret.
pub(super) async fn order_with(user: &str, command: &Value, input: &str) -> Result<(), RadosError> {
    let output = exec::tell(PROGRAM, &[user, &command.to_string()], input).await?;
    accepted(Some(serde_json::from_str(&output)?))
}

fn accepted(reply: Option<Reply>) -> Result<(), RadosError> {
    match reply {
        Some(Reply::Refusal(reason)) => Err(RadosError::Refused(reason)),
        Some(Reply::Answer(_)) | None => Ok(()),
    }
}
