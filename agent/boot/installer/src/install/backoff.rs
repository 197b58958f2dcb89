//! Backoff between tries.

use std::time::Duration;

use anyhow::{Context as _, Result};
use nix::poll::{PollTimeout, poll};
use trilith_types::backoff::Backoff;

/// The pauses grow from one second to a minute.
pub(crate) fn new() -> Backoff {
    Backoff::new(Duration::from_secs(1), Duration::from_mins(1))
}

/// Waits for this time. Device events do not end the pause, because most of them come from the failed try.
pub(crate) fn wait(pause: Duration) -> Result<()> {
    let timeout = PollTimeout::try_from(pause).context("a pause that is too long")?;
    poll(&mut [], timeout).context("cannot wait")?;
    Ok(())
}
