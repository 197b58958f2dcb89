//! The blocks of a round between two clusters.
//!
//! For each block that may differ, the source sends its hash, with the sectors that have changed since the last seal. The
//! standby writes the result only if it has this hash. Otherwise it answers with the hashes of its sectors, and gets those that
//! differ. So neither a missing snapshot nor a replica that was written to leads to wrong data or to a full copy.
//!
//! Each second, a checkpoint covers the blocks before a number by one hash. An interrupted round continues there.

mod receive; // the standby
mod send; // the source
#[cfg(test)]
mod tests;
mod wire; // the messages

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::Result;

pub(crate) use receive::{Replica, receive};
pub(crate) use send::{Original, Sender};

/// A volume or one of its snapshots.
pub(crate) trait Disk: Sync {
    /// Reads a block. The last one may be shorter, and later ones are empty.
    fn read(&self, block: u64) -> Result<Vec<u8>>;
    /// The blocks that were written or discarded since a snapshot; without one, those that may have data.
    fn changes(&self, since: Option<&str>) -> Result<BTreeSet<u64>>;
}

fn locked<T>(it: &Mutex<T>) -> MutexGuard<'_, T> {
    it.lock().unwrap_or_else(PoisonError::into_inner)
}
