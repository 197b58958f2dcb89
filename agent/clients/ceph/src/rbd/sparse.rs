//! Copies volumes without their holes ([`extents`]).

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write as _};
use std::os::fd::AsFd as _;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::thread;
use std::time::Instant;

use trilith_node::ceph::space::Writer;
use trilith_protocol::volumes::extents::{self, HEADER};

use super::copy::{AT_ONCE, PERIOD, result};
use super::pool::{Mode, ORDER, Pool, Volume};

/// The entry in a volume's metadata with the key of an upload, and the position up to which it is stored.
const ENTRY: &str = "trilith.upload";

/// Prints the position at which the upload with this key continues, or nothing if the volume has no such upload.
pub(crate) fn position(pool: &Pool, name: &str, key: &str) -> io::Result<()> {
    let Some(volume) = pool.volume(name, Mode::Read)? else { return Ok(()) };
    stored(&volume, key)?.map_or(Ok(()), |at| writeln!(io::stdout(), "{at}"))
}

fn stored(volume: &Volume<'_>, key: &str) -> io::Result<Option<u64>> {
    Ok(volume.metadata(ENTRY)?.strip_prefix(key).and_then(|it| it.strip_prefix(' ')?.parse().ok()))
}

/// Writes the extents from the input to a volume that is new, or has a part of the upload with this key.
pub(crate) fn receive(pool: &Pool, name: &str, key: &str) -> io::Result<()> {
    let volume = &pool.volume(name, Mode::Write)?.ok_or(ErrorKind::NotFound)?;
    volume.lock()?;
    let is_new = volume.metadata(ENTRY)?.is_empty();
    let done = stored(volume, key)?.or(is_new.then_some(0));
    let mut done = done.ok_or_else(|| io::Error::other("it has a part of another file"))?;
    let save = |at: u64| volume.set_metadata(ENTRY, &format!("{key} {at}"));
    save(done)?;
    let (size, mut input, mut saved) = (volume.size()?, io::stdin().lock(), Instant::now());
    thread::scope(|scope| {
        let mut writes = VecDeque::new();
        let end = loop {
            let (at, data) = match next(&mut input, size) {
                Ok(Some(extent)) => extent,
                end => break end.map(drop),
            };
            let end = at + data.len() as u64;
            let write = move || volume.write_bulk(Writer::Import, at, &data).map(|()| end);
            writes.push_back(scope.spawn(write));
            let oldest = ..writes.len().saturating_sub(AT_ONCE);
            done = writes.drain(oldest).try_fold(done, |_, it| result(it))?;
            if saved.elapsed() >= PERIOD {
                save(done)?;
                saved = Instant::now();
            }
        };
        save(writes.into_iter().try_fold(done, |_, it| result(it))?)?;
        volume.flush().and(end)
    })
}

/// Reads an extent; `None`: the stream is complete.
fn next(input: &mut impl Read, size: u64) -> io::Result<Option<(u64, Vec<u8>)>> {
    let mut header = [0; HEADER];
    input.read_exact(&mut header)?;
    let Some((at, length)) = extents::parse(header, size).map_err(io::Error::other)? else {
        return Ok(None);
    };
    let mut data = vec![0; length];
    input.read_exact(&mut data).map(|()| Some((at, data)))
}

/// Writes the extents of a volume to the output.
pub(crate) fn send(pool: &Pool, name: &str) -> io::Result<()> {
    let volume = &pool.source(name)?.ok_or(ErrorKind::NotFound)?;
    // `Stdout` would search the data for line ends.
    let mut output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    thread::scope(|scope| {
        let ((give, list), mut sent) = (sync_channel(1), 0_u64);
        scope.spawn(move || give.send(volume.changes(None)));
        // Without a valid object map, the list takes minutes for each TiB, and readers limit the silence.
        let mut objects = loop {
            match list.recv_timeout(PERIOD) {
                Err(RecvTimeoutError::Timeout) => {}
                listed => break listed.map_err(io::Error::other)??,
            }
            write(&mut output, sent << ORDER, &volume.object(sent)?)?;
            sent += 1;
        };
        let read = |number: u64| (number << ORDER, scope.spawn(move || volume.object(number)));
        let mut rest = objects.split_off(&sent).into_iter().map(read);
        let mut reads: VecDeque<_> = rest.by_ref().take(AT_ONCE).collect();
        while let Some((at, first)) = reads.pop_front() {
            write(&mut output, at, &result(first)?)?;
            reads.extend(rest.next());
        }
        pool.confirm(name)?;
        output.write_all(&extents::header(volume.size()?, 0))
    })
}

fn write(output: &mut File, at: u64, object: &[u8]) -> io::Result<()> {
    let mut ranges = extents::filled(object);
    if ranges.is_empty() && !object.is_empty() {
        // Readers limit the silence, and a guest may have written terabytes of zeros.
        ranges.push(0..1);
    }
    for range in ranges {
        output.write_all(&extents::header(at + range.start as u64, range.len()))?;
        output.write_all(&object[range])?;
    }
    Ok(())
}
