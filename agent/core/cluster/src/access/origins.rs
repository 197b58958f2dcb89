//! The origins of tokens and accounts: the people and tokens from which their rights have come.
//!
//! Each record lists its whole line of sponsors, up to the person at the root. So the line stays known when a token in
//! the middle has expired or is gone. Records of release 0.3 have only a creator, and their line is derived from it.
//!
//! The cluster does not learn that a person was removed at the identity provider. So rights from such a person are a
//! lease, which each sign-in of the person as an owner renews. A record with several such sponsors needs all leases.

use std::collections::BTreeMap;

use trilith_config::operators::person;
use trilith_types::names::TokenName;

use super::Role;
use super::people::User;
use super::sign_ins::Holder;
use super::tokens::Token;
use crate::records::format::FOURTEENTH;
pub use crate::records::stored::access::Origin;
use crate::records::{Key, Snapshot, Transaction};

/// The seconds for which rights from a person of the identity provider outlast the person's last sign-in.
pub const LEASE: u64 = 30 * 86_400;
/// The reason for a refusal after the lease.
pub const LAPSED: &str = "its rights come from a person of the identity provider, who has not signed in \
                          as an owner for 30 days or has lost this role";
/// The hexadecimal digits after `~`, which tell holders with the same name apart.
const TAG_DIGITS: usize = 8;
/// The seconds by which the clocks of two coordinators may have differed.
const SKEW: u64 = 60;

/// A record that gives rights.
#[derive(Debug, Clone, Copy)]
pub(super) enum Grant<'a> {
    Token(&'a Token),
    User(&'a User),
}

/// Appends the beginning of a hash to a name.
pub(super) fn tagged(name: &str, sha256: &str) -> String {
    format!("{name}~{}", sha256.get(..TAG_DIGITS).unwrap_or(sha256))
}

/// Splits a name from its tag.
pub(super) fn split_tag(name: &str) -> (&str, Option<&str>) {
    let is_tag = |it: &str| it.len() == TAG_DIGITS && it.chars().all(|it| it.is_ascii_hexdigit());
    match name.rsplit_once('~') {
        Some((plain, tag)) if is_tag(tag) => (plain, Some(tag)),
        _ => (name, None),
    }
}

/// The form in which sponsors are compared. It lacks the changeable name of a person of the identity provider, and the
/// kind of an operator's certificate.
pub(super) fn account(name: &str) -> String {
    match (name.split_once(':'), split_tag(name).1) {
        (Some(("oidc", _)), Some(tag)) => format!("oidc:~{tag}"),
        (Some(("oidc" | "user" | "token", _)), _) => name.to_owned(),
        _ => format!("operator:{}", person(name)),
    }
}

impl Origin {
    /// The origin of all that an operator creates with this certificate.
    pub fn of_operator(name: &str) -> Self {
        Self { sponsors: vec![name.to_owned()], leases: BTreeMap::new() }
    }

    /// The origin of all that a holder creates. `since` is the time of the sign-in.
    pub fn of_holder(records: &Snapshot, holder: &Holder, since: u64) -> Self {
        let name = holder.name();
        let Some(grant) = Grant::named(records, &name) else {
            let leases = BTreeMap::from([(name.clone(), since + LEASE)]);
            return Self { sponsors: vec![name], leases };
        };
        // Without this, the line of a token that keeps creating its successor would grow for ever.
        let has_ended = |sponsor: &str| {
            let valid = records.tokens.values().filter(|it| it.value.expires > since);
            let mut valid = valid.map(|it| Grant::Token(&it.value).sponsor());
            sponsor.starts_with("token:") && valid.all(|it| it != sponsor)
        };
        let Self { mut sponsors, leases } = grant.origin(records);
        sponsors.retain(|it| !has_ended(it));
        sponsors.insert(0, grant.sponsor());
        Self { sponsors, leases }
    }

    /// The sponsor whose lease ends first, and that end; `None`: no sponsor is from the identity provider.
    pub fn first_lease(&self) -> Option<(&str, u64)> {
        self.leases.iter().map(|(name, end)| (name.as_str(), *end)).min_by_key(|(_, end)| *end)
    }

    /// The end of the first lease.
    pub(super) fn until(&self) -> Option<u64> {
        self.first_lease().map(|(_, end)| end)
    }

    /// The sponsors of both, each once, with the earlier end of each lease.
    #[must_use]
    pub(super) fn and(mut self, other: Self) -> Self {
        for sponsor in other.sponsors {
            if !self.has(&sponsor) {
                self.sponsors.push(sponsor);
            }
        }
        for (sponsor, end) in other.leases {
            let own = self.leases.entry(sponsor).or_insert(end);
            *own = end.min(*own);
        }
        self
    }

    /// The sponsors that are no tokens.
    pub(super) fn people(&self) -> Vec<String> {
        self.sponsors.iter().filter(|it| !it.starts_with("token:")).cloned().collect()
    }

    fn has(&self, name: &str) -> bool {
        let wanted = account(name);
        self.sponsors.iter().any(|it| account(it) == wanted)
    }
}

impl<'a> Grant<'a> {
    /// All tokens and accounts.
    pub(super) fn all(records: &'a Snapshot) -> Vec<Self> {
        let tokens = records.tokens.values().map(|it| Self::Token(&it.value));
        tokens.chain(records.users.values().map(|it| Self::User(&it.value))).collect()
    }

    /// The record with this name in the history.
    pub(super) fn named(records: &'a Snapshot, name: &str) -> Option<Self> {
        if let Some(user) = name.strip_prefix("user:") {
            return Some(Self::User(&records.users.get(user)?.value));
        }
        let token = TokenName::try_from(name.strip_prefix("token:")?.to_owned()).ok()?;
        Some(Self::Token(&records.tokens.get(&token)?.value))
    }

    /// Its name among the sponsors of others. A later token with the same name has another one.
    pub(super) fn sponsor(self) -> String {
        match self {
            Self::Token(token) => tagged(&format!("token:{}", token.name), &token.sha256),
            Self::User(user) => format!("user:{}", user.name),
        }
    }

    pub(super) fn creator(self) -> &'a str {
        match self {
            Self::Token(token) => &token.creator,
            Self::User(user) => &user.creator,
        }
    }

    fn created(self) -> u64 {
        match self {
            Self::Token(token) => token.created,
            Self::User(user) => user.created,
        }
    }

    fn recorded(self) -> Option<&'a Origin> {
        match self {
            Self::Token(token) => token.origin.as_ref(),
            Self::User(user) => user.origin.as_ref(),
        }
    }

    /// Its recorded origin, or else the line of its creators as far as their records exist.
    pub(super) fn origin(self, records: &'a Snapshot) -> Origin {
        let (mut line, mut child) = (Origin::default(), self);
        loop {
            if let Some(recorded) = child.recorded() {
                return line.and(recorded.clone());
            }
            // A newer record only has the name of the creator.
            let is_older = |it: &Self| it.created() <= child.created().saturating_add(SKEW);
            let parent = Self::named(records, child.creator()).filter(is_older);
            let name = parent.map_or_else(|| child.creator().to_owned(), Self::sponsor);
            if line.has(&name) {
                return line;
            }
            line.sponsors.push(name);
            let Some(parent) = parent else { return line };
            child = parent;
        }
    }

    /// Records its derived origin, before a record in that line goes.
    pub(super) fn settle(self, records: &'a Snapshot) -> Transaction {
        if self.recorded().is_some() {
            return Transaction::default();
        }
        self.store(records, self.origin(records))
    }

    fn store(self, records: &Snapshot, origin: Origin) -> Transaction {
        match self {
            Self::Token(token) => records.put(&token.with_origin(origin)),
            Self::User(user) => records.put(&user.with_origin(origin)),
        }
    }
}

