//! The sections `alerts`, `snmp` and `history` as a person writes them.

use schemars::JsonSchema;
use serde::Deserialize;
use trilith_types::names::{
    ByteSize, Endpoint, HttpUrl, MailAddress, Period, ReceiverName, SecretName, SnmpUser,
};
use trilith_types::problem::Urgency;

use super::{List, Prefix, RawLogRemote};
use crate::cluster_file::given::{Given, Table};
use crate::cluster_file::monitoring::{HookFormat, MailEncryption};

/// When and where alerts are sent.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Alerts")]
pub(in crate::cluster_file) struct RawAlerts {
    /// Receivers of alerts, by name. `{}` declines them. Default: none, which is a problem in the status.
    pub(in crate::cluster_file) receivers: Given<Table<ReceiverName, RawReceiver>>,
    /// Time for which a fault must last before it is an alert, from 10s to 1h. Default: 1m.
    pub(in crate::cluster_file) wait: Given<Period>,
    /// Time after which an alert is sent again unless it is acknowledged, from 1m to 30d. Default: 4h.
    pub(in crate::cluster_file) repeat: Given<Period>,
    /// Dead man's switch: a URL that the cluster calls regularly. `{}` declines it. Default: none, which is a problem in the status.
    pub(in crate::cluster_file) heartbeat: Given<RawHeartbeat>,
}

/// A receiver of alerts. It has one of `mail`, `webhook`, `snmp` and `syslog`.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "AlertReceiver")]
pub(in crate::cluster_file) struct RawReceiver {
    /// Mail through an SMTP server. Default: none.
    pub(in crate::cluster_file) mail: Given<RawMail>,
    /// A POST request. Default: none.
    pub(in crate::cluster_file) webhook: Given<RawHook>,
    /// SNMP traps. Default: none.
    pub(in crate::cluster_file) snmp: Given<RawSnmp>,
    /// Messages to a log server. Default: none.
    pub(in crate::cluster_file) syslog: Given<RawLogRemote>,
    /// Lowest urgency that this receiver gets. Default: later.
    pub(in crate::cluster_file) urgency: Given<Urgency>,
}

/// A mail server with recipients.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "AlertMail", extend("required" = ["server", "from", "to"]))]
pub(in crate::cluster_file) struct RawMail {
    /// Host and port of the SMTP server.
    pub(in crate::cluster_file) server: Given<Endpoint>,
    /// Encryption of the connection. Default: `tls` on port 465, otherwise `starttls`.
    pub(in crate::cluster_file) encryption: Given<MailEncryption>,
    /// Name of the secret with `USER:PASSWORD`, which `trilith cluster secrets set` stores. Default: none.
    pub(in crate::cluster_file) secret: Given<SecretName>,
    /// URL that gives tokens for Microsoft 365. The secret is then `CLIENT_ID:CLIENT_SECRET`. Default: none.
    pub(in crate::cluster_file) oauth: Given<HttpUrl>,
    /// Address of the sender.
    pub(in crate::cluster_file) from: Given<MailAddress>,
    /// Addresses of the recipients.
    pub(in crate::cluster_file) to: List<MailAddress>,
}

/// A webhook. It has one of `url` and `secret`.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "AlertWebhook")]
pub(in crate::cluster_file) struct RawHook {
    /// URL without a key in it. Default: none.
    pub(in crate::cluster_file) url: Given<HttpUrl>,
    /// Name of the secret with the whole URL. Default: none.
    pub(in crate::cluster_file) secret: Given<SecretName>,
    /// Format of the body. Default: that of a well-known service at this URL, otherwise `json`.
    pub(in crate::cluster_file) format: Given<HookFormat>,
    /// Name of the secret with a bearer token, a whole `Authorization` value, or the routing key. Default: none.
    pub(in crate::cluster_file) auth_secret: Given<SecretName>,
}

/// A receiver of SNMP traps.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "AlertSnmp", extend("required" = ["server", "secret"]))]
pub(in crate::cluster_file) struct RawSnmp {
    /// Host and UDP port of the receiver.
    pub(in crate::cluster_file) server: Given<Endpoint>,
    /// User of version 3, with SHA-256 and AES-128. Default: none, so the traps have version 2c.
    pub(in crate::cluster_file) user: Given<SnmpUser>,
    /// Name of the secret with the password of the user, or with the community.
    pub(in crate::cluster_file) secret: Given<SecretName>,
}

/// Polling by SNMP: version 3, read-only.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Snmp", extend("required" = ["clients", "user", "secret"]))]
pub(in crate::cluster_file) struct RawPolling {
    /// Prefixes from which UDP port 161 of the coordinators can be reached, on `upstream`.
    pub(in crate::cluster_file) clients: List<Prefix>,
    /// User of version 3, with SHA-256 and AES-128.
    pub(in crate::cluster_file) user: Given<SnmpUser>,
    /// Name of the secret with the password for authentication and encryption.
    pub(in crate::cluster_file) secret: Given<SecretName>,
}

/// A dead man's switch.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Heartbeat")]
pub(in crate::cluster_file) struct RawHeartbeat {
    /// Name of the secret with the URL. Default: none.
    pub(in crate::cluster_file) secret: Given<SecretName>,
    /// Time between two GET requests, from 10s to 1d. Default: 5m.
    pub(in crate::cluster_file) every: Given<Period>,
}

impl RawHeartbeat {
    /// Whether it is `{}`, which declines the heartbeat.
    pub(in crate::cluster_file) fn is_empty(&self) -> bool {
        self.secret.is_absent() && self.every.is_absent()
    }
}

/// Limits of the history.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "History")]
pub(in crate::cluster_file) struct RawHistory {
    /// Time for which metrics are kept, at least 1d. Default: 30d.
    pub(in crate::cluster_file) metrics: Given<Period>,
    /// Space for metrics in /var of each coordinator, at most a tenth of it. Default: 4GiB.
    pub(in crate::cluster_file) metrics_size: Given<ByteSize>,
    /// Time for which tasks, requests and alerts are kept, at least 1d. Default: 365d.
    pub(in crate::cluster_file) events: Given<Period>,
}
