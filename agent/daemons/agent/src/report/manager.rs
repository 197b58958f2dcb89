//! Notifies systemd (`sd_notify(3)`): readiness, the status line, reloads and the watchdog.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use sd_notify::NotifyState;
use tokio::time::{MissedTickBehavior, interval};
use tracing::{debug, warn};
use trilith_types::status::{NodeStatus, State};

use crate::watchdog::Pulses;

/// The connection to the service manager. Cheap to clone; does nothing if systemd does not run the agent.
#[derive(Clone, Default)]
pub(crate) struct Manager {
    ready: Rc<Cell<bool>>,
    text: Rc<RefCell<String>>,
}

impl Manager {
    /// Sends the status line if it has changed, and readiness once.
    pub(crate) fn show(&self, status: &NodeStatus) {
        let text = line(status);
        if *self.text.borrow() != text {
            send(&[NotifyState::Status(&text)]);
            self.text.replace(text);
        }
        if !self.ready.get() && has_settled(status) {
            self.ready.set(true);
            send(&[NotifyState::Ready]);
        }
    }

    /// Reports a reload of the configuration, which ends when the result is dropped.
    pub(crate) fn reloading(&self) -> Reloading<'_> {
        // Not before the agent is ready: the end of the reload would report readiness too early.
        if self.ready.get() {
            match NotifyState::monotonic_usec_now() {
                Ok(now) => send(&[NotifyState::Reloading, now]),
                Err(error) => warn!(%error, "cannot read the clock"),
            }
        }
        Reloading(self)
    }
}

/// Reports that the agent is stopping.
pub(crate) fn stopping() {
    send(&[NotifyState::Stopping]);
}

/// A reload of the configuration in progress.
pub(crate) struct Reloading<'a>(&'a Manager);

impl Drop for Reloading<'_> {
    fn drop(&mut self) {
        if self.0.ready.get() {
            send(&[NotifyState::Ready]);
        }
    }
}

/// Whether the agent is ready, so that the boot continues.
///
/// `network.target` waits for this. The agent is ready when the network is as complete as it can be *now*: converged,
/// degraded (a NIC is missing, a cable is out), or failing. If only `converged` counted, one dead NIC would block the
/// boot for ever; if the agent were ready at once, services would start before they have addresses. Without a bundle,
/// and during the installation, the boot continues at once, so that a person can log in or provide a bundle.
fn has_settled(status: &NodeStatus) -> bool {
    status.bundle.source.is_none()
        || status.installation.is_some()
        || status.subjects.get("network").is_none_or(|network| match network.state {
            State::Waiting { .. } | State::Running => false,
            State::Converged | State::Degraded { .. } | State::Retry { .. } => true,
        })
}

/// The status in one line.
fn line(status: &NodeStatus) -> String {
    let subjects =
        status.subjects.iter().map(|(name, subject)| format!("{name} {}", subject.state.name()));
    let subjects = subjects.collect::<Vec<_>>().join(", ");
    match &status.node {
        Some(node) => format!("node {} ({}): {subjects}", node.name, node.id),
        None => "no node bundle".into(),
    }
}

/// Sends systemd's watchdog its keep-alive messages, only while every loop answers. This is the one periodic wake-up of
/// an idle agent.
pub(crate) async fn watchdog(pulses: Pulses) -> anyhow::Result<()> {
    let Some(limit) = sd_notify::watchdog_enabled() else { return std::future::pending().await };
    // Three checks per watchdog timeout: one late answer must not kill the agent.
    let mut tick = interval((limit / 3).max(Duration::from_millis(100)));
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        let silent = pulses.silent();
        if silent.is_empty() {
            send(&[NotifyState::Watchdog]);
        } else {
            warn!(?silent, "loops do not answer the watchdog");
        }
        pulses.ask();
    }
}

/// Notifies systemd. A failure is only logged.
fn send(state: &[NotifyState<'_>]) {
    debug!(?state, "to systemd");
    if let Err(error) = sd_notify::notify(state) {
        warn!(%error, "cannot notify systemd");
    }
}

#[cfg(test)]
mod tests {
    use trilith_types::problem::Problem;
    use trilith_types::status::{BundleStatus, SubjectStatus};

    use super::*;

    fn status(source: Option<&str>, network: State) -> NodeStatus {
        let mut subject = SubjectStatus::waiting("", 0);
        subject.state = network;
        NodeStatus {
            bundle: BundleStatus { source: source.map(Into::into), ..BundleStatus::default() },
            subjects: [("network".to_owned(), subject)].into(),
            ..NodeStatus::new("1".into())
        }
    }

    #[test]
    fn the_boot_waits_for_the_network_to_settle_and_never_longer() {
        let problems = vec![Problem { object: "eth7".into(), reason: "no such NIC".into() }];
        let cases = [
            (State::Waiting { on: "the node bundle".into() }, false),
            (State::Running, false),
            (State::Converged, true),
            (State::Degraded { problems }, true),
            (State::Retry { error: "no hands".into(), at: 0 }, true),
        ];
        for (state, settled) in cases {
            assert_eq!(has_settled(&status(Some("/bundle"), state.clone())), settled, "{state}");
            assert!(has_settled(&status(None, state)), "without a bundle the boot does not wait");
        }
    }
}
