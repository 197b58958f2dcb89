//! The time that an observation has left for questions that it can do without.
//!
//! Each call of a program or a service has its own timeout, but their sum can exceed [`CALL_LIMIT`]. The loop would then
//! drop the whole observation, and again at each try.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::CALL_LIMIT;

/// The time for the rest of an observation, after its optional questions.
const MARGIN: Duration = Duration::from_secs(3);

/// The deadline for the optional questions of one observation.
#[derive(Clone, Copy)]
pub(crate) struct Spare(Instant);

impl Spare {
    /// To be called when the observation begins.
    pub(crate) fn begin() -> Self {
        Self(Instant::now() + CALL_LIMIT.saturating_sub(MARGIN))
    }

    /// The answer to an optional question; `None` if it would make the observation late.
    pub(crate) async fn ask<T>(self, question: impl Future<Output = T>) -> Option<T> {
        timeout_at(self.0, question).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_optional_questions_do_not_make_an_observation_late() {
        let observation = async {
            let spare = Spare::begin();
            // A slow service, on the paused clock.
            let slow = || sleep(Duration::from_secs(20));
            Ok([spare.ask(slow()).await, spare.ask(slow()).await, spare.ask(slow()).await])
        };
        assert_eq!(super::super::limited(observation).await.unwrap(), [Some(()), None, None]);
    }
}
