//! The time that a boot on trial has used of its limit. All times are measured from the start of the machine by a clock
//! that cannot be set.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Verdict;

/// The used time. It is paused while the result of the health check is inconclusive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spent {
    /// The time used until the last verdict.
    used: Duration,
    /// The time of the last verdict.
    heard: Duration,
    /// Whether the time since the last verdict counts.
    counts: bool,
}

impl Spent {
    /// The state before the first verdict: all time counts.
    pub fn new() -> Self {
        Self { used: Duration::ZERO, heard: Duration::ZERO, counts: true }
    }

    /// Records a verdict.
    pub fn hear(&mut self, now: Duration, verdict: &Verdict) {
        self.used = self.used(now);
        self.heard = now;
        self.counts = !matches!(verdict, Verdict::Inconclusive { .. });
    }

    /// The time used until `now`.
    pub fn used(&self, now: Duration) -> Duration {
        let since = if self.counts { now.saturating_sub(self.heard) } else { Duration::ZERO };
        self.used.saturating_add(since)
    }

    /// The time that is left of the limit. Zero: the limit is reached.
    pub fn left(&self, limit: Duration, now: Duration) -> Duration {
        limit.saturating_sub(self.used(now))
    }
}

impl Default for Spent {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::yaml;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn time_is_paused_while_the_result_is_inconclusive() {
        let waiting = Verdict::Waiting { reasons: vec!["x".into()] };
        let gone = Verdict::Inconclusive { reason: "nobody".into() };
        let mut spent = Spent::new();
        assert_eq!(spent.used(at(20)), at(20), "the time before the first verdict counts");
        spent.hear(at(30), &waiting);
        spent.hear(at(100), &gone);
        assert_eq!(spent.used(at(100)), at(100));
        // The switches had no power for a night.
        spent.hear(at(40_000), &gone);
        assert_eq!(spent.left(at(900), at(50_000)), at(800));
        spent.hear(at(50_000), &waiting);
        assert_eq!(spent.left(at(900), at(50_799)), at(1));
        assert_eq!(spent.left(at(900), at(60_000)), at(0));
    }

    #[test]
    fn used_time_survives_a_restart_of_the_program() {
        let mut spent = Spent::new();
        spent.hear(at(10), &Verdict::Inconclusive { reason: "nobody".into() });
        let text = yaml::to_string(&spent).unwrap();
        let again: Spent = yaml::from_str(&text).unwrap();
        assert_eq!(again, spent);
        assert_eq!(again.used(at(500)), at(10));
        // The clock never goes backwards; if it did, the used time would not shrink.
        assert_eq!(Spent { counts: true, ..again }.used(at(5)), at(10));
    }
}
