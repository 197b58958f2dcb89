//! Questions between two clusters, as lines of JSON in TLS. A connection has one [`Greeting`], one [`Question`] and its
//! [`Answer`]. After [`Answer::Ready`], it carries the blocks of the round.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_config::secrets::Secret;
use trilith_types::names::VmId;

use super::{Seal, Terms};
pub use crate::records::stored::replicas::Claim;

/// The name and the version of the protocol in the TLS handshake (ALPN).
pub const NAME: &[u8] = b"trilith-peer/1";
/// The longest line in bytes.
pub const LONGEST: u64 = 256 << 10;

/// The first line of the cluster that has opened a connection. The other one confirms it with [`Answer::Done`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Greeting {
    /// It uses the invitation with this secret.
    Join(Secret),
    /// It will ask.
    Asks,
    /// It waits for a question, because the other cluster cannot open connections.
    Waits,
}

/// The claims of a cluster.
pub type Claims = BTreeMap<VmId, Claim>;

/// A question. Each can be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Question {
    /// Exchanges the claims. The answer waits a moment for the end of VMs with lower epochs.
    Claims(Claims),
    /// Asks whether the standby would accept a round, before the source takes snapshots.
    Check {
        /// The VM.
        terms: Terms,
        /// Whether it would accept a move as well.
        is_move: bool,
    },
    /// Offers a round. The answer is [`Answer::Done`] if it is sealed.
    Offer(Box<Offer>),
    /// Hands the VM over, with the next epoch.
    HandOver {
        /// The VM.
        terms: Terms,
        /// The name of the last seal.
        seal: String,
        /// Whether the VM starts.
        start: bool,
    },
}

/// A round.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The VM.
    pub terms: Terms,
    /// The seal that it will be.
    pub seal: Seal,
    /// Its age in seconds. The clocks of the clusters are not compared.
    pub age: u64,
    /// Whether it is the last round of a move, which nothing may delay.
    pub is_last: bool,
}

/// An answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Answer {
    /// Yes, or it is done.
    Done,
    /// The blocks may follow.
    Ready,
    /// The claims of the other cluster. After a handover: it has promoted its replica instead.
    Claims(Claims),
    /// No, for this reason. Nothing was changed.
    Refused(String),
    /// The result is unknown, for this reason.
    Failed(String),
}
