//! `trilith cluster recover`: rebuilds the operator's folder from a recovery kit.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use trilith_config::cluster_file;
use trilith_config::recovery::Code;

use super::signing::{OFFLINE, note_missing};
use super::source::Source;
use super::{Content, LOST_KEYS, Recovery, code};
use crate::cluster::access::{NAME as SECRETS, PASSPHRASE};
use crate::cluster::file::{NAME as CLUSTER, typed};
use crate::cluster::init::own_keys;
use crate::cluster::vault::{Lock, Protection};
use crate::cluster::{Cluster, gitignore, make, now, operator_authority};
use crate::exit::Exit;
use crate::output::NewFiles;
use crate::release::keys;
use crate::remote::api::time;

/// Rebuild the cluster file, the secrets file and the signing keys from the recovery code.
///
/// Use this when the operator's computer or the passphrase is lost. The files
/// come from a running node or from a target of backups, as of the last `trilith
/// apply`, and get a new passphrase. The command asks for the code, or reads it
/// from standard input. It changes nothing in the cluster.
///
/// The next `trilith apply` locks the lost computer out: it ends all earlier
/// operator certificates with their tokens and accounts, and replaces the SSH keys
/// that `trilith cluster init` has created or taken from ~/.ssh, also in VMs.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    source: Source,
    /// Folder for the files; created if it does not exist.
    #[arg(long, value_name = "DIR", default_value = ".")]
    output: PathBuf,
    /// Leave the lost computer its access: keep all operator certificates and SSH keys.
    #[arg(long)]
    keep_lost_access: bool,
    #[command(flatten)]
    protection: Protection,
}

/// Runs the command.
pub(in crate::cluster) fn run(options: &Options) -> Result<Exit> {
    let Options { source, output, keep_lost_access, protection } = options;
    for there in [CLUSTER, SECRETS, keys::FIRST].map(|name| output.join(name)) {
        ensure!(
            !there.exists(),
            "{} exists already and is not overwritten: name another folder with --output",
            there.display()
        );
    }
    let code = code::ask()?;
    let mut content = source.newest(&code)?;
    // An edition is the time at which it was made.
    let made = time(content.edition.to_string().parse().unwrap_or_default());
    eprintln!("found the files of the cluster {} from {made}", content.secrets.cluster);
    let before = ssh_keys(&content);
    let notes = if *keep_lost_access { Vec::new() } else { lock_out(&mut content)? };
    let lost = before.difference(&ssh_keys(&content)).cloned().collect::<Vec<_>>().join("\n");
    let files = write(content, &code, output, &protection.lock("secrets file", PASSPHRASE)?)?;
    if !lost.is_empty() {
        fs::write(output.join(LOST_KEYS), lost + "\n").context("cannot list the lost SSH keys")?;
    }
    let file = output.join(CLUSTER);
    eprintln!("created {} and {}", file.display(), output.join(SECRETS).display());
    for path in files.iter().map(|name| output.join(name)) {
        if path.ends_with(OFFLINE) {
            eprintln!("created {}: the offline keys; store them elsewhere", path.display());
        } else if path.extension().is_some_and(|it| it == "age") {
            eprintln!("created {}: the keys that sign releases", path.display());
        }
    }
    if let Some(cluster) = Cluster::read_quietly(&file) {
        note_missing(&cluster.config, &files);
    }
    for note in notes {
        eprintln!("{note}");
    }
    eprintln!("then bring them to the nodes, and create your certificate:");
    eprintln!("  trilith apply{}", typed(&file));
    eprintln!("  trilith cluster operator{} --admin --name NAME", typed(&file));
    Ok(Exit::Ok)
}

/// The keys in `ssh.keys`, without their comments.
fn ssh_keys(content: &Content) -> BTreeSet<String> {
    let keys = cluster_file::load(&content.cluster).map_or_default(|config| config.ssh_keys);
    keys.iter().map(|key| key.as_str().split(' ').take(2).collect::<Vec<_>>().join(" ")).collect()
}

/// Changes the files so that the next `trilith apply` ends the access of the lost computer. Returns what to tell the owner.
fn lock_out(content: &mut Content) -> Result<Vec<String>> {
    let own = own_keys::find();
    let mut notes = Vec::new();
    if let Some(text) = own_keys::replaced(&content.cluster, &own) {
        content.cluster = text;
        notes.push("removed the keys of the lost computer from `ssh.keys`".to_owned());
        let added = own.iter().map(|(path, _)| path.display());
        notes
            .extend(added.map(|path| format!("added {path} to `ssh.keys`: it may log in as root")));
    }
    notes.extend(replace_admin_key(content)?);
    let config = cluster_file::load(&content.cluster).ok().context(
        "the cluster file would not be valid: if it lacks an SSH key, create one with `ssh-keygen`; \
         else use a newer `trilith`, or add --keep-lost-access to get the files as they are",
    )?;
    operator_authority::lose(&mut content.secrets, &config, now())?;
    notes.extend([
        "keys that you have written into `ssh.keys` yourself stay: remove those of the lost computer".to_owned(),
        "the lost computer has access until the next `trilith apply`, which ends all earlier operator certificates".to_owned(),
    ]);
    Ok(notes)
}

/// Replaces the SSH key in the secrets file, which the lost computer may have exported. Returns what to tell the owner.
fn replace_admin_key(content: &mut Content) -> Result<Option<String>> {
    let Some(old) = &content.secrets.ssh_admin else { return Ok(None) };
    let old = ssh_key::PrivateKey::from_openssh(old.reveal())
        .context("cannot read the SSH key in the secrets file: add --keep-lost-access")?;
    let (key, public) = make::ssh_key(old.comment().as_str_lossy())?;
    // The owner may have changed the comment that follows the data.
    let data =
        |line: &str| line.split(' ').nth(1).map(str::to_owned).context("an SSH key has no data");
    let (before, after) = (data(&old.public_key().to_openssh()?)?, data(&public)?);
    content.cluster = content.cluster.replace(&before, &after);
    content.secrets.ssh_admin = Some(key);
    Ok(Some("replaced the SSH key of `trilith cluster secrets show ssh-admin`".to_owned()))
}

/// Writes the whole folder, or nothing. Returns the paths of the files of the signing keys.
pub(super) fn write(content: Content, code: &Code, top: &Path, lock: &Lock) -> Result<Vec<String>> {
    let Content { cluster, mut secrets, .. } = content;
    let mut recovery = Recovery::of(&secrets)?.context("the kit lacks its own keys")?;
    let mut new = NewFiles::begin();
    new.folder(top)?;
    recovery.write_files(code, top, lock, &mut new)?;
    recovery.confirmed = true;
    recovery.store(&mut secrets)?;
    secrets.recipients = lock.recipients();
    new.private(&top.join(SECRETS), &lock.seal(&secrets)?)?;
    new.public(&top.join(CLUSTER), cluster.as_bytes())?;
    gitignore::prepare(top, &mut new)?;
    new.keep();
    Ok(recovery.files.into_keys().collect())
}
