//! Downloads parts from other nodes that have the release in a slot, before the source is used. The hash tree comes
//! from one node and is verified by the manifest. The blocks of the root come from all nodes, and each is verified by
//! the hash tree before it is written. Blocks that the older release contains are not downloaded.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result};
use trilith_lifecycle::release::Part;
use trilith_lifecycle::update::peers::{Held, Run, Step, runs};
use trilith_types::names::{NodeId, RootHash};

use super::leaves::{BLOCK, Leaves};
use super::{Fetch, Old, PIECE, Place, is_there};
use crate::memory::Begun;
use crate::peers::{Answer, Coming, Peers};

/// The other nodes, and the release to download from them.
#[derive(Clone, Copy)]
pub(crate) struct Neighbours<'a> {
    /// The other nodes.
    pub(crate) peers: &'a Peers,
    /// The root hash of the release.
    pub(crate) root_hash: &'a RootHash,
    /// The complete hash tree, for the download of the root.
    pub(crate) tree: Option<&'a Place>,
}

/// A root that is being downloaded.
struct Blocks<'a> {
    leaves: Leaves,
    there: Vec<bool>,
    to: &'a Place,
}

impl Fetch<'_> {
    /// Downloads as much as the other nodes have, and returns the number of bytes that are still missing. `None`:
    /// unchanged.
    pub(super) async fn by_neighbours(
        &mut self,
        (name, part): (&str, &Part),
        to: &Place,
        old: Option<&Old>,
    ) -> Result<Option<u64>> {
        let Some(neighbours) = self.neighbours else { return Ok(None) };
        if !neighbours.peers.have(neighbours.root_hash) {
            return Ok(None);
        }
        eprintln!("{name}: downloading from other nodes");
        match neighbours.tree {
            None => whole_tree(neighbours, part, to).await,
            Some(tree) => self.root((name, part), (neighbours, tree), to, old).await.map(Some),
        }
    }

    /// Downloads the root from all nodes at once, and returns the number of missing bytes.
    async fn root(
        &mut self,
        (name, part): (&str, &Part),
        (neighbours, tree): (Neighbours<'_>, &Place),
        to: &Place,
        old: Option<&Old>,
    ) -> Result<u64> {
        let leaves = Leaves::read(tree)?;
        if leaves.count() as u64 * BLOCK as u64 != part.size {
            // The hash tree does not fit the part, whose hash decides. So other nodes cannot be used.
            return Ok(part.size);
        }
        let there = vec![false; leaves.count()];
        let mut blocks = Blocks { leaves, there, to };
        if self.memory.parts.contains_key(name) {
            blocks.look();
        }
        self.memory.put(self.folder, name, Begun::Blocks)?;
        if let Some(old) = old {
            blocks.seed(old)?;
        }
        self.blocks(&mut blocks, neighbours, part).await?;
        Ok(blocks.lacks())
    }

    /// Requests the missing blocks, as long as any node provides them.
    async fn blocks(
        &self,
        blocks: &mut Blocks<'_>,
        Neighbours { peers, root_hash, .. }: Neighbours<'_>,
        part: &Part,
    ) -> Result<()> {
        let mut coming = Coming::new();
        let mut lacking = runs(&blocks.there, BLOCK as u64);
        loop {
            self.tell(part.size - blocks.lacks(), part)?;
            ask((peers, root_hash), &mut lacking, &mut coming);
            // No request is in progress: nothing is missing, or no node has it.
            let Some(answer) = coming.join_next().await else { return Ok(()) };
            let Answer { node, run, bytes } = answer?;
            match bytes {
                Ok(bytes) if blocks.take(run, &bytes)? => {
                    peers.right(node, run.size);
                    continue;
                }
                Ok(_) => peers.wrong(node),
                Err(error) => peers.failed(node, &error),
            }
            lacking.push(run);
        }
    }
}

/// Requests some of the missing blocks, if a node is free.
fn ask((peers, root_hash): (&Peers, &RootHash), lacking: &mut Vec<Run>, coming: &mut Coming) {
    for step in peers.plan(root_hash, lacking.clone()).steps {
        let Step::Ask(node, run) = step else { continue };
        lacking.retain(|it| *it != run);
        peers.request((root_hash, Held::Root), (node, run), coming);
    }
}

