//! Sends a command to the monitors. `ceph_mon_command_without_data` of the crate `ceph` 3.2.5 frees the text of a
//! refusal before it copies it, and so returns random data or crashes. This module calls librados itself instead.

use std::ffi::{CString, c_char};
use std::io;
use std::ptr;
use std::slice;

use libc::size_t;

use crate::rados::{Rados, rados_buffer_free, rados_mon_command, rados_osd_command};

/// Bytes that librados has allocated.
struct Buffer {
    start: *mut c_char,
    length: size_t,
}

impl Buffer {
    /// A buffer for librados to fill in.
    const fn empty() -> Self {
        Self { start: ptr::null_mut(), length: 0 }
    }

    fn bytes(&self) -> &[u8] {
        if self.start.is_null() {
            return &[];
        }
        // SAFETY: librados returns a start that is not null together with the length of the memory that it allocated
        // there, and nothing else writes to it or frees it (librados.h, rados_mon_command).
        unsafe { slice::from_raw_parts(self.start.cast(), self.length) }
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if !self.start.is_null() {
            // SAFETY: the memory comes from librados and is freed once, and no reference to it outlives this value
            // (librados.h, rados_buffer_free).
            unsafe { rados_buffer_free(self.start) };
        }
    }
}

/// Sends a command with its input to the monitors or to one OSD (librados.h, `rados_mon_command`), and returns the answer.
///
/// # Errors
/// The text of the monitors' refusal, or the meaning of the error number if there is no text.
pub fn ask(
    cluster: &Rados,
    osd: Option<i32>,
    command: &str,
    input: &str,
) -> Result<Vec<u8>, String> {
    let command =
        CString::new(command).map_err(|_| "the command contains a zero byte".to_owned())?;
    let mut first = command.as_ptr();
    let (mut answer, mut said) = (Buffer::empty(), Buffer::empty());
    let (rados, words, data, size) =
        (*cluster.inner(), &raw mut first, input.as_ptr().cast(), input.len());
    let (out, text) = (
        (&raw mut answer.start, &raw mut answer.length),
        (&raw mut said.start, &raw mut said.length),
    );
    let code = match osd {
        // SAFETY: the connection is open as long as `cluster` lives. There is one command, which ends with a zero. It outlives
        // the call, as does the input with its size. The last four arguments are variables of this function, which librados
        // fills in.
        None => unsafe {
            rados_mon_command(rados, words, 1, data, size, out.0, out.1, text.0, text.1)
        },
        // SAFETY: as above. An OSD that does not exist is an error code.
        Some(osd) => unsafe {
            rados_osd_command(rados, osd, words, 1, data, size, out.0, out.1, text.0, text.1)
        },
    };
    if code >= 0 {
        return Ok(answer.bytes().to_vec());
    }
    let said = String::from_utf8_lossy(said.bytes()).into_owned();
    Err(if said.is_empty() { io::Error::from_raw_os_error(-code).to_string() } else { said })
}
