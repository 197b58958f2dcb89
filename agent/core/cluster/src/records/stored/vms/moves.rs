//! The stored types of requests for moves.

use serde::{Deserialize, Serialize};
use trilith_types::names::NodeId;
use trilith_types::vms::is_default;
use utoipa::ToSchema;

/// The request to move a VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Moving {
    /// The new node.
    #[schema(value_type = u16)]
    pub to: NodeId,
    /// The number of the request. No other request for the same VM has it.
    pub number: u64,
    /// Why the VM could not be moved. The request is over then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
    /// What happens if the live migration fails.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fallback: Fallback,
}

/// What happens to a VM whose live migration fails.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Fallback {
    /// It runs on where it is.
    #[default]
    Stay,
    /// It shuts down, and starts on the new node.
    Restart,
}
