//! Compresses the content of a file into one frame of zstd (RFC 8878). Sectors that would not shrink, as those of an encrypted
//! disk, are only copied.

use std::borrow::Cow;
use std::io::Cursor;

use anyhow::Result;

use crate::SECTOR;

/// zstd's level. Higher ones are slower than the networks of most targets.
const LEVEL: i32 = 1;
/// The magic number, and the flags for a single segment whose size follows in four bytes.
const HEADER: [u8; 5] = [0x28, 0xb5, 0x2f, 0xfd, 0xa0];
/// The bytes of each sector in a sample. They are its last ones, where small files leave zeros.
const SAMPLE: usize = 64;
/// The fewest sectors for which a sample saves time.
const MANY: usize = 64;

fn length(content: &[&[u8]]) -> usize {
    content.iter().map(|it| it.len()).sum()
}

/// The largest size of the frame in bytes.
pub(crate) fn bound(content: &[&[u8]]) -> usize {
    zstd::zstd_safe::compress_bound(length(content))
}

/// Appends the frame with these slices to a file that has the capacity for its [`bound`].
pub(crate) fn append(mut file: Vec<u8>, content: &[&[u8]]) -> Result<Vec<u8>> {
    if is_noise(content)? {
        file.extend_from_slice(&HEADER);
        file.extend_from_slice(&u32::try_from(length(content))?.to_le_bytes());
        for (at, slice) in content.iter().enumerate() {
            // A raw block begins with its size, the type 0, and whether it is the last one.
            let head = (slice.len() << 3) | usize::from(at + 1 == content.len());
            file.extend_from_slice(&head.to_le_bytes()[..3]);
            file.extend_from_slice(slice);
        }
        return Ok(file);
    }
    let whole: Cow<'_, [u8]> =
        if let [only] = content { Cow::Borrowed(*only) } else { Cow::Owned(content.concat()) };
    let (end, mut file) = (file.len() as u64, Cursor::new(file));
    file.set_position(end);
    zstd::bulk::Compressor::new(LEVEL)?.compress_to_buffer(&whole, &mut file)?;
    Ok(file.into_inner())
}

/// Whether the slices are sectors whose sample shrinks by less than 2 %.
fn is_noise(content: &[&[u8]]) -> Result<bool> {
    if content.len() < MANY || content.iter().any(|it| it.len() > SECTOR) {
        return Ok(false);
    }
    let ends: Vec<&[u8]> =
        content.iter().map(|it| &it[it.len().saturating_sub(SAMPLE)..]).collect();
    Ok(zstd::bulk::compress(&ends.concat(), LEVEL)?.len() * 50 > length(&ends) * 49)
}

/// The content of a frame; `None`: it is not valid, or has more than `most` bytes.
pub(crate) fn unpack(frame: &[u8], most: u64) -> Option<Vec<u8>> {
    let size = zstd::zstd_safe::get_frame_content_size(frame).ok()??.min(most);
    zstd::bulk::decompress(frame, size.try_into().ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_random_sectors_skip_the_compression_and_zstd_reads_both_kinds() {
        for random in [100, 90] {
            let mut data = vec![7_u8; 100 * SECTOR];
            blake3::Hasher::new().finalize_xof().fill(&mut data[..random * SECTOR]);
            let content: Vec<&[u8]> = data.chunks(SECTOR).collect();
            assert_eq!(is_noise(&content).unwrap(), random == 100);
            let frame = append(Vec::with_capacity(bound(&content)), &content).unwrap();
            assert!(frame.len() < (random + 1) * SECTOR);
            assert!(unpack(&frame, 1 << 20).unwrap() == data);
        }
    }
}
