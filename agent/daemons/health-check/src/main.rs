//! `trilith-health-check`: the health check of a new release. It checks whether the node is again part of everything that it
//! was part of before the upgrade.
//!
//! The updater calls `remember` before it activates a release, and a unit calls `run` in each boot of an installed
//! node. [`trilith_lifecycle::health_check`] decides whether the release has passed.

mod agent; // reads the agent's status and the links
mod cli; // the command line
mod kept; // files in `/var`
mod record; // detects that the previous release failed
mod trial; // the health check of a boot on trial

use std::process::ExitCode;

use clap::Parser as _;

fn main() -> ExitCode {
    match cli::run(cli::Cli::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The unit's standard error is the journal.
            eprintln!("trilith-health-check: {error:#}");
            ExitCode::FAILURE
        }
    }
}
