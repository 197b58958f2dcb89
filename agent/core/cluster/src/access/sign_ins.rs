//! Sign-ins: tokens that end after 12 hours, and have the present role of their holder.
//!
//! They are a kind of record of their own, because older releases would accept a token whose person is deleted.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use trilith_config::cluster_file::api::Oidc;
use trilith_config::secrets::Secret;
use trilith_types::names::hex;

use super::Role;
use super::origins::{lease_end, tagged};
use super::people::api::SignInView;
use super::tokens::{PREFIX, hash};
use crate::records::format::THIRTEENTH;
pub use crate::records::stored::access::{Holder, SignIn};
use crate::records::{Key, Snapshot, Transaction};

/// The lifetime of a sign-in in seconds.
pub const LIFETIME: u64 = 12 * 3600;
/// Maximum of sign-ins of one holder.
const EACH: usize = 16;
/// Maximum of all sign-ins. Their removal fits into one transaction.
const MOST: usize = 2000;
/// The beginning of the name in the text of a sign-in.
const MARK: &str = "sign-in-";
/// The digits of an ID.
pub(super) const DIGITS: usize = 32;
/// The seconds in which a command must fetch the sign-in for its confirmed code.
const CONFIRMED: u64 = 120;

impl Holder {
    /// Its name for records and the history.
    pub fn name(&self) -> String {
        match self {
            Self::User { name, .. } => format!("user:{name}"),
            // People can change their names at some providers, also to that of a colleague.
            Self::Provider { issuer, subject, name, .. } => {
                tagged(&format!("oidc:{name}"), &hash(&format!("{issuer} {subject}")))
            }
            Self::Token { name, .. } => format!("token:{name}"),
        }
    }

    /// Whether a node with this provider accepts it.
    pub fn is_trusted(&self, provider: Option<&Oidc>) -> bool {
        let Self::Provider { issuer, .. } = self else { return true };
        provider.is_some_and(|it| it.issuer.as_str() == issuer.as_str())
    }

    /// Its present role, and the time at which that ends; `None`: it was deleted, reset or revoked.
    fn rights(&self, records: &Snapshot) -> Option<(Role, u64)> {
        match self {
            Self::User { name, generation } => {
                let user = &records.users.get(name.as_str())?.value;
                (user.generation == *generation)
                    .then(|| (user.role, lease_end(user.origin.as_ref())))
            }
            Self::Provider { role, .. } => Some((*role, u64::MAX)),
            Self::Token { name, sha256 } => {
                let token = &records.tokens.get(name)?.value;
                (token.sha256 == *sha256).then(|| (token.role, token.end()))
            }
        }
    }

    /// The values by which its sign-ins are counted. People can change their names at some providers.
    fn account(&self) -> (&str, &str) {
        match self {
            Self::User { name, .. } => ("user", name.as_str()),
            Self::Provider { issuer, subject, .. } => (issuer.as_str(), subject.as_str()),
            Self::Token { name, .. } => ("token", name.as_str()),
        }
    }
}

impl SignIn {
    /// A new sign-in: its record, and its text. `random` is its secret.
    pub fn new(holder: Holder, random: &[u8; 32], now: u64) -> (Self, Secret) {
        let mut id = hash(&hex(random));
        id.truncate(DIGITS);
        let text = format!("{PREFIX}{MARK}{id}_{}", hex(random));
        let (sha256, expires) = (hash(&text), now + LIFETIME);
        (Self { format: THIRTEENTH, id, holder, sha256, created: now, expires }, text.into())
    }

    /// Its present state; `None`: it has ended.
    pub fn view(&self, records: &Snapshot, now: u64) -> Option<SignInView> {
        let (role, end) = self.holder.rights(records)?;
        let end = if self.sha256.is_empty() { end.min(self.created + CONFIRMED) } else { end };
        let (created, expires) = (self.created, self.expires.min(end));
        (expires > now).then(|| SignInView { name: self.holder.name(), role, created, expires })
    }
}

/// The ID in the text of a sign-in; `None`: it is another text.
pub fn id(text: &str) -> Option<&str> {
    let (id, _) = text.strip_prefix(PREFIX)?.strip_prefix(MARK)?.split_once('_')?;
    (id.len() == DIGITS).then_some(id)
}

/// The sign-in with this text. It may have ended.
pub fn find<'a>(records: &'a Snapshot, text: &str) -> Option<&'a SignIn> {
    let found = &records.sign_ins.get(id(text)?)?.value;
    verify_slices_are_equal(found.sha256.as_bytes(), hash(text).as_bytes()).is_ok().then_some(found)
}

/// Adds a sign-in. Removes those that have ended, and the oldest ones beyond the limits.
pub fn create(records: &Snapshot, new: &SignIn) -> Transaction {
    let mut all: Vec<_> = records.sign_ins.values().collect();
    all.sort_by_key(|it| it.created);
    let (mut changes, mut own, mut total) = (Transaction::create(new), 1, 1);
    for old in all.into_iter().rev().map(|it| &it.value) {
        let is_own = old.holder.account() == new.holder.account();
        let has_room = total < MOST && (!is_own || own < EACH);
        if has_room && old.view(records, new.created).is_some() {
            own += usize::from(is_own);
            total += 1;
        } else {
            changes.push(records.delete(&Key::of(old)));
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sign_in(records: &mut Snapshot, subject: &str, number: u8, now: u64) -> Secret {
        let (issuer, subject, name) = ("https://id".into(), subject.into(), number.to_string());
        let holder = Holder::Provider { issuer, subject, name, role: Role::User };
        let (added, text) = SignIn::new(holder, &[number; 32], now);
        *records = records.after(&create(records, &added)).unwrap();
        text
    }

    #[test]
    fn sign_in_ends_after_twelve_hours_and_the_next_one_removes_it() {
        let mut records = Snapshot::default();
        let text = sign_in(&mut records, "a", 1, 0);
        assert!(super::super::tokens::name(text.reveal()).is_some());
        assert_eq!(find(&records, &format!("{}0", text.reveal())), None);
        let found = find(&records, text.reveal()).unwrap();
        assert_eq!([43_199, 43_200].map(|now| found.view(&records, now).is_some()), [true, false]);
        sign_in(&mut records, "b", 2, LIFETIME);
        assert_eq!(records.sign_ins.len(), 1);
    }

    #[test]
    fn holder_displaces_only_its_own_oldest_sign_ins() {
        let mut records = Snapshot::default();
        let other = sign_in(&mut records, "a", 99, 0);
        let own: Vec<_> = (0..20).map(|number| sign_in(&mut records, "b", number, 1)).collect();
        let kept = [&other, &own[3], &own[4]].map(|it| find(&records, it.reveal()).is_some());
        assert_eq!((kept, records.sign_ins.len()), ([true, false, true], EACH + 1));
    }
}
