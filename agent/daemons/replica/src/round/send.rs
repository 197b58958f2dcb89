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
use trilith_cluster::replicas::orders::Sent;
use trilith_repository::{Meter, parallel, piece};

use super::extents::{self, Extent, WHOLE};
use super::plan::{Original, Plan};
use super::wire::{self, END, EXTENDED, Message, Request, Response};
use super::{Frozen, locked};

/// The time between two checkpoints.
const PERIOD: Duration = Duration::from_secs(1);

/// The requests without a response, or the reason why no more responses come.
type Waiting = Mutex<Result<BTreeMap<u64, mpsc::Sender<Message<Response>>>, String>>;

/// The connection to the standby. Several threads have a request under way.
pub(crate) struct Sender<'a, W> {
    output: Mutex<W>,
    waiting: Arc<Waiting>,
    meter: &'a Meter,
    /// The number of the next request.
    pub(super) requests: AtomicU64,
    bytes: AtomicU64,
    differences: AtomicU64,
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
            requests: EXTENDED.into(),
            bytes: 0.into(),
            differences: 0.into(),
            time: Duration::ZERO,
        }
    }

    /// Sends the part with this number.
    pub(crate) fn part<D: Frozen>(
        &mut self,
        part: usize,
        original: &Original<'_, D>,
    ) -> Result<()> {
        let opened = self.ask(&Request::Open(part), &[])?;
        let (Response::Opened(name, from) | Response::Extended(name, from)) = &opened.header else {
            bail!("the peer has not opened it")
        };
        let (is_extended, begin) =
            (matches!(opened.header, Response::Extended(..)), Instant::now());
        let note = if is_extended && name.is_some() {
            extents::parse(&self.ask(&Request::Note(part), &[])?.data()?)
        } else {
            None
        };
        let plan = Plan::new(original, name.as_deref(), &opened.data()?, note)?;
        let blocks = plan.blocks(*from);
        let state = Mutex::new(Unconfirmed {
            left: blocks.iter().copied().collect(),
            done: BTreeMap::new(),
            due: Some(begin + PERIOD),
        });
        self.meter.expect(blocks.len());
        parallel(&blocks, |block| {
            let hash = self.block(part, &plan, *block)?;
            self.advance(part, &plan, &state, (*block, hash))
        })?;
        let note = is_extended.then(|| extents::note(&original.disk, original.next)).flatten();
        plan.confirm()?;
        self.tell(
            &Request::Checkpoint(part, END, wire::digest(&mut locked(&state).done, END)),
            note.unwrap_or_default().as_bytes(),
        )?;
        self.time += begin.elapsed();
        Ok(())
    }

    /// Ends the round.
    pub(crate) fn seal(self) -> Result<Sent> {
        self.tell(&Request::Seal, &[])?;
        Ok(Sent {
            bytes: self.bytes.into_inner(),
            millis: self.time.as_millis().try_into()?,
            differences: self.differences.into_inner(),
        })
    }

    /// Sends the changes of a block, and compares the rest if its check is due. Returns the hash in the last request.
    fn block(&self, part: usize, plan: &Plan<'_, impl Frozen>, block: u64) -> Result<Hash> {
        let (disk, extents) = (&plan.original.disk, plan.extents(block)?);
        let (data, _) = extents::read(disk, block, &extents)?;
        let guess = plan.guess(block, &extents, &data)?;
        let (mut hash, was_equal) = self.sectors((part, block), &extents, &data, &guess)?;
        let mut is_expected = was_equal || plan.suspects(block);
        if extents != WHOLE && plan.checks(block) {
            let (data, _) = extents::read(disk, block, WHOLE)?;
            (hash, is_expected) = self.sectors((part, block), WHOLE, &data, &[])?;
        }
        self.differences.fetch_add(u64::from(!is_expected), Ordering::Relaxed);
        Ok(hash)
    }

    /// Sends extents, first with the sectors that probably differ. Returns their hash, and whether the standby had them already.
    fn sectors(
        &self,
        (part, block): (usize, u64),
        extents: &[Extent],
        data: &[u8],
        guess: &[u8],
    ) -> Result<(Hash, bool)> {
        let hash = blake3::hash(data);
        let request = if extents == WHOLE {
            Request::Block(part, block, hash.to_string())
        } else {
            Request::Extents(part, block, hash.to_string(), extents.to_vec())
        };
        let response = self.ask(&request, guess)?;
        if response.header == Response::Differs {
            let theirs = response.data()?;
            let theirs = theirs.as_chunks().0;
            self.tell(
                &request,
                &piece(data, |at, sector| theirs.get(at) != Some(&wire::sector(&hash, sector))),
            )?;
        }
        Ok((hash, response.header == Response::Equal))
    }

    /// Counts a block as done, and sends a checkpoint if one is due.
    fn advance(
        &self,
        part: usize,
        plan: &Plan<'_, impl Frozen>,
        state: &Mutex<Unconfirmed>,
        (block, hash): (u64, Hash),
    ) -> Result<()> {
        self.meter.advance(1);
        let mut it = locked(state);
        it.left.remove(&block);
        it.done.insert(block, hash);
        let Some(before) = it.left.first().copied() else { return Ok(()) };
        if it.due.take_if(|due| *due <= Instant::now()).is_some() {
            let digest = wire::digest(&mut it.done, before);
            drop(it);
            plan.confirm()?;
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
fn distribute(input: &mut impl Read, waiting: &Waiting) -> Result<!> {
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
