//! The progress of a request to shut down. The thread that asks the VM notes it, and the main thread keeps the time.

use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Instant;

use trilith_protocol::shutdown::Writes;

/// The progress of one request.
pub(super) struct Progress {
    began: Instant,
    /// The moment at which the first request has reached the VM.
    pub(super) delivered: OnceLock<Instant>,
    writes: Mutex<Writes>,
}

impl Progress {
    pub(super) fn new(began: Instant) -> Self {
        Self { began, delivered: OnceLock::new(), writes: Mutex::default() }
    }

    /// Notes QEMU's number of write requests.
    pub(super) fn count_writes(&self, count: u64, now: Instant) {
        let mut writes = self.writes.lock().unwrap_or_else(PoisonError::into_inner);
        writes.follow(count, now.duration_since(self.began).as_secs());
    }

    pub(super) fn is_writing(&self, now: Instant) -> bool {
        let writes = self.writes.lock().unwrap_or_else(PoisonError::into_inner);
        writes.are_recent(now.duration_since(self.began).as_secs())
    }
}
