//! The client of the local API.

use std::io;
use std::path::{Path, PathBuf};

use axum::body::Body;
use axum::http::{Request, StatusCode};
use tokio::net::UnixStream;
use trilith_http::BodyError;
use trilith_types::status::NodeStatus;

use super::Ask;

/// A failed request to the agent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AskError {
    #[error("cannot reach the agent on {}", path.display())]
    Connect { path: PathBuf, source: io::Error },
    #[error("the agent does not answer")]
    Talk(#[source] hyper::Error),
    #[error("the agent's answer cannot be read")]
    Body(#[from] BodyError),
    #[error("the agent answers {code}: {text}")]
    Refused { code: StatusCode, text: String },
    #[error("the agent's answer is not a status")]
    Parse(#[from] serde_json::Error),
    #[error("the request is malformed")]
    Request(#[from] axum::http::Error),
}

/// Requests the status. With `wait`, the agent answers when the state is reached or after the timeout.
pub(crate) async fn status(socket: &Path, ask: &Ask) -> Result<NodeStatus, AskError> {
    let stream = UnixStream::connect(socket)
        .await
        .map_err(|source| AskError::Connect { path: socket.into(), source })?;
    let request = Request::get(path(ask)).header("host", "trilith").body(Body::empty())?;
    let answer = trilith_http::send(stream, request).await.map_err(AskError::Talk)?;
    let code = answer.status();
    let body = trilith_http::body(answer.into_body()).await?;
    if code != StatusCode::OK {
        let text = String::from_utf8_lossy(&body).trim().to_owned();
        return Err(AskError::Refused { code, text });
    }
    Ok(serde_json::from_slice(&body)?)
}

/// Names of subjects need no escaping: any other text is refused as a malformed request.
fn path(ask: &Ask) -> String {
    let parts = [
        ask.wait.map(|wait| format!("wait={}", wait.name())),
        ask.timeout.map(|seconds| format!("timeout={seconds}")),
        ask.subject.as_ref().map(|subject| format!("subject={subject}")),
        ask.passes.map(|passes| format!("passes={passes}")),
    ];
    format!("/status?{}", parts.into_iter().flatten().collect::<Vec<_>>().join("&"))
}
