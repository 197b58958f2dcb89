//! Sends disks that are read only once. A batch stays in memory until the cluster has stored it, so even data from a pipe
//! outlasts the failure of a node.

use std::collections::BTreeMap;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::{Duration, Instant};
use std::{mem, thread};

use anyhow::{Context as _, Result};
use http_body_util::StreamBody;
use hyper::StatusCode;
use hyper::body::{Bytes, Frame};
use serde::de::IgnoredAny;
use trilith_endpoints::{Call, content};
use trilith_protocol::volumes::extents::{self, LONGEST};

use crate::progress::Progress;
use crate::remote::api::{Api, Refusal};
use crate::remote::image::send::{PATIENCE, PAUSE, waits_for_room};

/// The bytes of a batch. One is read while another one is sent.
const BATCH: usize = 64 << 20;
/// The time after which a smaller batch is sent, and the shortest time between two lines of progress.
const PERIOD: Duration = Duration::from_secs(15);

/// Data with its positions.
type Extents = Vec<(u64, Vec<u8>)>;

/// The call that fills a disk.
pub(super) type Fill = Call<content::File, IgnoredAny>;

/// A disk in the cluster.
pub(super) struct Target {
    call: Fill,
    /// The value of [`extents::UPLOAD`].
    upload: String,
    size: u64,
    /// The end of the last extent that an earlier run has stored; beyond the size if the disk is complete.
    pub(super) from: u64,
    has_data: bool,
}

/// Collects data for targets.
pub(super) struct Sink {
    batch: BTreeMap<usize, Extents>,
    bytes: usize,
    since: Instant,
    sender: SyncSender<BTreeMap<usize, Extents>>,
}

impl Target {
    /// Asks how much of the content with this version and size is stored already.
    pub(super) fn open(
        api: &mut Api,
        call: Fill,
        (version, size): (&str, u64),
        progress: Progress,
    ) -> Result<Self> {
        let size = size.next_multiple_of(512);
        let upload = format!("{} {size} raw", blake3::hash(version.as_bytes()));
        let headers = [(extents::UPLOAD, upload.clone())];
        let from = patiently(progress, || api.offset(&call, &headers))?;
        if from > 0 {
            progress.step(&format!("continuing at {} MiB", from >> 20));
        }
        Ok(Self { call, upload, size, from, has_data: from > 0 })
    }

    pub(super) fn is_done(&self) -> bool {
        self.from > self.size
    }

    /// Stores data. Without any, the disk is complete.
    pub(super) fn send(&mut self, api: &mut Api, data: Extents, progress: Progress) -> Result<()> {
        // With an offset above 0, the cluster refuses to continue if the earlier batches are gone.
        let offset = u8::from(self.has_data).to_string();
        let mut headers = vec![(extents::UPLOAD, self.upload.clone()), (extents::OFFSET, offset)];
        headers.extend((!data.is_empty()).then(|| (extents::MORE, "true".to_owned())));
        let mut pieces = Vec::new();
        for (at, bytes) in data {
            pieces.push(Bytes::copy_from_slice(&extents::header(at, bytes.len())));
            pieces.push(Bytes::from(bytes));
        }
        pieces.push(Bytes::copy_from_slice(&extents::header(self.size, 0)));
        patiently(progress, || {
            api.upload(&self.call, &headers, || {
                let frames: Vec<Result<Frame<Bytes>>> =
                    pieces.iter().map(|it| Ok(Frame::data(it.clone()))).collect();
                Ok(StreamBody::new(futures_util::stream::iter(frames)))
            })
        })?;
        self.has_data = true;
        Ok(())
    }
}

impl Sink {
    /// Adds at most 4 MiB for the target with this index, without their zeros.
    pub(super) fn put(&mut self, target: usize, begin: u64, data: &[u8]) -> Result<()> {
        for range in extents::filled(data) {
            let (at, piece) = (begin + range.start as u64, &data[range]);
            let all = self.batch.entry(target).or_default();
            let fits = |(start, last): &(u64, Vec<u8>)| {
                *start + last.len() as u64 == at
                    && last.len() + piece.len() <= LONGEST
                    && !at.is_multiple_of(LONGEST as u64)
            };
            match all.last_mut() {
                Some(last) if fits(&*last) => last.1.extend_from_slice(piece),
                _ => all.push((at, piece.to_vec())),
            }
            self.bytes += piece.len();
        }
        if self.bytes >= BATCH || self.since.elapsed() > PERIOD { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        self.sender.send(mem::take(&mut self.batch)).ok().context("the upload has ended")?;
        (self.bytes, self.since) = (0, Instant::now());
        Ok(())
    }
}

/// Sends the data that `read` collects in a thread of its own, also the data before an error.
pub(super) fn pump<T: Send + 'static>(
    api: &mut Api,
    targets: &mut [Target],
    progress: Progress,
    read: impl FnOnce(&mut Sink) -> Result<T> + Send + 'static,
) -> Result<T> {
    let (sender, batches) = sync_channel(0);
    let reader = thread::spawn(move || {
        let mut sink = Sink { batch: BTreeMap::new(), bytes: 0, since: Instant::now(), sender };
        let result = read(&mut sink);
        sink.flush().and(result)
    });
    let (mut sent, mut shown) = (0_usize, Instant::now());
    for batch in batches {
        for (index, data) in batch {
            sent += data.iter().map(|it| it.1.len()).sum::<usize>();
            targets[index].send(api, data, progress)?;
        }
        if shown.elapsed() > PERIOD {
            progress.step(&format!("sending: {} MiB of data so far", sent >> 20));
            shown = Instant::now();
        }
    }
    progress.step(&format!("sent {} MiB of data", sent >> 20));
    reader.join().ok().context("the reader of the source has failed")?
}

/// Repeats a request while the cluster cannot carry it out.
pub(super) fn patiently<T>(
    progress: Progress,
    mut request: impl FnMut() -> Result<T>,
) -> Result<T> {
    let passes = [StatusCode::LOCKED, StatusCode::REQUEST_TIMEOUT, StatusCode::BAD_GATEWAY];
    let mut failed = None;
    loop {
        let error = match request() {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        if waits_for_room(&error, progress) {
            failed = None;
            continue;
        }
        let is_final = error.downcast_ref::<Refusal>().is_some_and(|it| !passes.contains(&it.code));
        if is_final || failed.get_or_insert_with(Instant::now).elapsed() > PATIENCE {
            return Err(error);
        }
        progress.step(&format!("trying again: {}", error.root_cause()));
        // Without a connection, no node can announce that it is ready again.
        thread::sleep(PAUSE);
    }
}
