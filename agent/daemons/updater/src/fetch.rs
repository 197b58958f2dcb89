//! Downloads the parts of a release into their places, each in the way that needs the fewest bytes. An interrupted
//! download continues where it was and repeats at most the last piece.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::digest::{Context, SHA256};
use trilith_lifecycle::release::{Part, Way, cheapest};
use trilith_types::names::{RootHash, Sha256, hex};

mod chunks; // downloads the chunks that are missing on this node
mod delta; // downloads the difference to an older release
mod leaves; // block hashes from the hash tree of a root
mod neighbours; // downloads from other nodes
#[cfg(test)]
mod tests;
mod unpack; // decompresses a zstd stream
mod whole; // downloads the whole compressed part

use crate::memory::{Begun, Memory};
use crate::metadata::Releases;
use crate::source::{Bad, NoRanges, NotThere, Source};

pub(crate) use neighbours::Neighbours;

/// The number of bytes to read at a time.
const PIECE: usize = 1 << 20;

/// The download of one release.
pub(crate) struct Fetch<'a> {
    /// The source of the release.
    pub(crate) source: &'a Source,
    /// The files that the source offers.
    pub(crate) releases: &'a Releases,
    /// The other nodes, which are asked before the source.
    pub(crate) neighbours: Option<Neighbours<'a>>,
    /// The folder of the saved progress.
    pub(crate) folder: &'a Path,
    /// The saved progress.
    pub(crate) memory: Memory,
    /// Progress callback: the number of bytes that are in place, and the size of the part. An error from it ends the
    /// download.
    pub(crate) tell: &'a dyn Fn(u64, u64) -> Result<()>,
}

/// The place that a part is written to.
pub(crate) struct Place {
    file: File,
    /// The name in error messages.
    name: String,
    /// The number of bytes that fit.
    room: u64,
}

/// The same part of a complete older release on this node.
#[derive(Debug, Clone)]
pub(crate) struct Old {
    /// The root hash of the older release.
    pub(crate) root_hash: RootHash,
    /// The path of the part.
    pub(crate) path: PathBuf,
    /// The size in bytes.
    pub(crate) size: u64,
    /// For a UKI: the verified root of the new release, from which a delta takes the kernel.
    pub(crate) new_root: Option<PathBuf>,
}

impl Place {
    /// Opens a device.
    pub(crate) fn device(path: &Path, room: u64) -> Result<Self> {
        let file = OpenOptions::new().read(true).write(true).open(path);
        let file = file.with_context(|| format!("cannot open {}", path.display()))?;
        Ok(Self { file, name: path.display().to_string(), room })
    }

    /// Opens a file, which is created if need be, and grows.
    pub(crate) fn file(path: &Path) -> Result<Self> {
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(false).open(path);
        let file = file.with_context(|| format!("cannot open {}", path.display()))?;
        Ok(Self { file, name: path.display().to_string(), room: u64::MAX })
    }

    fn read(&self, at: u64, bytes: &mut [u8]) -> Result<()> {
        self.file.read_exact_at(bytes, at).with_context(|| format!("cannot read {}", self.name))
    }

    fn write(&self, at: u64, bytes: &[u8]) -> Result<()> {
        self.file.write_all_at(bytes, at).with_context(|| format!("cannot write {}", self.name))
    }

    fn sync(&self) -> Result<()> {
        self.file.sync_data().with_context(|| format!("cannot write {}", self.name))
    }

    /// Returns the SHA-256 of a range. `None`: the file is shorter.
    fn sha256(&self, at: u64, size: u64) -> Result<Option<Sha256>> {
        let (mut context, mut piece) = (Context::new(&SHA256), vec![0; PIECE]);
        let mut done = 0;
        while done < size {
            let length = usize::try_from((size - done).min(PIECE as u64))?;
            match self.file.read_exact_at(&mut piece[..length], at + done) {
                Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return Ok(None),
                read => read.with_context(|| format!("cannot read {}", self.name))?,
            }
            context.update(&piece[..length]);
            done += length as u64;
        }
        Ok(Some(sha256(context)?))
    }
}

fn sha256(context: Context) -> Result<Sha256> {
    Ok(Sha256::try_from(hex(context.finish().as_ref()))?)
}

/// Whether this way of downloading has finally failed.
fn is_the_end(error: &anyhow::Error) -> bool {
    error.is::<Bad>() || error.is::<NotThere>() || error.is::<NoRanges>()
}

fn is_there(part: &Part, to: &Place) -> Result<bool> {
    Ok(to.sha256(0, part.size)?.as_ref() == Some(&part.sha256))
}

impl Fetch<'_> {
    /// Downloads a part into its place. `old` is the same part of an older release on this node.
    pub(crate) async fn part(
        &mut self,
        name: &str,
        part: &Part,
        to: &Place,
        old: Option<&Old>,
    ) -> Result<()> {
        ensure!(part.size <= to.room, "{} is too small for {} bytes", to.name, part.size);
        if self.memory.parts.get(name) == Some(&Begun::Done) && is_there(part, to)? {
            return Ok(());
        }
        let lacks = match self.by_neighbours((name, part), to, old).await {
            Err(error) if error.is::<Bad>() => {
                eprintln!("{name}: cannot use other nodes: {error:#}");
                None
            }
            lacks => lacks.with_context(|| format!("cannot download the {name}"))?,
        };
        if lacks == Some(0) {
            to.sync()?;
            if is_there(part, to)? {
                return self.memory.put(self.folder, name, Begun::Done);
            }
        }
        self.by_source((name, part), lacks, to, old).await
    }

    /// Downloads from the source, and tries the cheapest way first. `lacks` is the number of missing bytes, if it is
    /// known.
    async fn by_source(
        &mut self,
        (name, part): (&str, &Part),
        lacks: Option<u64>,
        to: &Place,
        old: Option<&Old>,
    ) -> Result<()> {
        let have: Vec<RootHash> = old.iter().map(|old| old.root_hash.clone()).collect();
        let mut last = None;
        for way in cheapest(part, &have, lacks) {
            eprintln!("{name}: {way}");
            match self.by(way, (name, part), to, old).await {
                Ok(()) => return self.memory.put(self.folder, name, Begun::Done),
                Err(error) if is_the_end(&error) => {
                    eprintln!("{name}: this way failed: {error:#}");
                    // Remove the saved progress as well: it would lead to the same wrong data again.
                    self.memory.lose(self.folder, name)?;
                    last = Some(error);
                }
                Err(error) => return Err(error.context(format!("cannot download the {name}"))),
            }
        }
        Err(last
            .context("the source offers no usable file")?
            .context(format!("cannot download the {name}")))
    }

    async fn by(
        &mut self,
        way: Way<'_>,
        (name, part): (&str, &Part),
        to: &Place,
        old: Option<&Old>,
    ) -> Result<()> {
        let old = || old.context("there is no older release on this node");
        match way {
            Way::Delta(delta) => self.delta((name, part), delta, to, old()?).await?,
            Way::Chunks(chunks, _) => self.chunks((name, part), chunks, to, old()?).await?,
            Way::Whole(whole) => self.whole((name, part), whole, to).await?,
        }
        to.sync()?;
        if is_there(part, to)? {
            return Ok(());
        }
        Err(Bad("the result differs from the signed release".into()).into())
    }

    fn tell(&self, done: u64, part: &Part) -> Result<()> {
        (self.tell)(done, part.size)
    }
}
