//! A file without its holes, as a stream between `trilith`, the API and `trilith-rbd`.
//!
//! Each extent is its position and its length, as big-endian numbers of eight bytes, and then its
//! data. The last extent is empty, and its position is the size of the file.

use std::ops::Range;

/// The media type of the stream.
pub const MEDIA_TYPE: &str = "application/vnd.trilith.extents";
/// The HTTP header of an upload: `DIGEST SIZE KIND`, with the kind `raw` or `file`.
pub const UPLOAD: &str = "trilith-upload";
/// The HTTP header with the position at which an upload continues.
pub const OFFSET: &str = "trilith-offset";
/// The HTTP header of an upload to an import, if further requests bring more extents.
pub const MORE: &str = "trilith-more";
/// The HTTP header of an export, with the size of the disk in bytes.
pub const SIZE: &str = "trilith-size";
/// The number of bytes before the data of an extent.
pub const HEADER: usize = 16;
/// The longest extent in bytes: an object in Ceph.
pub const LONGEST: usize = 4 << 20;
/// The shortest hole in bytes. Each extent costs a request to Ceph.
pub const BLOCK: usize = 64 << 10;

/// The bytes before the data of an extent.
pub fn header(at: u64, length: usize) -> [u8; HEADER] {
    ((u128::from(at) << 64) | length as u128).to_be_bytes()
}

/// The position and the length of an extent in a file of this size; `None`: the stream is complete.
pub fn parse(header: [u8; HEADER], size: u64) -> Result<Option<(u64, usize)>, &'static str> {
    let both = u128::from_be_bytes(header);
    match (u64::try_from(both >> 64), usize::try_from(both & u128::from(u64::MAX))) {
        (Ok(at), Ok(0)) if at == size => Ok(None),
        (Ok(at), Ok(length @ 1..=LONGEST)) if length as u64 <= size.saturating_sub(at) => {
            Ok(Some((at, length)))
        }
        _ => Err("an extent is empty, longer than 4 MiB, or beyond the end of the disk"),
    }
}

/// The ranges between the blocks that have only zeros.
pub fn filled(data: &[u8]) -> Vec<Range<usize>> {
    let mut all: Vec<Range<usize>> = Vec::new();
    for (at, block) in (0..).step_by(BLOCK).zip(data.chunks(BLOCK)) {
        // A comparison of slices is fast even without optimisation.
        if block[0] == 0 && block.starts_with(&block[1..]) {
            continue;
        }
        match all.last_mut() {
            Some(last) if last.end == at => last.end += block.len(),
            _ => all.push(at..at + block.len()),
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_extent_lies_within_its_file() {
        let size = 1 << 40;
        assert_eq!(parse(header(size - 2, 2), size), Ok(Some((size - 2, 2))));
        assert_eq!(parse(header(size, 0), size), Ok(None));
        for (at, length) in [(0, 0), (size - 1, 2), (u64::MAX, 1), (0, LONGEST + 1)] {
            assert!(parse(header(at, length), size).is_err());
        }
    }

    #[test]
    fn blocks_of_zeros_are_left_out() {
        let mut data = vec![0; 3 * BLOCK + 1];
        for at in [BLOCK - 1, BLOCK, 3 * BLOCK] {
            data[at] = 1;
        }
        assert_eq!(filled(&data), [0..2 * BLOCK, 3 * BLOCK..data.len()]);
    }
}
