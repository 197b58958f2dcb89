//! `trilith-osd`: creates the OSD on a disk, prepares it for its start, and keeps it down after too many crashes.
//!
//! The units `trilith-osd@` and `ceph-osd@` call this program. [`trilith_node::ceph::osds::activation`] decides
//! what is done with a disk, and [`trilith_node::ceph::osds::crashes`] when an OSD stays down.
//! `ceph-mon-prepare` calls it for the decisions about lost monitors.

mod activate; // prepares the OSD on a disk for its start
mod binding; // makes encrypted OSDs need the key of the node
mod ceph; // commands to the Ceph monitors
mod crashes; // counts crashes of an OSD
mod disk; // reads the content of a disk
mod encryption; // LUKS, and the keys in the monitors
mod eraser; // erases removed disks
mod folder; // the data folder of an OSD
mod key_slots; // the passphrases in a LUKS header
mod make; // creates an OSD
mod monitors; // the monitors that continue alone, and the lost ones
mod partitions; // partitions for OSDs and their metadata
mod rebuild; // rebuilds the monitor's store from OSDs
mod remove; // removes the OSDs of disks
mod search; // finds the OSDs of a node without a monitor's store

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand};

/// The exit status if the disk is left alone. The unit tries again later (sysexits.h, `EX_TEMPFAIL`).
const LEFT_ALONE: u8 = 75;

/// Create and start the OSDs of this node. systemd units call this program.
#[derive(Parser)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Prepare the OSD on a disk for its start; create it first if the disk is blank.
    Activate {
        /// The kernel's name of the disk, such as sda. The request is in /run/trilith/osds/disk-NAME/request.
        disk: String,
    },
    /// Carry out the removals that `trilith node NODE disk replace` has requested.
    Remove,
    /// Search the disks for OSDs while the monitor has no store, and rebuild the store from them on request.
    Search,
    /// Make the encrypted OSDs need the key of this node, now and whenever another one opens.
    Bind,
    /// Count the end of an OSD if it was a crash; after too many the OSD stays down. For `ExecStopPost=`.
    Ended {
        /// The number of the OSD.
        number: u32,
    },
    /// Print the monitors that continue alone, if the node has exactly these in its configuration.
    Survivors {
        /// The file with their names.
        file: PathBuf,
        /// The configured monitors, as NAME=ADDRESS with spaces between them.
        monitors: String,
    },
    /// Print the monitors of a map that are not among the survivors.
    LostMonitors {
        /// The file with the monitor map.
        map: PathBuf,
        /// The ID of the cluster.
        fsid: String,
        /// The names of the monitors that continue alone.
        survivors: Vec<String>,
    },
}

fn main() -> ExitCode {
    let done = match Cli::parse().command {
        Command::Activate { disk } => activate::run(&disk),
        Command::Remove => remove::run().map(|()| ExitCode::SUCCESS),
        Command::Search => search::run().map(|()| ExitCode::SUCCESS),
        Command::Bind => binding::run().map(|never| match never {}),
        Command::Ended { number } => crashes::ended(number).map(|()| ExitCode::SUCCESS),
        Command::Survivors { file, monitors } => {
            monitors::confirmed(&file, &monitors).map(|()| ExitCode::SUCCESS)
        }
        Command::LostMonitors { map, fsid, survivors } => {
            monitors::lost(&map, &fsid, &survivors).map(|()| ExitCode::SUCCESS)
        }
    };
    done.unwrap_or_else(|error| {
        // The unit's standard error is the journal.
        eprintln!("trilith-osd: {error:#}");
        ExitCode::FAILURE
    })
}

/// Writes a file atomically, readable for everybody.
fn publish(path: &Path, text: &str) -> Result<()> {
    let beside = path.with_extension("new");
    let failed = || format!("cannot write {}", path.display());
    fs::write(&beside, text).and_then(|()| fs::rename(&beside, path)).with_context(failed)
}

/// Deletes a file, if it exists.
fn delete(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        done => done.with_context(|| format!("cannot remove {}", path.display())),
    }
}
