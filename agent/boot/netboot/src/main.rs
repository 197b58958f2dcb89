//! `trilith-netboot` runs in the initrd of a machine that was booted from the network. It downloads the disk image of
//! the release into memory, so that the boot continues as from any disk, and requests the node bundle.

mod backoff; // backoff between tries
mod bundle; // the node bundle for this machine
mod dhcp; // DHCP messages
mod dhcp6; // netboot servers in a network with IPv6
mod disk; // the disk image in memory
mod download; // download of the disk image
mod http; // requests to netboot servers
mod lease; // DHCP lease, and the URLs of netboot servers
mod links; // NICs
mod sparse; // a file with holes

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Parser;
use http::Source;
use links::Links;
use trilith_disks::efi;
use trilith_lifecycle::boot::{self, Loader};
use trilith_lifecycle::efi::BootedFrom;
use trilith_lifecycle::netboot::SERVER;

/// Download the disk image and the node bundle on a machine that was booted from the network: the firmware reports
/// that, or the kernel's command line names a server. Does nothing on other machines.
#[derive(Debug, Parser)]
#[command(name = "trilith-netboot", version, max_term_width = 80)]
struct Args {
    /// File with the kernel's command line: `roothash=`, and `trilith.netboot=URL` for each server that DHCP does not
    /// name.
    #[arg(long, value_name = "FILE", default_value = "/proc/cmdline")]
    command_line: PathBuf,
    /// Folder for the results, which the later steps of the boot read.
    #[arg(long, value_name = "DIR", default_value = boot::FOLDER)]
    folder: PathBuf,
    /// Folder with the firmware's data about the machine.
    #[arg(long, value_name = "DIR", default_value = "/sys/class/dmi/id")]
    firmware: PathBuf,
    /// Write the disk image to this file and do not attach it, also on a machine that was not booted from the network.
    #[arg(long, value_name = "FILE")]
    only_file: Option<PathBuf>,
}

/// The bundle that the machine was booted with. If there is one, no other is requested.
const CREDENTIAL: &str = "/run/credentials/@system/trilith.bundle";

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            say(&format!("{error:#}"));
            ExitCode::FAILURE
        }
    }
}

/// Writes a line to the console and the journal.
fn say(line: &str) {
    eprintln!("netboot: {line}");
}

fn run(args: &Args) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start")?.block_on(boot(args))
}

async fn boot(args: &Args) -> Result<()> {
    let path = &args.command_line;
    let words = std::fs::read_to_string(path);
    let words = words.with_context(|| format!("cannot read {}", path.display()))?;
    let value =
        |name: &str| words.split_whitespace().filter_map(move |it| it.strip_prefix(name)).collect();
    let root_hash: Vec<&str> = value("roothash=");
    let root_hash = root_hash
        .first()
        .context("the kernel command line has no roothash=, so no image can be verified")?;
    let named: Vec<&str> = value(SERVER);
    let asked = args.only_file.is_some() || !named.is_empty();
    if !asked && !started_from_network() {
        say("this machine was not booted from the network");
        return Ok(());
    }
    let links = Links::bring_up().await?;
    let mut found = lease::take(&links, &named).await?;
    let image = disk::Image::new(args.only_file.as_deref(), &args.folder)?;
    loop {
        let sources = found.sources.clone();
        let fetched = async {
            tokio::join!(download::image(&sources, root_hash, &image), ask(args, &sources))
        };
        // Both start again if a new lease names other netboot servers.
        found = tokio::select! {
            (disk, bundle) = fetched => break disk.and(bundle)?,
            other = lease::keep(&links, found, &named) => other?,
        };
    }
    if args.only_file.is_none() {
        leave_word(&args.folder, &image.attach()?)?;
    }
    links.take_down().await
}

/// Whether the firmware booted from the network, and not through a boot loader on a partition.
fn started_from_network() -> bool {
    !matches!(efi::loader(), Loader::Partition(_))
        && efi::booted_from() == Some(BootedFrom::Network)
}

async fn ask(args: &Args, sources: &[Source]) -> Result<()> {
    if Path::new(CREDENTIAL).exists() {
        say("the machine was booted with a bundle; none is requested");
        return Ok(());
    }
    bundle::fetch(sources, &args.firmware, &args.folder.join(boot::NETWORK)).await
}

/// Records the disk for the next stage of the initrd.
fn leave_word(folder: &Path, device: &str) -> Result<()> {
    let path = folder.join(boot::FETCHED);
    std::fs::write(&path, device.trim_start_matches("/dev/"))
        .with_context(|| format!("cannot write {}", path.display()))
}
