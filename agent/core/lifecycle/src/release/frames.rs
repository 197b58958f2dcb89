//! Zstd frames (RFC 8878) that a release and its nodes produce alike, byte for byte.
//!
//! In a frame, one changed byte changes everything after it. So a delta between two UKIs is based on the contents of
//! the frames in their initrds, and the node compresses the new contents again. mkosi creates the frames with
//! `zstd -8 -T0`; the library produces the same bytes if it has the same version, 1.5.7 in Debian 13. A release uses
//! this method only for frames that it has reproduced itself.

use std::io::{self, Write};

use zstd::stream::raw::CParameter;
use zstd::stream::write::Encoder;

/// Compression level of mkosi (`CompressLevel=` in `mkosi.conf` and `overlays/initrd/mkosi.conf`). It is the highest
/// level at which a worker takes 8 MiB at a time, and not 16: a node has little memory for this.
const LEVEL: i32 = 8;

/// Returns an encoder that compresses as mkosi does.
///
/// # Errors
/// There is not enough memory.
pub fn encoder<W: Write>(to: W) -> io::Result<Encoder<'static, W>> {
    let mut encoder = Encoder::new(to, LEVEL)?;
    // With workers, zstd splits its input, in the same way for any number of workers.
    encoder.set_parameter(CParameter::NbWorkers(1))?;
    encoder.include_checksum(true)?;
    Ok(encoder)
}
