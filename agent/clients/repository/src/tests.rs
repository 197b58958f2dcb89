use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead as _, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use fastrand::Rng;
use tempfile::TempDir;
use trilith_core::cluster::backups::{BackupId, Header};
use trilith_core::cluster::vms::snapshots::freezes::Freeze;
use trilith_core::types::backups::Keep;

use super::*;

/// The blocks of a disk that have data.
type Blocks = BTreeMap<u64, Arc<Vec<u8>>>;

/// A disk with the two bases that Ceph would have.
#[derive(Default)]
struct Disk {
    blocks: Blocks,
    base: Option<Blocks>,
    next: Blocks,
    reads: AtomicUsize,
}

/// A folder that fails after a number of requests. The last change is made, but not confirmed.
struct Flaky(Folder, Arc<AtomicI64>);

struct Site {
    folder: TempDir,
    requests: Arc<AtomicI64>,
    repository: Repository,
}

impl Disk {
    fn write(&mut self, random: &mut Rng, block: u64, sectors: std::ops::Range<usize>) {
        let data = Arc::make_mut(self.blocks.entry(block).or_insert_with(|| vec![0; BLOCK].into()));
        let mut noise = blake3::Hasher::new().update(&random.u64(..).to_le_bytes()).finalize_xof();
        noise.fill(&mut data[sectors.start * SECTOR..sectors.end * SECTOR]);
    }

    fn change(&mut self, random: &mut Rng) {
        let (block, at) = (random.choice([0, 255, 256]).unwrap(), random.usize(..1020));
        match random.u8(..4) {
            0 => drop(self.blocks.remove(&block)),
            length => self.write(random, block, at..at + usize::from(length)),
        }
    }

    fn since(&self, other: &Blocks) -> BTreeSet<u64> {
        self.blocks
            .keys()
            .chain(other.keys())
            .filter(|it| self.blocks.get(it) != other.get(it))
            .copied()
            .collect()
    }

    fn full(blocks: u64) -> Self {
        let mut disk = Self::default();
        (0..blocks).for_each(|block| disk.write(&mut Rng::with_seed(block), block, 0..1024));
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
        Ok(self.blocks.get(&block).map(|it| it.to_vec()).unwrap_or_default())
    }
    fn read_base(&self, block: u64) -> Option<Vec<u8>> {
        Some(self.base.as_ref()?.get(&block)?.to_vec())
    }
}

impl Flaky {
    fn run<T>(&self, request: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        match self.1.fetch_sub(1, Relaxed) {
            1.. => request(),
            0 => request().and(Err(io::ErrorKind::TimedOut.into())),
            _ => Err(io::ErrorKind::StorageFull.into()),
        }
    }
}

impl Store for Flaky {
    fn put(&self, path: &str, content: Vec<u8>) -> io::Result<()> {
        self.run(|| self.0.put(path, content))
    }
    fn get(&self, path: &str) -> io::Result<Vec<u8>> {
        self.run(|| self.0.get(path))
    }
    fn list(&self, folder: &str) -> io::Result<store::Files> {
        self.run(|| self.0.list(folder))
    }
    fn remove(&self, path: &str) -> io::Result<()> {
        self.run(|| self.0.remove(path))
    }
}

impl Site {
    fn new() -> Self {
        let (folder, requests) =
            (TempDir::new_in("/dev/shm").unwrap(), Arc::new(AtomicI64::new(i64::MAX)));
        let store = Flaky(Folder(folder.path().into()), Arc::clone(&requests));
        Self {
            folder,
            requests,
            repository: Repository::open(Box::new(store), "key", Meter::default()).unwrap(),
        }
    }

    /// Does some work with a store that fails after this number of requests.
    fn failing<T>(&self, after: i64, work: impl FnOnce() -> T) -> T {
        self.requests.store(after, Relaxed);
        let result = work();
        self.requests.store(i64::MAX, Relaxed);
        result
    }

    fn back_up(&self, disk: &Disk, created: u64) -> Result<Seal> {
        let header = Header {
            series: "vm".into(),
            created,
            job: created.to_string(),
            schedule: None,
            vm: None,
        };
        if let Some(seal) = self.repository.sealed("vm", &header.job)? {
            return Ok(seal);
        }
        let mut round = self.repository.begin(header)?;
        round.copy("disk0", disk)?;
        round.seal()
    }

