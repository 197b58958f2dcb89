//! `trilith-update`: writes the requested release into the free slot, stages its system on the ESP, and activates it if
//! the request says so. Its unit starts it at the first request, and it then waits for further ones.

mod clock; // decides whether the clock can be trusted
mod fetch; // downloads the parts of a release
mod firmware; // checks whether the firmware would start a program
mod look; // reads the state of the machine
mod memory; // saved progress of a download
mod metadata; // signed metadata of a source
mod peers; // downloads from other nodes of the cluster
mod run; // main loop
mod source; // reads from a source of releases
mod tell; // reports the progress
mod work; // carries out the steps of an update

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

/// Write the requested release into the free slot of this node.
#[derive(Debug, Parser)]
struct Options {
    /// The mount point of the EFI system partition. Default: it is mounted when
    /// it is needed.
    #[arg(long, value_name = "DIR")]
    esp: Option<PathBuf>,
    /// Trust the clock, without asking chrony.
    #[arg(long)]
    trust_clock: bool,
}

fn main() -> ExitCode {
    match run::run(&Options::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The unit's standard error is the journal.
            eprintln!("trilith-update: {error:#}");
            ExitCode::FAILURE
        }
    }
}
