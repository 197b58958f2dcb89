//! `trilith keys`: the keys that sign releases.
//!
//! There are two encrypted files, so that one of them can stay away from the machine that publishes releases.
//! `online.age` signs each release. `offline.age` signs the list of keys that may sign releases. Certificates and roots
//! are stored beside them, unencrypted.

mod enroll; // `keys enroll`: Secure Boot variables for firmware
mod init; // `keys init`
pub(crate) mod make; // generates keys and certificates
mod rotate; // `keys rotate`
mod show; // `keys show`
pub(crate) mod store; // the content of the encrypted files
pub(crate) mod tuf; // the roots of the signed metadata

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use trilith_types::names::Sha256;

use crate::cluster::vault::{Unlock, Vault};
use crate::exit::Exit;
use crate::output;
use store::{Offline, Online};

pub(crate) use enroll::Enrollment;
pub(crate) use init::for_cluster;

/// The folder of the keys that `trilith cluster init` creates beside the cluster file. `keys` stays free for `trilith keys init`.
pub(crate) const FIRST: &str = "signing";

/// Create, replace and show the keys that sign releases.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Init(init::Options),
    Rotate(rotate::Options),
    Show(show::Options),
    Enroll(enroll::Options),
}

/// Where the keys are.
#[derive(Debug, Args)]
pub(crate) struct Folders {
    /// Folder of the online keys, which sign releases, and of the public files.
    #[arg(long, value_name = "DIR")]
    keys: PathBuf,
    /// Folder of the offline keys, which are needed to replace a key; for
    /// example a USB stick that is kept in a safe. It must exist [default: the
    /// one of --keys]
    #[arg(long, value_name = "DIR")]
    root_keys: Option<PathBuf>,
}

/// Runs a command.
pub(crate) fn run(command: &Command) -> anyhow::Result<Exit> {
    match command {
        Command::Init(options) => init::run(options),
        Command::Rotate(options) => rotate::run(options),
        Command::Show(options) => show::run(options),
        Command::Enroll(options) => enroll::run(options),
    }
}

impl Folders {
    fn online(&self) -> PathBuf {
        online(&self.keys)
    }

    fn offline(&self) -> PathBuf {
        self.root_keys.as_ref().unwrap_or(&self.keys).join("offline.age")
    }

    /// Opens the online keys while the offline keys, `other`, are open.
    fn open_online(&self, unlock: &Unlock, other: &Vault) -> anyhow::Result<(Vault, Online)> {
        unlock.open_beside(&self.online(), other)
    }

    fn open_offline(&self, unlock: &Unlock) -> anyhow::Result<(Vault, Offline)> {
        self.find_root_keys()?;
        unlock.open(&self.offline())
    }

    /// Checks that the folder of the offline keys exists. It is never created, because it is usually on a removable
    /// disk: if that is not mounted, the keys would be written to the disk of this machine.
    fn find_root_keys(&self) -> anyhow::Result<()> {
        let missing = self.root_keys.as_ref().filter(|it| **it != self.keys && !it.is_dir());
        if let Some(missing) = missing {
            bail!("there is no folder {}: is the stick mounted?", missing.display());
        }
        Ok(())
    }
}

/// Returns the folder beside a cluster file with the keys that the cluster trusts, or else the usual one.
pub(crate) fn beside(file: &Path, trust: &Sha256) -> PathBuf {
    let first = file.with_file_name(FIRST);
    let is_trusted = tuf::Roots::read(&first).is_ok_and(|it| it.have(trust));
    if is_trusted { first } else { file.with_file_name("keys") }
}

/// Returns the path of the online keys in a folder of keys.
pub(crate) fn online(folder: &Path) -> PathBuf {
    folder.join("online.age")
}

/// Writes a file that everyone can read.
fn write_public(path: &Path, content: &[u8]) -> anyhow::Result<()> {
    output::write_public(path, content).with_context(|| format!("cannot write {}", path.display()))
}