    fn restore(&self, id: &BackupId) -> Result<Blocks> {
        let (seal, blocks) = (self.repository.seal(id)?, std::sync::Mutex::new(Blocks::new()));
        self.repository.reader(&seal, "disk0")?.copy(
            |_| None,
            |at, data| {
                blocks.lock().unwrap().insert(at / BLOCK as u64, data.to_vec().into());
                Ok(())
            },
        )?;
        Ok(blocks.into_inner()?)
    }

    fn ids(&self) -> Vec<BackupId> {
        self.repository.ids(None).unwrap()
    }
}

#[test]
fn each_seal_equals_its_source_after_500_rounds_with_random_failures() {
    let (site, mut disk, mut random) = (Site::new(), Disk::default(), Rng::with_seed(1));
    let mut sources = BTreeMap::new();
    for round in 0..500 {
        (0..random.u8(..3)).for_each(|_| disk.change(&mut random));
        disk.next = disk.blocks.clone();
        (0..random.u8(..2)).for_each(|_| disk.change(&mut random));
        sources.insert(round, disk.blocks.clone());
        let _is_sealed =
            (0..3).any(|_| site.failing(random.i64(0..30), || site.back_up(&disk, round)).is_ok());
        if site.ids().last().is_some_and(|id| id.created == round) {
            disk.base = (random.u8(..10) > 0).then(|| disk.next.clone());
        }
        let keep = Keep { last: 2, ..Keep::default() };
        let _ = site.failing(random.i64(0..50), || site.repository.prune("vm", None, keep));
        let ids = site.ids();
        assert!(
            ids.iter().all(|id| site.restore(id).unwrap() == sources[&id.created]),
            "round {round}"
        );
        sources.retain(|created, _| ids.iter().any(|id| id.created == *created));
    }
    site.back_up(&disk, 500).unwrap();
    assert!((300..490).contains(&site.ids()[0].number));
    site.repository.delete(&site.ids().iter().collect::<Vec<_>>()).unwrap();
    assert_eq!(site.repository.files("data").unwrap(), [].into());
}

#[test]
fn a_backup_reads_only_changed_blocks_and_adds_little_more_than_the_changed_sectors() {
    let (site, mut disk, mut random) = (Site::new(), Disk::full(3), Rng::with_seed(9));
    for round in 1..40 {
        (disk.next, disk.reads) = (disk.blocks.clone(), 0.into());
        let added = site.back_up(&disk, round).unwrap().added;
        // The 33rd piece replaces the 31 before it, and the 30th backup compares all blocks.
        let changed = SECTOR as u64
            * match round {
                1 => 3 * 1024,
                33 => 32 * 8,
                _ => 8,
            };
        assert!((changed..changed * 11 / 10).contains(&added), "round {round}: {added}");
        assert_eq!(disk.reads.load(Relaxed), if [1, 30].contains(&round) { 3 } else { 1 });
        disk.base = Some(disk.next.clone());
        let at = usize::try_from(round).unwrap() * 8;
        disk.write(&mut random, 1, at..at + 8);
    }
    assert!(site.restore(site.ids().last().unwrap()).unwrap() == disk.next);
}

#[test]
fn an_interrupted_backup_cannot_be_restored_and_continues_with_the_missing_blocks() {
    let (site, disk) = (Site::new(), Disk::full(12));
    assert!(site.failing(14, || site.back_up(&disk, 1)).is_err() && site.ids().is_empty());
    let id = "vm.1.1.1".to_owned().try_into().unwrap();
    assert!(matches!(intact(site.restore(&id)), Ok(Err(Fault::Unsealed))));
    disk.reads.store(0, Relaxed);
    site.back_up(&disk, 1).unwrap();
    assert_eq!(disk.reads.load(Relaxed), 2);
    assert!(site.restore(&id).unwrap() == disk.blocks);
}

