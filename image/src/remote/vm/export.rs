//! `trilith vm export`: copies a disk of a VM to a file.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::{Args, value_parser};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Bytes, Incoming};
use jiff::Timestamp;
use tokio::time::timeout;
use trilith_cluster::vms::api::{ViewState, VmView};
use trilith_cluster::vms::snapshots::NewSnapshot;
use trilith_endpoints::{self as endpoints, Call, content};
use trilith_protocol::volumes::extents::{self, HEADER};
use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_types::names::{SnapshotName, VmName};
use trilith_types::vms::volumes;

use super::{one, snapshots};
use crate::exec;
use crate::exit::{self, Exit};
use crate::output::large::{Large, interruptible};
use crate::progress::Progress;
use crate::remote::api::{Api, Reach};

/// The formats, by QEMU's names, which are also the usual extensions of files.
const FORMATS: [&str; 4] = [RAW, "qcow2", "vmdk", "vhdx"];
const RAW: &str = "raw";
const INCOMPLETE: &str =
    "the disk is incomplete: it was used or changed meanwhile, or the connection broke; try again";
/// The longest time without data. The API gives up earlier.
const SILENCE: Duration = Duration::from_mins(3);

/// Copy a disk of a VM or of its snapshot to a file.
///
/// `trilith image add` reads the file, and so do other hypervisors. Formats other
/// than raw need qemu-img on this computer, and for a moment twice the space. A VM
/// that runs gets a temporary snapshot.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Name of the VM.
    #[arg(value_parser = one)]
    name: VmName,
    /// Number of the disk.
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = value_parser!(u8).range(1..))]
    disk: u8,
    /// Copy all disks as they were at one moment. The files get their numbers:
    /// web.qcow2 becomes web-1.qcow2 and web-2.qcow2.
    #[arg(long, conflicts_with = "disk")]
    all_disks: bool,
    /// Snapshot to copy [default: the present content]
    #[arg(long, value_parser = snapshots::name)]
    snapshot: Option<SnapshotName>,
    #[command(flatten)]
    target: Target,
}

/// The options of commands that copy a disk or a volume to a file.
#[derive(Debug, Args)]
pub(crate) struct Target {
    /// New file.
    #[arg(long, value_name = "FILE")]
    output: PathBuf,
    /// Format of the file [default: its extension, or else raw]
    #[arg(long, value_parser = FORMATS)]
    format: Option<String>,
    #[command(flatten)]
    reach: Reach,
}

/// Runs the command.
pub(super) fn run(options: &Options) -> Result<Exit> {
    let Options { name, disk, all_disks, snapshot, target } = options;
    let format = target.checked_format()?;
    target.reach.with(|api| {
        let vm: VmView = api.get(&endpoints::get_vm(name))?;
        if vm.state == ViewState::Off && snapshot.is_none() && !all_disks {
            let source = endpoints::export_disk(name, disk);
            return save(api, &[(source, target.output.clone())], format);
        }
        if let Some(snapshot) = snapshot {
            let found = snapshots::find(api, name, snapshot)?;
            return save(api, &options.files(&vm, &found), format);
        }
        let own = snapshots::name(&format!("export-{}", Timestamp::now().as_millisecond()))?;
        let taken = snapshots::taken(api, name, &NewSnapshot { name: own, temporary: true })?;
        let saved = save(api, &options.files(&vm, &taken), format);
        if api.run(&endpoints::delete_snapshot(name, &taken.name)).is_err() {
            exit::note("the cluster deletes the temporary snapshot by itself");
        }
        saved
    })
}

impl Options {
    /// The download and the file for each disk that is copied from a snapshot.
    fn files(&self, vm: &VmView, snapshot: &Snapshot) -> Vec<(Download, PathBuf)> {
        let source =
            |disk: usize| endpoints::export_disk(&vm.name, &disk).query("snapshot", &snapshot.name);
        let output = &self.target.output;
        if !self.all_disks {
            return vec![(source(self.disk.into()), output.clone())];
        }
        let has =
            |name: String| snapshot.volumes.iter().any(|it| volumes::part(&vm.id, it) == name);
        let disks = vm.spec.numbered_disks().filter(|(at, disk)| has(disk.volume(&vm.id, *at)));
        disks.map(|(at, _)| (source(at + 1), numbered(output, at + 1))).collect()
    }
}

/// Inserts a number before the extension of a file.
fn numbered(file: &Path, number: usize) -> PathBuf {
    let mut name = file.file_stem().unwrap_or_default().to_owned();
    name.push(format!("-{number}"));
    if let Some(extension) = file.extension() {
        name.push(".");
        name.push(extension);
    }
    file.with_file_name(name)
}

impl Target {
    /// The format, if this computer can write it.
    fn checked_format(&self) -> Result<&str> {
        let format = self.format.as_deref().unwrap_or_else(|| format_of(&self.output));
        if format != RAW {
            exec::output(Command::new("qemu-img").arg("--version")).with_context(|| {
                format!("{format} needs qemu-img: install qemu-utils, or use --format raw")
            })?;
        }
        Ok(format)
    }
}

