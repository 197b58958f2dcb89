//! Groups of volumes. A snapshot of a group has all of its volumes at the same moment: librbd takes their exclusive locks
//! first, so that no client writes until all snapshots exist.

use std::ffi::CString;
use std::{io, ptr};

use super::{Pool, set, text, verified};
use crate::library::{self, GroupSnapshot, Member, done};

/// An entry that librbd has not filled in.
const NO_ENTRY: GroupSnapshot = GroupSnapshot { name: ptr::null_mut(), state: 0 };
/// The size of an entry, by which librbd checks that both sides mean the same type.
const ENTRY: usize = size_of::<GroupSnapshot>();

impl Pool {
    /// Creates an empty group. Fails if the name is taken (`AlreadyExists`).
    pub fn create_group(&self, name: &str) -> io::Result<()> {
        let name = CString::new(name)?;
        // SAFETY: the pool's context is open, and the name ends with a zero and outlives the call.
        done(unsafe { library::rbd_group_create(self.context(), name.as_ptr()) })
    }

    /// Removes a group, which may be missing, with its snapshots. Its volumes stay.
    pub fn remove_group(&self, group: &str) -> io::Result<()> {
        let name = CString::new(group)?;
        // SAFETY: the pool's context is open, and the name ends with a zero and outlives the call.
        let removed = done(unsafe { library::rbd_group_remove(self.context(), name.as_ptr()) });
        verified(removed, || Ok(!self.group_snapshots(group)?.is_empty()))
    }

    /// Renames a group. Fails if it does not exist (`NotFound`), or if the name is taken (`AlreadyExists`).
    pub fn rename_group(&self, from: &str, to: &str) -> io::Result<()> {
        let (from, to) = (CString::new(from)?, CString::new(to)?);
        // SAFETY: the pool's context is open, and both names end with a zero and outlive the call.
        done(unsafe { library::rbd_group_rename(self.context(), from.as_ptr(), to.as_ptr()) })
    }

    /// Adds a volume to a group. It may be there already.
    pub fn join(&self, group: &str, volume: &str) -> io::Result<()> {
        let (group, volume) = (CString::new(group)?, CString::new(volume)?);
        let pool = self.context();
        // SAFETY: the pool's context is open, and both names end with a zero and outlive the call.
        done(unsafe { library::rbd_group_image_add(pool, group.as_ptr(), pool, volume.as_ptr()) })
    }

    /// Takes a volume out of a group. Its snapshots in the group stay. Fails if the volume does not exist (`NotFound`).
    pub fn leave(&self, group: &str, volume: &str) -> io::Result<()> {
        let (group, volume) = (CString::new(group)?, CString::new(volume)?);
        let pool = self.context();
        // SAFETY: the pool's context is open, and both names end with a zero and outlive the call.
        done(unsafe {
            library::rbd_group_image_remove(pool, group.as_ptr(), pool, volume.as_ptr())
        })
    }

    /// The names of the volumes in a group.
    pub fn members(&self, group: &str) -> io::Result<Vec<String>> {
        let (group, size) = (CString::new(group)?, size_of::<Member>());
        // A VM has far fewer volumes.
        let mut list = [Member { name: ptr::null_mut(), pool: 0, state: 0 }; 256];
        let (pool, mut count) = (self.context(), list.len());
        // SAFETY: `list` has room for `count` entries, and the name of the group ends with a zero and outlives the call.
        done(unsafe {
            library::rbd_group_image_list(
                pool,
                group.as_ptr(),
                list.as_mut_ptr(),
                size,
                &raw mut count,
            )
        })?;
        let names = list.iter().take(count).map(|entry| text(entry.name)).collect();
        // SAFETY: librbd has allocated the names of the first `count` entries, and nothing refers to them any more.
        unsafe { library::rbd_group_image_list_cleanup(list.as_mut_ptr(), size, count) };
        Ok(names)
    }

