//! Disks in memory, and a folder that fails on request.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use anyhow::Result;
use fastrand::Rng;
use tempfile::TempDir;
use trilith_cluster::backups::{BackupId, Header};

use crate::{BLOCK, Folder, Meter, Repository, SECTOR, Seal, Source, Store, Walk};

/// The blocks of a disk that have data.
pub(super) type Blocks = BTreeMap<u64, Arc<Vec<u8>>>;

/// A disk with the two bases that Ceph would have.
#[derive(Default)]
pub(super) struct Disk {
    pub(super) blocks: Blocks,
    pub(super) base: Option<Blocks>,
    pub(super) next: Blocks,
    pub(super) reads: AtomicU64,
}

/// The faults of a store, and the work that it has done.
#[derive(Default)]
pub(super) struct Control {
    /// The number of requests before it fails. The last change is made, but not confirmed.
    left: AtomicI64,
    /// The files with a bad sector.
    pub(super) unreadable: Mutex<BTreeSet<String>>,
    /// The files whose requests time out.
    pub(super) silent: Mutex<BTreeSet<String>>,
    /// Whether it takes no files.
    pub(super) is_full: Mutex<bool>,
    /// Runs just before the next seal is stored.
    pub(super) before_seal: Mutex<Option<Box<dyn FnOnce() + Send>>>,
    pub(super) requests: AtomicU64,
    pub(super) bytes_read: AtomicU64,
    pub(super) bytes_written: AtomicU64,
}

struct Flaky(Folder, Arc<Control>);

pub(super) struct Site {
    pub(super) folder: TempDir,
    pub(super) control: Arc<Control>,
    pub(super) repository: Repository,
}

impl Disk {
    pub(super) fn write(&mut self, random: &mut Rng, block: u64, sectors: Range<usize>) {
        let data = Arc::make_mut(self.blocks.entry(block).or_insert_with(|| vec![0; BLOCK].into()));
        let mut noise = blake3::Hasher::new().update(&random.u64(..).to_le_bytes()).finalize_xof();
        noise.fill(&mut data[sectors.start * SECTOR..sectors.end * SECTOR]);
    }

    pub(super) fn change(&mut self, random: &mut Rng) {
        let (block, at) = (random.choice([0, 255, 256]).unwrap(), random.usize(..1020));
        match random.u8(..4) {
            0 => drop(self.blocks.remove(&block)),
            length => self.write(random, block, at..at + usize::from(length)),
        }
    }

    fn since(&self, other: &Blocks) -> BTreeSet<u64> {
        let differs = |it: &&u64| match (self.blocks.get(it), other.get(it)) {
            (Some(one), Some(other)) => !Arc::ptr_eq(one, other),
            _ => true,
        };
        self.blocks.keys().chain(other.keys()).filter(differs).copied().collect()
    }

    pub(super) fn full(blocks: u64) -> Self {
        Self::with(0..blocks, 1024)
    }

    /// A disk whose blocks have data in their first sectors.
    pub(super) fn with(blocks: impl IntoIterator<Item = u64>, sectors: usize) -> Self {
        let mut disk = Self::default();
        blocks
            .into_iter()
            .for_each(|block| disk.write(&mut Rng::with_seed(block), block, 0..sectors));
        disk
    }
}

impl Source for Disk {
    fn size(&self) -> u64 {
        2 << 30
    }
    fn allocated(&self) -> io::Result<BTreeSet<u64>> {
        Ok(self.since(&Blocks::new()))
    }
    fn changed(&self) -> io::Result<Option<BTreeSet<u64>>> {
        Ok(self.base.as_ref().map(|base| self.since(base)))
    }
    fn unsettled(&self) -> io::Result<BTreeSet<u64>> {
        Ok(self.since(&self.next))
    }
    fn read(&self, block: u64) -> io::Result<Vec<u8>> {
        self.reads.fetch_add(1, Relaxed);
        Ok(self.blocks.get(&block).map_or_default(|it| it.to_vec()))
    }
    fn read_base(&self, block: u64) -> Option<Vec<u8>> {
        Some(self.base.as_ref()?.get(&block)?.to_vec())
    }
}

impl Flaky {
    fn run<T>(&self, request: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.1.requests.fetch_add(1, Relaxed);
        match self.1.left.fetch_sub(1, Relaxed) {
            1.. => request(),
            0 => request().and(Err(io::ErrorKind::TimedOut.into())),
            _ => Err(io::ErrorKind::NotConnected.into()),
        }
    }
}

