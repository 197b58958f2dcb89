//! Decompresses a zstd stream, and writes the result to its place.

use anyhow::Result;
use trilith_lifecycle::release::WINDOW;
use zstd::stream::raw::{DParameter, Decoder, InBuffer, Operation as _, OutBuffer};

use super::Place;
use crate::source::Bad;

/// The number of bytes to write at a time.
const STEP: usize = 256 << 10;

/// A stream that is being decompressed.
pub(super) struct Unpack<'a> {
    decoder: Decoder<'static>,
    to: &'a Place,
    /// The expected size of the result in bytes.
    size: u64,
    /// The number of bytes written so far.
    done: u64,
    step: Vec<u8>,
}

impl<'a> Unpack<'a> {
    pub(super) fn new(to: &'a Place, size: u64) -> Result<Self> {
        let mut decoder = Decoder::new()?;
        decoder.set_parameter(DParameter::WindowLogMax(WINDOW))?;
        Ok(Self { decoder, to, size, done: 0, step: vec![0; STEP] })
    }

    /// Decompresses more input, and returns the number of bytes written so far.
    pub(super) fn add(&mut self, bytes: &[u8]) -> Result<u64> {
        let mut input = InBuffer::around(bytes);
        loop {
            let mut output = OutBuffer::around(self.step.as_mut_slice());
            let run = self.decoder.run(&mut input, &mut output);
            run.map_err(|error| Bad(format!("cannot decompress the download: {error}")))?;
            let (written, full) = (output.pos(), output.pos() == output.capacity());
            if self.done + written as u64 > self.size {
                return Err(Bad(format!(
                    "the decompressed download is larger than {} bytes",
                    self.size
                ))
                .into());
            }
            self.to.write(self.done, &self.step[..written])?;
            self.done += written as u64;
            if !full && input.pos() == input.src.len() {
                return Ok(self.done);
            }
        }
    }

    /// Checks that the result is complete.
    pub(super) fn finish(self) -> Result<(), Bad> {
        if self.done == self.size {
            return Ok(());
        }
        Err(Bad(format!(
            "the decompressed download has {} bytes instead of {}",
            self.done, self.size
        )))
    }
}