#[test]
fn any_changed_or_exchanged_file_is_found_and_the_next_backup_does_not_share_it() {
    for (case, is_exchanged) in (0..4).flat_map(|case| [(case, false), (case, true)]) {
        let (site, disk) = (Site::new(), Disk::full(2));
        site.back_up(&disk, 1).unwrap();
        assert_eq!(site.repository.verify(Some(1)).unwrap(), []);
        let files = ["data", "seals"]
            .into_iter()
            .flat_map(|it| site.repository.files(it).unwrap().into_keys());
        let files: Vec<_> = files.map(|it| site.folder.path().join(it)).collect();
        let mut content = fs::read(&files[case ^ usize::from(is_exchanged)]).unwrap();
        content[30] ^= u8::from(!is_exchanged);
        fs::write(&files[case], content).unwrap();
        assert!(matches!(intact(site.restore(&site.ids()[0])), Ok(Err(Fault::Damaged(_)))));
        assert_eq!(site.repository.verify(Some(2)).unwrap().len(), 1);
        site.back_up(&disk, 2).unwrap();
        assert!(site.restore(&site.ids()[1]).unwrap() == disk.blocks);
    }
}

#[test]
fn the_retention_keeps_an_intact_backup_beside_a_damaged_one() {
    let site = Site::new();
    (1..4).for_each(|round| drop(site.back_up(&Disk::full(round), round)));
    let (piece, _) = site.repository.files("data/vm/3").unwrap().pop_first().unwrap();
    fs::remove_file(site.folder.path().join(piece)).unwrap();
    site.repository.verify(Some(1)).unwrap();
    site.repository.prune("vm", None, Keep::default()).unwrap();
    assert_eq!(site.ids().iter().map(|id| id.number).collect::<Vec<_>>(), [2, 3]);
}

#[test]
fn files_show_no_content_and_another_key_is_refused() {
    let (site, disk) = (Site::new(), Disk::full(1));
    site.back_up(&disk, 1).unwrap();
    let (piece, _) = site.repository.files("data").unwrap().pop_first().unwrap();
    let file = fs::read(site.folder.path().join(piece)).unwrap();
    assert!(file[..1000].windows(16).all(|it| *it != disk.blocks[&0][..16]));
    let other =
        Repository::open(Box::new(Folder(site.folder.path().into())), "other", Meter::default());
    assert!(matches!(intact(other), Ok(Err(Fault::Key))));
}

#[test]
fn the_rate_limit_holds_for_all_threads_together() {
    let (site, disk) = (Site::new(), Disk::full(4));
    let begin = Instant::now();
    site.repository.meter.limit(Some(16 << 20));
    site.back_up(&disk, 1).unwrap();
    assert!(begin.elapsed() >= Duration::from_secs(1));
}

#[test]
fn an_interrupted_restore_writes_only_missing_and_wrong_blocks() {
    let (site, disk, written) = (Site::new(), Disk::full(3), AtomicUsize::new(0));
    let seal = site.back_up(&disk, 1).unwrap();
    let write = |at: u64, _: &[u8]| {
        written.fetch_or(1 << (at / BLOCK as u64), Relaxed);
        Ok(())
    };
    let present = |block| (block < 2).then(|| disk.blocks[&0].to_vec());
    site.repository.reader(&seal, "disk0").unwrap().copy(present, write).unwrap();
    assert_eq!(written.into_inner(), 0b110);
}

#[test]
fn a_request_to_a_busy_s3_store_is_repeated_and_a_page_of_a_proxy_is_no_empty_list() {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let store =
        S3::new(&format!("http://{}/bucket", server.local_addr().unwrap()), "here", "a:b").unwrap();
    std::thread::spawn(move || {
        for (status, mut client) in [503, 200, 200].into_iter().zip(server.incoming().flatten()) {
            io::BufReader::new(&client).lines().map_while(Result::ok).find(String::is_empty);
            write!(client, "HTTP/1.1 {status} -\r\nconnection: close\r\n\r\n<html/>").unwrap();
        }
    });
    assert_eq!(store.get("file").unwrap(), b"<html/>");
    assert!(store.list("seals").unwrap_err().to_string().contains("no valid list"));
}

#[test]
fn the_result_of_a_freeze_is_listed_and_deleted_with_its_backup() {
    let site = Site::new();
    let (repository, first) = (&site.repository, site.back_up(&Disk::default(), 1).unwrap());
    let round = repository.begin(Header { created: 2, job: "2".into(), ..first.header }).unwrap();
    round.note(Freeze::Failed).unwrap();
    round.seal().unwrap();
    let all = repository.list(&["vm".into()]).unwrap();
    assert_eq!([all[0].freeze, all[1].freeze], [None, Some(Freeze::Failed)]);
    repository.delete(&[&all[1].id]).unwrap();
    assert!(repository.files("freezes").unwrap().is_empty());
}
