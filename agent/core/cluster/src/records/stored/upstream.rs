//! The stored types of the upstream network.

use serde::{Deserialize, Serialize};

/// Part of the report of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Upstream {
    /// Whether its gateway answers steadily.
    pub works: bool,
    /// During a loss, the highest number that a request for a move had when it began. A VM with a later request has had its
    /// try.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_after: Option<u64>,
}