impl Store for Flaky {
    fn put(&self, path: &str, content: Vec<u8>) -> io::Result<()> {
        if let Some(work) =
            self.1.before_seal.lock().unwrap().take_if(|_| path.starts_with("seals/"))
        {
            work();
        }
        if *self.1.is_full.lock().unwrap() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.run(|| {
            self.1.bytes_written.fetch_add(content.len() as u64, Relaxed);
            self.0.put(path, content)
        })
    }
    fn get(&self, path: &str) -> io::Result<Vec<u8>> {
        if self.1.unreadable.lock().unwrap().contains(path) {
            return Err(io::Error::from_raw_os_error(5));
        }
        if self.1.silent.lock().unwrap().contains(path) {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let content = self.run(|| self.0.get(path))?;
        self.1.bytes_read.fetch_add(content.len() as u64, Relaxed);
        Ok(content)
    }
    fn has(&self, path: &str) -> io::Result<bool> {
        if self.1.unreadable.lock().unwrap().contains(path) {
            return Err(io::Error::from_raw_os_error(5));
        }
        self.run(|| self.0.has(path))
    }
    fn can_lose_content(&self) -> bool {
        self.0.can_lose_content()
    }
    fn is_shorter(&self, path: &str, least: u64) -> io::Result<bool> {
        self.0.is_shorter(path, least)
    }
    fn walk(&self, folder: &str) -> Walk<'_> {
        self.run(|| Ok(self.0.walk(folder))).unwrap_or_else(|it| Box::new(std::iter::once(Err(it))))
    }
    fn folders(&self, folder: &str) -> io::Result<Vec<String>> {
        self.run(|| self.0.folders(folder))
    }
    fn remove(&self, paths: &[String]) -> io::Result<()> {
        paths.chunks(2).try_for_each(|paths| self.run(|| self.0.remove(paths)))
    }
}

pub(super) fn header(series: &str, created: u64) -> Header {
    Header {
        series: series.into(),
        created,
        job: created.to_string(),
        schedule: None,
        vm: None,
        object: None,
    }
}

impl Site {
    pub(super) fn new() -> Self {
        let (folder, control) = (TempDir::new_in("/dev/shm").unwrap(), Arc::<Control>::default());
        control.left.store(i64::MAX, Relaxed);
        let store = Flaky(Folder(folder.path().into()), Arc::clone(&control));
        let repository = Repository::open(Box::new(store), "key", Meter::default()).unwrap();
        Self { folder, control, repository }
    }

    /// Opens the same store with a key.
    pub(super) fn open(&self, key: &str) -> Result<Repository> {
        let store = Flaky(Folder(self.folder.path().into()), Arc::clone(&self.control));
        Repository::open(Box::new(store), key, Meter::default())
    }

    /// Does some work with a store that fails after this number of requests.
    pub(super) fn failing<T>(&self, after: i64, work: impl FnOnce() -> T) -> T {
        self.control.left.store(after, Relaxed);
        let result = work();
        self.control.left.store(i64::MAX, Relaxed);
        result
    }

    pub(super) fn back_up(&self, disk: &Disk, created: u64) -> Result<Seal> {
        self.back_up_as("vm", disk, created)
    }

    pub(super) fn back_up_as(&self, series: &str, disk: &Disk, created: u64) -> Result<Seal> {
        if let Some(seal) = self.repository.sealed(series, &created.to_string())? {
            return Ok(seal);
        }
        let mut round = self.repository.begin(header(series, created))?;
        round.copy("disk0", disk)?;
        round.seal()
    }

    /// Backs up a disk whose bases are exact, and returns the added bytes.
    pub(super) fn night(&self, disk: &mut Disk, created: u64) -> u64 {
        disk.next = disk.blocks.clone();
        let added = self.back_up(disk, created).unwrap().added;
        disk.base = Some(disk.next.clone());
        added
    }

    pub(super) fn restore(&self, id: &BackupId) -> Result<Blocks> {
        let (seal, blocks) = (self.repository.seal(id)?, Mutex::new(Blocks::new()));
        self.repository
            .reader(&seal, "disk0")?
            .copy(|_| None, |at, data| keep(&blocks, at, data))?;
        Ok(blocks.into_inner()?)
    }

    pub(super) fn ids(&self) -> Vec<BackupId> {
        self.repository.ids("vm").unwrap()
    }

    pub(super) fn newest(&self) -> BackupId {
        self.ids().pop().unwrap()
    }

    /// The sizes of the files below a folder, by their paths.
    pub(super) fn files(&self, folder: &str) -> BTreeMap<String, u64> {
        Folder(self.folder.path().into()).walk(folder).map(Result::unwrap).collect()
    }

    /// The only file of data whose path contains this text.
    pub(super) fn file(&self, text: &str) -> String {
        let mut all = self.files("data").into_keys().filter(|it| it.contains(text));
        all.next().filter(|_| all.next().is_none()).unwrap()
    }

    pub(super) fn at(&self, path: &str) -> PathBuf {
        self.folder.path().join(path)
    }

    /// The files of data that no backup needs.
    pub(super) fn unused(&self) -> Vec<String> {
        let mut used = BTreeSet::new();
        for (name, part) in self.ids().iter().flat_map(|id| self.repository.seal(id).unwrap().parts)
        {
            for (page, link) in &part.pages {
                let index = self.repository.index(&name, *page, link).unwrap();
                used.extend(crate::format::pieces(&name, &index).chain([link.index(&name, *page)]));
            }
        }
        self.files("data/vm").into_keys().filter(|path| !used.contains(path)).collect()
    }
}

/// Stores a restored block.
pub(super) fn keep(blocks: &Mutex<Blocks>, at: u64, data: &[u8]) -> io::Result<()> {
    let mut blocks = blocks.lock().map_err(|_| io::Error::other("a thread has panicked"))?;
    blocks.insert(at / BLOCK as u64, data.to_vec().into());
    Ok(())
}

/// The growth of a counter during some work.
pub(super) fn count<T>(counter: &AtomicU64, work: impl FnOnce() -> T) -> u64 {
    let before = counter.load(Relaxed);
    work();
    counter.load(Relaxed) - before
}
