//! The messages that keepers exchange. Their serialized names are shared with other releases.

use serde::{Deserialize, Serialize};
use trilith_types::names::NodeId;

use super::Round;

/// The identity of a keeper, which the keeper sends to each coordinator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// The node on which the keeper runs.
    pub node: NodeId,
    /// The kernel's ID of the node's boot.
    pub boot: String,
    /// The coordinators in the node's cluster file.
    pub voters: Vec<NodeId>,
}

impl Peer {
    /// The number of coordinators that must grant a lease.
    pub(super) fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }
}

/// A request to every coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
pub enum Request {
    /// Asks for the lease of the node.
    Renew {
        /// The number of the request.
        round: Round,
        /// Whether the sender is one of two servers with a witness, and receives no requests from
        /// the other server.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        apart: bool,
    },
    /// Asks for the vote for the primary.
    Ask {
        /// The number of the request.
        round: Round,
    },
    /// Gives votes back. The floating addresses are silent already.
    GiveBack {
        /// The last request whose votes are free.
        round: Round,
        /// The coordinator that should be the next primary.
        to: Option<NodeId>,
    },
    /// A request of a later release.
    #[serde(other)]
    Unknown,
}

/// The answer of a coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
pub enum Answer {
    /// The answer to [`Request::Renew`].
    Lease {
        /// The number of the request.
        round: Round,
        /// Whether the lease is granted.
        granted: bool,
        /// Whether this boot of the asking node is fenced.
        fenced: bool,
        /// Whether the coordinator could be the primary.
        fit: bool,
    },
    /// The coordinator has voted as [`Request::Ask`] has asked.
    Vote {
        /// The number of the request.
        round: Round,
    },
    /// An answer of a later release.
    #[serde(other)]
    Unknown,
}
