//! The bodies of webhooks, in the format that each service requires.

use serde_json::{Value, json};
use trilith_config::cluster_file::monitoring::HookFormat;
use trilith_types::problem::Urgency;
use trilith_types::utc;

use super::DAY;
use super::messages::{Event, Message, Notice};

/// The seconds for which Alertmanager keeps an alert without news. This is longer than the longest `alerts.repeat`.
const KEPT: u64 = 31 * DAY;

/// The format of a well-known service at this host and path.
pub fn recognise(host: &str, path: &str) -> HookFormat {
    let is = |domain: &str| {
        host.strip_suffix(domain).is_some_and(|it| it.is_empty() || it.ends_with('.'))
    };
    if is("logic.azure.com") || is("api.powerplatform.com") {
        HookFormat::Teams
    } else if (is("discord.com") || is("discordapp.com")) && !path.ends_with("/slack") {
        HookFormat::Discord
    } else if is("ntfy.sh") {
        HookFormat::Text
    } else if is("pagerduty.com") && path == "/v2/enqueue" {
        HookFormat::Pagerduty
    } else if path.ends_with("/api/v2/alerts") {
        HookFormat::Alertmanager
    } else {
        HookFormat::Json
    }
}

impl Message {
    /// The body of each request. `token`: the secret of the webhook. `now`: the time in seconds since 1970-01-01 UTC.
    pub fn bodies(&self, format: HookFormat, token: Option<&str>, now: u64) -> Vec<String> {
        let body = match format {
            HookFormat::Json => self.plain(),
            HookFormat::Teams => self.card(),
            // A text from a VM must not mention anybody.
            HookFormat::Discord => {
                json!({"content": cut(&self.text(), 2000), "allowed_mentions": {"parse": []}})
            }
            // ntfy turns a longer text into an attachment.
            HookFormat::Text => return vec![cut(&self.text(), 4000)],
            // Ended alerts come first, because a new one can have the same labels.
            HookFormat::Alertmanager => {
                self.alerts.iter().rev().flat_map(|it| self.labelled(it, now)).collect()
            }
            HookFormat::Pagerduty => {
                return self.alerts.iter().map(|it| self.event(it, token).to_string()).collect();
            }
        };
        vec![body.to_string()]
    }

    fn plain(&self) -> Value {
        let mut body = json!(self);
        // Slack and similar services show this field.
        body["text"] = self.text().into();
        body
    }

    /// An Adaptive Card, well below the 28 KB of a message. The plain fields stay for workflows that read them.
    fn card(&self) -> Value {
        let text = cut(&self.text(), 8000);
        let lines = text.lines().filter(|it| !it.is_empty()).map(|line| {
            let spacing = if line.starts_with(' ') { "None" } else { "Default" };
            json!({"type": "TextBlock", "text": line.trim(), "wrap": true, "spacing": spacing})
        });
        let card = json!({
            "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
            "type": "AdaptiveCard",
            "version": "1.2",
            "body": lines.take(100).collect::<Value>(),
        });
        let mut body = self.plain();
        body["type"] = "message".into();
        body["attachments"] = json!([{"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": card}]);
        body
    }

    /// Alerts for Alertmanager. Their labels identify them, so those with the other urgencies end.
    fn labelled(&self, notice: &Notice, now: u64) -> Vec<Value> {
        let (problem, event) = (&notice.problem, notice.event);
        let time = utc::format;
        let alert = |urgency: Urgency| {
            let seconds = match event {
                Event::New | Event::Test if urgency != problem.urgency => return None,
                Event::Test => 300,
                Event::New | Event::Worse | Event::Repeated if urgency == problem.urgency => KEPT,
                _ => 0,
            };
            Some(json!({
                "labels": {"alertname": problem.id, "cluster": self.cluster, "severity": severity(urgency)},
                "annotations": {"summary": problem.text, "description": details(notice)},
                "startsAt": time(problem.since.unwrap_or(now).min(now)),
                "endsAt": time(now + seconds),
            }))
        };
        [Urgency::Outage, Urgency::Risk, Urgency::Later].into_iter().filter_map(alert).collect()
    }

