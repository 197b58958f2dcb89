//! Reports invalid object maps. With such a map, each list of changes needs a request for every object, but is correct.
//!
//! Copies never rebuild a map: librbd can make a wrong one if the volume is written, flattened or loses a snapshot meanwhile.

use std::io;

use super::Volume;
use crate::library::{self, INVALID_MAP, done};

impl Volume<'_> {
    /// Like [`Self::snapshot`], for a snapshot that changes are listed from. It also reports invalid object maps in the journal.
    pub fn take_base(&self, snapshot: &str) -> io::Result<()> {
        self.snapshot(snapshot)?;
        // The new snapshot has the flags of the volume. A failed check must not stop the copy.
        if self.has_invalid_map().unwrap_or(false) {
            let line = c"the volume %s has an invalid object map, which slows its copies: rebuild it as docs/replication.md describes";
            // SAFETY: both texts end with a zero, and the format takes one text.
            unsafe { libc::syslog(libc::LOG_WARNING, line.as_ptr(), self.name.as_ptr()) };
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

    fn has_invalid_map(&self) -> io::Result<bool> {
        let mut flags = 0;
        // SAFETY: the volume is open, and `flags` is a variable of this function.
        done(unsafe { library::rbd_get_flags(self.image, &raw mut flags) })?;
        Ok(flags & INVALID_MAP != 0)
    }
}
