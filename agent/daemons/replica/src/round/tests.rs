//! Rounds between disks in memory, over a connection that breaks or changes bytes.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::thread;

use fastrand::Rng;
use trilith_cluster::replicas::orders::{Check, Sent};
use trilith_repository::{BLOCK, Meter, SECTOR, is_empty};

use super::*;

/// A disk with the blocks that were written since its last snapshot.
#[derive(Clone, Default)]
struct Memory {
    data: Vec<u8>,
    written: BTreeSet<u64>,
}

#[derive(Default)]
struct Standby {
    disk: Mutex<Memory>,
    stored: Mutex<u64>,
    sealed: Mutex<Option<Vec<u8>>>,
    /// The notes of the seal and of the open round.
    notes: Mutex<(String, String)>,
    /// The bytes that both clusters have read.
    read: Mutex<usize>,
}

/// Both clusters.
#[derive(Default)]
struct Pair {
    source: Memory,
    base: Option<Memory>,
    /// The base of the next round, if it is older than `source`.
    next: Option<Memory>,
    /// Whether the clusters use only the messages of releases without extents.
    is_old: bool,
    standby: Standby,
    check: Check,
    rate: Option<u64>,
}

/// A snapshot of the source. Its extents are the fewest that Ceph may list: those whose content differs.
struct Snapshot<'a>(&'a Memory, &'a Pair);

/// A connection with a fault after this number of bytes: it changes one byte, or it ends.
struct Faulty(UnixStream, Option<(usize, bool)>);

impl Memory {
    fn write(&mut self, at: usize, data: &[u8]) {
        self.data[at..][..data.len()].copy_from_slice(data);
        self.written.extend((at / BLOCK..(at + data.len()).div_ceil(BLOCK)).map(|it| it as u64));
    }

    fn read(&self, at: usize, length: usize, count: &Mutex<usize>) -> Vec<u8> {
        *locked(count) += length;
        let rest = self.data.get(at..).unwrap_or_default();
        rest[..length.min(rest.len())].to_vec()
    }

    fn changes(&self, since: Option<&str>) -> BTreeSet<u64> {
        let all = || {
            (0..).zip(self.data.chunks(BLOCK)).filter(|it| !is_empty(it.1)).map(|it| it.0).collect()
        };
        since.map_or_else(all, |_| self.written.clone())
    }
}

impl Disk for Snapshot<'_> {
    fn read(&self, at: u64, length: usize) -> Result<Vec<u8>> {
        Ok(self.0.read(at.try_into()?, length, &self.1.standby.read))
    }

    fn changes(&self, since: Option<&str>) -> Result<BTreeSet<u64>> {
        Ok(if since == Some("next") { self.1.unsettled() } else { self.0.changes(since) })
    }
}

impl Frozen for Snapshot<'_> {
    fn extents(&self, since: &str, block: u64) -> Result<Vec<Range<u64>>> {
        let old = if since == "next" { &self.1.next } else { &self.1.base };
        let number = usize::try_from(block)?;
        let [old, new] =
            [old.as_ref().unwrap(), self.0].map(|it| it.data.chunks(BLOCK).nth(number).unwrap());
        let sectors = old.chunks(SECTOR).zip(new.chunks(SECTOR));
        let all = (block * BLOCK as u64..).step_by(SECTOR).zip(sectors);
        let differing = all.filter(|(_, (old, new))| old != new);
        Ok(differing.map(|(at, (old, _))| at..at + old.len() as u64).collect())
    }
}

impl Disk for &Standby {
    fn read(&self, at: u64, length: usize) -> Result<Vec<u8>> {
        Ok(locked(&self.disk).read(at.try_into()?, length, &self.read))
    }

    fn changes(&self, since: Option<&str>) -> Result<BTreeSet<u64>> {
        Ok(locked(&self.disk).changes(since))
    }
}

impl Replica for &Standby {
    fn base(&self) -> Option<&str> {
        locked(&self.sealed).as_ref().map(|_| "base")
    }

    fn write(&self, at: u64, data: &[u8]) -> Result<()> {
        locked(&self.disk).write(at.try_into()?, data);
        Ok(())
    }

    fn stored(&self) -> Result<u64> {
        Ok(*locked(&self.stored))
    }

    fn store(&self, blocks: u64) -> Result<()> {
        *locked(&self.stored) = blocks;
        Ok(())
    }

