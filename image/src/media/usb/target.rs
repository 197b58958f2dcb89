//! The file or disk to which a medium is written. A disk is overwritten only after the operator has named its serial
//! number.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{FileTypeExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use gpt::GptConfig;
use gpt::disk::LogicalBlockSize;
#[cfg(target_os = "linux")]
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use serde::Deserialize;
use trilith_lifecycle::boot::CONFIG_LABEL;

use super::medium::{Content, Disk, Medium, Piece};
use crate::progress::Progress;
use crate::{exec, output};

/// Number of bytes that are written at a time.
const CHUNK: u64 = 4 << 20;

/// A file or disk that may be overwritten, and is still unchanged.
pub(super) enum Choice {
    File(PathBuf),
    /// The disk is open from the operator's answer on, so that a download gives no time to exchange or mount it.
    Disk(Target),
}

/// An open file or disk.
pub(super) struct Target {
    path: PathBuf,
    file: File,
    disk: Disk,
}

/// A disk or partition as lsblk(8) describes it.
#[derive(Debug, Deserialize)]
struct Block {
    name: String,
    size: u64,
    /// Logical sector size in bytes.
    #[serde(rename = "log-sec")]
    sector: u64,
    #[serde(rename = "type")]
    kind: String,
    ro: bool,
    model: Option<String>,
    serial: Option<String>,
    tran: Option<String>,
    fstype: Option<String>,
    label: Option<String>,
    #[serde(default)]
    mountpoints: Vec<Option<String>>,
    #[serde(default)]
    children: Vec<Block>,
}

#[derive(Debug, Deserialize)]
struct Blocks {
    blockdevices: Vec<Block>,
}

impl Choice {
    /// Checks a file or disk for a medium with this image and at least this size. Returns `None` if the operator does not
    /// confirm that the disk is overwritten.
    pub(super) fn ask(
        path: &Path,
        yes_wipe: Option<&str>,
        image: &Path,
        least: u64,
    ) -> Result<Option<Self>> {
        let opening = || format!("cannot write {}", path.display());
        if !path.metadata().is_ok_and(|about| about.file_type().is_block_device()) {
            check_replaceable(path, image)
                .and_then(|()| check_writable(path))
                .with_context(opening)?;
            return Ok(Some(Self::File(path.to_owned())));
        }
        let block = describe(path)?;
        block.may_be_destroyed(path)?;
        let disk = Disk { size: block.size, sector: block.sector()? };
        check_size(path, disk, least)?;
        if !block.is_meant(path, yes_wipe)? {
            return Ok(None);
        }
        // `O_EXCL`: from now on nothing else in the kernel can mount or use the disk.
        let mut options = OpenOptions::new();
        let options = options.read(true).write(true).custom_flags(nix::libc::O_EXCL);
        let file = options.open(path).with_context(opening)?;
        Ok(Some(Self::Disk(Target { path: path.to_owned(), file, disk })))
    }

    /// Writes the medium.
    pub(super) fn write(self, medium: &Medium) -> Result<()> {
        let target = match self {
            Self::File(path) => Target::file(&path, medium)
                .with_context(|| format!("cannot write {}", path.display()))?,
            Self::Disk(target) => target,
        };
        check_size(&target.path, target.disk, medium.size())?;
        target.write(medium)
    }
}

fn check_size(path: &Path, disk: Disk, least: u64) -> Result<()> {
    let Disk { size, .. } = disk;
    ensure!(
        size >= least,
        "{} is too small: it has {size} bytes, and {least} are needed",
        path.display()
    );
    Ok(())
}

/// Checks that a file can be written or created, without changing it.
fn check_writable(path: &Path) -> Result<()> {
    if path.exists() {
        OpenOptions::new().write(true).open(path)?;
    } else {
        let folder = output::folder(path);
        ensure!(folder.is_dir(), "there is no folder {}", folder.display());
        tempfile::tempfile_in(folder)?;
    }
    Ok(())
}

