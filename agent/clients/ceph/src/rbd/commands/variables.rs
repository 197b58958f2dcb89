//! Changes the UEFI variables of a VM that is off.

use std::io;

use trilith_protocol::volumes::variables::{EXTENT, enrolled};

use super::{Pool, failed, open};

/// Adds the missing certificates. The variables are in one object of Ceph, so the write is atomic.
pub(super) fn enroll(pool: &Pool, name: &str) -> Result<(), String> {
    let change = || {
        let (volume, mut flash) = (open(pool, name)?, vec![0; EXTENT]);
        let length = volume.read(0, &mut flash)?;
        flash.truncate(length);
        volume.write(0, &enrolled(&flash).map_err(io::Error::other)?)?;
        volume.flush()
    };
    change().map_err(failed("add certificates to", name))
}
