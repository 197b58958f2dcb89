//! The operations that copies of volumes need: whole objects, the lock, metadata, and the separation of a clone from its parent.

use std::ffi::{CString, c_int, c_void};
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};

use super::{ORDER, Volume, text};
use crate::library::{self, done};

impl Volume<'_> {
    /// Reads an object by its number. The last one may be shorter, and later ones are empty.
    pub fn object(&self, number: u64) -> io::Result<Vec<u8>> {
        let at = number << ORDER;
        let mut data =
            vec![0; self.size()?.saturating_sub(at).min(1 << ORDER).try_into().unwrap_or(0)];
        if !data.is_empty() && self.read(at, &mut data)? != data.len() {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        Ok(data)
    }

    /// Keeps all other writers out until the volume is closed, so it must not be the disk of a VM. Ceph cuts off a former holder
    /// of the lock that has been silent for half a minute.
    pub fn lock(&self) -> io::Result<()> {
        // SAFETY: the volume is open, and 0 is `RBD_LOCK_MODE_EXCLUSIVE`.
        done(unsafe { library::rbd_lock_acquire(self.image, 0) })
    }

    /// Copies the data of its parent into a clone. A VM may use the volume meanwhile. It is no error if there is no parent.
    /// The work ends early when `stops` is set, and the next call continues it.
    pub fn flatten(&self, stops: &'static AtomicBool) -> io::Result<()> {
        unsafe extern "C" fn goes_on(_done: u64, _total: u64, stops: *mut c_void) -> c_int {
            // SAFETY: this is the address of `stops`, which is static.
            if unsafe { &*stops.cast::<AtomicBool>() }.load(Ordering::Relaxed) {
                -libc::ECANCELED
            } else {
                0
            }
        }
        // SAFETY: the volume is open, and librbd only passes the address on to `goes_on`.
        let code = unsafe {
            library::rbd_flatten_with_progress(self.image, goes_on, stops.as_ptr().cast())
        };
        if code == -libc::EINVAL { Ok(()) } else { done(code) }
    }

    /// Looks up each object, and enters those that exist in the object map. It is no error if there is no map.
    pub fn rebuild_object_map(&self) -> io::Result<()> {
        let (each, meter) = self.pool.meter.callback();
        // SAFETY: the volume is open, and the meter outlives the call.
        let code = unsafe { library::rbd_rebuild_object_map(self.image, each, meter) };
        if code == -libc::EINVAL { Ok(()) } else { done(code) }
    }

    /// Reads an entry of the metadata with less than 256 bytes. A missing one is empty.
    pub fn metadata(&self, key: &str) -> io::Result<String> {
        let (key, mut value) = (CString::new(key)?, [0; 256]);
        let mut length = value.len();
        // SAFETY: the volume is open, the key ends with a zero, and librbd writes at most `length` bytes to `value`, with a
        // zero at their end.
        let code = unsafe {
            library::rbd_metadata_get(self.image, key.as_ptr(), value.as_mut_ptr(), &raw mut length)
        };
        (code != -libc::ENOENT).then(|| done(code)).transpose()?;
        Ok(text(value.as_ptr()))
    }

    /// Writes an entry of the metadata.
    pub fn set_metadata(&self, key: &str, value: &str) -> io::Result<()> {
        let (key, value) = (CString::new(key)?, CString::new(value)?);
        // SAFETY: the volume is open, and both texts end with a zero and outlive the call.
        done(unsafe { library::rbd_metadata_set(self.image, key.as_ptr(), value.as_ptr()) })
    }
}
