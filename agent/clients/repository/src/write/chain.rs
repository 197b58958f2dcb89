//! Decides how many pieces a block may have. Each piece costs a request in every restore. A piece that replaces others
//! repeats their sectors, which costs bytes in this backup.

use crate::format::Index;

/// The most pieces of a block while its page has room.
const LONG: usize = 32;
/// The most pieces of a block otherwise. A restore then needs at most three times the requests of the first day.
const SHORT: usize = 3;

/// The most pieces that these blocks of a page may have after a change. Blocks that have never changed lend room to those
/// that change often, and so do the missing ones of a page with little data.
pub(super) fn limit(index: &Index, blocks: &[u64]) -> usize {
    let room = index.values().filter(|it| it.len() == 1).count() + LONG.saturating_sub(index.len());
    let used: usize = index.values().map(|it| it.len().saturating_sub(SHORT)).sum();
    let growing = blocks.iter().filter(|it| index.get(it).is_some_and(|it| it.len() >= SHORT));
    if used + growing.count() <= room { LONG } else { SHORT }
}

/// The plan for the new piece of a block. Sizes are in sectors.
#[derive(Debug, Clone, Copy)]
pub(super) struct Plan {
    /// See [`limit`].
    pub(super) limit: usize,
    /// The size of the change since the last backup.
    pub(super) change: usize,
    /// The number of pieces that stay before the new one.
    pub(super) kept: usize,
    /// The size of the new piece, with the sectors of those that it replaces.
    pub(super) size: usize,
    /// Whether it replaces any.
    pub(super) has_replaced: bool,
}

impl Plan {
    /// Whether the new piece should also replace the last one that stays so far.
    ///
    /// Repeating the last piece until it has the size s has cost s² / 2·change. Replacing the second one as well pays when
    /// that exceeds its usual size of 128.
    pub(super) fn replaces_more(self) -> bool {
        let pays = self.limit == LONG || self.size * self.size >= 256 * self.change;
        self.kept >= self.limit || (self.has_replaced && self.kept > 1 && pays)
    }

    /// Whether the block should begin anew, with one piece of this size. From here on, each further change would cost more
    /// than the average one since the last such piece.
    pub(super) fn begins_anew(self, whole: usize) -> bool {
        self.has_replaced
            && self.kept == 1
            && 2 * self.size.pow(3) >= 9 * whole * whole * self.change
    }
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::*;
    use crate::format::Link;

    /// Changes new sectors in a twentieth of the `hot` blocks of a page, for 1,000 nights. Returns the most pieces per block
    /// in any night, and the sent sectors per changed one.
    fn years(hot: u64, change: usize) -> [f64; 2] {
        let link = Link { from: "a.1.1.a".to_owned().try_into().unwrap(), hash: String::new() };
        let mut index: Index = (0..256).map(|block| (block, vec![link.clone()])).collect();
        let mut sizes = vec![vec![1024]; 256];
        let (mut random, mut most, mut sent, mut changed) = (Rng::with_seed(1), 0, 0, 0);
        for _ in 0..1000 {
            let blocks = (0..hot).filter(|_| random.u8(..20) == 0).collect::<Vec<_>>();
            let limit = limit(&index, &blocks);
            for block in blocks {
                let sizes = &mut sizes[usize::try_from(block).unwrap()];
                sent += add_piece(sizes, limit, change);
                changed += change;
                index.insert(block, vec![link.clone(); sizes.len()]);
            }
            most = most.max(index.values().map(Vec::len).sum());
        }
        [(most, 256), (sent, changed)].map(|it| {
            let [part, all] =
                <[usize; 2]>::from(it).map(|it| f64::from(u32::try_from(it).unwrap()));
            part / all
        })
    }

    fn add_piece(sizes: &mut Vec<usize>, limit: usize, change: usize) -> usize {
        let mut plan = Plan { limit, change, kept: sizes.len(), size: change, has_replaced: false };
        while plan.replaces_more() {
            let size = plan.size + sizes.pop().unwrap();
            plan = Plan { kept: sizes.len(), size, has_replaced: true, ..plan };
        }
        if plan.begins_anew(1024) || plan.size >= 1024 {
            (*sizes, plan.size) = (Vec::new(), 1024);
        }
        sizes.push(plan.size);
        plan.size
    }

    #[test]
    fn a_restore_needs_at_most_three_pieces_per_block_after_1000_nights() {
        for (change, most_sent) in [(1, 12.0), (8, 9.0), (64, 5.0), (512, 2.0)] {
            let [pieces, sent] = years(256, change);
            eprintln!("{change} sectors: {pieces:.2} pieces per block, {sent:.1} times the change");
            assert!(pieces <= 3.0 && sent <= most_sent);
        }
    }

    #[test]
    fn a_few_blocks_that_change_often_keep_long_chains() {
        let [pieces, sent] = years(8, 1);
        assert!(pieces <= 2.0 && sent < 2.0, "{pieces} {sent}");
    }
}
