//! Requests to `trilith-replica`. systemd starts it for each connection to [`SOCKET`].
//!
//! It reads one [`Order`] as a line of JSON, and then the bytes from the peer. It writes frames: [`FOR_API`] or [`FOR_PEER`],
//! the length in four bytes, and the content. The content for the API is a [`Reply`](crate::backups::orders::Reply).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Round, Seal};
use crate::backups::orders::Destination;
pub use crate::records::stored::replicas::Check;

/// The socket, which the API may use.
pub const SOCKET: &str = "/run/trilith-replica.sock";
/// The first byte of a frame for the API.
pub const FOR_API: u8 = 0;
/// The first byte of a frame whose content goes to the peer.
pub const FOR_PEER: u8 = 1;

/// One piece of work. Each can be repeated after an interruption.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// Gives each part of a VM the snapshot of a seal. Returns the size of each part in bytes. True: it first
    /// waits until no other program has them open.
    Snapshot(Box<Seal>, bool),
    /// Removes the snapshots of replication from these volumes, except for one.
    Forget(Vec<String>, Option<String>),
    /// Sends a round with at most this number of bytes per second. Returns a [`Sent`].
    Send(Box<Round>, Option<u64>),
    /// Receives a round into a store, and takes its snapshots. Returns the received bytes.
    Receive {
        /// The store.
        store: String,
        /// The pool of each part.
        pools: BTreeMap<String, String>,
        /// The round.
        seal: Box<Seal>,
        /// The name of the newest seal.
        base: Option<String>,
    },
    /// Removes all that the seals with these names do not need from a store.
    Prune(String, Vec<String>),
    /// Creates volumes from a seal.
    Clone {
        /// The store.
        store: String,
        /// The name of the seal.
        seal: String,
        /// The new volumes.
        parts: Vec<Destination>,
        /// Whether the volumes of the store are renamed instead, if they equal the seal.
        renames: bool,
    },
    /// Copies into these volumes the data that they share with a store, and removes the store.
    Flatten(Vec<String>, String),
    /// Moves the volumes of a VM into a store, with the snapshot of this seal and no others.
    Demote(String, Box<Seal>),
}

/// The result of a round.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sent {
    /// The bytes that were sent.
    pub bytes: u64,
    /// The time for the blocks in milliseconds, without that for snapshots.
    pub millis: u64,
    /// The number of blocks that differed although neither cluster knew of a change.
    pub differences: u64,
}
