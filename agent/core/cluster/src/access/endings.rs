//! Takes rights away, together with the tokens, accounts and invitations that have their [origin](super::origins) in them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::operators::RevokedOperator;
use super::origins::{Grant, Origin, account, split_tag};
use super::people::{self, Invitation, User};
use super::{Role, changes};
use crate::records::stored::replicas::peers::Peer;
use crate::records::{Key, Refusal, Snapshot, Transaction};

#[cfg(test)]
mod tests;

/// The name that stands for all operator certificates in [`Ending::sign_out`].
pub const ALL_OPERATORS: &str = "operator:*";

/// Sponsors in the form of [`account`].
type Accounts = BTreeSet<String>;

/// The circumstances of a request that takes rights away.
#[derive(Debug, Clone, Copy)]
pub struct Ending<'a> {
    /// The present records.
    pub records: &'a Snapshot,
    /// The client, followed by its sponsors.
    pub by: &'a Origin,
    /// Whether dependent tokens and accounts stay.
    pub keep: bool,
    /// Seconds since 1970-01-01 UTC.
    pub now: u64,
}

/// The result of such a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ended {
    /// All changes.
    pub transaction: Transaction,
    /// The valid tokens, accounts and invitations that depend on the rights.
    pub dependents: Vec<Dependent>,
}

/// A token, an account or an invitation whose rights come from those that a request takes away.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Dependent {
    /// `token:NAME`, `user:NAME`, or `peer:NAME` for the invitation of another cluster.
    pub name: String,
    /// Its role; a peer has none.
    pub role: Option<Role>,
    /// The name of its creator.
    pub creator: String,
    /// The effect of the request on it.
    pub fate: Fate,
}

/// The effect of a request on a dependent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = DependentFate)]
pub enum Fate {
    /// The token is revoked, or the account is deleted.
    Revoked,
    /// The link of the invitation is no longer valid.
    Cancelled,
    /// It stays, because of `keep`, or because it is the access of the client or comes from the client.
    Kept,
}

/// The plan of a request that takes rights away.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DependentList {
    /// The tokens, accounts and invitations that depend on the rights.
    pub dependents: Vec<Dependent>,
}

