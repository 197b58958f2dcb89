//! The adapter for FRR: queries its daemons with `vtysh`, the interface that FRR provides.
//!
//! FRR sends no events when a session changes. So the daemons are queried at a regular interval, and at once when
//! another node's agent appears or disappears, or services have been started or reloaded: two runs of `vtysh` per
//! [`PERIOD`] in the steady state.
//!
//! Each run must name its daemon, or it also connects to mgmtd. At the end of any connection, mgmtd of FRR 10.3 silently
//! discards the lines that it has read so far in a start or a reload.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use trilith_node::frr::{Desired, Frr, Observed, Remote, answer};
use trilith_node::services::Services;
use trilith_types::names::NodeId;
use trilith_types::status::{NodeStatus, State};
use trilith_types::subject::Subject as _;

use super::exec::{self, ExecError};
use crate::error::chain;
use crate::peers::{View, Views};
use crate::reconcile::{Host, HostError};
use crate::wake;

/// Interval between queries without an event.
const PERIOD: Duration = Duration::from_secs(30);

/// Tolerance in seconds for the start of a session. It is computed from the session's age, so two observations may
/// differ by a second.
const BLUR: u64 = 2;

/// The node's routing.
pub(crate) struct Router {
    views: watch::Receiver<Views>,
    /// Which nodes' agents answered at the last observation.
    present: BTreeMap<NodeId, bool>,
    status: watch::Receiver<NodeStatus>,
    /// The result of [`finished_steps`] at the last observation.
    steps: Option<u64>,
    /// The start of each session, as first reported.
    since: BTreeMap<Remote, u64>,
    /// The time of the next query.
    due: Option<Instant>,
    requests: u64,
}

impl Router {
    /// Creates the adapter without an observation.
    pub(crate) fn new(views: watch::Receiver<Views>, status: watch::Receiver<NodeStatus>) -> Self {
        let (present, since) = (BTreeMap::new(), BTreeMap::new());
        Self { views, present, status, steps: None, since, due: None, requests: 0 }
    }

    async fn look(&mut self) -> Observed {
        self.present = present(&self.views.borrow_and_update());
        self.steps = finished_steps(&self.status.borrow_and_update());
        self.requests = self.requests.saturating_add(1);
        let mut observed = sessions().await;
        self.steady(&mut observed);
        self.due = Some(Instant::now() + PERIOD);
        observed
    }

    /// Reports the same start time for the same session as before.
    fn steady(&mut self, observed: &mut Observed) {
        let before = std::mem::take(&mut self.since);
        let Observed::Sessions(sessions) = observed else { return };
        for (address, session) in sessions {
            let Some(since) = &mut session.since else { continue };
            *since = before
                .get(address)
                .copied()
                .filter(|old| old.abs_diff(*since) <= BLUR)
                .unwrap_or(*since);
            self.since.insert(address.clone(), *since);
        }
    }
}

/// Reads all sessions of the daemons.
pub(crate) async fn sessions() -> Observed {
    let mut answers = String::new();
    for (daemon, commands) in answer::QUESTIONS {
        let mut args = vec!["-d", daemon];
        args.extend(commands.iter().flat_map(|it| ["-c", it]));
        match exec::answer("vtysh", &args).await {
            Ok(text) => answers.push_str(&text),
            // The output of `vtysh` explains the failure, not its exit status.
            Err(ExecError::Failed { said, .. }) if !said.is_empty() => {
                return Observed::Away(format!("{daemon}: {}", said.join(", ")));
            }
            Err(error) => return Observed::Away(chain(&error).to_string()),
        }
    }
    answer::parse(&answers)
}

fn present(views: &Views) -> BTreeMap<NodeId, bool> {
    views.iter().map(|(id, view)| (*id, matches!(view, View::Reachable { .. }))).collect()
}

/// The number of steps that have changed services; `None` in the state `Running`. A reload of FRR can end its sessions.
fn finished_steps(status: &NodeStatus) -> Option<u64> {
    let services = status.subjects.get(Services::NAME)?;
    (services.state != State::Running).then_some(services.steps_applied)
}

impl Host<Frr> for Router {
    async fn observe(&mut self, _desired: &Desired) -> Result<Observed, HostError> {
        Ok(self.look().await)
    }

    async fn apply(&mut self, step: &!) -> Result<(), HostError> {
        match *step {}
    }

    async fn changed(&mut self) {
        let (before, steps) = (&self.present, self.steps);
        // Cancel-safe: all are documented as cancel-safe, and the deadline is an absolute time.
        tokio::select! {
            () = wake::becomes(&mut self.views, |now| present(now) != *before) => {}
            () = wake::becomes(&mut self.status, |now| finished_steps(now) > steps) => {}
            () = wake::at(self.due) => {}
        }
    }

    fn requests(&self) -> u64 {
        self.requests
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;
    use trilith_types::status::SubjectStatus;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_sessions_are_read_again_when_services_have_changed() {
        let cases =
            [(State::Converged, 3, false), (State::Running, 4, false), (State::Converged, 4, true)];
        for (state, steps_applied, wakes) in cases {
            let mut status = NodeStatus::new("1".into());
            let services = SubjectStatus { state, steps_applied, ..SubjectStatus::waiting("", 0) };
            status.subjects.insert(Services::NAME.into(), services);
            let router = Router::new(watch::channel(Views::default()).1, watch::channel(status).1);
            let mut router = Router { steps: Some(3), ..router };
            assert_eq!(timeout(PERIOD, router.changed()).await.is_ok(), wakes);
        }
    }
}
