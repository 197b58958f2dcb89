//! Creates the files of a build from its compressed disk image. Root and hash tree are the beginnings of their
//! partitions, and the UKI is a file on the ESP.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{Read, Seek as _, SeekFrom, Write as _};
use std::path::Path;
use std::sync::mpsc::sync_channel;
use std::thread;

use anyhow::{Context as _, Result, anyhow};
use aws_lc_rs::digest::{Context, SHA256};
use fatfs::{FileSystem, FsOptions};
use gpt::GptConfig;
use trilith_common::builds::{SUMS, marker};
use trilith_common::folders::remove;
use trilith_lifecycle::release::description::Description;
use trilith_types::names::{hex, sha256_hex};

use super::manifest::{ENDINGS, Manifest};
use crate::progress::{Bytes, Progress};
use crate::release::files;
use crate::release::sign::Esp;

/// Sector size of the image's partition table, in bytes.
const SECTOR: u64 = 512;
/// Number of bytes that are read at a time.
const PIECE: u64 = 1 << 20;
/// A block that becomes a hole in a file.
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];
/// The name endings of all files, in the order in which they appear in the folder. Commands look for the last two.
const ORDER: [&str; 9] =
    ["root", "verity", "roothash", "packages.txt", "spdx.json", SUMS, "raw.zst", "raw", "efi"];

/// The unpacking of one download.
pub(super) struct Job<'a> {
    pub(super) manifest: &'a Manifest,
    /// A new folder for the files until all are verified, on the file system of their final folder.
    pub(super) work: &'a Path,
    pub(super) progress: Progress,
}

impl Job<'_> {
    /// Creates the build in a folder. `packed` is the verified disk image, which is moved there.
    pub(super) fn run(
        &self,
        packed: &Path,
        description: &Description,
        folder: &Path,
    ) -> Result<()> {
        files::make_folder(self.work)?;
        self.store("raw", "disk image", zstd::Decoder::new(File::open(packed)?)?)?;
        self.cut()?;
        self.describe(description)?;
        self.progress.step("syncing");
        let name = |ending: &str| self.manifest.name(ending);
        let source = |ending: &str| {
            if ending == "raw.zst" { packed.to_owned() } else { self.work.join(name(ending)) }
        };
        // Before the first file appears, because a full disk may be reported only now.
        for ending in ORDER {
            File::open(source(ending))?.sync_all()?;
        }
        let marker = marker(folder, &self.manifest.version);
        remove(&marker)?;
        for ending in ORDER {
            files::settle(&source(ending), &folder.join(name(ending)))?;
        }
        // The builder has no such key, and so replaces these files by a build of the same version.
        Ok(fs::write(marker, "download\n")?)
    }

    /// Copies root, hash tree and UKI out of the disk image.
    fn cut(&self) -> Result<()> {
        let mut disk = File::open(self.work.join(self.manifest.name("raw")))?;
        let table = GptConfig::new().open_from_device(&mut disk);
        let partitions = table.context("the disk image has no partition table")?.take_partitions();
        let hash = &self.manifest.root_hash;
        for (ending, what, uuid) in
            [("root", "root", hash.data()), ("verity", "hash tree", hash.tree())]
        {
            let partition = partitions.values().find(|it| it.part_guid.to_string() == uuid);
            let partition = partition.with_context(|| {
                format!("the disk image has no {what} for the root hash {hash}")
            })?;
            disk.seek(SeekFrom::Start(partition.first_lba * SECTOR))?;
            self.store(ending, what, &mut disk)?;
        }
        let esp = Esp::find(disk).context("cannot read the disk image")?;
        let volume = FileSystem::new(&esp, FsOptions::new())?;
        let size = self.manifest.entry("efi")?.size;
        let systems =
            volume.root_dir().open_dir("EFI/Linux").context("the ESP has no EFI/Linux")?;
        let uki = systems.iter().filter_map(Result::ok).find(|it| it.is_file() && it.len() == size);
        let uki = uki.context("the ESP has no UKI of the size in the manifest")?;
        self.store("efi", "UKI", uki.to_file())
    }

    /// Writes the text files.
    fn describe(&self, description: &Description) -> Result<()> {
        let name = |ending: &str| self.manifest.name(ending);
        let root_hash = format!("{}\n", self.manifest.root_hash);
        let mut sums = format!("{}  {}\n", sha256_hex(root_hash.as_bytes()), name("roothash"));
        for ending in ENDINGS {
            writeln!(sums, "{}  {}", self.manifest.entry(ending)?.sha256, name(ending))?;
        }
        for (ending, text) in [
            ("roothash", &root_hash),
            ("packages.txt", &description.packages),
            ("spdx.json", &description.sbom),
            (SUMS, &sums),
        ] {
            fs::write(self.work.join(name(ending)), text)?;
        }
        Ok(())
    }

    /// Writes as many bytes as the manifest lists for a file, and verifies them.
    fn store(&self, ending: &str, what: &'static str, from: impl Read) -> Result<()> {
        let (name, entry) = (self.manifest.name(ending), self.manifest.entry(ending)?);
        let file = File::create(self.work.join(&name))?;
        let digest = copy(from, file, entry.size, self.progress.bytes(what, entry.size));
        digest.and_then(|it| entry.check(&it)).context(name)
    }
}

/// Copies `size` bytes to an empty file, with holes for zeros, and returns their SHA-256. A second thread calculates the
/// digest, which takes as long as the rest on a CPU without instructions for it.
fn copy(mut from: impl Read, mut to: File, size: u64, mut shown: Bytes) -> Result<String> {
    to.set_len(size)?;
    thread::scope(|scope| {
        let (sender, pieces) = sync_channel::<Vec<u8>>(16);
        let hasher = scope.spawn(move || {
            let mut digest = Context::new(&SHA256);
            for piece in pieces {
                digest.update(&piece);
            }
            hex(digest.finish().as_ref())
        });
        let mut left = size;
        while left > 0 {
            let mut piece = vec![0; usize::try_from(left.min(PIECE))?];
            from.read_exact(&mut piece)?;
            write_sparse(&mut to, &piece)?;
            left -= piece.len() as u64;
            shown.add(piece.len());
            sender.send(piece)?;
        }
        drop(sender);
        hasher.join().map_err(|_| anyhow!("the calculation of the digest has failed"))
    })
}

fn write_sparse(file: &mut File, bytes: &[u8]) -> Result<()> {
    for block in bytes.chunks(ZEROS.len()) {
        if *block == ZEROS[..block.len()] {
            file.seek_relative(i64::try_from(block.len())?)?;
        } else {
            file.write_all(block)?;
        }
    }
    Ok(())
}
