//! The certificate for `api.name`: its record, the times of orders by ACME, and its alert.
//!
//! Each order is recorded before it begins. The pauses that the rate limits of an authority require therefore hold across
//! restarts and changes of the primary. Times are seconds since 1970-01-01 UTC.

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use trilith_config::cluster_file::api::Acme;
use trilith_config::secrets::Secret;
use trilith_config::secrets::sealing::{SealError, Sealed, Sealer};
use trilith_node::render::api::settings::Settings;
use trilith_types::problem::Urgency;

use crate::problems::{Difference, line};
pub use crate::records::stored::certificate::{
    Attempt, Failed, Issued, LONGEST_PAUSE, Renewal, Validity,
};
use crate::records::stored::certificate::{DAY, problem};

#[cfg(test)]
mod tests;
/// The longest pause that an authority can demand.
const LONGEST_LIMIT: u64 = 7 * DAY;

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
