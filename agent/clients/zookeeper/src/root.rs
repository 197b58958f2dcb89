//! Closes the entries that ZooKeeper itself creates. At first, each client with a certificate may change them without an
//! account, and some changes keep the servers from starting again (`docs/reference/security.md`).

use zookeeper_client::{Acl, AuthId, Error, Permission};

use crate::access::identity;
use crate::{Store, StoreError};

/// The folders for ZooKeeper's own use. No client needs to change them.
const INTERNAL: [&str; 2] = ["/zookeeper", "/zookeeper/quota"];

/// The accounts that keep rights for `/`, each with its name and password. Nobody may delete a tree there.
#[derive(Clone, Copy)]
pub struct RootAccounts<'a> {
    /// The account that may create trees, and change the access list.
    pub admin: (&'a str, &'a str),
    /// The account that may only create trees.
    pub creator: (&'a str, &'a str),
}

impl Store {
    /// Makes ZooKeeper's own folders read-only for ever.
    pub async fn close_internal_folders(&self) -> Result<(), StoreError> {
        for path in INTERNAL {
            match self.session.set_acl(path, &[readers()]).await {
                // A closed folder refuses this request as well.
                Ok(()) | Err(Error::NoAuth | Error::NoNode) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Whether clients without an account may create entries in `/`.
    pub async fn is_root_open(&self) -> Result<bool, StoreError> {
        let (list, _) = self.session.get_acl("/").await?;
        let is_open = |it: &Acl| it.scheme() == "world" && it.permission().has(Permission::CREATE);
        Ok(list.iter().any(is_open))
    }

    /// Leaves `/` to these accounts. Other clients can only read it.
    pub async fn close_root(&self, accounts: RootAccounts<'_>) -> Result<(), StoreError> {
        let entry = |permission, (name, password): (&str, &str)| {
            Acl::new(permission, AuthId::new("digest", &identity(name, password)))
        };
        let list = [
            readers(),
            entry(Permission::CREATE | Permission::ADMIN, accounts.admin),
            entry(Permission::CREATE, accounts.creator),
        ];
        match self.session.set_acl("/", &list).await {
            // Only a closed root refuses, if it names a password that this session lacks.
            Ok(()) | Err(Error::NoAuth) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

fn readers() -> Acl {
    Acl::new(Permission::READ, AuthId::anyone())
}
