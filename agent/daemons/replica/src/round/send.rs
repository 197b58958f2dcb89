//! The source of a round.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail, ensure};
use blake3::Hash;
use trilith_core::cluster::replicas::orders::{Check, Sent};
use trilith_repository::{BLOCK, Meter, difference, is_empty, padded, parallel, piece};

use super::wire::{self, END, Message, Request, Response};
use super::{Disk, locked};

/// The time between two checkpoints.
const PERIOD: Duration = Duration::from_secs(1);

/// The requests without a response, or the reason why no more responses come.
type Waiting = Mutex<Result<BTreeMap<u64, mpsc::Sender<Message<Response>>>, String>>;

/// A part at the moment of a round.
pub(crate) struct Original<'a, D> {
    pub(crate) disk: D,
    /// Its size in bytes.
    pub(crate) size: u64,
    /// Opens its snapshot for an earlier seal.
    pub(crate) base: &'a (dyn Fn(&str) -> Result<Option<D>> + Sync),
    pub(crate) check: Check,
}

/// The connection to the standby. Several threads have a request under way.
pub(crate) struct Sender<'a, W> {
    output: Mutex<W>,
    waiting: Arc<Waiting>,
    meter: &'a Meter,
    requests: AtomicU64,
    bytes: AtomicU64,
    differences: u64,
    time: Duration,
}

/// The blocks of a part since its last checkpoint.
struct Unconfirmed {
    left: BTreeSet<u64>,
    done: BTreeMap<u64, Hash>,
    /// When the next checkpoint is due; `None`: one is under way.
    due: Option<Instant>,
}

