//! Rehearses an upgrade of an operator's cluster in containers on this host. `trilith rehearse` calls this program
//! after checking the command line.

use std::io::stdout;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::Parser;
use nix::sys::stat::{Mode, umask};
use trilith_lab::lab::Release;
use trilith_lab::rehearsal::{Order, rehearse};

/// Rehearse an upgrade of a cluster in containers on this host.
#[derive(Debug, Parser)]
#[command(name = "trilith-rehearse", max_term_width = 80)]
struct Cli {
    /// The cluster file.
    file: PathBuf,
    /// The current release of the nodes, and its root.
    #[arg(long, value_name = "VERSION=ROOT", value_parser = release)]
    from: Release,
    /// The release to upgrade to, and its root.
    #[arg(long, value_name = "VERSION=ROOT", value_parser = release)]
    to: Release,
    /// A file for a JSON record of the rehearsal.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// The time limit for the rollout.
    #[arg(long, value_name = "MINUTES")]
    limit: Option<u64>,
}

fn release(text: &str) -> Result<Release, String> {
    let (version, root) = text.split_once('=').ok_or("write VERSION=ROOT")?;
    Ok(Release { version: version.parse().map_err(|error| format!("{error}"))?, root: root.into() })
}

fn main() -> ExitCode {
    let Cli { file, from, to, json, limit } = Cli::parse();
    // Services on the nodes read the files of the lab as other users.
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
    let order = Order { file, from, to, json, limit: limit.map(Duration::from_mins) };
    match rehearse(&order, &mut stdout()) {
        Ok(summary) if summary.troubles().is_empty() => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("trilith rehearse: {error:#}");
            ExitCode::FAILURE
        }
    }
}
