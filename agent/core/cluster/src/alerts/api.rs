//! Alerts and silences for people, and their commands. Times are seconds since 1970-01-01 UTC.

use serde::{Deserialize, Serialize};
use trilith_types::names::NodeName;
use trilith_types::problem::Urgency;
use utoipa::ToSchema;

use super::{Alert, DAY, Ledger};
use crate::problems::{Attention, line};

/// The most silences at a time.
const SILENCES: usize = 200;
/// The longest reason and the longest ID, in characters.
const TEXT: usize = 200;

/// The open alerts and the silences.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AlertList {
    /// The alerts, the most urgent first.
    pub alerts: Vec<AlertView>,
    /// The silences that have not ended.
    pub silences: Vec<Silence>,
}

/// An open alert.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AlertView {
    /// The problem.
    #[serde(flatten)]
    pub problem: Attention,
    /// Its acknowledgement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acknowledged: Option<Acknowledgement>,
    /// The end of its silence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silenced_until: Option<u64>,
}

/// The statement that a person takes care of an alert. It is not repeated, unless it gets worse.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Acknowledgement {
    /// The name of the operator or token.
    pub by: String,
    /// The time.
    pub at: u64,
}

/// A time in which some alerts are not sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Silence {
    /// Its ID.
    pub id: String,
    /// Its end.
    pub until: u64,
    /// The name of the operator or token.
    pub creator: String,
    /// A text for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Only the alert with this ID, also when it concerns other nodes or VMs later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alert: Option<String>,
    /// The text of that alert when the silence began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// Only alerts about this node, except outages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub node: Option<NodeName>,
}

/// The request for a silence. Without `alert` and `node`, it is for all alerts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSilence {
    /// Its length in seconds.
    #[schema(minimum = 1, maximum = 7_776_000)]
    pub seconds: u64,
    /// A text for people, with at most 200 characters.
    pub reason: Option<String>,
    /// Only the alert with this ID.
    pub alert: Option<String>,
    /// Only alerts about this node, except outages.
    #[schema(value_type = Option<String>)]
    pub node: Option<NodeName>,
}

/// The results of a test message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Deliveries {
    /// One result for each receiver.
    pub results: Vec<Delivery>,
}

/// The result of a test message to one receiver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Delivery {
    /// Its name in the cluster file.
    pub receiver: String,
    /// Why the message could not be sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A change of the ledger by a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Command {
    /// Acknowledge the alert with this ID.
    Acknowledge(String, Acknowledgement),
    /// Add a silence.
    Silence(Silence),
    /// End the silence with this ID.
    Unsilence(String),
}

/// Why a command has changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The kind and the ID of an object that does not exist.
    #[error("there is no {0} {1:?}: `trilith alert list` shows the IDs")]
    Missing(&'static str, String),
    /// There are too many silences.
    #[error("there are {SILENCES} silences already: end some with `trilith alert unsilence`")]
    Full,
}

impl Silence {
    /// What it covers, for people.
    pub fn scope(&self) -> String {
        let alert = self.title.as_ref().or(self.alert.as_ref());
        match (alert, &self.node) {
            (None, None) => "all alerts".into(),
            (None, Some(node)) => format!("all alerts of {node}, except outages"),
            (Some(alert), None) => format!("\"{alert}\", and the same alert on any node or VM"),
            (Some(alert), Some(node)) => format!("\"{alert}\" on {node}, unless it is an outage"),
        }
    }
}

impl NewSilence {
    /// Checks the request, and makes the silence.
    ///
    /// # Errors
    /// A value is outside of its limits.
    pub fn begin(self, id: String, creator: String, now: u64) -> Result<Silence, &'static str> {
        let Self { seconds, reason, alert, node } = self;
        if !(1..=90 * DAY).contains(&seconds) {
            return Err("a silence lasts from one second to 90 days");
        }
        if reason
            .iter()
            .chain(&alert)
            .any(|it| it.chars().count() > TEXT || it.contains(char::is_control))
        {
            return Err("the reason and the ID are single lines with at most 200 characters");
        }
        Ok(Silence { id, until: now + seconds, creator, reason, alert, title: None, node })
    }
}

impl Ledger {
    /// The open alerts and the silences.
    pub fn list(&self, now: u64) -> AlertList {
        let view = |it: &Alert| AlertView {
            problem: it.problem.clone(),
            acknowledged: it.acknowledgement().cloned(),
            silenced_until: self.silenced_until(&it.problem, now),
        };
        let mut alerts: Vec<AlertView> = self
            .alerts
            .iter()
            .filter(|it| it.raised.is_some() && it.ended.is_none())
            .map(view)
            .collect();
        alerts.sort_by_key(|it| (it.problem.urgency, it.problem.cause));
        AlertList {
            alerts,
            silences: self.silences.iter().filter(|it| now < it.until).cloned().collect(),
        }
    }

    /// Carries out a command.
    pub fn apply(&mut self, command: Command, now: u64) -> Result<(), Refusal> {
        match command {
            Command::Acknowledge(id, by) => {
                let found = self
                    .alerts
                    .iter_mut()
                    .find(|it| it.problem.id == id && it.raised.is_some() && it.ended.is_none());
                let alert = found.ok_or(Refusal::Missing("alert", id))?;
                alert.acknowledged = Some(by);
                if let Some(known) = &mut alert.known {
                    known.extend(alert.findings.iter().cloned());
                }
            }
            // The request was repeated.
            Command::Silence(new) if self.silences.iter().any(|it| it.id == new.id) => {}
            Command::Silence(_) if self.list(now).silences.len() >= SILENCES => {
                return Err(Refusal::Full);
            }
            Command::Silence(mut new) => {
                if let Some(id) = &new.alert {
                    let alert = self.alerts.iter().rfind(|it| it.problem.id == *id);
                    let alert = alert.ok_or_else(|| Refusal::Missing("alert", id.clone()))?;
                    new.title = Some(line(&alert.problem.text));
                }
                self.silences.push(new);
            }
            Command::Unsilence(id) => {
                let found = self.silences.iter_mut().find(|it| it.id == id && now < it.until);
                found.ok_or(Refusal::Missing("silence", id))?.until = now;
            }
        }
        Ok(())
    }

    /// The end of the silence of a problem. One that is about several nodes needs a silence for each. The silence of a node
    /// covers no outage, which may have a second cause.
    pub(super) fn silenced_until(&self, problem: &Attention, time: u64) -> Option<u64> {
        let until = |node: Option<&NodeName>| {
            let all = self.silences.iter().filter(|it| time < it.until && it.node.as_ref() == node);
            all.filter(|it| it.alert.as_ref().is_none_or(|id| *id == problem.id))
                .map(|it| it.until)
                .max()
        };
        problem
            .nodes
            .iter()
            .map(|node| until(Some(node)))
            .min()
            .flatten()
            .filter(|_| problem.urgency != Urgency::Outage)
            .max(until(None))
    }
}
