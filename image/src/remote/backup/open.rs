//! `trilith backup open`: reads backups without a cluster.

use std::fs;
use std::path::PathBuf;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use clap::{Args, Subcommand};
use trilith_repository::{Bucket, Folder, Meter, Repository, S3, Store};
use trilith_types::backups::REGION;
use trilith_types::names::{BadValue, UtcTime, size};

use super::{Choice, extract, table};
#[cfg(target_os = "linux")]
use super::{disk::Disk, mount};
use crate::exit::{self, Exit};
use crate::progress::Progress;
use crate::remote::api::time;
use crate::remote::show::print;

/// The time between two lines of progress.
const PERIOD: Duration = Duration::from_secs(5);

/// Read backups directly, without a cluster. This never changes them.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Folder or S3 address of the target, followed by /CLUSTER.
    place: String,
    /// File from `trilith backup key`.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// File with `ACCESS_KEY:SECRET_KEY` for an S3 store.
    #[arg(long, value_name = "FILE")]
    secret: Option<PathBuf>,
    /// Region of the S3 store.
    #[arg(long, value_name = "NAME", default_value = REGION, requires = "secret")]
    region: String,
    /// File with the certificate of the S3 store's private authority, in PEM.
    #[arg(long, value_name = "FILE", requires = "secret")]
    authority: Option<PathBuf>,
    /// Read a bucket with versions as it was at this time, such as 2026-12-24T18:00:00Z.
    #[arg(long, value_name = "TIME", requires = "secret", value_parser = moment)]
    as_of: Option<SystemTime>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the newest backup of each VM, or all backups of one.
    List {
        /// Name or ID of the VM.
        name: Option<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Write the disks of a VM into a new folder, as raw images.
    ///
    /// The name _files gives the cluster file and the secrets file, and _state the records and the dump of Postgres.
    /// A volume without a VM is volume/NAME, and an image is image/NAME.
    Extract {
        #[command(flatten)]
        choice: Choice,
        /// New folder.
        #[arg(value_name = "DIR")]
        folder: PathBuf,
        /// Write zeros for damaged data, and list it in lost.txt. The exit code is 1 if there is any.
        #[arg(long)]
        salvage: bool,
    },
    /// Mount the file systems of a disk read-only, until you press control-C.
    ///
    /// Only the blocks that you read are fetched. This needs FUSE, and root for more than the raw disk.
    Mount {
        #[command(flatten)]
        choice: Choice,
        /// New folder. It gets the file `disk`, and a folder for each partition.
        #[arg(value_name = "DIR")]
        folder: PathBuf,
        /// Number of the disk, or name of a volume that the VM had.
        #[arg(long, default_value = "1")]
        disk: String,
    },
    /// Read all backups, and check their hashes.
    Verify,
}

pub(super) fn run(options: &Options) -> Result<Exit> {
    let meter = Meter::default();
    let repository =
        open(options, meter.clone()).with_context(|| format!("cannot open {}", options.place))?;
    let seal = |choice: &Choice| {
        let id = choice.among(&repository.list(std::slice::from_ref(&choice.name))?)?;
        exit::note(&format!("reading the backup from {}", time(id.created)));
        repository.seal(&id)
    };
    match &options.command {
        Command::List { name, json } => {
            return print(&*repository.list(name.as_slice())?, *json, table);
        }
        Command::Extract { choice, folder, salvage } => {
            watched(&meter, || extract::run(&repository, &seal(choice)?, folder, *salvage))?;
        }
        #[cfg(not(target_os = "linux"))]
        Command::Mount { .. } => crate::host::ensure_linux("mounting a backup")?,
        #[cfg(target_os = "linux")]
        Command::Mount { choice, folder, disk } => {
            let seal = seal(choice)?;
            let part = part(&seal, disk)?;
            // The store is opened again when the signals are delayed, which its threads inherit.
            drop(repository);
            mount::run(|| Disk::new(open(options, meter)?, seal, part), folder)?;
        }
        Command::Verify => {
            let damaged = watched(&meter, || repository.verify(None))?;
            ensure!(
                damaged.is_empty(),
                "these backups are damaged:\n{}",
                table(&damaged).trim_end()
            );
            exit::note("all backups are intact");
        }
    }
    Ok(Exit::Ok)
}

/// The part with a disk of a VM, or the only one of a volume or an image.
#[cfg(target_os = "linux")]
fn part(seal: &trilith_repository::Seal, disk: &str) -> Result<String> {
    if let Some(vm) = &seal.header.vm {
        return Ok(vm.disk(disk)?.0);
    }
    let only = seal.parts.keys().next().filter(|_| seal.header.object.is_some());
    let only = only.context("this is no backup of a VM, a volume or an image: extract it")?;
    ensure!(disk == "1", "this backup has only one disk: leave out --disk");
    Ok(only.clone())
}

fn open(
    Options { place, key, secret, region, authority, as_of, command: _ }: &Options,
    meter: Meter,
) -> Result<Repository> {
    // Editors on Windows add a byte order mark.
    let read = |path: &PathBuf| {
        fs::read_to_string(path)
            .map(|it| it.replace('\u{feff}', ""))
            .with_context(|| format!("cannot read {}", path.display()))
    };
    let store: Box<dyn Store> = if place.contains("://") {
        Box::new(S3::new(Bucket {
            url: place,
            region,
            account: &read(secret.as_ref().context("an S3 store needs --secret")?)?,
            authority: authority.as_ref().map(read).transpose()?.as_deref(),
            as_of: *as_of,
        })?)
    } else {
        ensure!(as_of.is_none(), "only an S3 store has versions: leave out --as-of");
        Box::new(Folder(place.into()))
    };
    let repository = Repository::open(store, &read(key)?, meter)?;
    ensure!(
        !repository.series()?.is_empty(),
        "it has no backups: the last part of its path must be the name of the cluster"
    );
    Ok(repository)
}

/// Prints the progress during some work.
fn watched<T>(meter: &Meter, work: impl FnOnce() -> T) -> T {
    std::thread::scope(|scope| {
        let ((_running, end), progress) = (channel::<()>(), Progress::start());
        scope.spawn(move || {
            while end.recv_timeout(PERIOD) == Err(RecvTimeoutError::Timeout) {
                progress.step(&format!("{} read", size(meter.progress().done)));
            }
        });
        work()
    })
}

fn moment(text: &str) -> Result<SystemTime, BadValue> {
    UtcTime::try_from(text.to_owned()).map(|it| it.time())
}
