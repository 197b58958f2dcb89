//! The size limit for answers of services and of other agents.
//!
//! Answers grow with the size of the cluster. An answer above the limit is reported as an error. It is never truncated,
//! because a truncated answer cannot be read.

/// The largest answer that a program reads into memory, in bytes. The largest known answer is Ceph's `osd dump`: 2 MiB
/// for 1,000 OSDs, 100 pools and 10,000 placement groups.
pub const LONGEST: usize = 16 << 20;

/// An answer longer than [`LONGEST`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, thiserror::Error)]
#[error("the answer is longer than {} MiB, the limit for answers", LONGEST >> 20)]
pub struct TooLong;
