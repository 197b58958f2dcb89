//! Removes volumes, also from a full pool, and verifies removals.
//!
//! A removal in librbd has several steps, and returns the error of the last one. After a step has failed, the next one often
//! finds nothing, so "not found" does not prove that anything is gone. Only a new list does.

use std::ffi::CString;
use std::io::{self, ErrorKind};
use std::ptr;

use super::Pool;
use crate::library::{self, done};
use crate::rados::{
    rados_create_write_op, rados_release_write_op, rados_write_op_create, rados_write_op_operate,
};

impl Pool {
    /// Removes a volume, which may be missing. Fails if a client has it open (`ResourceBusy`) or it has snapshots
    /// (`DirectoryNotEmpty`).
    pub fn remove(&self, volume: &str) -> io::Result<()> {
        self.create_trash()?;
        let name = CString::new(volume)?;
        let (each, meter) = self.meter.callback();
        // SAFETY: the pool's context is open, the name ends with a zero, and it and the meter outlive the call.
        let removed = done(unsafe {
            library::rbd_remove_with_progress(self.context(), name.as_ptr(), each, meter)
        });
        // The list also has the volumes whose removal has begun.
        verified(removed, || Ok(self.names()?.iter().any(|it| it == volume)))
    }

    /// Creates the empty object that lists Ceph's trash, unless it exists. Each removal passes through it, and librbd cannot
    /// create it in a full pool.
    fn create_trash(&self) -> io::Result<()> {
        // SAFETY: this only allocates an operation.
        let operation = unsafe { rados_create_write_op() };
        // SAFETY: the operation exists. 0 is `LIBRADOS_CREATE_IDEMPOTENT`, and the category may be null.
        unsafe { rados_write_op_create(operation, 0, ptr::null()) };
        // SAFETY: the operation exists, the pool's context is open, the name ends with a zero, and the time may be null.
        let code = unsafe {
            rados_write_op_operate(
                operation,
                self.context(),
                c"rbd_trash".as_ptr(),
                ptr::null_mut(),
                library::FULL_FORCE,
            )
        };
        // SAFETY: the operation has ended, and is released once.
        unsafe { rados_release_write_op(operation) };
        done(code)
    }
}

/// The result of a removal. Success and "not found" count only if the object no longer `exists`.
pub(super) fn verified(
    removed: io::Result<()>,
    exists: impl FnOnce() -> io::Result<bool>,
) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ if exists()? => Err(io::Error::other("Ceph still has it after its removal")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removal_is_done_only_if_the_object_is_gone() {
        let failed = |kind: ErrorKind| Err(io::Error::from(kind));
        assert!(verified(failed(ErrorKind::NotFound), || Ok(false)).is_ok());
        for removed in [Ok(()), failed(ErrorKind::NotFound)] {
            assert_eq!(verified(removed, || Ok(true)).unwrap_err().kind(), ErrorKind::Other);
        }
        assert!(verified(Ok(()), || Err(ErrorKind::TimedOut.into())).is_err());
        assert!(verified(failed(ErrorKind::StorageFull), || Ok(false)).is_err());
    }
}
