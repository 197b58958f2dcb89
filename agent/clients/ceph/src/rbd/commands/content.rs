//! Carries out the commands that read the content of a volume.

use std::io::{self, ErrorKind};
use std::thread;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use trilith_core::cluster::vms::extents;

use super::{create, extend, open};
use crate::copy::result;
use crate::pool::{ORDER, Pool, Volume};

/// The entry in the metadata of a copy with the number of the first object that it may lack.
const COPIED: &str = "trilith.copied";
/// The number of objects that are copied at the same time.
const AT_ONCE: usize = 4;

/// Copies a snapshot. The volume gets its name last, and an interrupted copy continues.
pub(super) fn duplicate(
    pool: &Pool,
    from: &str,
    name: &str,
    size: u64,
    data: Option<&str>,
) -> io::Result<()> {
    if let Some(now) = super::size(pool, name)? {
        return extend(pool, name, (now, size));
    }
    let source = pool.source(from)?.ok_or(ErrorKind::NotFound)?;
    let least = source.size()?;
    if size < least {
        return Err(io::Error::other(format!("the image has {least} bytes, the disk only {size}")));
    }
    let new = format!("{name}.new");
    create(pool, &new, size, data)?;
    let target = open(pool, &new)?;
    let first: u64 = target.metadata(COPIED)?.parse().unwrap_or_default();
    let objects: Vec<u64> = source.changes(None)?.range(first..).copied().collect();
    pool.meter.begin(objects.len().div_ceil(AT_ONCE) as u64);
    for some in objects.chunks(AT_ONCE) {
        copy(&source, &target, some)?;
        some.last().map_or(Ok(()), |last| target.set_metadata(COPIED, &(last + 1).to_string()))?;
        pool.meter.step();
    }
    drop(target);
    pool.confirm(from)?;
    pool.rename(&new, name)
}

/// Copies objects at the same time, without their holes.
fn copy(source: &Volume<'_>, target: &Volume<'_>, objects: &[u64]) -> io::Result<()> {
    let one = &|number: u64| -> io::Result<()> {
        let object = source.object(number)?;
        let mut ranges = extents::filled(&object).into_iter();
        ranges.try_for_each(|it| target.write((number << ORDER) + it.start as u64, &object[it]))
    };
    thread::scope(|scope| {
        let running: Vec<_> = objects.iter().map(|&it| scope.spawn(move || one(it))).collect();
        running.into_iter().try_for_each(result)
    })?;
    target.flush()
}

/// Reads the first object of a volume.
pub(super) fn read(pool: &Pool, name: &str) -> io::Result<String> {
    Ok(encode(&pool.source(name)?.ok_or(ErrorKind::NotFound)?.object(0)?))
}

fn encode(object: &[u8]) -> String {
    let end = object.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    BASE64_STANDARD.encode(&object[..end])
}

/// Replaces the first object of a volume with a single write, which Ceph carries out completely or not at all.
pub(super) fn replace(pool: &Pool, name: &str, old: &str, data: &str) -> io::Result<()> {
    let mut data = BASE64_STANDARD.decode(data).map_err(io::Error::other)?;
    let volume = open(pool, name)?;
    volume.lock()?;
    let present = volume.object(0)?;
    if encode(&present) != old {
        return Err(io::Error::other("it has changed meanwhile"));
    }
    if data.len() > present.len() {
        return Err(io::Error::other("the data is too long"));
    }
    data.resize(present.len(), 0);
    volume.write(0, &data)?;
    volume.flush()
}
