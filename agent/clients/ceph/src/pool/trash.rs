//! Removed volumes that Ceph has kept for their clones.
//!
//! Ceph removes such a parent together with its last clone, but tries only once. If another client has the parent open at
//! that moment, as when two clones are removed at the same time, the parent would take space for ever.

use std::ffi::CString;
use std::io;
use std::ptr;

use super::{NO_ENTRY, Pool, Volume, text};
use crate::library::{self, Image, TrashEntry, done};

/// How often a removal is tried. Two programs that try at the same time can both fail.
const TRIES: usize = 3;

impl Pool {
    /// Removes the parents that have no clones any more. Volumes that people have moved to Ceph's trash stay.
    ///
    /// # Errors
    /// The trash cannot be listed. A parent that cannot be removed is no error: the next call tries again.
    pub fn remove_unused_parents(&self) -> io::Result<()> {
        for id in self.removed_parents()? {
            let id = CString::new(id)?;
            let _is_done = (0..TRIES).any(|_| self.remove_unused(&id).is_ok());
        }
        Ok(())
    }

    fn remove_unused(&self, id: &CString) -> io::Result<()> {
        if self.has_clones(id)? {
            return Ok(());
        }
        let (each, meter) = self.meter.callback();
        // SAFETY: the pool's context is open, the ID ends with a zero, and it and the meter outlive the call.
        done(unsafe {
            library::rbd_trash_remove_with_progress(self.context(), id.as_ptr(), false, each, meter)
        })
    }

    fn has_clones(&self, id: &CString) -> io::Result<bool> {
        let (mut image, mut count): (Image, _) = (ptr::null_mut(), 0);
        // SAFETY: the pool's context is open, the ID ends with a zero, and `image` is a variable of this function.
        done(unsafe {
            library::rbd_open_by_id_read_only(
                self.context(),
                id.as_ptr(),
                &raw mut image,
                ptr::null(),
            )
        })?;
        let volume = Volume { image, pool: self, name: id.clone() };
        // SAFETY: the volume is open. With a length of 0, librbd only writes the needed length to `count`, and fails with
        // ERANGE if it is not 0.
        let code =
            unsafe { library::rbd_list_children3(volume.image, ptr::null_mut(), &raw mut count) };
        if code == -libc::ERANGE { Ok(true) } else { done(code).map(|()| false) }
    }

    /// The IDs of the volumes that were removed while they had clones.
    fn removed_parents(&self) -> io::Result<Vec<String>> {
        let mut count = 64;
        let mut list = loop {
            let mut list = vec![TrashEntry { names: NO_ENTRY, source: 0, times: [0; 2] }; count];
            // SAFETY: `list` has room for `count` entries, which librbd fills in (librbd.h, rbd_trash_list).
            let code = unsafe {
                library::rbd_trash_list(self.context(), list.as_mut_ptr(), &raw mut count)
            };
            // With ERANGE, the list is too short, and `count` is the needed length.
            if code != -libc::ERANGE {
                break done(code).map(|()| list)?;
            }
        };
        let parents = list.iter().take(count).filter(|it| it.source == library::REMOVED_PARENT);
        let ids = parents.map(|it| text(it.names.id)).collect();
        // SAFETY: librbd has allocated the texts of the first `count` entries, and nothing refers to them any more.
        unsafe { library::rbd_trash_list_cleanup(list.as_mut_ptr(), count) };
        Ok(ids)
    }
}