impl Ending<'_> {
    /// Revokes a token.
    pub fn revoke_token(self, name: &str) -> Result<Ended, Refusal> {
        let own = changes::revoke_token(self.records, name)?;
        self.remove(&self.accounts_of(&format!("token:{name}"))?, own)
    }

    /// Revokes the certificates of a person.
    pub fn revoke_operator(self, record: &RevokedOperator) -> Result<Ended, Refusal> {
        let own = changes::revoke_operator(self.records, record);
        self.remove(&[account(record.name.as_str())].into(), own)
    }

    /// Deletes a person.
    pub fn delete_user(self, name: &str) -> Result<Ended, Refusal> {
        self.remove(&[format!("user:{name}")].into(), people::delete(self.records, name)?)
    }

    /// Changes the role of a person. After a promotion, the client is a further sponsor of the person.
    pub fn change_role(self, name: &str, role: Role) -> Result<Ended, Refusal> {
        let before = people::find(self.records, name)?;
        let mut user = User { role, ..before.clone() };
        if role < before.role {
            return self.remove(&[format!("user:{name}")].into(), self.records.put(&user));
        }
        if role > before.role {
            user = user.with_origin(self.by.clone().and(Grant::User(before).origin(self.records)));
        }
        Ok(self.end(&Accounts::new(), self.records.put(&user)))
    }

    /// Replaces the credentials of a person by an invitation. Only the client knows its link, so the client replaces
    /// the sponsors of the person.
    pub fn reset(self, name: &str, invitation: &Invitation) -> Result<Ended, Refusal> {
        let user = people::find(self.records, name)?.reset(invitation).with_origin(self.by.clone());
        Ok(self.end(&[format!("user:{name}")].into(), self.records.put(&user)))
    }

    /// Ends all sign-ins of a person or a token, by a name in the history. A certificate has only dependents.
    pub fn sign_out(self, name: &str) -> Result<Ended, Refusal> {
        let (records, subject) = (self.records, self.accounts_of(name)?);
        let is_meant = |holder: &str| holder == name || subject.contains(&account(holder));
        let own = records.sign_ins.values().filter(|it| is_meant(&it.value.holder.name()));
        let own: Transaction = own.map(|it| records.delete(&Key::of(&it.value))).collect();
        let has_sign_ins = !own.is_empty();
        let ended = self.end(&subject, own);
        if !has_sign_ins && ended.dependents.is_empty() {
            return Err(Refusal::missing("sign-in of", name));
        }
        Ok(ended)
    }

    /// The accounts that a name in the history stands for.
    fn accounts_of(self, name: &str) -> Result<Accounts, Refusal> {
        match name.split_once(':') {
            Some(("oidc", _)) => self.accounts_at_provider(name),
            Some(("user", _)) => Ok([name.to_owned()].into()),
            Some(_) if name == ALL_OPERATORS => Ok(self.operators()),
            Some(("operator" | "admin", _)) => Ok([account(name)].into()),
            _ => Ok(Grant::named(self.records, name).map(Grant::sponsor).into_iter().collect()),
        }
    }

    /// The operators whose certificates are sponsors.
    fn operators(self) -> Accounts {
        let records = self.records;
        let sponsors = Grant::all(records).into_iter().flat_map(|it| it.origin(records).sponsors);
        let inviters = records.peers.values().flat_map(|it| it.value.inviters.iter().cloned());
        let all = sponsors.chain(inviters).map(|it| account(&it));
        all.filter(|it| it.starts_with("operator:")).collect()
    }

    /// The account of a person of the identity provider, whose name may lack the tag. Release 0.3 has recorded creators
    /// without a tag, so the result also has all known names of the person in that form.
    fn accounts_at_provider(self, name: &str) -> Result<Accounts, Refusal> {
        let records = self.records;
        let holders = records.sign_ins.values().map(|it| it.value.holder.name());
        let sponsors = Grant::all(records).into_iter().flat_map(|it| it.origin(records).sponsors);
        let mut known: BTreeSet<String> = holders.chain(sponsors).collect();
        known.insert(name.to_owned());
        known.retain(|it| split_tag(it).1.is_some());
        let fitting: Vec<&str> = known
            .iter()
            .map(String::as_str)
            .filter(|it| [*it, split_tag(it).0].contains(&name))
            .collect();
        if fitting.len() > 1 {
            let all = fitting.join(", ");
            return Err(Refusal::Conflict(format!(
                "several people have this name: write one of {all}"
            )));
        }
        let own = account(fitting.first().copied().unwrap_or(name));
        let names = known.iter().filter(|it| account(it) == own);
        let mut accounts: Accounts = names.map(|it| split_tag(it).0.to_owned()).collect();
        accounts.insert(own);
        Ok(accounts)
    }

    /// Like [`Self::end`], for rights that do not return. A client cannot remove itself and the last owner at once.
    fn remove(self, subject: &Accounts, own: Transaction) -> Result<Ended, Refusal> {
        let ended = self.end(subject, own);
        let has_owner = |records: &Snapshot| {
            let mut all = records.users.values().map(|it| &it.value);
            all.any(|it| it.role == Role::Owner && it.credentials.is_some())
        };
        let is_own = self.by.sponsors.first().is_some_and(|it| subject.contains(&account(it)));
        if is_own
            && has_owner(self.records)
            && self.records.after(&ended.transaction).is_some_and(|after| !has_owner(&after))
        {
            return Err(Refusal::conflict(
                "this would end your own access and leave no person with the role owner: let another owner do it, \
                 or keep the accounts that you have invited (--keep)",
            ));
        }
        Ok(ended)
    }

    /// Adds the changes of the dependents to those of the subject.
    fn end(self, subject: &Accounts, own: Transaction) -> Ended {
        let line = |grant| (grant, Grant::origin(grant, self.records).sponsors);
        let all: Vec<_> = Grant::all(self.records).into_iter().map(line).collect();
        let dependent = below(&all, subject, &Accounts::new());
        // The client keeps its access: its token, and the account of its person.
        let client =
            self.by.sponsors.first().cloned().into_iter().chain(self.by.people().first().cloned());
        let spared: Accounts = client.filter(|it| dependent.contains(it)).collect();
        let ending = below(&all, subject, &spared);
        let mut ended = Ended { transaction: own, dependents: Vec::new() };
        for (grant, _) in all.iter().filter(|(grant, _)| dependent.contains(&grant.sponsor())) {
            let sponsor = grant.sponsor();
            let Some((role, fate, changes)) = self.decide(*grant, ending.contains(&sponsor)) else {
                ended.transaction.push(grant.settle(self.records));
                continue;
            };
            let (name, creator) = (split_tag(&sponsor).0.to_owned(), grant.creator().to_owned());
            ended.transaction.push(changes);
            ended.dependents.push(Dependent { name, role: Some(role), creator, fate });
        }
        for peer in self.records.peers.values().map(|it| &it.value) {
            let is_open = peer.invitation.as_ref().is_some_and(|(_, end)| *end > self.now);
            if is_open && descends(&peer.inviters, &(subject | &ending), &spared) {
                let creator = peer.inviters.first().map_or_default(|it| split_tag(it).0.to_owned());
                let name = format!("peer:{}", peer.name);
                ended
                    .transaction
                    .push(self.records.put(&Peer { invitation: None, ..peer.clone() }));
                ended.dependents.push(Dependent {
                    name,
                    role: None,
                    creator,
                    fate: Fate::Cancelled,
                });
            }
        }
        ended
    }

    /// The role and the fate of a dependent, with its changes; `None`: it has expired.
    fn decide(self, grant: Grant<'_>, ends: bool) -> Option<(Role, Fate, Transaction)> {
        let records = self.records;
        let (role, expires, removal) = match grant {
            Grant::Token(it) => (it.role, Some(it.expires), records.delete(&Key::of(it))),
            Grant::User(it) => {
                (it.role, it.invitation.as_ref().map(|it| it.expires), records.delete(&Key::of(it)))
            }
        };
        if expires.is_some_and(|end| end <= self.now) {
            return None;
        }
        Some(match grant {
            Grant::User(user) if ends && user.invitation.is_some() => {
                // A person who has had a password stays in the list, for another reset.
                let invitation = Some(Invitation { sha256: String::new(), expires: self.now });
                let waiting = User { invitation, ..user.with_origin(grant.origin(records)) };
                let is_new = user.signed_in.is_none();
                (role, Fate::Cancelled, if is_new { removal } else { records.put(&waiting) })
            }
            Grant::Token(_) | Grant::User(_) if ends && !self.keep => {
                (role, Fate::Revoked, removal)
            }
            Grant::Token(_) | Grant::User(_) => (role, Fate::Kept, grant.settle(records)),
        })
    }
}

/// Whether a line of sponsors reaches one of `ending` before one of `spared`.
fn descends(sponsors: &[String], ending: &Accounts, spared: &Accounts) -> bool {
    let mut line = sponsors.iter().map(|it| account(it));
    line.find(|it| ending.contains(it) || spared.contains(it))
        .is_some_and(|it| ending.contains(&it))
}

/// The records that depend on a subject, also through each other, but not through one of `spared`.
fn below(all: &[(Grant<'_>, Vec<String>)], subject: &Accounts, spared: &Accounts) -> Accounts {
    let mut found = subject.clone();
    loop {
        let before = found.len();
        for (grant, sponsors) in all {
            let own = grant.sponsor();
            if !spared.contains(&own) && descends(sponsors, &found, spared) {
                found.insert(own);
            }
        }
        if found.len() == before {
            return &found - subject;
        }
    }
}