impl Target {
    /// Creates the file for a medium, or empties that of an earlier one.
    fn file(path: &Path, medium: &Medium) -> Result<Self> {
        check_replaceable(path, medium.image())?;
        // The file contains secrets.
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(true).mode(0o600);
        let file = options.open(path)?;
        // FAT file systems have no permissions.
        let _private = file.set_permissions(Permissions::from_mode(0o600));
        let disk = Disk { size: medium.size(), sector: LogicalBlockSize::Lb512 };
        let target = Self { path: path.to_owned(), file, disk };
        let sized = target.file.set_len(disk.size);
        if sized.is_err() {
            target.discard();
        }
        sized?;
        Ok(target)
    }

    /// Writes the medium, reads it again and compares the content. After a failure no incomplete file remains.
    fn write(mut self, medium: &Medium) -> Result<()> {
        let written = self.fill(medium);
        if written.is_err() {
            self.discard();
        }
        written
    }

    /// Removes an incomplete file. It may contain secrets.
    fn discard(&self) {
        if self.file.metadata().is_ok_and(|about| about.is_file()) {
            let emptied = self.file.set_len(0);
            let _removed = emptied.and_then(|()| fs::remove_file(output::followed(&self.path)?));
        }
    }

    fn fill(&mut self, medium: &Medium) -> Result<()> {
        let failed = || format!("cannot write {}", self.path.display());
        let pieces = medium.pieces(self.disk)?;
        let mut image = File::open(medium.image())?;
        let progress = Progress::start();
        let mut written = progress.bytes("writing", size(&pieces));
        // A file has been emptied, so its zeros can stay holes.
        let is_empty = self.file.metadata()?.is_file();
        let zeros = vec![0; usize::try_from(CHUNK)?];
        each_chunk(&pieces, &mut image, |at, chunk| {
            if !(is_empty && zeros.starts_with(chunk)) {
                self.file.seek(SeekFrom::Start(at))?;
                self.file.write_all(chunk)?;
            }
            written.add(chunk.len());
            Ok(())
        })
        .with_context(failed)?;
        self.file.sync_all().with_context(failed)?;
        // Drop the page cache, so that the content is read from the medium.
        #[cfg(target_os = "linux")]
        posix_fadvise(&self.file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?;
        let mut verified = progress.bytes("verifying", size(&pieces));
        let mut found = Vec::new();
        each_chunk(&pieces, &mut image, |at, chunk| {
            found.resize(chunk.len(), 0);
            self.file.seek(SeekFrom::Start(at))?;
            self.file.read_exact(&mut found)?;
            if found != chunk {
                return Err(io::Error::other(format!(
                    "the data at byte {at} differ from what was written"
                )));
            }
            verified.add(chunk.len());
            Ok(())
        })
        .with_context(|| format!("{} is defective: use another one", self.path.display()))
    }
}

/// Checks that a medium may replace what is at this path: nothing, an empty file, or an earlier medium. `image` is the
/// image that is copied to the medium.
pub(super) fn check_replaceable(path: &Path, image: &Path) -> Result<()> {
    let Ok(about) = fs::metadata(path) else { return Ok(()) };
    ensure!(about.is_file(), "it is neither a file nor a disk");
    let is_image = Some(path.canonicalize()?) == image.canonicalize().ok();
    let table = GptConfig::new().open_from_device(File::open(path)?);
    let is_medium =
        table.is_ok_and(|table| table.partitions().values().any(|it| it.name == CONFIG_LABEL));
    ensure!(
        about.len() == 0 || (is_medium && !is_image),
        "it is no boot medium of `trilith usb`, which replaces no other files: name another file"
    );
    Ok(())
}

/// Calls `take` with the position and content of all pieces, in chunks.
fn each_chunk(
    pieces: &[Piece],
    image: &mut File,
    mut take: impl FnMut(u64, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = Vec::new();
    for Piece { at, content } in pieces {
        let length = match content {
            Content::Bytes(bytes) => {
                take(*at, bytes)?;
                continue;
            }
            Content::Image(length) => *length,
        };
        image.seek(SeekFrom::Start(*at))?;
        let mut done = 0;
        while done < length {
            let size = CHUNK.min(length - done);
            buffer.clear();
            // The image file may end directly after its last partition; the rest is filled with zeros.
            image.take(size).read_to_end(&mut buffer)?;
            buffer.resize(usize::try_from(size).map_err(io::Error::other)?, 0);
            take(at + done, &buffer)?;
            done += size;
        }
    }
    Ok(())
}

/// Returns the number of bytes in all pieces.
fn size(pieces: &[Piece]) -> u64 {
    let sizes = pieces.iter().map(|piece| match &piece.content {
        Content::Bytes(bytes) => bytes.len() as u64,
        Content::Image(length) => *length,
    });
    sizes.sum()
}

fn describe(path: &Path) -> Result<Block> {
    crate::host::ensure_linux("writing to a device")?;
    let mut lsblk = Command::new("lsblk");
    lsblk.args(["--json", "--bytes", "--output"]);
    lsblk.arg("NAME,SIZE,LOG-SEC,TYPE,RO,MODEL,SERIAL,TRAN,FSTYPE,LABEL,MOUNTPOINTS").arg(path);
    let blocks: Blocks = serde_json::from_str(&exec::output(&mut lsblk)?)
        .with_context(|| format!("cannot read the output of lsblk for {}", path.display()))?;
    let block = blocks.blockdevices.into_iter().next();
    block.with_context(|| format!("lsblk does not list {}", path.display()))
}

impl Block {
    fn may_be_destroyed(&self, path: &Path) -> Result<()> {
        let path = path.display();
        if self.kind == "part" {
            bail!("{path} is a partition: name the whole disk");
        }
        ensure!(!self.ro, "{path} is read-only");
        let used =
            self.all().into_iter().find(|block| block.mountpoints.iter().any(Option::is_some));
        if let Some(used) = used {
            bail!("{path} is in use: {} is mounted", used.name);
        }
        Ok(())
    }

    /// Returns the logical sector size, if servers can boot from disks with it.
    fn sector(&self) -> Result<LogicalBlockSize> {
        match self.sector {
            512 => Ok(LogicalBlockSize::Lb512),
            4096 => Ok(LogicalBlockSize::Lb4096),
            other => bail!(
                "{} has sectors of {other} bytes, and servers only boot from disks with 512 or 4096: use another one",
                self.name
            ),
        }
    }

    /// Returns the disk and everything on it, such as partitions.
    fn all(&self) -> Vec<&Self> {
        std::iter::once(self).chain(self.children.iter().flat_map(Self::all)).collect()
    }

    /// Returns the text that identifies the disk: its serial number, or the kernel's name if it has none.
    fn mark(&self) -> &str {
        self.serial.as_deref().map(str::trim).filter(|it| !it.is_empty()).unwrap_or(&self.name)
    }

    /// Asks the operator to confirm that this disk is overwritten, unless `yes_wipe` has its serial number.
    fn is_meant(&self, path: &Path, yes_wipe: Option<&str>) -> Result<bool> {
        let mark = self.mark();
        if let Some(named) = yes_wipe {
            ensure!(named == mark, "{} is the disk {mark}, not {named}", path.display());
            return Ok(true);
        }
        eprint!("{}", self.text());
        let stdin = io::stdin();
        ensure!(
            stdin.is_terminal(),
            "cannot ask without a terminal: add --yes-wipe {} to overwrite this disk",
            exec::quoted(mark.as_ref())
        );
        eprint!("Everything on this disk will be destroyed. Type {mark} to continue: ");
        let mut line = String::new();
        stdin.lock().read_line(&mut line)?;
        Ok(line.trim() == mark)
    }

    /// Describes the disk and its content.
    fn text(&self) -> String {
        let word = |word: &Option<String>| word.as_deref().unwrap_or("-").trim().to_owned();
        let mut text = format!(
            "{}: {} {}, {} MiB, serial {}\n",
            self.name,
            word(&self.tran),
            word(&self.model),
            self.size >> 20,
            word(&self.serial)
        );
        for block in self.all() {
            let line = format!(
                "  {:<12} {:>8} MiB  {} {}\n",
                block.name,
                block.size >> 20,
                word(&block.fstype),
                word(&block.label)
            );
            text.push_str(&line);
        }
        text
    }
}
