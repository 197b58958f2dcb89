//! `trilith keys enroll`: creates the Secure Boot variables for firmware in setup mode. With them, firmware starts only
//! signed programs.
//!
//! systemd-boot reads the three files from `loader/keys/auto/` of the ESP (systemd-boot(7), "Secure Boot").

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::Args;
use jiff::Timestamp;
use trilith_secure_boot::{Variable, certificate_list};
use trilith_types::microsoft;

use super::store::{Offline, Online};
use super::{Folders, write_public};
use crate::cluster::vault::Unlock;
use crate::exit::Exit;
use crate::release::{files, sign};

/// Microsoft's owner UUID in Secure Boot variables (`microsoft/secureboot_objects`, README).
const MICROSOFT: &str = "77fa9abd-0359-4d32-bd60-28f4e78f784b";

/// Write the Secure Boot keys for firmware in setup mode.
///
/// The files are PK.auth, KEK.auth and db.auth. `trilith release` adds them to
/// the disk image of a release: a server whose firmware is in setup mode enrolls
/// them when it boots a USB stick or ISO file of that release, and has Secure
/// Boot from then on.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    folders: Folders,
    /// Folder for the files [default: enroll/ in the folder of --keys]
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
    /// Leave out Microsoft's certificates. NICs and storage controllers whose
    /// firmware Microsoft has signed then no longer work, and the server may not
    /// start at all until its firmware is reset.
    #[arg(long)]
    no_microsoft: bool,
    #[command(flatten)]
    unlock: Unlock,
}

/// The Secure Boot variables to enroll: name and content of each file.
pub(crate) struct Enrollment([(String, Vec<u8>); 3]);

impl Enrollment {
    /// Returns the default folder of these files, below the folder of the keys.
    pub(crate) fn folder(keys: &Path) -> PathBuf {
        keys.join("enroll")
    }

    /// Reads the files from a folder.
    ///
    /// # Errors
    /// A file is missing, or the variable `db` has none of the present db keys: firmware would not start this release.
    pub(crate) fn read(folder: &Path, online: &Online) -> anyhow::Result<Self> {
        let read = |variable: &str| {
            let name = format!("{variable}.auth");
            let path = folder.join(&name);
            let content =
                std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
            anyhow::Ok((name, content))
        };
        let files = [read("PK")?, read("KEK")?, read("db")?];
        let [.., (_, db)] = &files;
        let known = online.db.iter().any(|pair| has_certificate(db, &pair.certificate));
        ensure!(
            known,
            "firmware with the keys in {} does not start this release, whose db key is newer: run `trilith keys enroll` again",
            folder.display()
        );
        Ok(Self(files))
    }

    /// Returns name and content of each file.
    pub(crate) fn files(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.0.iter().map(|(name, content)| (name.as_str(), content.as_slice()))
    }
}

/// Whether a variable contains this certificate. Variables contain certificates in DER format.
fn has_certificate(variable: &[u8], pem: &str) -> bool {
    pem_rfc7468::decode_vec(pem.as_bytes())
        .is_ok_and(|(_, der)| variable.windows(der.len()).any(|part| part == der))
}

/// Runs the command.
pub(crate) fn run(options: &Options) -> anyhow::Result<Exit> {
    let Options { folders, output, no_microsoft, unlock } = options;
    let (vault, offline) = folders.open_offline(unlock)?;
    let (_online_vault, online) = folders.open_online(unlock, &vault)?;
    let output = output.clone().unwrap_or_else(|| Enrollment::folder(&folders.keys));
    files::make_folder(&output)?;
    for (variable, certificates) in lists(&online, &offline, !no_microsoft) {
        let name = variable.name();
        let mut value = Vec::new();
        for (owner, certificate) in &certificates {
            value.extend(certificate_list(owner, certificate)?);
        }
        let pair = if variable == Variable::Db { &offline.kek } else { &offline.pk };
        let content = variable
            .sign(&value, Timestamp::now(), &sign::signer(pair)?)
            .with_context(|| format!("cannot sign the variable {name}"))?;
        let path = output.join(format!("{name}.auth"));
        write_public(&path, &content)?;
        eprintln!("wrote {}: {} certificates", path.display(), certificates.len());
    }
    Ok(Exit::Ok)
}

/// Returns each variable, and its certificates with their owners.
fn lists<'a>(
    online: &'a Online,
    offline: &'a Offline,
    microsoft: bool,
) -> [(Variable, Vec<(&'a str, &'a str)>); 3] {
    let owner = offline.owner.as_str();
    let theirs = |all: &'static [&'static str]| {
        all.iter().filter(move |_| microsoft).map(|certificate| (MICROSOFT, *certificate))
    };
    let mut kek = vec![(owner, offline.kek.certificate.as_str())];
    kek.extend(theirs(&microsoft::KEK));
    let mut db: Vec<_> = online.db.iter().map(|pair| (owner, pair.certificate.as_str())).collect();
    db.extend(theirs(&microsoft::DB));
    let pk = vec![(owner, offline.pk.certificate.as_str())];
    [(Variable::Pk, pk), (Variable::Kek, kek), (Variable::Db, db)]
}
