//! Splits the root into content-defined chunks (bita), so that releases have most chunks in common.
//!
//! This is a crate of its own, so that it is optimised in every build. The compiler creates the code of bitar's loop over
//! all bytes in the crate that calls it, and without optimisation that loop takes minutes for one root.

use std::collections::HashSet;
use std::io;
use std::path::Path;

use anyhow::{Context as _, Result};
use bitar::api::compress::{CreateArchiveOptions, create_archive};
use bitar::archive_reader::IoReader;
use bitar::chunker::{Config, FilterBits, FilterConfig};
use bitar::{Archive, Chunk, Compression, HashSum};
use futures_util::Stream;
use tokio::fs::File;
use tokio::io::Take;

/// Average size of a chunk in bytes. Smaller chunks save little more download, and each one needs an entry in the
/// archive.
const AVERAGE: u32 = 16 << 10;
const LEAST: usize = 4 << 10;
const MOST: usize = 256 << 10;
/// Number of digest bytes that identify a chunk. Nodes also verify the assembled root with its full hash.
const NAME: usize = 16;

/// zstd compression level of a chunk. Higher levels gain little for so few bytes, and need many MiB of memory for each
/// chunk.
const LEVEL: u32 = 3;

/// The chunks of a part, each with its offset, as an archive with these settings would have them.
#[inline(never)]
pub fn split(
    settings: &Config,
    part: Take<File>,
) -> Box<dyn Stream<Item = io::Result<(u64, Chunk)>> + Unpin + Send> {
    settings.new_chunker(part)
}

/// Writes an archive with all chunks of a part of a release. It needs the same space again for temporary files in the
/// folder.
pub fn make(part: &Path, output: &Path) -> Result<()> {
    block_on(write(part, output))
}

async fn write(part: &Path, output: &Path) -> Result<()> {
    let open = || format!("cannot open {}", part.display());
    let input = File::open(part).await.with_context(open)?;
    let writing = || format!("cannot write {}", output.display());
    let mut archive = File::create(output).await.with_context(writing)?;
    let options = CreateArchiveOptions {
        chunker_config: Config::RollSum(FilterConfig {
            filter_bits: FilterBits::from_size(AVERAGE),
            min_chunk_size: LEAST,
            max_chunk_size: MOST,
            window_size: 64,
        }),
        chunk_hash_length: NAME,
        compression: Some(Compression::zstd(LEVEL)?),
        ..CreateArchiveOptions::default()
    };
    create_archive(input, &mut archive, &options).await.with_context(writing)?;
    archive.sync_all().await.with_context(writing)
}

/// Returns the number of bytes that a node downloads from an archive if it has the part from which the archive `old`
/// was created.
pub fn lacking(archive: &Path, old: &Path) -> Result<u64> {
    let (archive, old) = (block_on(read(archive))?, block_on(read(old))?);
    let there: HashSet<&HashSum> = old.chunk_descriptors().iter().map(|it| &it.checksum).collect();
    let missing = archive.chunk_descriptors().iter().filter(|it| !there.contains(&it.checksum));
    let missing: u64 = missing.map(|it| it.archive_size as u64).sum();
    Ok(archive.header_size() as u64 + missing)
}

async fn read(path: &Path) -> Result<Archive<IoReader<File>>> {
    let reading = || format!("cannot read the archive {}", path.display());
    let file = File::open(path).await.with_context(reading)?;
    Archive::try_init(IoReader::new(file)).await.with_context(reading)
}

fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    runtime.context("cannot start the runtime")?.block_on(work)
}

#[cfg(test)]
mod tests {
    use bitar::CloneOutput;
    use futures_util::{StreamExt as _, TryStreamExt as _};

    use super::*;

    /// Assembles a part like a node: it takes chunks from the old part if possible, and the others from the archive.
    async fn clone(archive: &Path, seed: &Path, output: &Path) -> Result<u64> {
        let mut archive = read(archive).await?;
        let file = File::options().create_new(true).write(true).open(output).await?;
        let mut output = CloneOutput::new(file, archive.build_source_index());
        let seed = File::open(seed).await?;
        let chunks = archive.chunker_config().new_chunker(seed);
        let mut chunks = chunks.map_ok(|(_, chunk)| chunk.verify());
        while let Some(chunk) = chunks.next().await {
            output.feed(&chunk?).await?;
        }
        let mut fetched = archive.header_size() as u64;
        let mut chunks = archive.chunk_stream(output.chunks());
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk?;
            fetched += chunk.len() as u64;
            output.feed(&chunk.decompress()?.verify()?).await?;
        }
        Ok(fetched)
    }

    #[test]
    fn a_node_with_an_older_part_downloads_only_missing_chunks() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        let mut old = vec![0; 3 << 20];
        aws_lc_rs::rand::fill(&mut old).unwrap();
        let new = [&old[..1_000_000], b"something else", &old[1_000_010..]].concat();
        std::fs::write(at("old"), &old).unwrap();
        std::fs::write(at("new"), &new).unwrap();
        make(&at("old"), &at("old.cba")).unwrap();
        make(&at("new"), &at("new.cba")).unwrap();
        let lacking = lacking(&at("new.cba"), &at("old.cba")).unwrap();
        let fetched = block_on(clone(&at("new.cba"), &at("old"), &at("made"))).unwrap();
        assert_eq!(std::fs::read(at("made")).unwrap(), new);
        assert_eq!(fetched, lacking);
        assert!(fetched < 300_000, "{fetched}");
    }
}
