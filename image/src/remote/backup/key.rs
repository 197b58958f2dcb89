//! `trilith backup key`: writes and replaces the key of the backups.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;

use crate::cluster::{Access, Cluster, file};
use crate::exit::{self, Exit};
use crate::output::NewFiles;
use crate::terminal::agree;

/// Write the key of the backups to a file. Keep it away from the cluster.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// New file for the key.
    #[arg(long, value_name = "FILE")]
    output: PathBuf,
    /// Replace the key first. The new one also opens all older backups.
    #[arg(long)]
    replace: bool,
    /// Do not ask before --replace.
    #[arg(long)]
    yes: bool,
    /// Cluster file.
    #[arg(long, value_name = "FILE", default_value = file::NAME)]
    cluster: PathBuf,
    #[command(flatten)]
    access: Access,
}

pub(super) fn run(Options { output, replace, yes, cluster, access }: &Options) -> Result<Exit> {
    let cluster = match Cluster::read(cluster)? {
        Ok(cluster) => cluster,
        Err(exit) => return Ok(exit),
    };
    let mut unlocked = match cluster.unlock(access)? {
        Ok(unlocked) => unlocked,
        Err(exit) => return Ok(exit),
    };
    let key = unlocked.backup_key(*replace)?;
    if *replace {
        agree(*yes, "The copies of the present key will no longer open the targets of backups.")?;
    }
    // The secrets file gets a new key only if its copy exists.
    let mut files = NewFiles::begin();
    files.private(output, format!("{}\n", key.reveal()).as_bytes())?;
    unlocked.save()?;
    files.keep();
    exit::note(&format!(
        "{} opens all backups of this cluster: keep it at another site, and out of git",
        output.display()
    ));
    if *replace {
        exit::note(
            "the key is replaced, and its earlier copies will no longer open the targets. Commit the secrets \
             file, and run `trilith apply`",
        );
    }
    Ok(Exit::Ok)
}