impl Token {
    /// The token with this origin.
    #[must_use]
    pub fn with_origin(&self, origin: Origin) -> Self {
        Self { format: FOURTEENTH, origin: Some(origin), ..self.clone() }
    }
}

impl User {
    /// The person with this origin. Nobody is their own sponsor.
    #[must_use]
    pub fn with_origin(&self, mut origin: Origin) -> Self {
        let own = Grant::User(self).sponsor();
        origin.sponsors.retain(|it| *it != own);
        Self { format: FOURTEENTH, origin: Some(origin), ..self.clone() }
    }
}

/// The end of the lease of a record, in seconds since 1970-01-01 UTC.
pub(super) fn lease_end(origin: Option<&Origin>) -> u64 {
    origin.and_then(Origin::until).unwrap_or(u64::MAX)
}

/// A part of each transaction that gives or takes rights. Of two that are derived from the same records, only one
/// succeeds. So nobody creates a token while their own rights are being revoked.
pub fn serialize(records: &Snapshot) -> Transaction {
    records.put_at(&Key::rights(), &())
}

/// Renews the leases from a person who signs in at the identity provider, or ends them if the person is no owner now.
pub fn renew(records: &Snapshot, holder: &Holder, now: u64) -> Transaction {
    let Holder::Provider { role, .. } = holder else { return Transaction::default() };
    let (person, end) =
        (account(&holder.name()), if *role == Role::Owner { now + LEASE } else { 0 });
    let renewed = |grant: Grant<'_>| {
        let recorded = grant.recorded()?;
        let mut origin = recorded.clone();
        for (_, until) in origin.leases.iter_mut().filter(|(name, _)| account(name) == person) {
            *until = end.max(now.min(*until));
        }
        (origin != *recorded).then(|| grant.store(records, origin))
    };
    Grant::all(records).into_iter().filter_map(renewed).collect()
}
