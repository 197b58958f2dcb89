//! The node's status: one shared value. The API, the console, systemd's status line and the metrics are views of it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use console::Console;
use manager::Manager;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tracing::{debug, info, warn};
use trilith_config::secrets::redact::Redactor;
use trilith_types::status::trial::TrialReport;
use trilith_types::status::{
    BundleStatus, Details, Faults, NodeIdentity, NodeStatus, PeerStatus, State, SubjectStatus,
    text, update,
};
use trilith_types::subject::{Plan, Subject};

use crate::{boot, wake};

pub(crate) mod console; // writes on the machine's console
pub(crate) mod log; // sends log lines to the journal or to stderr
pub(crate) mod manager; // readiness, status line and watchdog, for systemd

/// The condition that a subject waits for before its first pass. It has to hold once: later problems of the other
/// subject do not stop this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum After {
    /// Nothing.
    Nothing,
    /// The named subject has settled once: it was converged or degraded.
    Settled(&'static str),
    /// The named subject has converged once.
    #[cfg_attr(
        not(test),
        expect(dead_code, reason = "the rule for all subjects that come after services")
    )]
    Converged(&'static str),
}

impl After {
    /// The name of the subject waited for, as shown in the status.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::Settled(name) | Self::Converged(name) => name,
        }
    }
}

/// The node's status. Cheap to clone; all clones write to the same value.
#[derive(Clone)]
pub(crate) struct Report {
    status: Arc<watch::Sender<NodeStatus>>,
    /// Removes the node's secrets from every text that enters the status.
    redactor: Arc<watch::Sender<Arc<Redactor>>>,
}

impl Report {
    /// The status of a newly started agent.
    pub(crate) fn new() -> Self {
        let version = boot::release().unwrap_or_else(|| env!("CARGO_PKG_VERSION").into());
        let status = NodeStatus::new(version);
        Self { status: Arc::new(watch::Sender::new(status)), redactor: Arc::default() }
    }

    /// Sets the redactor with this node's secrets, for the status and for [`Self::redactor`].
    pub(crate) fn set_redactor(&self, redactor: Arc<Redactor>) {
        self.redactor.send_replace(redactor);
    }

    /// The redactor that removes this node's secrets from texts; updated with each new bundle.
    pub(crate) fn redactor(&self) -> watch::Receiver<Arc<Redactor>> {
        self.redactor.subscribe()
    }

    /// Removes the node's secrets from a value.
    fn cleaned<T: Serialize + DeserializeOwned>(&self, value: T) -> T {
        let redactor = Arc::clone(&self.redactor.borrow());
        redactor.cleaned(value)
    }

    /// Subscribes to changes of the status.
    pub(crate) fn subscribe(&self) -> watch::Receiver<NodeStatus> {
        self.status.subscribe()
    }

    /// Sets the node's identity and the state of its bundle.
    pub(crate) fn set_bundle(&self, node: Option<NodeIdentity>, bundle: BundleStatus) {
        let (problems, warnings) = self.cleaned((bundle.problems, bundle.warnings));
        let bundle = BundleStatus { problems, warnings, ..bundle };
        self.status.send_if_modified(|status| {
            let news = status.node != node || status.bundle != bundle;
            if node.is_some() {
                status.hardware = None;
            }
            (status.node, status.bundle) = (node, bundle);
            news
        });
    }

    /// Sets the hardware report, shown while the machine has no bundle.
    pub(crate) fn set_sighting(&self, text: &str) {
        self.status.send_if_modified(|status| {
            let old = status.hardware.replace(text.to_owned());
            old != status.hardware
        });
    }

    /// Sets the installation's state, if the node is being installed.
    pub(crate) fn set_installation(&self, text: Option<String>) {
        let text = self.cleaned(text);
        self.status.send_if_modified(|status| {
            let news = status.installation != text;
            status.installation = text;
            news
        });
    }

