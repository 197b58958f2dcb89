//! Pauses the logins to a device that has refused one, because devices lock an account after a few failures.
//!
//! The pauses are for the whole process, so that checks and fences share them. A new password restarts the process.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use trilith_node::render::rollout::settings::Login;

use super::PowerError;

/// The first pause is short, because a BMC that starts can refuse the right password.
const FIRST: Duration = Duration::from_mins(2);
const LONGEST: Duration = Duration::from_hours(1);

/// The end and the length of the last pause, by account.
struct Pauses(BTreeMap<String, (Instant, Duration)>);

impl Pauses {
    fn holds(&self, account: &str, now: Instant) -> bool {
        self.0.get(account).is_some_and(|(end, _)| now < *end)
    }

    fn refuse(&mut self, account: String, now: Instant) {
        if !self.holds(&account, now) {
            let last = self.0.get(&account).filter(|(end, _)| now < *end + LONGEST);
            let pause = last.map_or(FIRST, |(_, pause)| LONGEST.min(*pause * 8));
            self.0.insert(account, (now + pause, pause));
        }
    }
}

fn with_pauses<T>(work: impl FnOnce(&mut Pauses) -> T) -> T {
    let shared = trilith_host::local(|| Mutex::new(Pauses(BTreeMap::new())));
    let mut pauses = shared.lock().unwrap_or_else(PoisonError::into_inner);
    work(&mut pauses)
}

fn account(Login { address, user, secret, .. }: &Login) -> String {
    format!("{user} at {address} with the secret {secret}")
}

/// The password for a login, unless the logins pause.
pub(super) fn password(login: &Login) -> Result<&str, PowerError> {
    if with_pauses(|pauses| pauses.holds(&account(login), Instant::now())) {
        return Err(error(login));
    }
    super::password(login)
}

/// Begins a pause, and returns the error for the refusal.
pub(super) fn refused(login: &Login) -> PowerError {
    with_pauses(|pauses| pauses.refuse(account(login), Instant::now()));
    error(login)
}

fn error(login: &Login) -> PowerError {
    PowerError::Failed(format!(
        "the login of {} is refused: correct user or password; the next try is within an hour, or when `trilith apply` changes them",
        account(login)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_password_is_soon_tried_only_once_an_hour() {
        let (mut pauses, begin, mut tried) = (Pauses(BTreeMap::new()), Instant::now(), Vec::new());
        for minute in 0..180 {
            let now = begin + Duration::from_mins(minute);
            if !pauses.holds("wrong", now) {
                tried.push(minute);
                pauses.refuse("wrong".into(), now);
            }
            assert!(!pauses.holds("other", now));
        }
        assert_eq!(tried, [0, 2, 18, 78, 138]);
    }
}
