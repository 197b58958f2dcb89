//! The tokens and accounts that lapse, because a sponsor no longer signs in at the identity provider.

use trilith_types::problem::Urgency;

use crate::access::origins::Origin;
use crate::problems::{Cause, Difference};
use crate::records::Snapshot;

const DAY: u64 = 86_400;
/// The seconds before the end of a lease from which it is a problem.
const NOTICE: u64 = 14 * DAY;

/// The leases that end soon or have ended. `now` is in seconds since 1970-01-01 UTC.
pub fn all(records: &Snapshot, now: u64) -> Vec<Difference> {
    let tokens = records.tokens.values().map(|it| &it.value).filter_map(|token| {
        let (sponsor, end) = due(token.origin.as_ref()?, token.expires, now)?;
        let subject = format!("the token {}", token.name);
        let text = describe(&subject, (sponsor, end), "create it again", now);
        Some(problem(&subject, &text, "token list"))
    });
    let users = records.users.values().map(|it| &it.value).filter_map(|user| {
        let expires = user.invitation.as_ref().map_or(u64::MAX, |it| it.expires);
        let (sponsor, end) = due(user.origin.as_ref()?, expires, now)?;
        let subject = format!("the account {}", user.name);
        let text = describe(&subject, (sponsor, end), "reset it", now);
        Some(problem(&subject, &text, "user list"))
    });
    tokens.chain(users).collect()
}

/// The first lease, if it ends within [`NOTICE`], and the record would otherwise be valid then and now.
fn due(origin: &Origin, expires: u64, now: u64) -> Option<(&str, u64)> {
    origin.first_lease().filter(|(_, end)| *end < now + NOTICE && now.max(*end) < expires)
}

fn describe(subject: &str, (sponsor, end): (&str, u64), remedy: &str, now: u64) -> String {
    let state = match end.saturating_sub(now).div_ceil(DAY) {
        0 => "has lapsed".to_owned(),
        1 => "lapses within a day".to_owned(),
        days => format!("lapses within {days} days"),
    };
    format!(
        "{subject} {state}: let {sponsor} sign in as an owner, {remedy} with an operator certificate, or remove it"
    )
}

fn problem(subject: &str, text: &str, command: &str) -> Difference {
    Difference::new(&format!("lease of {subject}"), Cause::Certificate, text, command)
        .so(Urgency::Later, "its holder loses access to the cluster")
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::access::people::User;
    use crate::access::tokens::Token;
    use crate::records::Transaction;

    #[test]
    fn lease_is_reported_two_weeks_ahead_unless_the_token_expires_first() {
        let record = |expires: u64| {
            json!({
                "format": 14, "name": "spare", "role": "owner", "created": 0, "creator": "oidc:bob",
                "sha256": "ab", "expires": expires, "generation": "cd", "recovery_codes": 0,
                "origin": {"sponsors": ["oidc:bob"], "leases": {"oidc:bob": 30 * DAY}},
            })
        };
        let texts = |expires: u64, now: u64| -> Vec<String> {
            let token = Transaction::create(&from_value::<Token>(record(expires)).unwrap());
            let user = Transaction::create(&from_value::<User>(record(expires)).unwrap());
            let records = Snapshot::default().after(&token.and(user)).unwrap();
            all(&records, now).into_iter().map(|it| it.problem.text).collect()
        };
        assert_eq!(texts(90 * DAY, 16 * DAY).len(), 0);
        let soon = texts(90 * DAY, 17 * DAY);
        assert!(soon[0].starts_with("the token spare lapses within 13 days: let oidc:bob sign in"));
        assert!(soon[1].starts_with("the account spare lapses within 13 days"));
        assert!(texts(90 * DAY, 31 * DAY)[0].starts_with("the token spare has lapsed"));
        assert_eq!(texts(29 * DAY, 17 * DAY).len(), 1);
        assert_eq!(texts(90 * DAY, 90 * DAY).len(), 1);
    }
}
