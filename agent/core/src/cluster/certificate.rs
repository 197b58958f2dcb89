//! The certificate for `api.name`: its record, the times of orders by ACME, and its alert.
//!
//! Each order is recorded before it begins. The pauses that the rate limits of an authority require therefore hold across
//! restarts and changes of the primary. Times are seconds since 1970-01-01 UTC.

use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Serialize};

use super::history::line;
use super::overview::differences::Difference;
use super::overview::{Cause, Urgency};
use crate::config::cluster_file::api::Acme;
use crate::config::secrets::Secret;
use crate::config::secrets::certificate::Certificate;
use crate::config::secrets::sealing::{SealError, Sealed, Sealer};
use crate::node::render::api::settings::Settings;

#[cfg(test)]
mod tests;

const DAY: u64 = 86_400;
/// The seconds after each failed order in a row. Let's Encrypt permits five failures in an hour.
const PAUSES: [u64; 4] = [60, 240, 960, 3600];
/// The seconds after each further one.
pub const LONGEST_PAUSE: u64 = 4 * 3600;
/// The longest pause that an authority can demand.
const LONGEST_LIMIT: u64 = 7 * DAY;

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
    directory: String,
    /// Key and chain. They are sealed for one name.
    pem: Sealed,
    validity: Validity,
    /// The time of its arrival, by the clock of the cluster.
    received: u64,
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
    target: String,
    /// A digest of all settings. A correction ends the pause.
    settings: String,
    /// The number of orders before it with these settings.
    earlier: usize,
    /// The time of its start, and later of its failure.
    at: u64,
    /// The last failure with these settings.
    failure: Option<Failed>,
}

/// The failure of an order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failed {
    /// The cause.
    pub reason: String,
    /// The seconds without orders that the authority demands.
    pub retry_after: u64,
}

/// The result of an order: key and chain in PEM, with their lifetime.
pub type Outcome = Result<(Secret, Validity), Failed>;

/// The certificate that the cluster file requests.
#[derive(Debug, Clone, Copy)]
pub struct Wanted<'a> {
    /// `api.name`.
    pub name: &'a str,
    /// `api.acme`.
    pub acme: &'a Acme,
    /// The key for updates of DNS.
    pub tsig: Option<&'a Secret>,
    sealer: &'a Sealer,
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
    fn ends_soon(self, now: u64) -> bool {
        self.ends.saturating_sub(now) <= (self.length() / 4).min(30 * DAY)
    }

    fn problem(self, name: &str, remedy: &str, now: u64) -> Difference {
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
    fn is_old(&self, now: u64) -> bool {
        let (begins, length) = (self.validity.begins, self.validity.length());
        // By a wrong clock, each new certificate is old at once. This limits the orders, and still leaves time for a renewal.
        let is_new = (self.received..self.received + length / 4).contains(&now);
        let is_early = now + DAY < begins.min(self.received);
        !is_new && (is_early || now >= begins.min(self.received) + length / 3 * 2)
    }
}

impl Attempt {
    fn pause(&self) -> u64 {
        PAUSES.get(self.earlier).copied().unwrap_or(LONGEST_PAUSE)
    }

    /// The time that the proof gets to reach servers that cannot be observed. It grows with each failure, from 5 s to 20 min.
    pub fn grace(&self) -> Duration {
        Duration::from_secs(self.pause() / 12)
    }
}

impl<'a> Wanted<'a> {
    /// `None`: the cluster does not use ACME, or this node is no coordinator.
    pub fn of(settings: &'a Settings) -> Option<Self> {
        Some(Self {
            name: settings.name()?.as_str(),
            acme: settings.acme()?,
            tsig: settings.acme_tsig.as_ref(),
            sealer: settings.sealer.as_ref()?,
        })
    }

    fn account_purpose(self) -> String {
        format!("acme account {}", self.acme.directory.as_str())
    }

    fn pem_purpose(self) -> String {
        format!("acme certificate {}", self.name)
    }

    /// Opens a secret unless a former key has sealed it. That key may have been replaced after a theft.
    fn fresh(self, purpose: &str, stored: &Sealed) -> Option<Secret> {
        let plain = self.sealer.open(purpose, stored).ok()?;
        (self.sealer.seal(purpose, plain.reveal()).ok()? == *stored).then_some(plain)
    }

    /// The account at this directory.
    pub fn account(self, state: &Renewal) -> Option<Secret> {
        self.fresh(&self.account_purpose(), state.account.as_ref()?)
    }

    /// The account at this directory, if a former key has sealed it.
    pub fn former_account(self, state: &Renewal) -> Option<Secret> {
        let stored = state.account.as_ref().filter(|_| self.account(state).is_none())?;
        self.sealer.open(&self.account_purpose(), stored).ok()
    }

    /// Seals an account for [`Renewal::account`].
    pub fn seal_account(self, account: &str) -> Result<Sealed, SealError> {
        self.sealer.seal(&self.account_purpose(), account)
    }

