//! `trilith backup open`: reads backups without a cluster.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::{Args, Subcommand};
use trilith_core::types::backups::REGION;
use trilith_core::types::names::size;
use trilith_core::types::vms::volumes;
use trilith_repository::{Folder, Meter, Repository, S3, SECTOR, Seal, Store, is_empty};

use super::disk::Disk;
use super::{Choice, mount, table};
use crate::exit::{self, Exit};
use crate::output;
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
    Extract {
        #[command(flatten)]
        choice: Choice,
        /// New folder.
        #[arg(value_name = "DIR")]
        folder: PathBuf,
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
        Command::Extract { choice, folder } => {
            watched(&meter, || extract(&repository, &seal(choice)?, folder))?;
        }
        Command::Mount { choice, folder, disk } => {
            let seal = seal(choice)?;
            let (part, _) = seal
                .header
                .vm
                .as_ref()
                .context("this is no backup of a VM: extract it")?
                .disk(disk)?;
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

fn open(
    Options { place, key, secret, region, command: _ }: &Options,
    meter: Meter,
) -> Result<Repository> {
    // Editors on Windows add a byte order mark.
    let read = |path: &PathBuf| {
        fs::read_to_string(path)
            .map(|it| it.replace('\u{feff}', ""))
            .with_context(|| format!("cannot read {}", path.display()))
    };
    let store: Box<dyn Store> = if place.contains("://") {
        Box::new(S3::new(
            place,
            region,
            &read(secret.as_ref().context("an S3 store needs --secret")?)?,
        )?)
    } else {
        Box::new(Folder(place.into()))
    };
    let repository = Repository::open(store, &read(key)?, meter)?;
    ensure!(
        !repository.ids(None)?.is_empty(),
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

/// The folder gets its name when it is complete.
fn extract(repository: &Repository, seal: &Seal, folder: &Path) -> Result<()> {
    ensure!(!folder.exists(), "{} exists: name a new folder", folder.display());
    let mut new = tempfile::Builder::new();
    let new = new
        .prefix("incomplete-")
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir_in(output::folder(folder));
    let new = new.with_context(|| format!("cannot create {}", folder.display()))?;
    if let Some(vm) = &seal.header.vm {
        fs::write(new.path().join("vm.json"), serde_json::to_string_pretty(vm)? + "\n")?;
    }
    for part in seal.parts.keys() {
        let (reader, name) = (repository.reader(seal, part)?, file_name(seal, part));
        let file = File::create_new(new.path().join(&name))?;
        file.set_len(reader.size())?;
        reader.copy(
            |_| None,
            |at, data| {
                let pieces = (at..).step_by(16 * SECTOR).zip(data.chunks(16 * SECTOR));
                pieces
                    .filter(|(_, it)| !is_empty(it))
                    .try_for_each(|(at, it)| file.write_all_at(it, at))
            },
        )?;
        file.sync_all()?;
        exit::note(&format!("{}: {}", folder.join(name).display(), size(reader.size())));
    }
    Ok(fs::rename(new.path(), folder)?)
}

/// The name of the file for a part. Disks count from 1, as in all commands.
fn file_name(seal: &Seal, part: &str) -> String {
    let plain = part.replace('/', "_");
    let Some(vm) = &seal.header.vm else { return plain };
    let volume = vm
        .volumes
        .iter()
        .find(|it| volumes::separate(&it.id) == part)
        .map(|it| format!("volume-{}", it.name));
    let disk = part
        .strip_prefix("disk")
        .and_then(|it| it.parse::<u8>().ok())
        .map(|it| format!("disk{}", u16::from(it) + 1));
    volume.or(disk).unwrap_or(plain) + ".raw"
}
