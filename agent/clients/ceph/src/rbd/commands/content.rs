//! Carries out the commands that read the content of a volume.

use std::io::{self, ErrorKind};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use trilith_node::ceph::space::Writer;

use super::{create, extend, open, transfer};
use crate::pool::Pool;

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
    let least = super::size(pool, from)?.ok_or(ErrorKind::NotFound)?;
    if size < least {
        return Err(io::Error::other(format!("the image has {least} bytes, the disk only {size}")));
    }
    let new = format!("{name}.new");
    create(pool, &new, size, data)?;
    transfer::copy(pool, from, &new, Writer::Import)?;
    pool.rename(&new, name)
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
