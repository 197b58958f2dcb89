//! The reconcile loop, the same for every subject: observe → plan → apply → observe again.
//!
//! It is level-triggered: after every wake-up (new configuration, an event of the host, the end of a pause) it observes
//! the host again and relies on no remembered state. Converged means that a new observation gave an empty plan. Errors
//! become status; the loop ends only with the agent.

use std::error::Error;
use std::time::Duration;

use crate::error::chain;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use trilith_types::problem::Problem;
use trilith_types::status::{Details, Faults, State};
use trilith_types::subject::{OnFailure, Plan, Subject};

use crate::report::{After, SubjectReport};
use crate::watchdog::Pulse;

mod backoff;
mod spare;
#[cfg(test)]
mod tests;

use backoff::Backoff;
pub(crate) use spare::Spare;

/// The error of an adapter. The loop treats all errors alike: it reports the error with its causes and tries again.
pub(crate) type HostError = Box<dyn Error + Send + Sync>;

/// Timeout of one call of an adapter. A call that hangs becomes an error instead of blocking the loop.
const CALL_LIMIT: Duration = Duration::from_secs(30);

/// The loop's access to the host for one subject. An adapter implements it and makes no decisions.
///
/// Every future may be dropped at any await (each call is limited by [`CALL_LIMIT`], and the agent may stop): the next
/// observation shows the steps that took effect.
pub(crate) trait Host<S: Subject> {
    /// Observes the part of the host that `desired` describes.
    async fn observe(&mut self, desired: &S::Desired) -> Result<S::Observed, HostError>;

    /// Carries out one step with one external call.
    async fn apply(&mut self, step: &S::Step) -> Result<(), HostError>;

    /// Resolves when the host may have changed since the last `observe` began, at once if it already has. Cancel-safe.
    /// Driven by events of the host; by a timer only if a service sends no events. If the adapter loses its event
    /// source, this resolves and the next `observe` restores the source.
    async fn changed(&mut self);

    /// The number of requests sent to the service since the agent started, which shows the load that the agent causes.
    /// 0 for adapters that use only the kernel and systemd.
    fn requests(&self) -> u64 {
        0
    }
}

/// The inputs of a loop.
pub(crate) struct Inputs<D> {
    /// The desired state, `None` while there is no node bundle.
    pub(crate) desired: watch::Receiver<Option<D>>,
    /// The condition for the first pass.
    pub(crate) after: After,
    /// The loop's side of the watchdog.
    pub(crate) pulse: Pulse,
}

/// Keeps one subject in its desired state until the agent stops, that is until the sender of the desired state is
/// dropped.
pub(crate) async fn run<S, H>(
    mut host: H,
    mut inputs: Inputs<S::Desired>,
    mut report: SubjectReport,
) where
    S: Subject,
    H: Host<S>,
{
    let mut backoff = Backoff::new(Instant::now());
    let mut last: Option<S::Desired> = None;
    while wait_for_turn(&mut inputs, &mut report).await.is_ok() {
        let Some(desired) = inputs.desired.borrow_and_update().clone() else { continue };
        // The last result says nothing about a new desired state, and `trilith apply` would take it for the new one.
        if last.as_ref().is_some_and(|last| *last != desired) {
            report.set(State::Running);
        }
        let desired = &*last.insert(desired);
        let started = Instant::now();
        let outdated = mark_outdated(inputs.desired.clone(), desired, report.clone());
        let mut pass = Pass { inputs: &mut inputs, backoff: &mut backoff, report: &mut report };
        // Cancel-safe: the pass always runs to its end, and the other arm has its own receiver.
        let outcome = tokio::select! {
            biased;
            outcome = pass.run::<S, H>(&mut host, desired) => outcome,
            never = outdated => match never {},
        };
        report.passed(started.elapsed(), host.requests());
        let next = settle(outcome, &mut backoff, &mut report);
        if wait_for_reason(&mut host, &mut inputs, next, &mut backoff).await.is_err() {
            break;
        }
    }
}

/// Shows the subject as running if another desired state arrives during a pass, whose calls can be slow.
async fn mark_outdated<D: PartialEq>(
    mut latest: watch::Receiver<Option<D>>,
    desired: &D,
    mut report: SubjectReport,
) -> ! {
    while latest.changed().await.is_ok() {
        if latest.borrow().as_ref() != Some(desired) {
            report.set(State::Running);
        }
    }
    std::future::pending().await
}