    /// Key and chain for this name, also those from a former directory.
    pub fn pem(self, state: &Renewal) -> Option<Secret> {
        self.sealer.open(&self.pem_purpose(), &state.issued.as_ref()?.pem).ok()
    }

    fn issued(self, state: &Renewal) -> Option<&Issued> {
        self.pem(state).and(state.issued.as_ref())
    }

    fn is_due(self, state: &Renewal, now: u64) -> bool {
        let directory = self.acme.directory.as_str();
        let issued = state.issued.as_ref();
        let issued = issued.filter(|it| self.fresh(&self.pem_purpose(), &it.pem).is_some());
        issued.is_none_or(|it| it.directory != directory || it.is_old(now))
    }

    fn target(self) -> String {
        format!("{} {}", self.name, self.acme.directory.as_str())
    }

    /// The order that begins now, if one is due and no pause holds it back.
    pub fn next(self, state: &Renewal, now: u64) -> Option<Attempt> {
        // Plain values can always be serialised.
        let settings = serde_json::to_vec(&(self.acme, self.tsig)).unwrap_or_default();
        let settings = BASE64_STANDARD.encode(digest(&SHA256, &settings));
        let mut next =
            Attempt { target: self.target(), settings, earlier: 0, at: now, failure: None };
        if let Some(last) = state.attempt.as_ref().filter(|it| it.target == next.target) {
            let mut pause = last.failure.as_ref().map_or(0, |it| it.retry_after.min(LONGEST_LIMIT));
            if last.settings == next.settings {
                pause = pause.max(last.pause());
                next.earlier = last.earlier.saturating_add(1);
                next.failure = last.failure.clone().map(|it| Failed { retry_after: 0, ..it });
            }
            // The time of a clock that was years ahead must not prevent orders for years.
            if now.abs_diff(last.at) < pause {
                return None;
            }
        }
        self.is_due(state, now).then_some(next)
    }

    /// Records the result of an order, unless another primary has begun a later one.
    pub fn finish(self, state: &mut Renewal, attempt: &Attempt, outcome: &Outcome, now: u64) {
        if state.attempt.as_ref() != Some(attempt) {
            return;
        }
        let issued = outcome.clone().and_then(|(pem, validity)| {
            let pem = self.sealer.seal(&self.pem_purpose(), pem.reveal());
            let pem = pem.map_err(|it| Failed { reason: it.to_string(), retry_after: 0 })?;
            let directory = self.acme.directory.as_str().to_owned();
            Ok(Issued { directory, pem, validity, received: now })
        });
        match issued {
            Ok(issued) => (state.issued, state.attempt) = (Some(issued), None),
            Err(failed) => {
                let failure = Some(Failed { reason: line(&failed.reason), ..failed });
                state.attempt = Some(Attempt { at: now, failure, ..attempt.clone() });
            }
        }
    }

    fn difference(self, state: &Renewal, now: u64) -> Option<Difference> {
        let attempt = state.attempt.as_ref().filter(|it| it.target == self.target());
        let failure = attempt.and_then(|it| it.failure.as_ref());
        let failure = failure.filter(|_| self.is_due(state, now));
        let cause = failure.map_or_else(
            || "the primary has not completed an order".to_owned(),
            |it| format!("the order has failed: {}", it.reason),
        );
        let found = match self.issued(state) {
            None => problem(Urgency::Risk, &format!("{} has no certificate: {cause}", self.name)),
            Some(it) if failure.is_none() && !it.validity.ends_soon(now) => return None,
            Some(it) => it.validity.problem(self.name, &cause, now),
        };
        Some(found.lasting("", 0))
    }
}

/// The problem of the certificate, as a coordinator sees it.
pub fn difference(settings: &Settings, state: &Renewal, now: u64) -> Option<Difference> {
    if let Some(wanted) = Wanted::of(settings) {
        return wanted.difference(state, now);
    }
    let pem = settings.site_certificate.as_ref();
    of_site(settings.name()?.as_str(), pem.and_then(|it| Validity::of(it.reveal())), now)
}

fn of_site(name: &str, validity: Option<Validity>, now: u64) -> Option<Difference> {
    let Some(validity) = validity else {
        let text = format!("{name} has no certificate: run `trilith apply`");
        return Some(problem(Urgency::Risk, &text).lasting("", 0));
    };
    let remedy = "replace the files of `api.certificate`, and run `trilith apply`";
    validity.ends_soon(now).then(|| validity.problem(name, remedy, now))
}

/// The problem of a certificate or a key that the TLS library refuses.
pub fn unusable(reason: &str) -> Difference {
    problem(
        Urgency::Outage,
        &format!("the files of `api.certificate` need a replacement: {reason}"),
    )
}

fn problem(urgency: Urgency, text: &str) -> Difference {
    Difference::new("api certificate", Cause::Certificate, text, "logs --unit trilith-api")
        .so(urgency, "without a valid certificate, browsers and other clients refuse the name")
}
