//! Access lists. ZooKeeper does not pass them on to the entries below, so each new entry names its own.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use trilith_node::render::records::{Accounts, WRITER};
use zookeeper_client::{Acl, AuthId, Error, Permission};

use crate::Session;

/// Access to an entry for one kind of client.
#[derive(Clone, PartialEq, Eq)]
pub enum Access {
    /// The clients with this account.
    Account {
        /// Its name.
        name: String,
        /// Its password. ZooKeeper stores only a hash.
        password: String,
        /// Whether they may change the entry, what is below it, and its access list.
        write: bool,
    },
    /// The clients with a certificate of the cluster that has this subject.
    Certificate {
        /// The subject (RFC 2253), such as `CN=n1.example.net`.
        subject: String,
        /// Whether they may change the entry and what is directly below it.
        write: bool,
    },
}

/// The access list in the form of the client library.
pub fn acl(access: &[Access]) -> Vec<Acl> {
    access.iter().map(Access::entry).collect()
}

/// Replaces the first of each pair by the second in the access lists of these entries. Returns the entries directly below them.
pub(crate) async fn replace(
    session: &dyn Session,
    paths: &[String],
    pairs: &[(Acl, Acl)],
) -> Result<Vec<String>, Error> {
    let replaced =
        |it: &Acl| pairs.iter().find(|(old, _)| old == it).map_or(it, |(_, new)| new).clone();
    // All requests are sent before the first answer arrives.
    let requests: Vec<_> = paths.iter().map(|path| session.get_acl(path)).collect();
    let (mut changes, mut below) = (Vec::new(), Vec::new());
    for (path, request) in paths.iter().zip(requests) {
        let Some((old, stat)) = reachable(request.await)? else { continue };
        let new: Vec<Acl> = old.iter().map(replaced).collect();
        changes.extend((new != old).then_some((path, new)));
        if stat.num_children > 0 {
            let names = reachable(session.names(path).await)?.unwrap_or_default();
            below.extend(names.iter().map(|name| format!("{path}/{name}")));
        }
    }
    let requests: Vec<_> = changes.iter().map(|(path, new)| session.set_acl(path, new)).collect();
    for request in requests {
        reachable(request.await)?;
    }
    Ok(below)
}

/// An answer; `None`: the entry was removed meanwhile, or belongs to the session of another node.
fn reachable<T>(answer: Result<T, Error>) -> Result<Option<T>, Error> {
    match answer {
        Err(Error::NoNode | Error::NoAuth) => Ok(None),
        answer => answer.map(Some),
    }
}

impl Access {
    /// The access list of records and their folders: coordinators may change them, and every node may read them.
    pub fn for_records(accounts: &Accounts) -> Vec<Self> {
        let account = |(name, password): (String, String)| Self::Account {
            write: name == WRITER,
            name,
            password,
        };
        accounts.all().into_iter().map(account).collect()
    }

    fn entry(&self) -> Acl {
        let change = Permission::READ | Permission::WRITE | Permission::CREATE | Permission::DELETE;
        match self {
            Self::Account { name, password, write } => Acl::new(
                if *write { Permission::ALL } else { Permission::READ },
                AuthId::new("digest", &identity(name, password)),
            ),
            Self::Certificate { subject, write } => Acl::new(
                if *write { change } else { Permission::READ },
                AuthId::new("x509", subject),
            ),
        }
    }
}

/// The ID of an account in ZooKeeper (`DigestAuthenticationProvider`).
pub(crate) fn identity(name: &str, password: &str) -> String {
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, format!("{name}:{password}").as_bytes());
    format!("{name}:{}", BASE64_STANDARD.encode(hash))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected value is that of `DigestAuthenticationProvider.generateDigest` for `trilith:secret`.
    #[test]
    fn the_id_of_an_account_has_the_digest_of_its_password() {
        let known = identity("trilith", "secret");
        assert_eq!(known, "trilith:R6uQ6eg1zldPjDYh7oDKl5jT5ZY=");
    }

    #[test]
    fn only_an_account_with_write_access_may_change_access_lists() {
        let account = |write| {
            let (name, password) = ("records".to_owned(), "secret".to_owned());
            Access::Account { name, password, write }
        };
        let certificate = Access::Certificate { subject: "CN=n1.example.net".into(), write: true };
        let list = acl(&[account(true), account(false), certificate]);
        let has = |permission| list.iter().map(|it| it.permission().has(permission)).collect();
        let (admin, write): (Vec<_>, Vec<_>) = (has(Permission::ADMIN), has(Permission::WRITE));
        assert_eq!((admin, write), (vec![true, false, false], vec![true, false, true]));
        assert_eq!((list[2].scheme(), list[2].id()), ("x509", "CN=n1.example.net"));
    }
}