/// The agent is stopping: the sender of the desired state is dropped.
struct Stopping;

/// Waits until there is a desired state and the condition for the first pass holds.
async fn wait_for_turn<D>(
    inputs: &mut Inputs<D>,
    report: &mut SubjectReport,
) -> Result<(), Stopping> {
    loop {
        inputs.pulse.answer();
        let may_start = report.may_start(inputs.after);
        let on = match inputs.desired.borrow_and_update().is_none() {
            true => "the node bundle",
            false if may_start => return Ok(()),
            false => inputs.after.name(),
        };
        report.set(State::Waiting { on: on.into() });
        // Cancel-safe: each arm only waits for a change of a watch channel. The values stay in the channels, and the
        // top of this loop reads them all.
        tokio::select! {
            changed = inputs.desired.changed() => changed.map_err(|_| Stopping)?,
            () = report.others_changed(), if !may_start => {}
            () = inputs.pulse.asked() => {}
        }
    }
}

/// The result of one pass.
#[derive(Debug, PartialEq)]
enum Outcome {
    /// The plan was empty.
    Converged,
    /// The plan had no steps, but problems.
    Degraded(Vec<Problem>),
    /// Steps were applied: only a new observation shows whether they were enough.
    Changed,
    /// A new desired state arrived while steps were applied; the rest of the plan was dropped.
    Overtaken,
    /// All steps of the plan were tried a moment ago; they are not applied again before this time.
    Held(Instant),
    /// The observation failed.
    Blind(String),
    /// A step failed, perhaps after others that succeeded: the errors, and the rest of the plan.
    Failed(String, Faults),
}

/// The state that one pass uses besides the host.
struct Pass<'a, D> {
    inputs: &'a mut Inputs<D>,
    backoff: &'a mut Backoff,
    report: &'a mut SubjectReport,
}

impl<D> Pass<'_, D> {
    /// Observes, plans and applies once.
    async fn run<S, H>(&mut self, host: &mut H, desired: &D) -> Outcome
    where
        S: Subject<Desired = D>,
        H: Host<S>,
    {
        let plan = match look::<S, H>(host, desired).await {
            Ok(Look { plan, details }) => {
                self.report.details(details);
                plan
            }
            Err(error) => return Outcome::Blind(format!("cannot observe: {}", chain(&*error))),
        };
        self.inputs.pulse.answer();
        self.backoff.planned(&plan.steps, Instant::now());
        if plan.is_converged() {
            return Outcome::Converged;
        }
        if plan.steps.is_empty() {
            return Outcome::Degraded(plan.problems);
        }
        if let Some(until) = self.backoff.hold(&plan.steps, Instant::now()) {
            self.report.hold::<S>(plan, until.saturating_duration_since(Instant::now()));
            return Outcome::Held(until);
        }
        self.report.planned(&plan);
        let outcome = self.apply::<S, H>(host, &plan).await;
        self.backoff.applied(&plan.steps, Instant::now());
        outcome
    }

    /// Applies the steps in order.
    async fn apply<S, H>(&mut self, host: &mut H, plan: &Plan<S::Step>) -> Outcome
    where
        S: Subject<Desired = D>,
        H: Host<S>,
    {
        let (mut failures, mut done) = (Vec::new(), Vec::new());
        for step in &plan.steps {
            // A closed channel is ignored here: the wait after the pass handles it.
            if self.inputs.desired.has_changed().unwrap_or(false) {
                return Outcome::Overtaken;
            }
            match limited(host.apply(step)).await {
                Ok(()) => {
                    self.report.applied(step);
                    done.extend(self.backoff.succeeded(step, Instant::now()).then_some(step));
                }
                Err(error) => failures.push(format!("{step}: {}", chain(&*error))),
            }
            self.inputs.pulse.answer();
            if !failures.is_empty() && S::ON_FAILURE == OnFailure::Stop {
                break;
            }
        }
        if failures.is_empty() {
            return Outcome::Changed;
        }
        // A step that has worked is no fault: later it would seem repaired, which excuses new problems.
        let steps = plan.steps.iter().filter(|step| !done.contains(step)).cloned().collect();
        let rest = Plan { steps, problems: plan.problems.clone() };
        let faults = Faults { is_provisional: !done.is_empty(), ..Faults::of::<S>(&rest) };
        Outcome::Failed(listed(failures.into_iter()), faults)
    }
}