    /// Sets the health check's result for a new release.
    pub(crate) fn set_trial(&self, said: Option<TrialReport>) {
        self.status.send_if_modified(|status| {
            let news = status.trial != said;
            status.trial = said;
            news
        });
    }

    /// Sets the state of the node's updates.
    pub(crate) fn set_update(&self, update: Option<update::State>) {
        self.status.send_if_modified(|status| {
            let news = status.update != update;
            status.update = update;
            news
        });
    }

    /// Sets the addresses of the node.
    pub(crate) fn set_addresses(&self, addresses: Vec<String>) {
        self.status.send_if_modified(|status| {
            let news = status.addresses != addresses;
            status.addresses = addresses;
            news
        });
    }

    /// Sets which other nodes' agents answer.
    pub(crate) fn set_peers(&self, peers: BTreeMap<String, PeerStatus>) {
        let peers = self.cleaned(peers);
        self.status.send_if_modified(|status| {
            let news = status.peers != peers;
            status.peers = peers;
            news
        });
    }

    /// Adds a subject to the status and returns the handle with which its loop reports.
    pub(crate) fn subject(&self, name: &'static str) -> SubjectReport {
        let waiting = || SubjectStatus::waiting("the node bundle", unix_now());
        self.status.send_modify(|status| {
            status.subjects.entry(name.into()).or_insert_with(waiting);
        });
        let (status, others) = (Arc::clone(&self.status), self.status.subscribe());
        SubjectReport { name, status, others, redactor: self.redactor() }
    }
}

/// The handle with which one subject's loop reports its state.
#[derive(Clone)]
pub(crate) struct SubjectReport {
    name: &'static str,
    status: Arc<watch::Sender<NodeStatus>>,
    others: watch::Receiver<NodeStatus>,
    redactor: watch::Receiver<Arc<Redactor>>,
}

impl SubjectReport {
    /// Whether the condition for the first pass holds.
    pub(crate) fn may_start(&mut self, after: After) -> bool {
        let status = self.others.borrow_and_update();
        match after {
            After::Nothing => true,
            After::Settled(name) => {
                status.subjects.get(name).is_some_and(|subject| subject.has_settled)
            }
            After::Converged(name) => {
                status.subjects.get(name).is_some_and(|subject| subject.has_converged)
            }
        }
    }

    /// Resolves when any part of the status has changed since [`Self::may_start`] read it. Cancel-safe: the change
    /// stays pending until the next read.
    pub(crate) async fn others_changed(&mut self) {
        wake::changed(&mut self.others).await;
    }

    /// Logs a plan before its first step.
    pub(crate) fn planned<S: std::fmt::Display>(&mut self, plan: &Plan<S>) {
        for step in &plan.steps {
            info!(subject = self.name, %step, "{}: plan: {step}", self.name);
        }
        // A subject with problems keeps its state and its `since` while the steps run.
        self.update(|status| match status.state {
            State::Waiting { .. } | State::Running | State::Converged => Some(State::Running),
            State::Degraded { .. } | State::Retry { .. } => None,
        });
    }

    /// Counts a step that was carried out.
    pub(crate) fn applied(&mut self, step: &impl std::fmt::Display) {
        debug!(subject = self.name, %step, "{}: done: {step}", self.name);
        self.update(|status| {
            status.steps_applied = status.steps_applied.saturating_add(1);
            None
        });
    }

    /// Counts a pass, and stores its duration and the number of requests sent to the service so far.
    pub(crate) fn passed(&mut self, took: Duration, requests: u64) {
        self.update(|status| {
            status.requests = requests;
            status.passes = status.passes.saturating_add(1);
            status.last_pass_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
            None
        });
    }

    /// Sets the details that the last observation gave.
    pub(crate) fn details(&mut self, details: Details) {
        self.update(|status| {
            status.details = details;
            None
        });
    }

