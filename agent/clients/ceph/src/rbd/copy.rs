//! Copies the content of whole volumes from the input or to the output.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use trilith_node::ceph::space::Writer;

use super::commands;
use super::pool::{ORDER, Pool};

/// The length of one read or write in bytes: an object of the volume.
const PIECE: usize = 1 << ORDER;
/// The number of reads or writes that run at the same time.
pub(super) const AT_ONCE: usize = 6;
/// The time between two messages about the progress.
pub(super) const PERIOD: Duration = Duration::from_secs(1);

/// Fills a volume of this size from the input. The rest, and pieces with only zeros, take no space in Ceph.
pub(crate) fn import(pool: &Pool, name: &str, size: u64) -> io::Result<()> {
    let volume = commands::empty(pool, name, size)?;
    let (volume, mut input, mut output) = (&volume, io::stdin().lock(), io::stdout().lock());
    let (mut at, mut shown) = (0, Instant::now());
    thread::scope(|scope| {
        let mut writes = VecDeque::new();
        loop {
            let mut piece = Vec::with_capacity(PIECE);
            input.by_ref().take(1 << ORDER).read_to_end(&mut piece)?;
            if piece.is_empty() {
                return writes.into_iter().try_for_each(result);
            }
            let end = at + u64::try_from(piece.len()).unwrap_or(u64::MAX);
            if end > size {
                return Err(io::Error::other(format!("the input is longer than {size} bytes")));
            }
            if piece.iter().any(|byte| *byte != 0) {
                writes
                    .push_back(scope.spawn(move || volume.write_bulk(Writer::Import, at, &piece)));
            }
            writes.drain(..writes.len().saturating_sub(AT_ONCE)).try_for_each(result)?;
            at = end;
            if shown.elapsed() >= PERIOD {
                writeln!(output, "{at}")?;
                shown = Instant::now();
            }
        }
    })?;
    volume.flush()?;
    writeln!(output, "{at}")
}

pub(super) fn result<T>(work: ScopedJoinHandle<'_, io::Result<T>>) -> io::Result<T> {
    work.join().unwrap_or_else(|_| Err(io::Error::other("a thread has panicked")))
}

/// Writes the content of a volume to the output.
pub(crate) fn export(pool: &Pool, name: &str) -> io::Result<()> {
    let volume = pool.source(name)?;
    let volume = volume.ok_or_else(|| io::Error::other("it does not exist"))?;
    let size = volume.size()?;
    // `Stdout` would search the data for line ends.
    let mut output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let read = &|at: u64| {
        let mut piece = vec![0; usize::try_from(size - at).map_or(PIECE, |rest| rest.min(PIECE))];
        let is_whole = volume.read(at, &mut piece)? == piece.len();
        if is_whole { Ok(piece) } else { Err(io::Error::from(io::ErrorKind::UnexpectedEof)) }
    };
    thread::scope(|scope| {
        let mut rest = (0..size).step_by(PIECE).map(|at| scope.spawn(move || read(at)));
        let mut reads: VecDeque<_> = rest.by_ref().take(AT_ONCE).collect();
        while let Some(first) = reads.pop_front() {
            let piece = result(first)?;
            reads.extend(rest.next());
            if reads.is_empty() {
                pool.confirm(name)?;
            }
            output.write_all(&piece)?;
        }
        Ok(())
    })
}
