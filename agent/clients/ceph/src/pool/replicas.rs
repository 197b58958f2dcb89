//! The operations that copies of volumes need: whole objects, the lock, metadata, and the separation of a clone from its parent.

use std::ffi::{CString, c_int, c_void};
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};

use super::{ORDER, Volume, text};
use crate::library::{self, BULK, bytes, done};

impl Volume<'_> {
    /// Reads an object by its number. The last one may be shorter, and later ones are empty.
    pub fn object(&self, number: u64) -> io::Result<Vec<u8>> {
        self.range(number << ORDER, 1 << ORDER)
    }

    /// Reads this number of bytes from a position, or fewer at the end of the volume.
    pub fn range(&self, at: u64, length: usize) -> io::Result<Vec<u8>> {
        let length = length.min(self.size()?.saturating_sub(at).try_into().unwrap_or(usize::MAX));
        let mut data = Vec::<u8>::with_capacity(length);
        if length == 0 {
            return Ok(data);
        }
        let start = data.as_mut_ptr().cast();
        // SAFETY: the volume is open, and `data` has room for the `length` bytes that librbd writes at most.
        let read = bytes(unsafe { library::rbd_read2(self.image, at, length, start, BULK) })?;
        if read != length {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        // SAFETY: librbd has written all these bytes, with zeros for holes.
        unsafe { data.set_len(length) };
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

    /// Reads an entry of the metadata. A missing one is empty.
    pub fn metadata(&self, key: &str) -> io::Result<String> {
        let (key, mut length) = (CString::new(key)?, 256_usize);
        loop {
            let mut value = vec![0; length + 1];
            // SAFETY: the volume is open, the key ends with a zero, and librbd writes at most `length` bytes to `value`, with
            // a zero after them.
            let code = unsafe {
                library::rbd_metadata_get(
                    self.image,
                    key.as_ptr(),
                    value.as_mut_ptr(),
                    &raw mut length,
                )
            };
            // After ERANGE, `length` is the needed length.
            if code != -libc::ERANGE {
                (code != -libc::ENOENT).then(|| done(code)).transpose()?;
                return Ok(text(value.as_ptr()));
            }
        }
    }

    /// Writes an entry of the metadata.
    pub fn set_metadata(&self, key: &str, value: &str) -> io::Result<()> {
        let (key, value) = (CString::new(key)?, CString::new(value)?);
        // SAFETY: the volume is open, and both texts end with a zero and outlive the call.
        done(unsafe { library::rbd_metadata_set(self.image, key.as_ptr(), value.as_ptr()) })
    }
}
