//! Threads, progress and the rate limit.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use trilith_cluster::backups::orders::Progress;

/// The number of blocks under way. An interruption loses no more work than these.
pub const THREADS: usize = 8;

/// The progress of the work, and the limit of its rate. Clones share both.
#[derive(Debug, Clone, Default)]
pub struct Meter(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    progress: Progress,
    /// Bytes per second, and the time until which earlier transfers have used them.
    limit: Option<(u64, Instant)>,
}

impl Meter {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Limits the transfers to and from the store, in bytes per second.
    pub fn limit(&self, rate: Option<u64>) {
        self.state().limit = rate.map(|rate| (rate.max(1), Instant::now()));
    }

    /// Forgets the progress of earlier work.
    pub fn reset(&self) {
        self.state().progress = Progress::default();
    }

    /// The progress so far.
    pub fn progress(&self) -> Progress {
        self.state().progress
    }

    /// Adds blocks to the total.
    pub fn expect(&self, blocks: usize) {
        self.state().progress.total += (blocks * crate::BLOCK) as u64;
    }

    /// Counts finished blocks.
    pub fn advance(&self, blocks: usize) {
        self.state().progress.done += (blocks * crate::BLOCK) as u64;
    }

    /// Waits until the limit permits a transfer.
    pub fn wait(&self, bytes: u64) {
        let now = Instant::now();
        let pause = self.state().limit.as_mut().map(|(rate, used)| {
            *used = now.max(*used) + Duration::from_micros(bytes * 1_000_000 / *rate);
            *used - now
        });
        #[expect(clippy::disallowed_methods, reason = "limits the rate")]
        thread::sleep(pause.unwrap_or_default());
    }
}

/// Calls a function for several items at a time, and returns the results in their order. No item begins after an error.
pub fn parallel<T: Sync, R: Send>(
    items: &[T],
    work: impl Fn(&T) -> Result<R> + Sync,
) -> Result<Vec<R>> {
    let next = AtomicUsize::new(0);
    let run = || {
        let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let own = numbers.map_while(|at| Some(work(items.get(at)?).map(|result| (at, result))));
        own.collect::<Result<Vec<_>>>().inspect_err(|_| next.store(items.len(), Ordering::Relaxed))
    };
    thread::scope(|scope| {
        let others: Vec<_> = (1..THREADS.min(items.len())).map(|_| scope.spawn(run)).collect();
        let mut all = run()?;
        for other in others {
            all.extend(other.join().map_err(|_| anyhow!("a thread has panicked"))??);
        }
        all.sort_by_key(|(at, _)| *at);
        Ok(all.into_iter().map(|(_, result)| result).collect())
    })
}
