//! The settings of alerts, of SNMP and of the history.

use std::collections::BTreeMap;
use std::fmt;

use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use trilith_types::names::{
    ByteSize, Endpoint, HttpUrl, MailAddress, Period, ReceiverName, SecretName, SnmpUser,
};
use trilith_types::problem::Urgency;

use super::LogProtocol;

const HOUR: u32 = 3600;

/// When and where alerts are sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alerts {
    /// The time for which a fault must last before it is an alert.
    pub wait: Period,
    /// The time after which an alert is sent again, unless it is acknowledged.
    pub repeat: Period,
    /// The receivers.
    pub receivers: BTreeMap<ReceiverName, Receiver>,
    /// The dead man's switch.
    pub heartbeat: Option<Heartbeat>,
}

/// A receiver of alerts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    /// The lowest urgency that it gets.
    pub urgency: Urgency,
    /// Its protocol and address.
    pub destination: Destination,
}

/// The protocol and address of a receiver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Destination {
    /// Mail.
    Mail(Mail),
    /// A POST request.
    Webhook(Webhook),
    /// SNMP traps.
    Snmp(Snmp),
    /// Syslog messages.
    Syslog(Endpoint, LogProtocol),
}

/// A mail server with recipients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mail {
    /// The SMTP server.
    pub server: Endpoint,
    /// The encryption of the connection.
    pub encryption: MailEncryption,
    /// The secret with `USER:PASSWORD`.
    pub secret: Option<SecretName>,
    /// The URL that gives a token for XOAUTH2. The secret then has the ID and the secret of a client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oauth: Option<HttpUrl>,
    /// The sender.
    pub from: MailAddress,
    /// The recipients, at least one.
    pub to: Vec<MailAddress>,
}

/// The encryption of the connection to a mail server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum MailEncryption {
    /// TLS after the greeting (RFC 3207). Nothing is sent to a server without it.
    Starttls,
    /// TLS from the first byte (RFC 8314).
    Tls,
    /// No encryption.
    None,
}

/// A receiver of POST requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Webhook {
    /// Its URL.
    #[serde(flatten)]
    pub hook: Hook,
    /// The format of the body; `None`: it follows from the URL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<HookFormat>,
    /// The secret for the header `Authorization`, or the routing key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<SecretName>,
}

/// The format of the body of a webhook.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum HookFormat {
    /// All fields as JSON, also for Slack and Mattermost.
    Json,
    /// An Adaptive Card for a workflow of Microsoft Teams.
    Teams,
    /// A message for Discord.
    Discord,
    /// Plain text, as for ntfy.
    Text,
    /// Alerts for `/api/v2/alerts` of Alertmanager.
    Alertmanager,
    /// Events for `/v2/enqueue`, with `auth_secret` as the routing key.
    Pagerduty,
}

/// A URL that the cluster calls.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Hook {
    /// The URL itself.
    Url(HttpUrl),
    /// The secret with a URL that contains a key.
    Secret(SecretName),
}

/// A receiver of SNMP traps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snmp {
    /// Its UDP address.
    pub server: Endpoint,
    /// The user of version 3; `None`: version 2c.
    pub user: Option<SnmpUser>,
    /// The secret with the user's password, or with the community.
    pub secret: SecretName,
}

/// Polling by SNMP.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Polling {
    /// The prefixes that may poll, at least one.
    pub clients: Vec<IpNet>,
    /// The user of version 3.
    pub user: SnmpUser,
    /// The secret with the user's password.
    pub secret: SecretName,
}

/// A service outside of the cluster that tells people when the calls of the cluster stop.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The secret with the URL. Anybody who knows the URL could hide an outage.
    pub secret: SecretName,
    /// The time between two calls.
    pub every: Period,
}

/// The limits of the history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The age of the oldest metrics.
    pub metrics: Period,
    /// The space for metrics on each coordinator.
    pub metrics_size: ByteSize,
    /// The age of the oldest tasks, requests and alerts.
    pub events: Period,
}

impl Default for Alerts {
    fn default() -> Self {
        Self {
            wait: Period::seconds(60),
            repeat: Period::seconds(4 * HOUR),
            receivers: BTreeMap::new(),
            heartbeat: None,
        }
    }
}

impl Default for History {
    fn default() -> Self {
        let days = |days: u32| Period::seconds(days * 24 * HOUR);
        Self { metrics: days(30), metrics_size: ByteSize::mib(4096), events: days(365) }
    }
}

impl Alerts {
    /// The names of all secrets.
    pub fn secrets(&self) -> impl Iterator<Item = &SecretName> {
        let receivers = self.receivers.values().filter_map(|it| it.destination.secret());
        let tokens = self.receivers.values().filter_map(|it| match &it.destination {
            Destination::Webhook(webhook) => webhook.token.as_ref(),
            Destination::Mail(_) | Destination::Snmp(_) | Destination::Syslog(..) => None,
        });
        receivers.chain(tokens).chain(self.heartbeat.as_ref().map(|it| &it.secret))
    }

    /// Why this text cannot be the secret with this name; `None`: it can.
    pub fn unfit(&self, name: &SecretName, text: &str) -> Option<&'static str> {
        let heartbeat = self.heartbeat.as_ref().map(|it| {
            Destination::Webhook(Webhook {
                hook: Hook::Secret(it.secret.clone()),
                format: None,
                token: None,
            })
        });
        let all = self.receivers.values().map(|it| &it.destination).chain(&heartbeat);
        all.filter(|it| it.secret() == Some(name)).find_map(|it| it.unfit(text))
    }
}

impl Polling {
    /// Why this text cannot be the secret with this name; `None`: it can.
    pub fn unfit(&self, name: &SecretName, text: &str) -> Option<&'static str> {
        let fits = (8..=255).contains(&text.len()) && !text.contains(char::is_control);
        (self.secret == *name && !fits)
            .then_some("a password of SNMP is one line of 8 to 255 bytes")
    }
}

impl Destination {
    fn secret(&self) -> Option<&SecretName> {
        match self {
            Self::Mail(mail) => mail.secret.as_ref(),
            Self::Webhook(webhook) => webhook.hook.secret(),
            Self::Snmp(snmp) => Some(&snmp.secret),
            Self::Syslog(..) => None,
        }
    }

    fn unfit(&self, secret: &str) -> Option<&'static str> {
        match self {
            Self::Mail(_) if !secret.contains(':') => {
                Some("the secret of a mail server is USER:PASSWORD, and this one has no colon")
            }
            Self::Webhook(_)
                if !["http://", "https://"].iter().any(|it| secret.starts_with(it)) =>
            {
                Some("this secret is the whole URL, which begins with https:// or http://")
            }
            Self::Snmp(Snmp { user: Some(_), .. }) if secret.len() < 8 => {
                Some("a password of SNMP has at least 8 characters")
            }
            Self::Mail(_) | Self::Webhook(_) | Self::Snmp(_) | Self::Syslog(..) => None,
        }
    }
}

impl Hook {
    fn secret(&self) -> Option<&SecretName> {
        if let Self::Secret(name) = self { Some(name) } else { None }
    }
}

impl fmt::Display for Hook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Url(url) => url.fmt(f),
            Self::Secret(name) => write!(f, "the URL in the secret {name}"),
        }
    }
}
