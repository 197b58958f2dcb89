//! Reads the used space from object maps, and reports invalid ones. With such a map, each list of changes needs a request for every object, but is correct.
//!
//! Copies never rebuild a map: librbd can make a wrong one if the volume is written, flattened or loses a snapshot meanwhile.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::io::{self, ErrorKind};

use trilith_protocol::volumes::object_map::ObjectMap;
use trilith_protocol::volumes::usage::{Measure, SnapshotUse};

use super::{Pool, Volume, text};
use crate::library::{self, INVALID_MAP, bytes, done};
use crate::rados::{rados_read, rados_stat};

impl Volume<'_> {
    /// Like [`Self::snapshot`], for a snapshot that changes are listed from. It also reports invalid object maps in the journal.
    pub fn take_base(&self, snapshot: &str) -> io::Result<()> {
        self.snapshot(snapshot)?;
        // The new snapshot has the flags of the volume. A failed check must not stop the copy.
        if self.has_invalid_map().unwrap_or(false) {
            let line = c"the volume %s has an invalid object map, which slows its copies: rebuild it as docs/reference/replication.md describes";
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

    /// The space that the volume and its snapshots take. This reads one object map for each, and no data. librbd could
    /// not compare the snapshots of groups.
    pub fn measure(&self) -> io::Result<Measure> {
        let (maps, size) = (format!("rbd_object_map.{}", self.id()?), self.size()?);
        let mut newer = self.pool.object_map(&maps)?;
        let mut measure = Measure {
            used: newer.used().min(size),
            is_open: self.watchers()? > 0,
            ..Measure::default()
        };
        let ids = self.snapshots()?.into_iter().map(|(name, id)| (id, name));
        for (id, name) in ids.collect::<BTreeMap<_, _>>().into_iter().rev() {
            let map = self.pool.object_map(&format!("{maps}.{id:016x}"))?;
            let used = map.replaced_in(&newer).min(size);
            measure.snapshots.insert(name, SnapshotUse { used, created: self.creation_of(id)? });
            newer = map;
        }
        Ok(measure)
    }

    fn id(&self) -> io::Result<String> {
        let mut id = [0; 64];
        // SAFETY: the volume is open, and librbd writes at most this many bytes to `id`, with a zero at their end.
        done(unsafe { library::rbd_get_id(self.image, id.as_mut_ptr(), id.len()) })?;
        Ok(text(id.as_ptr()))
    }

    /// The time of a snapshot that this volume has listed, in seconds since 1970-01-01 UTC.
    fn creation_of(&self, snapshot: u64) -> io::Result<u64> {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the volume is open, and `time` is a variable of this function. librbd asserts that it knows the snapshot,
        // and a volume that is open for reading never refreshes its list.
        done(unsafe { library::rbd_snap_get_timestamp(self.image, snapshot, &raw mut time) })?;
        Ok(time.tv_sec.try_into().unwrap_or_default())
    }

    fn has_invalid_map(&self) -> io::Result<bool> {
        let mut flags = 0;
        // SAFETY: the volume is open, and `flags` is a variable of this function.
        done(unsafe { library::rbd_get_flags(self.image, &raw mut flags) })?;
        Ok(flags & INVALID_MAP != 0)
    }
}

impl Pool {
    /// Reads the object map with this name. A missing one is empty.
    fn object_map(&self, name: &str) -> io::Result<ObjectMap> {
        let name = CString::new(name)?;
        let (mut size, mut time) = (0, 0);
        // SAFETY: the pool's context is open, the name ends with a zero, and both results are variables of this function.
        let code =
            unsafe { rados_stat(self.context(), name.as_ptr(), &raw mut size, &raw mut time) };
        match done(code) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(ObjectMap::default()),
            found => found?,
        }
        let mut data = vec![0_u8; usize::try_from(size).map_err(io::Error::other)?];
        let start = data.as_mut_ptr().cast();
        // SAFETY: as above, and librados writes at most `data.len()` bytes to `data`.
        let code = unsafe { rados_read(self.context(), name.as_ptr(), start, data.len(), 0) };
        data.truncate(bytes(code as isize)?);
        ObjectMap::parse(&data)
            .ok_or_else(|| io::Error::other("its object map has an unknown form"))
    }
}
