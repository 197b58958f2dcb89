//! Copies a volume into a new one, which shares no data with it.

use std::io::{self, ErrorKind};
use std::thread;

use serde_json::Value;
use trilith_node::ceph::space::Writer;
use trilith_protocol::volumes::extents;

use super::open;
use crate::copy::result;
use crate::pool::{ORDER, Pool, Volume};

/// The entry in the metadata of the new volume with the number of the next object, or [`COMPLETE`].
const ENTRY: &str = "trilith.transfer";
const COMPLETE: &str = "complete";
/// The number of objects in memory.
const AT_ONCE: usize = 4;
/// The number of objects that each thread copies between two changes of [`ENTRY`].
const SHARE: usize = 32;
/// The bytes that [`overwrite`] compares at a time.
const BLOCK: usize = 64 << 10;

/// Copies the objects that are still missing.
pub(super) fn copy(pool: &Pool, from: &str, to: &str, writer: Writer) -> io::Result<()> {
    let target = open(pool, to)?;
    // A VM may use a complete copy. Until then, the lock cuts off the process of a former controller.
    if target.metadata(ENTRY)? != COMPLETE {
        target.lock()?;
    }
    let next = target.metadata(ENTRY)?;
    if next == COMPLETE {
        return Ok(());
    }
    let next: u64 = next.parse().unwrap_or_default();
    let source = pool.source(from)?.ok_or(ErrorKind::NotFound)?;
    let all: Vec<u64> = source.changes(None)?.into_iter().collect();
    pool.meter.begin(all.len() as u64);
    let (copied, rest) = all.split_at(all.partition_point(|it| *it < next));
    for _ in copied {
        pool.meter.step();
    }
    let share = &|objects: &[u64]| {
        objects
            .iter()
            .try_for_each(|it| object(&source, &target, *it, writer).map(|()| pool.meter.step()))
    };
    for batch in rest.chunks(AT_ONCE * SHARE) {
        target.set_metadata(ENTRY, &batch[0].to_string())?;
        thread::scope(|scope| {
            let threads: Vec<_> =
                batch.chunks(SHARE).map(|it| scope.spawn(move || share(it))).collect();
            threads.into_iter().try_for_each(result)
        })?;
        target.flush()?;
    }
    pool.confirm(from)?;
    target.set_metadata(ENTRY, COMPLETE)
}

fn object(source: &Volume<'_>, target: &Volume<'_>, number: u64, writer: Writer) -> io::Result<()> {
    let (data, at) = (source.object(number)?, number << ORDER);
    extents::filled(&data)
        .into_iter()
        .try_for_each(|it| target.write_bulk(writer, at + it.start as u64, &data[it]))
}

/// Gives these objects of a volume the content that they have in another one of the same size. Only differences are written,
/// so all other blocks stay shared with the snapshots.
pub(super) fn overwrite(
    pool: &Pool,
    source: &Volume<'_>,
    target: &Volume<'_>,
    objects: &[u64],
) -> io::Result<()> {
    let share = &|objects: &[u64]| {
        objects.iter().try_for_each(|it| equalise(source, target, *it).map(|()| pool.meter.step()))
    };
    thread::scope(|scope| {
        let shares = objects.chunks(objects.len().div_ceil(AT_ONCE).max(1));
        let threads: Vec<_> = shares.map(|it| scope.spawn(move || share(it))).collect();
        threads.into_iter().try_for_each(result)
    })?;
    target.flush()
}

fn equalise(source: &Volume<'_>, target: &Volume<'_>, number: u64) -> io::Result<()> {
    let (wanted, present) = (source.object(number)?, target.object(number)?);
    let differs = |(wanted, present): (&[u8], &[u8])| wanted != present;
    let blocks = || wanted.chunks(BLOCK).zip(present.chunks(BLOCK));
    let (Some(first), Some(last)) = (blocks().position(differs), blocks().rposition(differs))
    else {
        return Ok(());
    };
    if wanted.iter().all(|byte| *byte == 0) {
        return target.write_zeros(number << ORDER, wanted.len());
    }
    let (from, to) = (first * BLOCK, wanted.len().min((last + 1) * BLOCK));
    target.write((number << ORDER) + from as u64, &wanted[from..to])
}

/// The bytes of all objects that a copy would have.
pub(super) fn used(pool: &Pool, name: &str) -> io::Result<Value> {
    let volume = pool.source(name)?.ok_or(ErrorKind::NotFound)?;
    let objects = volume.changes(None)?.len() as u64;
    Ok(Value::from(objects << ORDER))
}
