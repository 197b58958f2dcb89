//! Reads the hash of each block of a root from its dm-verity hash tree, to verify blocks from other nodes. The tree
//! itself is verified before.

use anyhow::Result;
use aws_lc_rs::digest::{Context, Digest, SHA256, SHA256_OUTPUT_LEN};

use super::Place;
use crate::source::Bad;

/// The size of a block, in the root and in the tree.
pub(super) const BLOCK: usize = 4096;
/// The number of hashes in a block.
const PER_BLOCK: u64 = (BLOCK / SHA256_OUTPUT_LEN) as u64;
/// The largest number of blocks in a root: 16 GiB.
const MOST: u64 = 4 << 20;
/// The tree begins with a superblock, which fills a block (cryptsetup, `lib/verity/verity.c`).
const MAGIC: &[u8] = b"verity\0\0";
const ALGORITHM: &[u8] = b"sha256\0";
const LONGEST_SALT: usize = 256;

/// The hashes of all blocks of a root.
pub(super) struct Leaves {
    salt: Vec<u8>,
    hashes: Vec<u8>,
    /// The numbers of the blocks, sorted by their hashes.
    order: Vec<u32>,
}

impl Leaves {
    /// Reads a hash tree.
    pub(super) fn read(tree: &Place) -> Result<Self> {
        let mut head = vec![0; BLOCK];
        tree.read(0, &mut head)?;
        let (blocks, salt) = superblock(&head)?;
        let mut hashes = vec![0; usize::try_from(blocks)? * SHA256_OUTPUT_LEN];
        tree.read(bottom(blocks) * BLOCK as u64, &mut hashes)?;
        let mut order: Vec<u32> = (0..u32::try_from(blocks)?).collect();
        order.sort_unstable_by_key(|at| one(&hashes, *at));
        Ok(Self { salt, hashes, order })
    }

    /// Returns the number of blocks.
    pub(super) fn count(&self) -> usize {
        self.order.len()
    }

    /// Whether this is the block with this number.
    pub(super) fn is(&self, number: usize, block: &[u8]) -> bool {
        let known = u32::try_from(number).map(|number| one(&self.hashes, number));
        known.is_ok_and(|known| known == self.hash(block).as_ref())
    }

    /// Returns the numbers of all blocks with this content.
    pub(super) fn places(&self, block: &[u8]) -> impl Iterator<Item = usize> {
        let hash = self.hash(block);
        let first = self.order.partition_point(|at| one(&self.hashes, *at) < hash.as_ref());
        let rest = self.order[first..].iter();
        let same = rest.take_while(move |at| one(&self.hashes, **at) == hash.as_ref());
        same.filter_map(|at| usize::try_from(*at).ok())
    }

    fn hash(&self, block: &[u8]) -> Digest {
        let mut context = Context::new(&SHA256);
        context.update(&self.salt);
        context.update(block);
        context.finish()
    }
}

fn one(hashes: &[u8], number: u32) -> &[u8] {
    let at = usize::try_from(number).unwrap_or_default() * SHA256_OUTPUT_LEN;
    hashes.get(at..at + SHA256_OUTPUT_LEN).unwrap_or_default()
}

/// Returns the position of the lowest level, which has the hashes of the root's blocks, in blocks. It is behind the
/// superblock and the upper levels.
fn bottom(blocks: u64) -> u64 {
    let level = |below: &u64| (*below > 1).then(|| below.div_ceil(PER_BLOCK));
    let levels = std::iter::successors(Some(blocks.div_ceil(PER_BLOCK)), level);
    1 + levels.skip(1).sum::<u64>()
}

/// Returns the number of blocks in the root, and the salt.
fn superblock(head: &[u8]) -> Result<(u64, Vec<u8>), Bad> {
    let number = |at: usize| <[u8; 4]>::try_from(&head[at..at + 4]).map_or(0, u32::from_le_bytes);
    let blocks = <[u8; 8]>::try_from(&head[72..80]).map_or(0, u64::from_le_bytes);
    let salt = usize::from(u16::from_le_bytes([head[80], head[81]]));
    let known = head.starts_with(MAGIC)
        // Version 1 of the superblock, and hash type 1, which hashes the salt before the block.
        && [number(8), number(12)] == [1, 1]
        && head[32..64].starts_with(ALGORITHM)
        && [number(64), number(68)].map(|size| usize::try_from(size) == Ok(BLOCK)) == [true; 2];
    if known && blocks <= MOST && salt <= LONGEST_SALT {
        return Ok((blocks, head[88..88 + salt].to_vec()));
    }
    Err(Bad("the hash tree has an unknown format".into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The layout of veritysetup(8).
    #[test]
    fn the_hashes_of_the_roots_blocks_are_the_last_level() {
        assert_eq!([1, 128].map(bottom), [1, 1]);
        assert_eq!([129, 128 * 128].map(bottom), [2, 2]);
        assert_eq!(bottom(128 * 128 + 1), 1 + 1 + 2);
        assert!(superblock(&[0; BLOCK]).is_err());
    }
}
