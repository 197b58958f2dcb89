//! The backoff of the reconcile loop: how fast passes may follow each other, and when the same steps may be tried
//! again.
//!
//! It remembers the loop's own attempts, never the state of the host, and it only delays steps. Without randomness: one
//! agent per node competes with no other, and tests can check the exact time of the next pass.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use tokio::time::Instant;
use trilith_types::backoff;

/// The first pause after a pass that did not converge, and after the first attempt of a step.
const FIRST: Duration = Duration::from_millis(250);
/// The maximum of both pauses: how long an operator waits at most after a repair that causes no event.
const LONGEST: Duration = Duration::from_mins(1);
/// The pause when converged. Events start a pass at once; this limits the effect of a lost event.
const CONVERGED: Duration = Duration::from_mins(10);
/// The time after which a step is forgotten, if no plan has needed it and its pause is over. So a unit that dies a
/// second after each start counts as one problem, not as many.
const CALM: Duration = Duration::from_secs(10);
/// How often in a row a step that had worked is repeated at once although it is needed again before [`CALM`]: an
/// operator may experiment, or a link may flap. After that, the agent assumes a conflict and slows down.
const RELAPSES: u32 = 4;
/// The number of passes in a burst, without pauses between them.
const BURST: u32 = 24;
/// The interval between passes after a burst: a host that changes constantly costs two observations per second, and a
/// repair still starts within one second.
const SPACING: Duration = Duration::from_millis(500);

/// Decides when to observe again and when to try each step again, and limits the passes per second whatever wakes the
/// loop.
///
/// Observations and steps have separate counters. So a subject that has waited for something for hours, or has a step
/// that has failed for hours, still repairs other faults at once.
#[derive(Debug)]
pub(super) struct Backoff {
    /// The pauses after consecutive passes that found problems but no steps, or could not observe.
    stuck: backoff::Backoff,
    /// The steps that were tried and may have had no lasting effect, by their description.
    tried: BTreeMap<String, Trial>,
    /// A token bucket as its "theoretical arrival time": how far the passes are ahead of one per `SPACING`.
    booked: Instant,
}

/// The attempts of one step.
#[derive(Debug)]
struct Trial {
    /// The pauses between attempts without a lasting effect.
    backoff: backoff::Backoff,
    /// The time before which the step is not tried again.
    held: Instant,
    /// The time since which no plan has needed the step.
    idle: Option<Instant>,
    /// How often in a row the step was needed again although it had worked.
    relapses: u32,
    /// Whether one of the attempts has ended without an error.
    has_succeeded: bool,
}

impl Trial {
    fn new(now: Instant) -> Self {
        Self { backoff: new_backoff(), held: now, idle: None, relapses: 0, has_succeeded: false }
    }

    /// Whether the effect has lasted, so that the same step counts as a new problem.
    fn is_over(&self, now: Instant) -> bool {
        self.idle.is_some_and(|since| now >= since.max(self.held) + CALM)
    }

    /// Records whether the current plan needs the step.
    fn look(&mut self, needed: bool, now: Instant) {
        if !needed {
            self.idle.get_or_insert(now);
        } else if self.idle.take().is_some() {
            self.relapses = self.relapses.saturating_add(1);
            if self.relapses <= RELAPSES {
                self.backoff.reset();
                self.held = now;
            }
        }
    }

    fn take(&mut self, now: Instant) {
        self.held = now + self.backoff.next_pause();
    }
}

impl Backoff {
    pub(super) fn new(now: Instant) -> Self {
        Self { stuck: new_backoff(), tried: BTreeMap::new(), booked: now }
    }

    /// The pause after a pass with an empty plan.
    pub(super) fn converged(&mut self) -> Duration {
        self.stuck.reset();
        CONVERGED
    }

    /// The pause after a pass that could not observe, or found problems but no steps. It doubles from a quarter of a
    /// second to a minute.
    pub(super) fn not_converged(&mut self) -> Duration {
        self.stuck.next_pause()
    }

    /// Records the steps of a new plan, perhaps none.
    pub(super) fn planned(&mut self, steps: &[impl Display], now: Instant) {
        let steps: Vec<_> = steps.iter().map(ToString::to_string).collect();
        self.tried.retain(|_, trial| !trial.is_over(now));
        for (step, trial) in &mut self.tried {
            trial.look(steps.contains(step), now);
        }
    }

    /// The time until which a plan waits because all of its steps were tried a moment ago. If one step need not wait,
    /// the whole plan is applied.
    pub(super) fn hold(&self, steps: &[impl Display], now: Instant) -> Option<Instant> {
        let held = |step: String| self.tried.get(&step).map_or(now, |trial| trial.held);
        let first = steps.iter().map(|step| held(step.to_string())).min()?;
        (first > now).then_some(first)
    }

    /// Records the success of a step. Returns `false` if it has succeeded before, without a lasting effect.
    pub(super) fn succeeded(&mut self, step: &impl Display, now: Instant) -> bool {
        let trial = self.tried.entry(step.to_string()).or_insert_with(|| Trial::new(now));
        !std::mem::replace(&mut trial.has_succeeded, true)
    }

    /// Records the tried steps; each repetition has to wait longer. The pause between observations starts again at its
    /// minimum, because the host has changed.
    pub(super) fn applied(&mut self, steps: &[impl Display], now: Instant) {
        for step in steps {
            self.tried.entry(step.to_string()).or_insert_with(|| Trial::new(now)).take(now);
        }
        self.stuck.reset();
    }

    /// The time when the first of the still needed steps may be tried again.
    pub(super) fn held(&self, now: Instant) -> Instant {
        let needed = self.tried.values().filter(|trial| trial.idle.is_none());
        needed.map(|trial| trial.held).min().unwrap_or(now)
    }

    /// Forgets all attempts, because there is a new desired state.
    pub(super) fn fresh_start(&mut self) {
        self.stuck.reset();
        self.tried.clear();
    }

    /// Reserves the next pass and returns the earliest time at which it may begin.
    pub(super) fn take_permit(&mut self, now: Instant) -> Instant {
        self.booked = self.booked.max(now) + SPACING;
        let ahead = SPACING * BURST;
        self.booked.checked_sub(ahead).map_or(now, |allowed| allowed.max(now))
    }
}

/// The backoff of the loop and of each step.
fn new_backoff() -> backoff::Backoff {
    backoff::Backoff::new(FIRST, LONGEST)
}
