//! The state of one coordinator in the restart lock, which decides the coordinator that may restart a service next.

use serde::{Deserialize, Serialize};

use crate::names::NodeId;

/// The number of a request. A node never uses a number twice.
pub type RequestId = u64;

/// The state of one coordinator in the restart lock of one service, as the other coordinators see it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LockState {
    /// The request of this coordinator. It lasts from the moment when the service must restart until it works again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub asks: Option<RequestId>,
    /// The vote of this coordinator for the next restart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vote: Option<Vote>,
    /// Whether this coordinator holds the lock and may restart.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub holds: bool,
}

/// A vote for one request of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The node that made the request.
    pub node: NodeId,
    /// The number of the request.
    #[serde(rename = "ticket")]
    pub request: RequestId,
}

impl LockState {
    /// The state as text; `None`: there is no request and no vote.
    pub fn word(self) -> Option<String> {
        match (self.asks, self.holds, self.vote) {
            (_, true, _) => Some("restarts".into()),
            (Some(_), false, _) => Some("waits to restart".into()),
            (None, false, Some(vote)) => Some(format!("lets node {} restart", vote.node)),
            (None, false, None) => None,
        }
    }
}
