//! Backoff between tries. The pauses grow, so that a rack of waiting machines does not keep its server from starting.

use std::time::Duration;

use trilith_types::backoff;

/// The first pause.
const FIRST: Duration = Duration::from_secs(1);
/// The longest pause. It is short, because an operator may be waiting at the console.
const LONGEST: Duration = Duration::from_secs(30);

/// The backoff.
#[derive(Debug)]
pub(crate) struct Backoff(backoff::Backoff);

impl Backoff {
    /// Starts with the first pause.
    pub(crate) fn new() -> Self {
        Self(backoff::Backoff::new(FIRST, LONGEST))
    }

    /// Makes the next pause short again, after progress.
    pub(crate) fn progress(&mut self) {
        self.0.reset();
    }

    /// Waits for the next pause.
    pub(crate) async fn wait(&mut self) {
        tokio::time::sleep(self.0.next_pause()).await;
    }
}
