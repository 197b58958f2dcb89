//! Waits for tasks, jobs and other objects whose state the tool must read again and again.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde::de::DeserializeOwned;
use trilith_endpoints::Call;

use super::api::{Api, Refusal};

/// The time between two questions.
pub(super) const AGAIN: Duration = Duration::from_millis(300);
/// The time for which no node has to answer, as during an election.
const SILENCE: Duration = Duration::from_mins(2);

/// When the next question is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// After a short pause.
    Paused,
    /// At once, because the API holds its answer back. Only a failure is followed by a pause.
    Held,
}

/// Shows `state` and each later state of an object to `has_ended`, until that accepts one. Returns that state. Work can
/// take hours, so an election does not end the wait.
///
/// # Errors
/// Those of `has_ended` and of [`poll`].
pub(super) fn poll_until<T: DeserializeOwned>(
    api: &mut Api,
    call: &Call<(), T>,
    pace: Pace,
    mut state: T,
    mut has_ended: impl FnMut(&T) -> Result<bool>,
) -> Result<T> {
    while !has_ended(&state)? {
        state = match pace {
            Pace::Paused => poll(api, call)?,
            Pace::Held => api.get(call).or_else(|_| poll(api, call))?,
        };
    }
    Ok(state)
}

/// Reads an object again after a short pause.
///
/// # Errors
/// Those of [`read`].
pub(super) fn poll<T: DeserializeOwned>(api: &mut Api, call: &Call<(), T>) -> Result<T> {
    sleep(AGAIN);
    read(api, call)
}

/// Reads an object, and repeats the request while no node answers.
///
/// # Errors
/// The API refuses the request, or no node answers for [`SILENCE`].
pub(super) fn read<T: DeserializeOwned>(api: &mut Api, call: &Call<(), T>) -> Result<T> {
    let begin = Instant::now();
    repeat(api, |api| api.get(call), |_| true, |_| begin.elapsed() < SILENCE)
}

/// Repeats a question until its answer is final, the API refuses it, or no time is left. Returns the last result.
pub(super) fn repeat<T>(
    api: &mut Api,
    mut ask: impl FnMut(&mut Api) -> Result<T>,
    is_final: impl Fn(&T) -> bool,
    mut has_time: impl FnMut(&mut Api) -> bool,
) -> Result<T> {
    loop {
        let result = ask(api);
        let has_ended = match &result {
            Ok(answer) => is_final(answer),
            Err(error) => error.is::<Refusal>(),
        };
        if has_ended || !has_time(api) {
            return result;
        }
        // No event reports a change.
        sleep(AGAIN);
    }
}
