//! The stored types of the certificate of the API.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use trilith_config::secrets::certificate::Certificate;
use trilith_config::secrets::sealing::Sealed;
use trilith_types::problem::Urgency;

use crate::problems::{Cause, Difference};

pub(crate) const DAY: u64 = 86_400;
/// The seconds after each failed order in a row. Let's Encrypt permits five failures in an hour.
const PAUSES: [u64; 4] = [60, 240, 960, 3600];
/// The seconds after each further one.
pub const LONGEST_PAUSE: u64 = 4 * 3600;

/// The entry `certificate`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    /// The account, with its key. It is sealed for one directory.
    pub account: Option<Sealed>,
    /// The last certificate.
    pub issued: Option<Issued>,
    /// The last order since then.
    pub attempt: Option<Attempt>,
    /// The answer to a challenge, while it may be published: a SHA-256 digest in base64url, which is no secret.
    pub proof: Option<String>,
}

/// A certificate by ACME.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    pub(crate) directory: String,
    /// Key and chain. They are sealed for one name.
    pub(crate) pem: Sealed,
    pub(crate) validity: Validity,
    /// The time of its arrival, by the clock of the cluster.
    pub(crate) received: u64,
}

/// The lifetime of a certificate, by the clock of its authority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Validity {
    /// The first second.
    pub begins: u64,
    /// The last second.
    pub ends: u64,
}

/// An order that runs, has failed, or was interrupted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// The name and the directory.
    pub(crate) target: String,
    /// A digest of all settings. A correction ends the pause.
    pub(crate) settings: String,
    /// The number of orders before it with these settings.
    pub(crate) earlier: usize,
    /// The time of its start, and later of its failure.
    pub(crate) at: u64,
    /// The last failure with these settings.
    pub(crate) failure: Option<Failed>,
}

/// The failure of an order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failed {
    /// The cause.
    pub reason: String,
    /// The seconds without orders that the authority demands.
    pub retry_after: u64,
}

impl Validity {
    /// The lifetime of the first certificate in a PEM text.
    pub fn of(pem: &str) -> Option<Self> {
        let all = Certificate::read_all(&pem[pem.find("-----BEGIN CERTIFICATE")?..]).ok()?;
        let Certificate { not_before, not_after, .. } = all.first()?;
        let [begins, ends] = [*not_before, *not_after].map(|it| u64::try_from(it).unwrap_or(0));
        Some(Self { begins, ends })
    }

    fn length(self) -> u64 {
        self.ends.saturating_sub(self.begins)
    }

    /// Whether the end is so near that a renewal is overdue.
    pub(crate) fn ends_soon(self, now: u64) -> bool {
        self.ends.saturating_sub(now) <= (self.length() / 4).min(30 * DAY)
    }

    pub(crate) fn problem(self, name: &str, remedy: &str, now: u64) -> Difference {
        let (urgency, state) = match self.ends.checked_sub(now).map(|left| left / DAY) {
            None => (Urgency::Outage, "has expired".to_owned()),
            Some(0) => (Urgency::Later, "expires within a day".to_owned()),
            Some(days) => (Urgency::Later, format!("expires within {} days", days + 1)),
        };
        problem(urgency, &format!("the certificate for {name} {state}: {remedy}"))
    }
}

impl Issued {
    /// Whether two thirds of the lifetime have passed, or the clock cannot show that they have not.
    pub(crate) fn is_old(&self, now: u64) -> bool {
        let (begins, length) = (self.validity.begins, self.validity.length());
        // By a wrong clock, each new certificate is old at once. This limits the orders, and still leaves time for a renewal.
        let is_new = (self.received..self.received + length / 4).contains(&now);
        let is_early = now + DAY < begins.min(self.received);
        !is_new && (is_early || now >= begins.min(self.received) + length / 3 * 2)
    }
}

impl Attempt {
    pub(crate) fn pause(&self) -> u64 {
        PAUSES.get(self.earlier).copied().unwrap_or(LONGEST_PAUSE)
    }

    /// The time that the proof gets to reach servers that cannot be observed. It grows with each failure, from 5 s to 20 min.
    pub fn grace(&self) -> Duration {
        Duration::from_secs(self.pause() / 12)
    }
}

pub(crate) fn problem(urgency: Urgency, text: &str) -> Difference {
    Difference::new("api certificate", Cause::Certificate, text, "logs --unit trilith-api")
        .so(urgency, "without a valid certificate, browsers and other clients refuse the name")
}
