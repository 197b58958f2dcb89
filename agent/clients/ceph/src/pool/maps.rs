//! Finds and rebuilds invalid object maps. With such a map, each list of changes needs a request for every object.
//!
//! librbd can lose the mark of a change if a VM writes, or a snapshot is removed, during a rebuild. So the maps are not used
//! from the beginning of a repair until those of all snapshots, with a new one, were rebuilt without a removal.

use std::io::{self, ErrorKind};

use super::{Mode, Volume};
use crate::library::{self, INVALID_MAP, done};

/// The entry of the metadata that has the name of the new snapshot until a repair is complete.
const REPAIR: &str = "trilith.repair";

impl Volume<'_> {
    /// Like [`Self::snapshot`], for a snapshot that changes are listed from. It also repairs invalid object maps, which takes
    /// minutes on a large volume. The next call repeats a repair that has failed.
    pub fn take_base(&self, snapshot: &str) -> io::Result<()> {
        let repairs = self.begin_repair(snapshot).unwrap_or(false);
        self.snapshot(snapshot)?;
        if repairs {
            // After an error, the lists of changes are slow but correct.
            let _ = self.complete_repair(snapshot);
        }
        Ok(())
    }

    /// Looks up each object, and enters those that exist in the object map. It is no error if there is no map.
    pub fn rebuild_object_map(&self) -> io::Result<()> {
        let (each, meter) = self.pool.meter.callback();
        // SAFETY: the volume is open, and the meter outlives the call.
        let code = unsafe { library::rbd_rebuild_object_map(self.image, each, meter) };
        if code == -libc::EINVAL { Ok(()) } else { done(code) }
    }

    /// Whether the object maps may lack changes although librbd takes them for valid.
    pub(super) fn is_under_repair(&self) -> io::Result<bool> {
        Ok(!self.metadata(REPAIR)?.is_empty())
    }

    /// Rebuilds the map of the volume itself if it is invalid. Returns whether the snapshots need new maps.
    fn begin_repair(&self, snapshot: &str) -> io::Result<bool> {
        let is_invalid = self.has_invalid_map()?;
        let is_due = is_invalid || self.is_under_repair()? || self.has_invalid_snapshot()?;
        if is_due {
            self.set_metadata(REPAIR, snapshot)?;
        }
        if is_invalid {
            self.rebuild_object_map()?;
        }
        Ok(is_due)
    }

    fn complete_repair(&self, snapshot: &str) -> io::Result<()> {
        let other = self.reopen(Mode::Write)?;
        let before = other.snapshot_list()?;
        for (_, id) in &before {
            other.select(*id)?;
            other.rebuild_object_map()?;
        }
        let after = self.reopen(Mode::Read)?.snapshot_list()?;
        if before.iter().all(|it| after.contains(it)) && self.metadata(REPAIR)? == snapshot {
            self.set_metadata(REPAIR, "")?;
        }
        Ok(())
    }

    /// The removal of a snapshot with an invalid map invalidates the next map, so the fault does not end with the snapshot.
    fn has_invalid_snapshot(&self) -> io::Result<bool> {
        let other = self.reopen(Mode::Read)?;
        for (_, id) in other.snapshot_list()? {
            other.select(id)?;
            if other.has_invalid_map()? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn has_invalid_map(&self) -> io::Result<bool> {
        let mut flags = 0;
        // SAFETY: the volume is open, and `flags` is a variable of this function.
        done(unsafe { library::rbd_get_flags(self.image, &raw mut flags) })?;
        Ok(flags & INVALID_MAP != 0)
    }

    fn reopen(&self, mode: Mode) -> io::Result<Self> {
        Ok(self.pool.open_volume(self.name.clone(), None, mode)?.ok_or(ErrorKind::NotFound)?)
    }
}