    fn note(&self) -> Result<String> {
        Ok(locked(&self.notes).0.clone())
    }

    fn set_note(&self, note: &str) -> Result<()> {
        *locked(&self.notes) = (String::new(), note.to_owned());
        Ok(())
    }

    fn seal(&self) -> Result<()> {
        let (_, note) = std::mem::take(&mut *locked(&self.notes));
        locked(&self.notes).0 = note;
        locked(&self.disk).written.clear();
        *locked(&self.sealed) = Some(locked(&self.disk).data.clone());
        self.store(0)
    }
}

impl Write for Faulty {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let mut data = data.to_vec();
        match self.1.take() {
            Some((left, changes)) if left >= data.len() => {
                self.1 = Some((left - data.len(), changes));
            }
            // A changed length would only leave both ends waiting.
            Some((_, true)) => *data.last_mut().unwrap() ^= 1,
            Some((_, false)) => self.0.shutdown(Shutdown::Both)?,
            None => {}
        }
        self.0.write_all(&data).map(|()| data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Faulty {
    fn drop(&mut self) {
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

fn noise(random: &mut Rng, length: usize) -> Vec<u8> {
    let mut data = vec![0; length];
    blake3::Hasher::new().update(&random.u64(..).to_be_bytes()).finalize_xof().fill(&mut data);
    data
}

impl Pair {
    fn new(size: usize) -> Self {
        let source = Memory { data: vec![0; size], ..Memory::default() };
        Self {
            standby: Standby { disk: source.clone().into(), ..Standby::default() },
            source,
            ..Self::default()
        }
    }

    /// The blocks that have changed since the base of the next round.
    fn unsettled(&self) -> BTreeSet<u64> {
        let old = self.next.iter().flat_map(|it| it.data.chunks(BLOCK));
        let all = (0..).zip(old.zip(self.source.data.chunks(BLOCK)));
        all.filter(|(_, (old, new))| old != new).map(|it| it.0).collect()
    }

    /// Tries a round, and checks that the seal is either the new content or the old one.
    fn round(&mut self, fault: Option<(usize, bool)>) -> Result<Sent> {
        let link = |it: UnixStream, fault| (it.try_clone().unwrap(), Faulty(it, fault));
        let ((one, other), meter, before) =
            (UnixStream::pair()?, Meter::default(), locked(&self.standby.sealed).clone());
        meter.limit(self.rate);
        let pair = &*self;
        let sent = thread::scope(|scope| {
            scope.spawn(|| receive(link(other, None), || Ok(vec![&self.standby])));
            let (mut sender, size) =
                (Sender::new(link(one, fault), &meter), self.source.data.len() as u64);
            if self.is_old {
                sender.requests = 0.into();
            }
            sender.part(
                0,
                &Original {
                    disk: Snapshot(&pair.source, pair),
                    size,
                    base: &|_| Ok(pair.base.as_ref().map(|it| Snapshot(it, pair))),
                    next: "next",
                    check: self.check,
                },
            )?;
            sender.seal()
        });
        let expected = if sent.is_ok() { Some(&self.source.data) } else { before.as_ref() };
        assert!(locked(&self.standby.sealed).as_ref() == expected, "{sent:?}");
        if sent.is_ok() {
            self.source.written = self.unsettled();
            self.base = self.next.take().or_else(|| Some(self.source.clone()));
        }
        sent
    }
}

#[test]
fn each_seal_equals_its_source_despite_faults() {
    let (size, random, mut failures) = (2 * BLOCK + 512_512, &mut Rng::with_seed(1), 0);
    let mut it = Pair::new(size);
    let mut undo = (0, Vec::new());
    for _ in 0..100 {
        it.is_old = random.u8(..8) == 0;
        it.source.write(undo.0, &undo.1);
        for _ in 0..random.u8(1..4) {
            it.source.write(random.usize(..size - 70_000), &noise(random, 70_000));
        }
        match random.u8(..6) {
            0 => it.source.write(random.usize(..BLOCK), &vec![0; BLOCK + 512_512]),
            1 => it.source.write(BLOCK, &vec![0; BLOCK]),
            2 => locked(&it.standby.disk).write(random.usize(..size), &[7]),
            3 => it.base = None,
            _ => {}
        }
        // This write is in the seal, but neither in its base nor in the next seal.
        it.next = Some(it.source.clone());
        let at = if random.bool() { size - 5000 } else { random.usize(..size - 5000) };
        undo = (at, it.source.data[at..][..5000].to_vec());
        it.source.write(at, &noise(random, 5000));
        while it.round(random.bool().then(|| (random.usize(..150_000), random.bool()))).is_err() {
            failures += 1;
        }
    }
    assert!(failures > 20, "{failures}");
}

#[test]
fn only_changed_sectors_are_sent_also_without_a_common_snapshot() {
    let (mut it, random) = (Pair::new(8 * BLOCK), &mut Rng::with_seed(1));
    it.source.write(0, &noise(random, 8 * BLOCK));
    it.round(None).unwrap();
    for has_base in [true, false] {
        it.base.take_if(|_| !has_base);
        (0..8).for_each(|block| it.source.write(block * BLOCK + 8192, &noise(random, 4096)));
        let sent = it.round(None).unwrap().bytes;
        assert!((32_768..36_000).contains(&sent), "{sent}");
    }
}

#[test]
fn only_changed_sectors_are_read_unless_a_peer_is_older() {
    let (mut it, random) = (Pair::new(2 * BLOCK), &mut Rng::with_seed(1));
    it.source.write(0, &vec![1; 2 * BLOCK]);
    it.round(None).unwrap();
    // The round after an upgrade has no note yet.
    for (is_old, expected) in [(true, 2 * BLOCK), (false, 2 * BLOCK), (false, 8 * SECTOR)] {
        it.is_old = is_old;
        *locked(&it.standby.read) = 0;
        (0..8).for_each(|at| it.source.write(at * BLOCK / 4, &noise(random, SECTOR)));
        it.round(None).unwrap();
        assert_eq!(*locked(&it.standby.read), 3 * expected);
    }
}

#[test]
fn a_check_finds_and_mends_damage_that_no_list_of_changes_shows() {
    let mut it = Pair { check: Check::WHOLE, ..Pair::new(3 * BLOCK) };
    it.source.write(0, &vec![1; 3 * BLOCK]);
    assert_eq!(it.round(None).unwrap().differences, 0);
    locked(&it.standby.disk).data[BLOCK] = 2;
    locked(&it.standby.disk).data[2 * BLOCK..].fill(0);
    assert_eq!([(); 2].map(|()| it.round(None).unwrap().differences), [2, 0]);
    locked(&it.standby.disk).data[BLOCK - 1] = 2;
    it.source.write(0, &[3]);
    assert_eq!(it.round(None).unwrap().differences, 1);
}

#[test]
fn an_interrupted_round_continues_at_its_checkpoint() {
    let (mut it, random) =
        (Pair { rate: Some(1 << 20), ..Pair::new(40 * BLOCK) }, &mut Rng::with_seed(1));
    (0..40).for_each(|block| it.source.write(block * BLOCK, &noise(random, 128 << 10)));
    it.round(Some((4 << 20, false))).unwrap_err();
    assert!((1..32).contains(&*locked(&it.standby.stored)));
    assert!(it.round(None).unwrap().bytes < 3 << 19);
}

#[test]
fn a_standby_refuses_wrong_requests_without_a_seal() {
    use wire::Request::{Block, Checkpoint, Extents, Open, Seal};
    let (hash, none) =
        (blake3::hash(&vec![0; BLOCK]).to_string(), wire::digest(&mut BTreeMap::new(), 0));
    for (request, reason) in [
        (Open(1), "no such part"),
        (Block(0, 1, hash.clone()), "outside of its disk"),
        (Block(0, u64::MAX, hash.clone()), "invalid number"),
        (Extents(0, 0, hash.clone(), vec![(0, 1025)]), "invalid extents"),
        (Extents(0, 0, hash.clone(), vec![(0, 2), (1, 3)]), "invalid extents"),
        (Extents(0, 0, hash.clone(), vec![(1, 2)]), "outside of its disk"),
        (Checkpoint(0, wire::END, hash), "other blocks"),
        (Checkpoint(0, 1, none), "not complete"),
    ] {
        let (it, input) =
            (Pair::new(512), [request, Seal].map(|it| wire::encode(0, &it, &[]).unwrap()).concat());
        let error = receive((input.as_slice(), io::sink()), || Ok(vec![&it.standby])).unwrap_err();
        assert!(
            error.to_string().contains(reason) && locked(&it.standby.sealed).is_none(),
            "{error}"
        );
    }
}