    /// Takes a snapshot of all volumes in a group. Fails if the name is taken (`AlreadyExists`).
    pub fn snapshot_group(&self, group: &str, name: &str) -> io::Result<()> {
        let (group, name) = (CString::new(group)?, CString::new(name)?);
        let (pool, flags) = (self.context(), library::SKIP_QUIESCE);
        // SAFETY: the pool's context is open, and both names end with a zero and outlive the call.
        done(unsafe { library::rbd_group_snap_create2(pool, group.as_ptr(), name.as_ptr(), flags) })
    }

    /// Whether a group has a snapshot.
    pub fn has_group_snapshot(&self, group: &str, name: &str) -> io::Result<bool> {
        Ok(self.group_snapshots(group)?.iter().any(|it| it == name))
    }

    /// Removes a snapshot of a group. Both may be missing.
    pub fn remove_group_snapshot(&self, group: &str, name: &str) -> io::Result<()> {
        let exists = || self.has_group_snapshot(group, name);
        let (group, name) = (CString::new(group)?, CString::new(name)?);
        let pool = self.context();
        // SAFETY: the pool's context is open, and both names end with a zero and outlive the call.
        let code = unsafe { library::rbd_group_snap_remove(pool, group.as_ptr(), name.as_ptr()) };
        verified(done(code), exists)
    }

    /// Renames a snapshot of a group. Fails if it does not exist (`NotFound`).
    pub fn rename_group_snapshot(&self, group: &str, from: &str, to: &str) -> io::Result<()> {
        let (group, from, to) = (CString::new(group)?, CString::new(from)?, CString::new(to)?);
        let pool = self.context();
        // SAFETY: the pool's context is open, and all names end with a zero and outlive the call.
        done(unsafe {
            library::rbd_group_snap_rename(pool, group.as_ptr(), from.as_ptr(), to.as_ptr())
        })
    }

    /// Gives all volumes in a group the content and the size that they had at a snapshot. Fails if the group has other
    /// volumes than the snapshot (`InvalidInput`).
    pub fn roll_back_group(&self, group: &str, snapshot: &str) -> io::Result<()> {
        let (group, snapshot) = (CString::new(group)?, CString::new(snapshot)?);
        let pool = self.context();
        // The VM is off until the end, and the default of 10 objects at a time leaves most OSDs idle.
        set(&self.connection.cluster, c"rbd_concurrent_management_ops", c"32")?;
        let (each, meter) = self.meter.callback();
        // SAFETY: the pool's context is open, both names end with a zero, and they and the meter outlive the call.
        done(unsafe {
            library::rbd_group_snap_rollback_with_progress(
                pool,
                group.as_ptr(),
                snapshot.as_ptr(),
                each,
                meter,
            )
        })
    }

    /// The names of all snapshots of a group; none if it does not exist.
    pub fn group_snapshots(&self, group: &str) -> io::Result<Vec<String>> {
        let group = CString::new(group)?;
        let mut list = vec![NO_ENTRY; 64];
        let count = loop {
            let mut count = list.len();
            let (pool, entries) = (self.context(), list.as_mut_ptr());
            // SAFETY: `list` has room for `count` entries, which librbd fills in, and the name of the group ends with a
            // zero and outlives the call.
            let code = unsafe {
                library::rbd_group_snap_list(pool, group.as_ptr(), entries, ENTRY, &raw mut count)
            };
            match done(code) {
                Ok(()) => break count,
                // The list is too short, and `count` is the needed length.
                Err(error) if error.raw_os_error() == Some(libc::ERANGE) => {
                    list.resize(count, NO_ENTRY);
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
                Err(error) => return Err(error),
            }
        };
        let names = list.iter().take(count).map(|entry| text(entry.name)).collect();
        // SAFETY: librbd has allocated the names of the first `count` entries, and nothing refers to them any more.
        unsafe { library::rbd_group_snap_list_cleanup(list.as_mut_ptr(), ENTRY, count) };
        Ok(names)
    }
}
