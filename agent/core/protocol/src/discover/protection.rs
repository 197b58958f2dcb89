//! Writes the backups and the alerts of a new cluster into its cluster file, or that it has none.

use std::str::FromStr;

use trilith_node::hardware_report::quoted;
use trilith_types::names::{BadValue, DiskPath, Endpoint, HttpUrl, MailAddress, NfsShare, NodeId};

#[cfg(test)]
mod tests;

/// The port on which mail servers accept mail without a password.
const RELAY_PORT: u16 = 25;

/// The target of nightly backups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Backups {
    /// The cluster declines backups.
    None,
    /// A share of an NFS server.
    Nfs(NfsShare),
    /// A bucket of an S3 store.
    S3(HttpUrl),
    /// A disk of a coordinator.
    Disk(DiskPath),
}

/// The receiver of alerts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Receiver {
    /// The cluster declines receivers.
    None,
    /// A person.
    Mail(MailAddress),
    /// A URL. It usually has a key in it, so it is a secret and no part of the answer.
    Webhook,
}

/// Whether the cluster calls a service that reports its silence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Heartbeat {
    /// It calls the URL in a secret.
    Yes,
    /// The cluster declines the heartbeat.
    No,
}

/// The section `alerts`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alerts {
    /// The receiver.
    pub receiver: Receiver,
    /// The server for [`Receiver::Mail`].
    pub smtp: Option<Endpoint>,
    /// The heartbeat. `None`: undecided, which the status reports.
    pub heartbeat: Option<Heartbeat>,
}

impl FromStr for Backups {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        let owned = text.to_owned();
        match text {
            "none" => Ok(Self::None),
            _ if text.starts_with('/') => DiskPath::try_from(owned).map(Self::Disk),
            _ if text.contains("://") => HttpUrl::try_from(owned).map(Self::S3),
            _ => NfsShare::try_from(owned).map(Self::Nfs),
        }
    }
}

impl FromStr for Receiver {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        match text {
            "none" => Ok(Self::None),
            "webhook" => Ok(Self::Webhook),
            _ if text.contains("://") => {
                let reason = "the URL of a webhook is a secret, which is stored later";
                Err(BadValue(reason.to_owned()).instead(Some("webhook")))
            }
            _ => MailAddress::try_from(text.to_owned()).map(Self::Mail),
        }
    }
}

impl FromStr for Heartbeat {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        match text {
            "yes" => Ok(Self::Yes),
            "no" => Ok(Self::No),
            _ => Err(BadValue("the answer is yes or no".to_owned())),
        }
    }
}

impl Backups {
    /// Adds the section `backups` to a cluster file that has none. `coordinator` has the disk.
    pub fn write(&self, text: &str, coordinator: NodeId) -> String {
        let target = match self {
            Self::None => {
                return with_section(text, "backups", " {schedules: {}} # no backups, on purpose");
            }
            Self::Nfs(share) => format!("nfs: {}", quoted(share.as_str())),
            Self::S3(url) => format!("s3: {}, secret: s3", quoted(url.as_str())),
            Self::Disk(path) => format!("disk: {}, node: {coordinator}", quoted(path.as_str())),
        };
        let schedules = "\n  schedules:\n    nightly: {to: main}";
        with_section(text, "backups", &format!("\n  targets:\n    main: {{{target}}}{schedules}"))
    }
}

impl Alerts {
    /// Adds the section `alerts` to a cluster file that has none.
    pub fn write(&self, text: &str) -> String {
        let heartbeat = match self.heartbeat {
            None => "",
            Some(Heartbeat::No) => "\n  heartbeat: {} # none, on purpose",
            Some(Heartbeat::Yes) => "\n  heartbeat: {secret: heartbeat-url}",
        };
        let receivers = match &self.receiver {
            Receiver::None => " {} # none, on purpose".to_owned(),
            Receiver::Webhook => "\n    ops:\n      webhook: {secret: webhook-url}".to_owned(),
            Receiver::Mail(address) => format!("\n    ops:\n      mail: {}", self.mail(address)),
        };
        with_section(text, "alerts", &format!("{heartbeat}\n  receivers:{receivers}"))
    }

    /// The recipient is also the sender, because a provider accepts only the address of the account.
    fn mail(&self, address: &MailAddress) -> String {
        let server = self.smtp.as_ref().map_or_default(|server| {
            let secret = if server.port == RELAY_PORT { "" } else { "secret: smtp, " };
            format!("server: {}, {secret}", quoted(&server.to_string()))
        });
        let address = quoted(address.as_str());
        format!("{{{server}from: {address}, to: [{address}]}}")
    }
}

/// Adds a top-level key below the template's example of it, or else at the end of the file.
fn with_section(text: &str, key: &str, value: &str) -> String {
    let example = text.find(&format!("\n# {key}:\n"));
    let end = example.and_then(|start| Some(start + text[start..].find("\n\n")?));
    // The example is followed by the next top-level key, unless a person has changed the file there.
    let is_between_keys = |end: &usize| {
        let mut lines = text[*end..].lines().filter(|line| !line.trim().is_empty());
        let next = lines.find(|line| !line.trim_start().starts_with('#'));
        next.is_none_or(|line| !line.starts_with([' ', '-']))
    };
    match end.filter(is_between_keys).map(|end| text.split_at(end)) {
        Some((before, after)) => format!("{before}\n{key}:{value}{after}"),
        None => format!("{}\n\n{key}:{value}\n", text.trim_end_matches('\n')),
    }
}