    /// Reports a failed pass. The next one follows after `pause`, or earlier after an event. Without `faults`, the
    /// observation has failed.
    pub(crate) fn retry(&mut self, error: String, faults: Option<Faults>, pause: Duration) {
        self.update(|status| {
            status.last_faults = faults;
            Some(State::Retry { error, at: unix_now().saturating_add(pause.as_secs()) })
        });
    }

    /// Reports a plan that is held back for `pause` because all of its steps were tried a moment ago. The status shows
    /// the error of the last attempt; without one, the problems of the plan.
    pub(crate) fn hold<S: Subject>(&mut self, plan: Plan<S::Step>, pause: Duration) {
        let state = self.status.borrow().subjects.get(self.name).map(|it| it.state.clone());
        let error = match state {
            Some(State::Retry { error, at: _ }) => error,
            _ if !plan.problems.is_empty() => {
                return self.set(State::Degraded { problems: plan.problems });
            }
            None | Some(State::Degraded { .. }) => return,
            Some(State::Waiting { .. } | State::Running | State::Converged) => {
                let steps: Vec<_> = plan.steps.iter().map(ToString::to_string).collect();
                format!("these steps have no lasting effect: {}", steps.join("; "))
            }
        };
        self.retry(error, Some(Faults::of::<S>(&plan)), pause);
    }

    /// Sets the subject's state.
    pub(crate) fn set(&mut self, state: State) {
        self.update(|_| Some(state));
    }

    /// Changes this subject's status and logs each new state once. Both are without the node's secrets.
    fn update(&mut self, change: impl FnOnce(&mut SubjectStatus) -> Option<State>) {
        let name = self.name;
        let redactor = Arc::clone(&self.redactor.borrow());
        self.status.send_if_modified(|status| {
            let Some(subject) = status.subjects.get_mut(name) else { return false };
            let before = subject.clone();
            let state = change(subject);
            if subject.details != before.details {
                // The other fields have fixed values that other nodes evaluate.
                let Details { data, more, .. } = &mut subject.details;
                (*data, *more) = redactor.cleaned((data.take(), std::mem::take(more)));
            }
            if subject.last_faults != before.last_faults {
                subject.last_faults = redactor.cleaned(subject.last_faults.take());
            }
            if let Some(state) = state {
                enter(name, subject, redactor.cleaned(state));
            }
            *subject != before
        });
    }
}

/// Sets a subject's state. `since` stays if the state is essentially the same.
fn enter(name: &str, subject: &mut SubjectStatus, state: State) {
    subject.last_faults = match state {
        State::Running => subject.faults(),
        State::Retry { .. } => subject.last_faults.take(),
        State::Waiting { .. } | State::Converged | State::Degraded { .. } => None,
    };
    subject.has_converged |= state == State::Converged;
    subject.has_settled |= state.is_settled();
    if !subject.state.same_news(&state) {
        subject.since = unix_now();
        match &state {
            State::Degraded { .. } | State::Retry { .. } => {
                warn!(subject = name, state = state.name(), "{name}: {state}");
            }
            State::Waiting { .. } | State::Running | State::Converged => {
                info!(subject = name, state = state.name(), "{name}: {state}");
            }
        }
    }
    subject.state = state;
}

/// The wall clock, in seconds since 1970-01-01 UTC. Only shown to people, never compared with another machine's clock.
pub(crate) fn unix_now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// Shows every change of the status on the console and to systemd. The journal gets each state from
/// [`SubjectReport::set`], so that none is skipped when two follow each other quickly.
pub(crate) async fn show(report: &Report, console: &Console, manager: &Manager) {
    let mut status = report.subscribe();
    let mut shown: Option<NodeStatus> = None;
    loop {
        let now = status.borrow_and_update().clone();
        manager.show(&now);
        for line in text::news(shown.as_ref(), &now) {
            console.say(&line);
        }
        shown = Some(now);
        if status.changed().await.is_err() {
            return;
        }
    }
}
