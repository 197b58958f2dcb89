//! `trilith release`: publishes a build as a signed release, in a folder for any web server.
//!
//! ```text
//! metadata/  N.root.json N.targets.json N.snapshot.json timestamp.json    signed metadata (TUF)
//! targets/   SHA256.NAME                                                  the files that the metadata lists
//! ```
//!
//! Every file is complete and synced to disk before the metadata lists it, and timestamp.json is written last. An
//! interrupted release is therefore never visible.

pub(crate) mod channel; // release channels
pub(crate) mod check; // compares a release with Debian's archive
mod delta; // deltas from older releases
pub(crate) mod download; // downloads a release instead of building it
mod files; // writes files atomically
pub(crate) mod keys; // the keys that sign releases
pub(crate) mod listing; // the files that the coordinators serve
pub(crate) mod package_list; // the packages of a release
pub(crate) mod publisher; // publishes for one cluster, for `trilith upgrade`
mod repository; // the signed metadata
mod sign; // signatures for firmware
mod source; // finds and checks a build
mod store; // stores files as targets
mod work; // the steps of publishing

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use trilith_common::builds::FOLDER;
use trilith_types::names::Channel;
use trilith_types::version::Version;

use crate::cluster::vault::Unlock;
use crate::exit::Exit;
use keys::store::Online;
use keys::tuf;
use repository::{Lifetimes, Repository};
use source::Source;

/// The default compression level of zstd.
pub(crate) const LEVEL: i32 = 12;
/// The default folder of the releases, beside the cluster file.
pub(crate) const RELEASES: &str = "releases";

/// Publish a build as a signed release in a folder for any web server.
///
/// UKI and boot loader are signed for Secure Boot. Nodes can download root, hash
/// tree and UKI completely or as deltas from earlier releases in the folder, and
/// the root also in chunks. An interrupted release is not visible to nodes: run
/// the command again.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct Options {
    #[command(subcommand)]
    command: Option<Command>,
    /// Folder with the output of `trilith build` or `trilith release get`.
    #[arg(value_name = "BUILD", default_value = FOLDER)]
    build: PathBuf,
    /// Folder of the releases, to which this one is added.
    #[arg(long, value_name = "DIR", required = true)]
    output: Option<PathBuf>,
    /// Channel of the release: `trilith upgrade latest` upgrades clusters whose
    /// `update.channel` has this name. A published build is added to one more
    /// channel.
    #[arg(long, value_name = "NAME", default_value = "stable", value_parser = channel::parse)]
    channel: Channel,
    /// Number of earlier releases to create deltas from.
    #[arg(long, value_name = "N", default_value_t = work::PREVIOUS)]
    previous: usize,
    /// Oldest version that can be upgraded to this one; 0 stands for any.
    #[arg(long, value_name = "VERSION", default_value = "0")]
    min_from: Version,
    /// zstd compression level, 1 to 22.
    #[arg(long, value_name = "LEVEL", default_value_t = LEVEL, value_parser = clap::value_parser!(i32).range(1..=22))]
    level: i32,
    /// Folder with the output of `trilith keys enroll`: firmware in setup mode
    /// enrolls these keys from a USB stick or ISO file of the release [default:
    /// enroll/ in the folder of --keys, if it exists]
    #[arg(long, value_name = "DIR")]
    enroll: Option<PathBuf>,
    #[command(flatten)]
    signing: Signing,
}

#[derive(Debug, Subcommand)]
enum Command {
    Check(Box<check::Options>),
    Get(Box<download::Options>),
    /// Sign the metadata again, before it expires or after replacing a key.
    Refresh {
        /// Folder of the releases.
        folder: PathBuf,
        #[command(flatten)]
        signing: Signing,
    },
}

/// The keys for the signatures, and how long these are valid.
#[derive(Debug, Args)]
struct Signing {
    /// Folder of the online keys, created by `trilith keys init`.
    #[arg(long, value_name = "DIR", required = true)]
    keys: Option<PathBuf>,
    #[command(flatten)]
    unlock: Unlock,
    #[command(flatten)]
    lifetimes: Lifetimes,
}

/// Runs the command.
pub(crate) fn run(options: &Options) -> Result<Exit> {
    match &options.command {
        Some(Command::Check(options)) => return check::run(options),
        Some(Command::Get(options)) => return download::run(options),
        Some(Command::Refresh { folder, signing }) => return refresh(folder.clone(), signing),
        None => {}
    }
    let output = options.output.clone().context("no --output")?;
    let signing = &options.signing;
    let (mut repository, online) = open(output, signing)?;
    let settings = work::Settings {
        channel: &options.channel,
        previous: options.previous,
        min_from: options.min_from.clone(),
        level: options.level,
        keys: signing.keys.as_deref().context("no --keys")?,
        enroll: options.enroll.as_deref(),
    };
    let source = Source::find(&options.build)?;
    work::release(source, &settings, &mut repository, (&online, &signing.lifetimes))?;
    eprintln!("{}", repository.until()?);
    Ok(Exit::Ok)
}

fn refresh(folder: PathBuf, signing: &Signing) -> Result<Exit> {
    let (mut repository, online) = open(folder, signing)?;
    block_on(repository.refresh(&online, &signing.lifetimes))?;
    eprintln!("{}", repository.until()?);
    Ok(Exit::Ok)
}

fn open(folder: PathBuf, signing: &Signing) -> Result<(Repository, Online)> {
    let keys = signing.keys.as_ref().context("no --keys")?;
    let roots = tuf::Roots::read(keys)?;
    let (_, online): (_, Online) = signing.unlock.open(&keys::online(keys))?;
    Ok((Repository::open(folder, roots)?, online))
}

/// Waits for a future of tough, which has no blocking interface.
pub(crate) fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the runtime")?.block_on(work)
}
