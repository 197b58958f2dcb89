//! Reads the snapshots of a volume, and lists their differences.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{CString, c_int, c_void};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use std::{io, ptr};

use trilith_protocol::volumes::snapshots::target;

use super::{Mode, ORDER, Pool, Volume, text, verified};
use crate::library::{self, GroupOrigin, SnapshotEntry, done};

/// A function that gets each changed range of bytes.
type Report<'a> = &'a mut (dyn FnMut(Range<u64>) + Send);

impl Pool {
    /// Opens a volume as it was at its own snapshot with this name, or at that of a group; `None`: there is none. Nothing
    /// reports a later removal of the snapshot, after which reads can return zeros.
    pub fn volume_at(&self, name: &str, snapshot: &str) -> io::Result<Option<Volume<'_>>> {
        let Some(volume) = self.volume(name, Mode::Read)? else { return Ok(None) };
        let Some(id) = volume.snapshots()?.remove(snapshot) else { return Ok(None) };
        volume.select(id)?;
        Ok(Some(volume))
    }

    /// Opens `VOLUME` or `VOLUME@SNAPSHOT` for reading; `None`: there is none.
    pub fn source(&self, name: &str) -> io::Result<Option<Volume<'_>>> {
        match name.split_once('@') {
            Some((volume, snapshot)) => self.volume_at(volume, snapshot),
            None => self.volume(name, Mode::Read),
        }
    }

    /// Checks after the last read that a [source](Self::source) still exists. A snapshot loses its name before its data.
    pub fn confirm(&self, name: &str) -> io::Result<()> {
        self.source(name)?.map(drop).ok_or_else(|| io::Error::other("it was deleted meanwhile"))
    }

    /// Removes those base snapshots of backups whose names match, and completes interrupted removals. The volume may be missing.
    pub fn remove_bases(&self, name: &str, matches: impl Fn(&str) -> bool) -> io::Result<()> {
        let Some(volume) = self.volume(name, Mode::Write)? else { return Ok(()) };
        for (name, id) in volume.snapshots()? {
            if (target(&name).is_some() && matches(&name)) || volume.is_half_removed(id) {
                volume.remove_base(&name, id)?;
            }
        }
        Ok(())
    }
}

impl Volume<'_> {
    /// Makes all further calls refer to the snapshot with this ID.
    fn select(&self, id: u64) -> io::Result<()> {
        // SAFETY: the volume is open.
        done(unsafe { library::rbd_snap_set_by_id(self.image, id) })
    }

    fn remove_base(&self, name: &str, id: u64) -> io::Result<()> {
        // SAFETY: the volume is open.
        let code = unsafe { library::rbd_snap_remove_by_id(self.image, id) };
        // A snapshot of a replica stays in the trash as long as it has clones.
        if code == -libc::EBUSY && self.is_half_removed(id) {
            return Ok(());
        }
        let exists = || Ok(self.snapshots()?.get(name) == Some(&id) && !self.is_half_removed(id));
        verified(done(code), exists)
    }

    /// Whether a snapshot of a backup or of a group is in Ceph's trash. Without clones, its removal was interrupted,
    /// and it would take space for ever.
    fn is_half_removed(&self, id: u64) -> bool {
        let mut name = [0; 256];
        // SAFETY: the volume is open, and librbd writes at most this many bytes to `name`, with a zero at their end.
        let code = unsafe {
            library::rbd_snap_get_trash_namespace(self.image, id, name.as_mut_ptr(), name.len())
        };
        let name = text(name.as_ptr());
        code == 0 && (target(&name).is_some() || name.starts_with(".group."))
    }

    /// The IDs of all snapshots, by name. Those of a group have the name that they have there.
    pub fn snapshots(&self) -> io::Result<BTreeMap<String, u64>> {
        let mut count: c_int = 64;
        let mut list = loop {
            let mut list = vec![
                SnapshotEntry { id: 0, size: 0, name: ptr::null() };
                count.unsigned_abs() as usize
            ];
            // SAFETY: the volume is open, and `list` has room for `count` entries.
            match done(unsafe {
                library::rbd_snap_list(self.image, list.as_mut_ptr(), &raw mut count)
            }) {
                // The list is too short, and `count` is the needed length.
                Err(error) if error.raw_os_error() == Some(libc::ERANGE) => {}
                listed => break listed.map(|()| list)?,
            }
        };
        let entries = list.iter().take_while(|entry| !entry.name.is_null());
        let all = entries
            .map(|it| (self.name_in_group(it.id).unwrap_or_else(|| text(it.name)), it.id))
            .collect();
        // SAFETY: librbd has ended the list with an entry without a name, and nothing refers to the names any more.
        unsafe { library::rbd_snap_list_end(list.as_mut_ptr()) };
        Ok(all)
    }

    fn name_in_group(&self, id: u64) -> Option<String> {
        let mut origin = GroupOrigin { pool: 0, group: ptr::null_mut(), snapshot: ptr::null_mut() };
        let size = size_of::<GroupOrigin>();
        // SAFETY: the volume is open, and `origin` is a variable of this function with this size.
        done(unsafe {
            library::rbd_snap_get_group_namespace(self.image, id, &raw mut origin, size)
        })
        .ok()?;
        let name = text(origin.snapshot);
        // SAFETY: librbd has allocated both names, and nothing refers to them any more.
        unsafe { library::rbd_snap_group_namespace_cleanup(&raw mut origin, size) };
        Some(name)
    }

    /// The numbers of the objects that were written or discarded since an older snapshot, which is not one of a group.
    /// Without a snapshot, all objects that exist, also in the image that the volume was cloned from.
    pub fn changes(&self, since: Option<&str>) -> io::Result<BTreeSet<u64>> {
        let mut objects = BTreeSet::new();
        self.compare(since, 0..self.size()?, true, &mut |it| {
            objects.extend(it.start >> ORDER..it.end.div_ceil(1 << ORDER));
        })?;
        Ok(objects)
    }

    /// The bytes of an object that may differ from such a snapshot, as positions in the volume. This costs one request to an
    /// OSD, which reads no data.
    pub fn extents(&self, since: &str, object: u64) -> io::Result<Vec<Range<u64>>> {
        let (mut all, end) = (Vec::new(), self.size()?.min((object + 1) << ORDER));
        self.compare(Some(since), object << ORDER..end, false, &mut |it| all.push(it))?;
        Ok(all)
    }

    /// Reports the changes in a range of bytes. `uses_maps`: as whole objects, from the object maps if they are valid.
    fn compare(
        &self,
        since: Option<&str>,
        range: Range<u64>,
        uses_maps: bool,
        report: Report<'_>,
    ) -> io::Result<()> {
        unsafe extern "C" fn note(
            at: u64,
            length: usize,
            _exists: c_int,
            report: *mut c_void,
        ) -> c_int {
            // SAFETY: this is the address of `report` below, which outlives all calls.
            let report = unsafe { &*report.cast::<Mutex<Report<'_>>>() };
            let mut report = report.lock().unwrap_or_else(PoisonError::into_inner);
            (*report)(at..at + length as u64);
            0
        }
        let since = since.map(CString::new).transpose()?;
        let mut report: Mutex<Report<'_>> = Mutex::new(report);
        let from = since.as_ref().map_or(ptr::null(), |it| it.as_ptr());
        // SAFETY: the volume is open, the name ends with a zero, and librbd calls `note` only before it returns.
        done(unsafe {
            library::rbd_diff_iterate2(
                self.image,
                from,
                range.start,
                range.end.saturating_sub(range.start),
                1,
                uses_maps.into(),
                note,
                (&raw mut report).cast(),
            )
        })
    }
}