    /// An event for version 2 of the Events API.
    fn event(&self, notice: &Notice, key: Option<&str>) -> Value {
        let problem = &notice.problem;
        json!({
            "routing_key": key,
            "event_action": if notice.event == Event::Ended { "resolve" } else { "trigger" },
            "dedup_key": format!("{}/{:.150}/{}", self.cluster, problem.id, problem.since.unwrap_or(notice.changed)),
            "payload": {
                "summary": cut(&problem.text, 1024),
                "source": self.cluster,
                "severity": severity(problem.urgency),
                "custom_details": {"details": details(notice)},
            },
        })
    }
}

fn severity(urgency: Urgency) -> &'static str {
    match urgency {
        Urgency::Outage => "critical",
        Urgency::Risk => "warning",
        Urgency::Later => "info",
    }
}

fn details(notice: &Notice) -> String {
    let lines = notice.details().into_iter().map(|(name, value)| format!("{name}: {value}"));
    lines.collect::<Vec<_>>().join("\n")
}

/// Shortens a text to so many bytes.
fn cut(text: &str, bytes: usize) -> String {
    if text.len() <= bytes {
        return text.into();
    }
    format!("{}…", &text[..text.floor_char_boundary(bytes - '…'.len_utf8())])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::overview::tests::sample;

    /// The first body that this URL gets for an alert with a very long text.
    fn body(host: &str, path: &str, event: Event) -> Value {
        let overview = sample("{nodes: 4, silent: {4: gone}}");
        let mut problem = overview.attention[0].clone();
        (problem.text, problem.since) = ("ä".repeat(20_000), Some(0));
        let message = Message::new(&overview, vec![Notice { event, changed: 60, problem }]);
        let text = message.bodies(recognise(host, path), Some("key"), 120).remove(0);
        serde_json::from_str(&text).unwrap_or_else(|_| text.into())
    }

    #[test]
    fn chat_services_get_their_fields_within_their_limits() {
        let teams = body("prod-1.westeurope.logic.azure.com", "/workflows/1", Event::New);
        let card = &teams["attachments"][0]["content"];
        assert!(teams["type"] == "message" && card["type"] == "AdaptiveCard");
        assert_eq!(card["body"][0]["text"], "[attic] 1 problem: n4 does not answer");
        assert!(card["$schema"].is_string() && teams["attachments"][0].get("contentUrl").is_some());
        assert!(card.to_string().len() < 28_000);
        let discord = body("discord.com", "/api/webhooks/1/x", Event::New);
        assert!(discord["content"].as_str().unwrap().len() <= 2000);
        assert!(body("ntfy.sh", "/ops", Event::New).as_str().unwrap().starts_with("[attic]"));
        for (host, path) in [("mydiscord.com", "/"), ("discord.com", "/api/webhooks/1/x/slack")] {
            assert_eq!(body(host, path, Event::New)["alerts"][0]["id"], "node-n4");
        }
    }

    #[test]
    fn the_end_of_an_alert_resolves_it_in_alertmanager_and_pagerduty() {
        let course = |host, path| [Event::New, Event::Ended].map(|it| body(host, path, it));
        let [new, ended] = course("alerts.example.net", "/api/v2/alerts");
        assert_eq!(new[0]["labels"], ended[1]["labels"]);
        assert_eq!(new[0]["endsAt"], "1970-02-01T00:02:00Z");
        assert_eq!(ended[1]["endsAt"], "1970-01-01T00:02:00Z");
        let [new, ended] = course("events.eu.pagerduty.com", "/v2/enqueue");
        assert!(new["event_action"] == "trigger" && ended["event_action"] == "resolve");
        assert!(new["dedup_key"] == ended["dedup_key"] && new["routing_key"] == "key");
        assert!(new["payload"]["summary"].as_str().unwrap().len() <= 1024);
    }
}
