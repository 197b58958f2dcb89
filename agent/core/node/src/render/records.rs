//! The accounts for the records of VMs in ZooKeeper. The controller and the API use them.

use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_config::secrets::Secret;
use trilith_config::secrets::services::Entry;

use super::Facts;

/// The account that changes records, on coordinators only.
pub const WRITER: &str = "records";
/// The account that reads records.
pub const READER: &str = "reader";

/// The passwords of the accounts.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Accounts {
    /// The password of [`READER`].
    pub reader: String,
    /// The password of [`WRITER`]; `None` on a node that is no coordinator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<String>,
    /// The same accounts with their next or their previous passwords.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other: Option<Box<Accounts>>,
}

impl Accounts {
    /// The accounts of a node; `None`: its bundle is from a release without records of VMs.
    pub(super) fn of(facts: Facts<'_>) -> Option<Self> {
        let password =
            |entry: Entry| facts.secrets.further(entry).map(Secret::reveal).map(str::to_owned);
        let accounts = |reader, writer, other| {
            let writer = password(writer).filter(|_| facts.coordinates());
            Some(Self { reader: password(reader)?, writer, other })
        };
        let other = accounts(Entry::OtherReader, Entry::OtherWriter, None);
        accounts(Entry::RecordsReader, Entry::RecordsWriter, other.map(Box::new))
    }

    /// The names and passwords for a session in ZooKeeper. With both passwords, it reaches all records while they change.
    pub fn logins(&self) -> Vec<(String, String)> {
        self.all().into_iter().chain(self.other.iter().flat_map(|it| it.all())).collect()
    }

    /// The name and password of each account, for access lists.
    pub fn all(&self) -> Vec<(String, String)> {
        let writer = self.writer.iter().map(|password| (WRITER, password));
        let all = writer.chain([(READER, &self.reader)]);
        all.map(|(name, password)| (name.to_owned(), password.clone())).collect()
    }
}

impl fmt::Debug for Accounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<String> = self.all().into_iter().map(|(name, _)| name).collect();
        write!(f, "Accounts({})", names.join(", "))
    }
}