impl<'a, W: Write + Send> Sender<'a, W> {
    pub(crate) fn new(
        (mut input, output): (impl Read + Send + 'static, W),
        meter: &'a Meter,
    ) -> Self {
        let waiting = Arc::new(Mutex::new(Ok(BTreeMap::new())));
        let shared = Arc::clone(&waiting);
        thread::spawn(move || {
            let Err(error) = distribute(&mut input, &shared);
            *locked(&shared) = Err(format!("{error:#}"));
        });
        Self {
            output: output.into(),
            waiting,
            meter,
            requests: 0.into(),
            bytes: 0.into(),
            differences: 0,
            time: Duration::ZERO,
        }
    }

    /// Sends the part with this number.
    pub(crate) fn part<D: Disk>(&mut self, part: usize, original: &Original<'_, D>) -> Result<()> {
        let (Original { disk, size, check, .. }, opened) =
            (original, self.ask(&Request::Open(part), &[])?);
        let Response::Opened(name, from) = &opened.header else {
            bail!("the peer has not opened it")
        };
        let (count, begin) = (size.div_ceil(BLOCK as u64), Instant::now());
        let ([theirs, written], own) = (wire::sets(&opened.data()?, count), disk.changes(None)?);
        let (all, base) =
            (&own | &theirs, name.as_deref().map(original.base).transpose()?.flatten());
        let changed = if base.is_some() { disk.changes(name.as_deref())? } else { all.clone() };
        // The seal is a moment newer than its snapshot here, so it can have a block that has come and gone since.
        let suspects = &(&changed | &written) | &(&theirs - &own);
        let is_due = |it: &u64| it >= from && (suspects.contains(it) || check.includes(*it, count));
        let blocks: Vec<u64> = all.into_iter().filter(is_due).collect();
        let state = Mutex::new(Unconfirmed {
            left: blocks.iter().copied().collect(),
            done: BTreeMap::new(),
            due: Some(begin + PERIOD),
        });
        self.meter.expect(blocks.len());
        let surprises = parallel(&blocks, |block| {
            let data = padded(disk.read(*block)?);
            let guess = match &base {
                _ if !theirs.contains(block) => difference(None, &data),
                _ if is_empty(&data) => piece(&data, |_, _| true),
                Some(base) if changed.contains(block) && !written.contains(block) => {
                    difference(Some(&padded(base.read(*block)?)), &data)
                }
                _ => Vec::new(),
            };
            let (hash, was_equal) = self.block((part, *block), &data, &guess)?;
            self.note(part, &state, (*block, hash))?;
            Ok(u64::from(!was_equal && !suspects.contains(block)))
        })?;
        self.tell(
            &Request::Checkpoint(part, END, wire::digest(&mut locked(&state).done, END)),
            &[],
        )?;
        self.differences += surprises.iter().sum::<u64>();
        self.time += begin.elapsed();
        Ok(())
    }

    /// Ends the round.
    pub(crate) fn seal(self) -> Result<Sent> {
        self.tell(&Request::Seal, &[])?;
        Ok(Sent {
            bytes: self.bytes.into_inner(),
            millis: self.time.as_millis().try_into()?,
            differences: self.differences,
        })
    }

    /// Sends a block, first with the sectors that probably differ. Returns its hash, and whether the standby had it already.
    fn block(
        &self,
        (part, block): (usize, u64),
        data: &[u8],
        guess: &[u8],
    ) -> Result<(Hash, bool)> {
        let hash = blake3::hash(data);
        let request = Request::Block(part, block, hash.to_string());
        let response = self.ask(&request, guess)?;
        if response.header == Response::Differs {
            let theirs = response.data()?;
            let theirs = theirs.as_chunks().0;
            self.tell(
                &request,
                &piece(data, |at, sector| theirs.get(at) != Some(&wire::sector(&hash, sector))),
            )?;
        }
        self.meter.advance(1);
        Ok((hash, response.header == Response::Equal))
    }

    /// Counts a block as done, and sends a checkpoint if one is due.
    fn note(
        &self,
        part: usize,
        state: &Mutex<Unconfirmed>,
        (block, hash): (u64, Hash),
    ) -> Result<()> {
        let mut it = locked(state);
        it.left.remove(&block);
        it.done.insert(block, hash);
        let Some(before) = it.left.first().copied() else { return Ok(()) };
        if it.due.take_if(|due| *due <= Instant::now()).is_some() {
            let digest = wire::digest(&mut it.done, before);
            drop(it);
            self.tell(&Request::Checkpoint(part, before, digest), &[])?;
            locked(state).due = Some(Instant::now() + PERIOD);
        }
        Ok(())
    }

    fn tell(&self, request: &Request, data: &[u8]) -> Result<()> {
        ensure!(
            self.ask(request, data)?.header == Response::Done,
            "the peer has received other data than was sent"
        );
        Ok(())
    }

    fn ask(&self, request: &Request, data: &[u8]) -> Result<Message<Response>> {
        let (number, (sender, response)) =
            (self.requests.fetch_add(1, Ordering::Relaxed), channel());
        let message = wire::encode(number, request, data)?;
        locked(&self.waiting).as_mut().map_err(|it| anyhow!("{it}"))?.insert(number, sender);
        self.bytes.fetch_add(message.len() as u64, Ordering::Relaxed);
        let mut output = locked(&self.output);
        // Small pieces, so that a slow link is not blocked for seconds at a time.
        message.chunks(256 << 10).try_for_each(|it| {
            self.meter.wait(it.len() as u64);
            output.write_all(it)
        })?;
        drop(output);
        response
            .recv()
            .map_err(|_| anyhow!(locked(&self.waiting).as_ref().err().cloned().unwrap_or_default()))
    }
}

/// Gives each response to the thread that waits for it.
fn distribute(input: &mut impl Read, waiting: &Waiting) -> Result<std::convert::Infallible> {
    loop {
        let message = Message::read(input)?;
        if let Response::Failed(reason) = &message.header {
            bail!("the peer reports: {reason:.500}");
        }
        let sender = locked(waiting).as_mut().ok().and_then(|it| it.remove(&message.number));
        ensure!(
            sender.is_some_and(|it| it.send(message).is_ok()),
            "the peer has answered without a request"
        );
    }
}