/// The plan and the details that follow from one observation.
pub(crate) struct Look<S> {
    /// The steps and problems.
    pub(crate) plan: Plan<S>,
    /// More information for the status.
    pub(crate) details: Details,
}

/// Observes the host and makes a plan: the part of a pass that changes nothing.
pub(crate) async fn look<S, H>(
    host: &mut H,
    desired: &S::Desired,
) -> Result<Look<S::Step>, HostError>
where
    S: Subject,
    H: Host<S>,
{
    let observed = observe::<S, H>(host, desired).await?;
    Ok(Look { plan: S::plan(desired, &observed), details: S::details(desired, &observed) })
}

/// Observes the host once, within the time limit of a call.
pub(crate) async fn observe<S: Subject, H: Host<S>>(
    host: &mut H,
    desired: &S::Desired,
) -> Result<S::Observed, HostError> {
    limited(host.observe(desired)).await
}

/// When the next pass is due.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Next {
    /// At once.
    Now,
    /// At this time, or earlier after an event.
    At(Instant),
}

/// Reports the outcome as status and returns when the next pass is due.
fn settle(outcome: Outcome, backoff: &mut Backoff, report: &mut SubjectReport) -> Next {
    let now = Instant::now();
    match outcome {
        Outcome::Converged => {
            report.set(State::Converged);
            Next::At(now + backoff.converged())
        }
        Outcome::Degraded(problems) => {
            report.set(State::Degraded { problems });
            Next::At(now + backoff.not_converged())
        }
        Outcome::Changed => Next::Now,
        Outcome::Overtaken => {
            backoff.fresh_start();
            Next::Now
        }
        Outcome::Held(until) => Next::At(until),
        Outcome::Blind(error) => {
            let pause = backoff.not_converged();
            report.retry(error, None, pause);
            Next::At(now + pause)
        }
        Outcome::Failed(error, faults) => {
            let until = backoff.held(now);
            report.retry(error, Some(faults), until.saturating_duration_since(now));
            Next::At(until)
        }
    }
}

/// Waits until another pass is due, and until the rate limit allows it.
async fn wait_for_reason<S: Subject, H: Host<S>>(
    host: &mut H,
    inputs: &mut Inputs<S::Desired>,
    next: Next,
    backoff: &mut Backoff,
) -> Result<(), Stopping> {
    if let Next::At(due) = next {
        loop {
            inputs.pulse.answer();
            // Cancel-safe: `watch::Receiver::changed` and the pulse keep their value until it is read. `Host::changed`
            // resolves again if the change was not observed since. `due` is fixed before the loop, so the watchdog's
            // questions do not postpone it.
            tokio::select! {
                changed = inputs.desired.changed() => {
                    changed.map_err(|_| Stopping)?;
                    backoff.fresh_start();
                    return Ok(());
                }
                () = host.changed() => break,
                () = sleep_until(due) => break,
                () = inputs.pulse.asked() => {}
            }
        }
    }
    wait_for_permit(inputs, backoff).await
}

/// Limits the rate of passes; a short burst is not delayed.
async fn wait_for_permit<D>(inputs: &mut Inputs<D>, backoff: &mut Backoff) -> Result<(), Stopping> {
    let allowed = backoff.take_permit(Instant::now());
    loop {
        inputs.pulse.answer();
        // Cancel-safe, as above; the permit is already taken, and `allowed` is a fixed time.
        tokio::select! {
            biased;
            () = sleep_until(allowed) => return Ok(()),
            changed = inputs.desired.changed() => {
                backoff.fresh_start();
                return changed.map_err(|_| Stopping);
            }
            () = inputs.pulse.asked() => {}
        }
    }
}

/// Limits the duration of one call of an adapter.
async fn limited<T>(call: impl Future<Output = Result<T, HostError>>) -> Result<T, HostError> {
    match timeout(CALL_LIMIT, call).await {
        Ok(result) => result,
        Err(_) => Err(format!("no answer within {} s", CALL_LIMIT.as_secs()).into()),
    }
}

/// Joins messages into one line.
fn listed(messages: impl Iterator<Item = String>) -> String {
    messages.collect::<Vec<_>>().join("; ")
}