/// A call for the raw content of a disk.
type Download = Call<(), content::File>;

/// Copies the raw content of a disk to a file.
pub(crate) fn copy(source: Download, target: &Target) -> Result<Exit> {
    let format = target.checked_format()?;
    target.reach.with(|api| save(api, &[(source, target.output.clone())], format))
}

/// Copies disks to files. All are received first, because a temporary snapshot stays only while it is read.
fn save(api: &mut Api, files: &[(Download, PathBuf)], format: &str) -> Result<Exit> {
    let (progress, mut received) = (Progress::start(), Vec::new());
    files.iter().try_for_each(|(_, output)| Large::begin(output).map(drop))?;
    for (source, output) in files {
        let (size, body) = api.download(source)?;
        let raw = api.block_on(interruptible(async {
            match size {
                Some(size) => receive_sparse(body, size, output, progress).await,
                None => receive(body, output, progress).await,
            }
        }))?;
        received.push((raw, output));
    }
    for (mut file, output) in received {
        if format != RAW {
            progress.step(&format!("converting to {format}"));
            file = api.block_on(interruptible(convert(&file, output, format)))?;
        }
        file.keep()?;
        progress.step(&format!("{} is complete", output.display()));
    }
    Ok(Exit::Ok)
}

/// The format that the name of a file suggests.
fn format_of(path: &Path) -> &'static str {
    let is_named =
        |format: &&str| path.extension().is_some_and(|it| it.eq_ignore_ascii_case(format));
    FORMATS.into_iter().find(is_named).unwrap_or(RAW)
}

/// Writes the raw disk, from a node of a release that knows no extents.
async fn receive(mut body: Incoming, output: &Path, progress: Progress) -> Result<Large> {
    let mut file = Large::begin(output)?;
    let size = body.size_hint().exact().context("the node has not named the size of the disk")?;
    let mut received = progress.bytes("receiving", size);
    while let Some(data) = next(&mut body).await? {
        file.append(&data)?;
        received.add(data.len());
    }
    Ok(file)
}

/// Writes the raw disk of this size from its extents.
async fn receive_sparse(
    mut body: Incoming,
    size: u64,
    output: &Path,
    progress: Progress,
) -> Result<Large> {
    let (mut file, mut received) = (Large::begin(output)?, progress.bytes("receiving", size));
    let (mut rest, mut end) = (Bytes::new(), 0);
    loop {
        let header = take(&mut body, &mut rest, HEADER).await?;
        let extent =
            extents::parse(header.as_slice().try_into()?, size).map_err(anyhow::Error::msg)?;
        let (at, length) = extent.unwrap_or((size, 0));
        file.skip_to(at)?;
        file.append(&take(&mut body, &mut rest, length).await?)?;
        received.add(usize::try_from(at - end)? + length);
        end = at + length as u64;
        if extent.is_none() {
            return Ok(file);
        }
    }
}

/// Reads exactly this number of bytes. `rest` has those that have arrived already.
async fn take(body: &mut Incoming, rest: &mut Bytes, length: usize) -> Result<Vec<u8>> {
    let mut data = Vec::with_capacity(length);
    while data.len() < length {
        if rest.is_empty() {
            *rest = next(body).await?.context(INCOMPLETE)?;
        }
        let count = rest.len().min(length - data.len());
        data.extend_from_slice(&rest.split_to(count));
    }
    Ok(data)
}

/// The next bytes; `None` at the end. A body that is shorter than its `Content-Length` ends with an error.
pub(super) async fn next(body: &mut Incoming) -> Result<Option<Bytes>> {
    let frame = timeout(SILENCE, body.frame()).await.context("the node sends no more data")?;
    let frame = frame.transpose().map_err(|_| anyhow!(INCOMPLETE))?;
    Ok(frame.map(|it| it.into_data().unwrap_or_default()))
}

/// Converts a raw disk. qemu-img shows its own progress.
async fn convert(raw: &Large, output: &Path, format: &str) -> Result<Large> {
    let converted = Large::begin(output)?;
    let mut command = tokio::process::Command::new("qemu-img");
    // The temporary names are absolute, so QEMU takes no part of them for a protocol.
    command
        .args(["convert", "-p", "-f", RAW, "-O", format])
        .arg(raw.temporary())
        .arg(converted.temporary());
    let status =
        command.stdin(Stdio::null()).stdout(std::io::stderr()).kill_on_drop(true).status().await?;
    ensure!(status.success(), "qemu-img failed ({status})");
    Ok(converted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_extension_selects_the_format() {
        let formats =
            ["a.qcow2", "a.VHDX", "a.vmdk", "a.img", "qcow2"].map(Path::new).map(format_of);
        assert_eq!(formats, ["qcow2", "vhdx", "vmdk", "raw", "raw"]);
    }
}
