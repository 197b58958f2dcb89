//! A disk in a backup as one file of FUSE. Writes stay in memory: a file system from a running VM must replay its journal,
//! also when it is mounted read-only.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, ensure};
use fuser::{Errno, FileAttr, FileHandle, FileType, Filesystem, INodeNo, LockOwner, OpenFlags};
use fuser::{ReplyAttr, ReplyData, ReplyWrite, Request, WriteFlags};
use nix::unistd::{getegid, geteuid};
use trilith_repository::{BLOCK, Repository, Seal};

use crate::exit;

/// The unit of writes in bytes.
const UNIT: usize = 512;
/// The most bytes that can be written.
const MOST: usize = 2 << 30;
/// The number of blocks that stay in memory.
const CACHED: usize = 32;

/// The disk.
pub(super) struct Disk {
    repository: Repository,
    seal: Seal,
    part: String,
    size: u64,
    memory: Mutex<Memory>,
}

#[derive(Default)]
struct Memory {
    /// The blocks that were fetched last, with their numbers.
    blocks: VecDeque<(usize, Vec<u8>)>,
    /// The written units, by their position.
    written: BTreeMap<usize, Vec<u8>>,
}

impl Disk {
    pub(super) fn new(repository: Repository, seal: Seal, part: String) -> Result<Self> {
        let size = repository.reader(&seal, &part)?.size();
        Ok(Self { repository, seal, part, size, memory: Mutex::default() })
    }

    fn load(&self, from: u64, length: u32) -> Result<Vec<u8>> {
        let end = usize::try_from(self.size.min(from + u64::from(length)))?;
        let (from, mut data) = (usize::try_from(from)?.min(end), Vec::new());
        let Memory { blocks, written } =
            &mut *self.memory.lock().unwrap_or_else(PoisonError::into_inner);
        for at in (from - from % UNIT..end).step_by(UNIT) {
            let place = blocks.iter().position(|(number, _)| *number == at / BLOCK);
            if place.is_none() {
                blocks.push_front((
                    at / BLOCK,
                    self.repository.reader(&self.seal, &self.part)?.block((at / BLOCK) as u64)?,
                ));
                blocks.truncate(CACHED);
            }
            data.extend_from_slice(
                written
                    .get(&at)
                    .map_or(&blocks[place.unwrap_or(0)].1[at % BLOCK..][..UNIT], Vec::as_slice),
            );
        }
        Ok(data[from % UNIT..][..end - from].to_vec())
    }

    fn store(&self, to: u64, data: &[u8]) -> Result<u32> {
        let (to, mut memory) =
            (usize::try_from(to)?, self.memory.lock().unwrap_or_else(PoisonError::into_inner));
        let fits = (to | data.len()).is_multiple_of(UNIT) && memory.written.len() < MOST / UNIT;
        ensure!(fits, "the disk takes only whole sectors, and at most 2 GiB");
        memory.written.extend((to..).step_by(UNIT).zip(data.chunks(UNIT).map(<[u8]>::to_vec)));
        Ok(data.len().try_into()?)
    }
}

/// Prints an error, of which the reading program gets only a number.
fn reported(error: &anyhow::Error) -> Errno {
    exit::note(&format!("{error:#}"));
    Errno::EIO
}

impl Filesystem for Disk {
    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let file = FileAttr {
            ino,
            size: self.size,
            blocks: self.size / 512,
            atime: UNIX_EPOCH,
            mtime: UNIX_EPOCH,
            ctime: UNIX_EPOCH,
            crtime: UNIX_EPOCH,
            kind: FileType::RegularFile,
            perm: 0o600,
            nlink: 1,
            uid: geteuid().as_raw(),
            gid: getegid().as_raw(),
            rdev: 0,
            flags: 0,
            blksize: 4096,
        };
        reply.attr(&Duration::from_hours(1), &file);
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        from: u64,
        length: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        match self.load(from, length) {
            Ok(data) => reply.data(&data),
            Err(error) => reply.error(reported(&error)),
        }
    }

    fn write(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        to: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        match self.store(to, data) {
            Ok(length) => reply.written(length),
            Err(error) => reply.error(reported(&error)),
        }
    }
}