/// Downloads the hash tree from one node after the other, until it is valid.
async fn whole_tree(
    Neighbours { peers, root_hash, .. }: Neighbours<'_>,
    part: &Part,
    to: &Place,
) -> Result<Option<u64>> {
    let blocks = usize::try_from(part.size)?.div_ceil(BLOCK);
    // The tree may end within a block.
    let cut = |run: Run| Run { size: run.size.min(part.size - run.from), ..run };
    let all: Vec<Run> = runs(&vec![false; blocks], BLOCK as u64).into_iter().map(cut).collect();
    while let Some(Step::Ask(node, _)) = peers.plan(root_hash, all.clone()).steps.first() {
        let node = *node;
        if !tree_of(node, (peers, root_hash), &all, to).await? {
            continue;
        }
        if is_there(part, to)? {
            peers.right(node, part.size);
            return Ok(Some(0));
        }
        peers.wrong(node);
    }
    Ok(None)
}

/// Downloads the hash tree from one node. Returns whether it is complete.
async fn tree_of(
    node: NodeId,
    (peers, root_hash): (&Peers, &RootHash),
    all: &[Run],
    to: &Place,
) -> Result<bool> {
    for run in all {
        let mut coming = Coming::new();
        peers.request((root_hash, Held::Tree), (node, *run), &mut coming);
        let Some(answer) = coming.join_next().await else { return Ok(false) };
        match answer?.bytes {
            Ok(bytes) => to.write(run.from, &bytes)?,
            Err(error) => {
                peers.failed(node, &error);
                return Ok(false);
            }
        }
    }
    Ok(true)
}

impl Blocks<'_> {
    /// Finds the blocks that are already in place.
    fn look(&mut self) {
        let mut piece = vec![0; PIECE];
        for first in (0..self.there.len()).step_by(PIECE / BLOCK) {
            let count = (self.there.len() - first).min(PIECE / BLOCK);
            let piece = &mut piece[..count * BLOCK];
            // Reading fails behind the end of a file that is still incomplete.
            if self.to.read(at(first), piece).is_err() {
                return;
            }
            for (number, block) in (first..).zip(piece.as_chunks::<BLOCK>().0) {
                self.there[number] = self.leaves.is(number, block);
            }
        }
    }

    /// Copies the blocks that the older release contains, at any position.
    fn seed(&mut self, old: &Old) -> Result<()> {
        let reading = || format!("cannot read {}", old.path.display());
        let file = File::open(&old.path).with_context(reading)?;
        let mut piece = vec![0; PIECE];
        let mut from = 0;
        while from < old.size {
            let length = usize::try_from((old.size - from).min(PIECE as u64))?;
            file.read_exact_at(&mut piece[..length], from).with_context(reading)?;
            for block in piece[..length].as_chunks::<BLOCK>().0 {
                self.put(block)?;
            }
            from += length as u64;
        }
        Ok(())
    }

    /// Writes a block to all its positions that lack it.
    fn put(&mut self, block: &[u8]) -> Result<()> {
        for number in self.leaves.places(block) {
            if !self.there[number] {
                self.to.write(at(number), block)?;
                self.there[number] = true;
            }
        }
        Ok(())
    }

    /// Writes a range, if all its blocks are valid.
    fn take(&mut self, run: Run, bytes: &[u8]) -> Result<bool> {
        let first = usize::try_from(run.from)? / BLOCK;
        let mut numbered = (first..).zip(bytes.as_chunks::<BLOCK>().0);
        if !numbered.all(|(number, block)| self.leaves.is(number, block)) {
            return Ok(false);
        }
        self.to.write(run.from, bytes)?;
        self.there[first..first + bytes.len() / BLOCK].fill(true);
        Ok(true)
    }

    fn lacks(&self) -> u64 {
        at(self.there.iter().filter(|there| !**there).count())
    }
}

/// Returns the position of a block in bytes.
fn at(number: usize) -> u64 {
    number as u64 * BLOCK as u64
}
