//! Deleted volumes that snapshots of VMs still have.
//!
//! Ceph can remove the snapshot of a group only while all of its volumes exist. So such a volume loses its present data and
//! its name at once, and goes with its last snapshot.

use std::io;

use trilith_protocol::volumes::snapshots::{Snapshot, target};
use trilith_types::vms::volumes::{DELETED, SEPARATE};

use super::{list, open, remove, rename};
use crate::pool::Pool;

/// Sets a volume aside if snapshots of VMs have it, and returns whether it did. That of a running backup ends by itself.
pub(super) fn set_aside(pool: &Pool, name: &str) -> io::Result<bool> {
    let Some(id) = name.strip_prefix(SEPARATE) else { return Ok(false) };
    let volume = open(pool, name)?;
    let all = volume.snapshots()?;
    let of_vms =
        || all.iter().filter_map(|(label, number)| Some((Snapshot::parse(label)?, number)));
    let is_read = of_vms().any(|(it, _)| target(it.name.as_str()).is_some());
    let Some((_, number)) = of_vms().next().filter(|_| !is_read) else { return Ok(false) };
    volume.resize(0)?;
    drop(volume);
    // A replica can bring the same ID back, but the number of a snapshot never returns.
    rename(pool, name, &format!("{DELETED}{id}-{number}")).map(|()| true)
}

/// Removes the volumes that were set aside and have no snapshots any more.
pub(super) fn sweep(pool: &Pool) -> Result<(), String> {
    for name in list(pool, DELETED)? {
        // Ceph refuses the others, and the next sweep tries again.
        let _ = remove(pool, &name);
    }
    Ok(())
}
