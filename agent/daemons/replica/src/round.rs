//! The blocks of a round between two clusters.
//!
//! For each block that may differ, the source sends its hash, with the sectors that have changed since the last seal. The
//! standby writes the result only if it has this hash. Otherwise it answers with the hashes of its sectors, and gets those that
//! differ. So neither a missing snapshot nor a replica that was written to leads to wrong data or to a full copy.
//!
//! If few sectors of a block have changed, both clusters read and hash only those ([`extents`]).
//!
//! Each second, a checkpoint covers the blocks before a number by one hash. An interrupted round continues there.

mod extents; // the changed sectors of a block
mod plan; // which blocks and sectors a round compares
mod receive; // the standby
mod send; // the source
#[cfg(test)]
mod tests;
mod wire; // the messages

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::Result;

pub(crate) use plan::Original;
pub(crate) use receive::{Replica, receive};
pub(crate) use send::Sender;

/// A volume or one of its snapshots.
pub(crate) trait Disk: Sync {
    /// Reads this number of bytes from a position, or fewer at the end of the disk.
    fn read(&self, at: u64, length: usize) -> Result<Vec<u8>>;
    /// The blocks that were written or discarded since a snapshot; without one, those that may have data.
    fn changes(&self, since: Option<&str>) -> Result<BTreeSet<u64>>;
}

/// A snapshot of the source.
pub(crate) trait Frozen: Disk {
    /// The bytes of a block that may differ from an older snapshot, as positions in the disk.
    fn extents(&self, since: &str, block: u64) -> Result<Vec<Range<u64>>>;
}

fn locked<T>(it: &Mutex<T>) -> MutexGuard<'_, T> {
    it.lock().unwrap_or_else(PoisonError::into_inner)
}
