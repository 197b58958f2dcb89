//! The messages that are due, and their texts. One message has all news for a receiver.

use std::fmt::{self, Write as _};

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::monitoring::Alerts;
use trilith_types::names::{ClusterName, ReceiverName};
use trilith_types::problem::Urgency;
use trilith_types::status::text::span;
use trilith_types::utc;

use super::{Alert, DAY, Ledger};
use crate::overview::Overview;
use crate::problems::{Attention, Cause};

/// The most alerts in a message. The others follow in the next one.
const MOST: usize = 50;

/// A message. Webhooks get it as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// The cluster's name.
    pub cluster: ClusterName,
    /// The state of the cluster in one sentence.
    pub headline: String,
    /// Whether a node may fail now.
    pub resilience: String,
    /// The alerts that have changed or are repeated, the most urgent first.
    pub alerts: Vec<Notice>,
}

/// One alert in a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// The reason for this notice.
    pub event: Event,
    /// When the alert was raised, got worse or ended, in seconds since 1970-01-01 UTC.
    pub changed: u64,
    /// The problem.
    #[serde(flatten)]
    pub problem: Attention,
}

/// The reason for a notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Event {
    /// The alert has begun.
    New,
    /// It is more urgent, or concerns more.
    Worse,
    /// The alert is still open, and is not acknowledged.
    Repeated,
    /// It is over.
    Ended,
    /// A person tests the receivers.
    Test,
}

impl Ledger {
    /// The notices that a receiver should get now. Between two messages lies half of the wait, in which news gather.
    pub fn due(&self, name: &ReceiverName, settings: &Alerts, now: u64) -> Vec<Notice> {
        let pause = settings.wait.as_duration().as_secs() / 2;
        if self
            .alerts
            .iter()
            .filter_map(|it| it.sent.get(name))
            .any(|(at, _)| now.abs_diff(*at) < pause)
        {
            return Vec::new();
        }
        let mut all: Vec<Notice> =
            self.alerts.iter().filter_map(|it| self.notice(it, name, settings, now)).collect();
        all.sort_by_key(|it| {
            (it.event == Event::Ended, it.problem.urgency, it.event, it.problem.cause)
        });
        all.truncate(MOST);
        all
    }

    /// Notes that a receiver has got notices.
    pub fn delivered(&mut self, name: &ReceiverName, notices: &[Notice], now: u64) {
        for Notice { problem, changed, .. } in notices {
            for alert in self
                .alerts
                .iter_mut()
                .filter(|it| it.problem.id == problem.id && it.problem.since == problem.since)
            {
                alert.sent.insert(name.clone(), (now, *changed));
            }
        }
    }

    fn notice(
        &self,
        alert: &Alert,
        name: &ReceiverName,
        settings: &Alerts,
        now: u64,
    ) -> Option<Notice> {
        let (raised, sent) = (alert.raised.as_ref()?, alert.sent.get(name));
        let is_wanted = |time| {
            settings.receivers.get(name).is_some_and(|it| raised.urgency <= it.urgency)
                && self.silenced_until(&alert.problem, time).is_none()
        };
        let first = || {
            let mut problem = alert.problem.clone().on(&raised.nodes);
            // The news comes first, and the known problem takes its place in the list.
            if let Some(same) = problem.related.iter_mut().find(|it| **it == raised.text) {
                same.clone_from(&problem.text);
            }
            Attention { text: raised.text.clone(), urgency: raised.urgency, ..problem }
        };
        if let Some(changed) = alert.ended {
            // A receiver that could not be reached at the time still learns of the alert.
            let is_due = sent.map_or_else(|| is_wanted(changed), |(_, known)| *known != changed);
            return is_due.then(|| Notice { event: Event::Ended, changed, problem: first() });
        }
        let repeat = settings.repeat.as_duration().as_secs();
        let repeat = if raised.urgency == Urgency::Later { repeat.max(DAY) } else { repeat };
        let (event, problem) = match sent {
            None => (Event::New, first()),
            Some((_, known)) if *known != raised.at => (Event::Worse, first()),
            Some((at, _)) if now >= at + repeat && alert.acknowledged.is_none() => {
                (Event::Repeated, alert.problem.clone())
            }
            Some(_) => return None,
        };
        is_wanted(now).then_some(Notice { event, changed: raised.at, problem })
    }
}

impl Message {
    /// A message with the present state of the cluster.
    pub fn new(overview: &Overview, alerts: Vec<Notice>) -> Self {
        Self {
            cluster: overview.cluster.clone(),
            headline: overview.headline.clone(),
            resilience: overview.resilience.text.clone(),
            alerts,
        }
    }

    /// The message that tests a receiver.
    pub fn test(overview: &Overview, now: u64) -> Self {
        let problem = Attention::new(
            "test",
            Urgency::Later,
            Cause::Other,
            "alerts reach this receiver".into(),
            String::new(),
        );
        Self::new(overview, vec![Notice { event: Event::Test, changed: now, problem }])
    }

    /// The subject of a mail.
    pub fn subject(&self) -> String {
        format!("[{}] {}", self.cluster, self.headline)
    }

    /// The whole message for people.
    pub fn text(&self) -> String {
        let mut text = format!("{}\n{}\n", self.subject(), self.resilience);
        for notice in &self.alerts {
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "\n{notice}");
            for (name, value) in notice.details() {
                let _ = writeln!(text, "  {name}: {value}");
            }
        }
        text
    }
}

impl Notice {
    /// The facts below its first line, each with its name.
    pub fn details(&self) -> Vec<(&'static str, String)> {
        let Attention { id, consequence, help, related, since, .. } = &self.problem;
        let Some(since) = *since else { return Vec::new() };
        let mut all = vec![("since", utc::format(since))];
        if self.event == Event::Ended {
            all.push(("lasted", span(self.changed.saturating_sub(since))));
            return all;
        }
        all.push(("consequence", consequence.clone()));
        all.extend(related.iter().map(|it| ("also", it.clone())));
        all.extend([("try", help.clone()), ("acknowledge", format!("trilith alert ack {id}"))]);
        all
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} ({}): {}",
            self.event.to_string().to_uppercase(),
            self.problem.urgency,
            self.problem.text
        )
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
