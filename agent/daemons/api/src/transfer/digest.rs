//! Computes the SHA-256 of a raw disk from its [`extents`].

use aws_lc_rs::digest::{Context, SHA256};
use tokio::task::yield_now;
use trilith_protocol::volumes::extents::{self, BLOCK, HEADER};
use trilith_types::names::hex;

/// The digest of a disk whose extents arrive in ascending order.
pub(crate) struct Digest {
    hash: Context,
    /// The size of the disk in bytes.
    size: u64,
    /// The position at which the present extent ends.
    end: u64,
    /// The number of its bytes that have not arrived.
    missing: usize,
    /// The beginning of the next header.
    header: Vec<u8>,
}

impl Digest {
    pub(crate) fn new(size: u64) -> Self {
        Self { hash: Context::new(&SHA256), size, end: 0, missing: 0, header: Vec::new() }
    }

    /// Takes the next bytes of the stream.
    pub(crate) async fn add(&mut self, mut bytes: &[u8]) -> Result<(), &'static str> {
        while !bytes.is_empty() {
            let (data, rest) = bytes.split_at(self.missing.min(bytes.len()));
            self.hash.update(data);
            self.missing -= data.len();
            let (part, rest) = rest.split_at(rest.len().min(HEADER - self.header.len()));
            self.header.extend_from_slice(part);
            bytes = rest;
            let Ok(header) = <[u8; HEADER]>::try_from(self.header.as_slice()) else { break };
            self.header.clear();
            let (at, length) = extents::parse(header, self.size)?.unwrap_or((self.size, 0));
            let hole = at.checked_sub(self.end).ok_or("the extents are out of order")?;
            self.add_zeros(hole).await;
            (self.end, self.missing) = (at + length as u64, length);
        }
        Ok(())
    }

    async fn add_zeros(&mut self, count: u64) {
        let zeros = vec![0_u8; BLOCK];
        for done in (0..count).step_by(BLOCK) {
            self.hash.update(&zeros[..usize::try_from(count - done).unwrap_or(BLOCK).min(BLOCK)]);
            // A hole can have terabytes, and other requests need this thread.
            yield_now().await;
        }
    }

    /// The digest in hexadecimal digits, after the end of the stream.
    pub(crate) fn finish(self) -> String {
        hex(self.hash.finish().as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn in_pieces(stream: &[u8], length: usize) -> String {
        let mut digest = Digest::new(200_000);
        for piece in stream.chunks(length) {
            digest.add(piece).await.unwrap();
        }
        digest.finish()
    }

    #[tokio::test]
    async fn holes_count_as_zeros_wherever_the_stream_is_cut() {
        let (mut raw, mut stream) = (vec![0_u8; 200_000], Vec::<u8>::new());
        for (at, length) in [(5_usize, 20_usize), (25, 1), (100_000, 3), (200_000, 0)] {
            raw[at..at + length].fill(7);
            stream.extend(extents::header(at as u64, length));
            stream.extend_from_slice(&raw[at..at + length]);
        }
        for length in [1, 7, 1000] {
            assert_eq!(
                in_pieces(&stream, length).await,
                hex(aws_lc_rs::digest::digest(&SHA256, &raw).as_ref())
            );
        }
    }
}
