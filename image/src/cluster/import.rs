//! `trilith config import`: creates the cluster file and the secrets file from the configuration of
//! another system. Only this module and [`files`] read and write; the conversion is pure.

mod convert; // from variables to the cluster file
mod files; // reads the inventory
mod hosts; // the hosts file of Ansible
mod left_out; // reasons for variables without a counterpart
mod networks; // links and core networks
mod nodes; // nodes and their management controllers
#[cfg(test)]
mod tests;
mod variables; // Ansible variables, and which of them were read

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use trilith_config::cluster_file::{self, Config};
use trilith_types::names::ClusterName;

use super::access::{NAME as SECRETS, PASSPHRASE};
use super::file::{NAME as CLUSTER, typed};
use super::vault::Protection;
use super::{config, init, make, secrets};
use crate::exit::Exit;
use convert::Converted;

/// Create the cluster file from the configuration of another system.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Pvc(Options),
}

/// Create the cluster file and the secrets file from a pvc-ansible inventory.
///
/// The command prints the settings that it leaves out, with the reasons, and
/// the lines that you must complete. The passwords of the management
/// controllers go into the secrets file. No server is contacted: VMs
/// come over later, see `trilith pvc`.
///
/// It also creates signing keys and prints the recovery code.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Hosts file of the inventory, in INI format.
    hosts: PathBuf,
    /// Folder with the variables of all groups, or that of one cluster in it.
    group_vars: PathBuf,
    /// Group of the cluster in the hosts file [default: the only cluster]
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Folder for cluster.yaml and secrets.age; created if it does not exist.
    #[arg(long, value_name = "DIR", default_value = ".")]
    output: PathBuf,
    #[command(flatten)]
    protection: Protection,
}

/// Runs a command.
pub(crate) fn run(Command::Pvc(options): &Command) -> anyhow::Result<Exit> {
    let Options { hosts, group_vars, group, output, protection } = options;
    let (file, path) = (output.join(CLUSTER), output.join(SECRETS));
    for there in [&file, &path] {
        ensure!(
            there.symlink_metadata().is_err(),
            "{} exists already and is not overwritten: name another folder with --output",
            there.display()
        );
    }
    ensure!(output.is_dir() || !output.exists(), "{} is not a folder", output.display());
    let converted = convert::convert(&files::read(hosts, group_vars, group.as_deref())?)?;
    let checked = cluster_file::check(&converted.text);
    let exit = if checked.config.is_some() { Exit::Ok } else { Exit::BadConfig };
    let config = checked.config.map_or_else(|| example(&converted.name), Ok)?;
    let lock = protection.lock("secrets file", PASSPHRASE)?;
    let mut secrets = make::cluster(&config, lock.recipients(), super::now())?;
    let passwords = converted.secrets.iter();
    secrets.named.extend(passwords.filter_map(|(name, it)| Some((name.clone(), it.clone()?))));
    let code = init::create(output, &converted.text, &lock, secrets)?;
    // Standard output has the recovery code, which must not end up in a saved report.
    eprint!("{}", converted.report(&file.display().to_string()));
    config::complain(&file, &converted.text, &checked.problems)?;
    init::show_keys(&file, &code)?;
    next_steps(&converted, &file, &path, exit);
    Ok(exit)
}

/// Returns the example cluster of `trilith cluster init`, to generate the secrets of a cluster file
/// that has errors. Later commands issue the certificates of the real nodes.
fn example(name: &ClusterName) -> anyhow::Result<Config> {
    let text = init::cluster_file(name, &make::ssh_key("example")?.1);
    cluster_file::load(&text).ok().context("the example cluster file has errors")
}

fn next_steps(converted: &Converted, file: &Path, path: &Path, exit: Exit) {
    let errors = if exit == Exit::Ok { "" } else { "correct the errors above, " };
    eprintln!("created {}: keep a copy, without it no node can be added", path.display());
    eprintln!("created {}: {errors}complete each CHANGE, then run", file.display());
    eprintln!("  trilith config check{}", typed(file));
    for (name, _) in converted.secrets.iter().filter(|(_, value)| value.is_none()) {
        eprintln!("{}", secrets::how_to_set(file, name));
    }
}
