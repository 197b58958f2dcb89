//! `trilith pvc`: VMs that arrive from a PVC cluster or from its backups.

use anyhow::Result;
use clap::{Args, Subcommand};
use trilith_endpoints as endpoints;
use trilith_pvc::imports::{FinishImport, Import};
use trilith_pvc::names;
use trilith_types::names::{VmName, size};
use trilith_types::vms::Power;

use super::api::{Api, Reach, time};
use super::show::{Output, list, print};
use super::vm::await_new;
use crate::exit::Exit;
use crate::terminal::confirmed;

mod restore; // backup folders

/// Restore backups of PVC, and manage the copies of VMs that PVC has sent.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Restore(restore::Options),
    /// List the copies that are no VMs yet.
    List(Output),
    /// Turn a complete copy into a VM, without the PVC cluster.
    ///
    /// The VM must not run in PVC any more. It lacks all changes since the snapshot.
    Finish {
        /// Name of the VM.
        #[arg(value_parser = names::vm)]
        name: VmName,
        #[command(flatten)]
        end: End,
    },
    /// Delete a copy with its data.
    Discard {
        /// Name of the VM.
        #[arg(value_parser = names::vm)]
        name: VmName,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        reach: Reach,
    },
}

/// The options of a command that ends with a new VM.
#[derive(Debug, Args)]
pub(crate) struct End {
    /// Start the VM.
    #[arg(long)]
    start: bool,
    #[command(flatten)]
    output: Output,
}

/// Runs `trilith pvc`.
pub(crate) fn run(command: &Command) -> Result<Exit> {
    match command {
        Command::Restore(options) => restore::run(options),
        Command::List(Output { json, reach }) => reach.with(|api| {
            print(api.get(&endpoints::list_imports())?.imports.as_slice(), *json, table)
        }),
        Command::Finish { name, end } => end.output.reach.with(|api| end.finish(api, name)),
        Command::Discard { name, yes, reach } => reach.with(|api| {
            api.run(&endpoints::discard_import(&name).plan())?;
            if !yes && !confirmed(&format!("The copy of {name} will be deleted."))? {
                return Ok(Exit::Failed);
            }
            api.run(&endpoints::discard_import(&name)).map(|()| Exit::Ok)
        }),
    }
}

impl End {
    fn finish(&self, api: &mut Api, name: &VmName) -> Result<Exit> {
        let power = if self.start { Power::On } else { Power::Off };
        let vm = api.call(&endpoints::finish_import(&name), &FinishImport { power })?;
        await_new(api, vm, self.output.json)
    }
}

fn table(imports: &[Import]) -> String {
    let rows = imports.iter().map(|it @ Import { name, round, .. }| {
        [
            name.to_string(),
            if it.is_complete() { "complete" } else { "incomplete" }.to_owned(),
            round.snapshot.clone(),
            if round.taken == 0 { String::new() } else { time(round.taken) },
            size(round.spec.disks.iter().map(|disk| disk.size).sum()),
            round.spec.notes.lines().last().unwrap_or_default().to_owned(),
        ]
    });
    list(
        ["name", "state", "snapshot", "taken", "disks", "notes"],
        rows,
        "There are no copies from PVC.",
    )
}
