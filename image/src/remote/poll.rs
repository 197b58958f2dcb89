//! Follows objects for which the API has no events.

use std::time::{Duration, Instant};

use anyhow::Result;
use serde::de::DeserializeOwned;
use trilith_endpoints::Call;

use super::api::{Api, Refusal};

/// The time between two questions.
const AGAIN: Duration = Duration::from_millis(300);
/// The time for which no node has to answer, as during an election.
const SILENCE: Duration = Duration::from_mins(2);

/// Reads an object again after a short pause.
///
/// # Errors
/// The API refuses the request, or no node answers for [`SILENCE`].
pub(super) fn poll<T: DeserializeOwned>(api: &mut Api, call: &Call<(), T>) -> Result<T> {
    let begin = Instant::now();
    loop {
        // No event reports a change.
        std::thread::sleep(AGAIN);
        match api.get(call) {
            Err(error) if !error.is::<Refusal>() && begin.elapsed() < SILENCE => {}
            answer => return answer,
        }
    }
}
