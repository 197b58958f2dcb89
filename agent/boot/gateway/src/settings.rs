//! The description of the share: JSON in the file `user-data` of the VM's seed volume. Other releases write it too, so unknown
//! keys are ignored.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::net::IpAddr;

use anyhow::{Context as _, Result, ensure};
use fatfs::{FileSystem, FsOptions};
use ipnet::IpNet;
use serde::Deserialize;

/// The seed volume, which is the only SCSI disk.
const SEED: &str = "/dev/sda";

/// A share and its clients.
#[derive(Deserialize, PartialEq, Eq)]
pub(crate) struct Settings {
    #[serde(flatten)]
    pub(crate) share: Share,
    /// Names of initiators for iSCSI; addresses or networks for NFS.
    pub(crate) clients: BTreeSet<String>,
    pub(crate) chap: Option<Chap>,
}

/// The settings that only change with a reboot.
#[derive(Deserialize, PartialEq, Eq)]
pub(crate) struct Share {
    /// A UUID, from which the NAA identifier and the file handles follow.
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) kind: Kind,
    /// The name of the iSCSI target.
    pub(crate) target: Option<String>,
    pub(crate) address: IpNet,
    pub(crate) router: Option<IpAddr>,
    pub(crate) mtu: Option<u16>,
}

/// The protocol.
#[derive(Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    Iscsi,
    Nfs,
}

/// The login of all initiators.
#[derive(Deserialize, PartialEq, Eq)]
pub(crate) struct Chap {
    pub(crate) user: String,
    pub(crate) secret: String,
}

impl Settings {
    /// Reads the current settings. The kernel drops its cache of a disk when the disk is closed.
    pub(crate) fn read() -> Result<Self> {
        let read = || {
            let seed = FileSystem::new(File::open(SEED)?, FsOptions::new())?;
            io::read_to_string(seed.root_dir().open_file("user-data")?)
        };
        let text = read().context("cannot read the seed volume")?;
        Self::parse(&text).context("the seed volume does not describe a share")
    }

    fn parse(text: &str) -> Result<Self> {
        let settings: Self = serde_json::from_str(text)?;
        let Share { id, name, kind, target, .. } = &settings.share;
        for word in [id, name].into_iter().chain(target) {
            ensure!(is_name(word), "{word:?} is not a name");
        }
        for client in &settings.clients {
            let is_valid = match kind {
                Kind::Iscsi => is_name(client),
                Kind::Nfs => client.parse::<IpAddr>().is_ok() || client.parse::<IpNet>().is_ok(),
            };
            ensure!(is_valid, "{client:?} is not a client");
        }
        ensure!(*kind == Kind::Nfs || settings.chap.is_some(), "iSCSI needs CHAP");
        Ok(settings)
    }
}

/// Whether a text is harmless in a path and in the list of exports.
fn is_name(text: &str) -> bool {
    text.starts_with(char::is_alphanumeric)
        && text.chars().all(|c| c.is_alphanumeric() || "-._:".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_would_admit_strangers_are_refused() {
        let text = r#"{"id":"1","name":"a","address":"10.0.0.1/8","kind":"nfs","clients":["10.0.0.2"],"new":1}"#;
        assert!(Settings::parse(text).is_ok());
        for (from, to) in
            [("10.0.0.2", "*"), ("10.0.0.2", ""), ("nfs", "iscsi"), ("\"a\"", "\"a *\"")]
        {
            assert!(Settings::parse(&text.replace(from, to)).is_err(), "{to}");
        }
    }
}
