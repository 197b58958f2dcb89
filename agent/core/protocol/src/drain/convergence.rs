//! Brings the live migration of a busy VM to an end.
//!
//! QEMU copies all memory once, and then again and again the pages that have changed. It pauses the
//! VM when it can copy the rest within the permitted pause. If the rest does not shrink, QEMU slows
//! the CPUs down (auto-converge), and [`Convergence`] doubles the pause. The total time has no
//! limit.

/// QEMU's default for the permitted pause, in milliseconds.
const FIRST_PAUSE: u64 = 300;
/// The longest pause of a VM that still does useful work.
const SHORT_PAUSE: u64 = FIRST_PAUSE * 8;
/// The longest pause of a VM that is slowed down by [`FULL_THROTTLE`]. Guests give up disk requests after 30 s.
const LONG_PAUSE: u64 = FIRST_PAUSE * 64;
/// The largest part of their time that QEMU takes from the CPUs, in percent.
const FULL_THROTTLE: u64 = 99;
/// The shortest round in seconds, so that a short burst of writes changes nothing.
const ROUND: u64 = 5;
/// The number of rounds without any improvement after which a migration is given up.
const FUTILE: u32 = 12;
/// The longest time without copied data, in seconds. After a network fault, TCP may wait for two more minutes.
const SILENCE: u64 = 180;

/// The counters of libvirt's job on a VM.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sample {
    /// The bytes that were sent.
    pub sent: u64,
    /// The bytes that are known to be left.
    pub remaining: u64,
    /// Whether all memory was copied once.
    pub repeats: bool,
    /// The part of their time that QEMU takes from the CPUs, in percent.
    pub throttle: u64,
}

/// Why a migration is given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Hopeless {
    /// No data is copied.
    #[error("nothing was copied for {SILENCE} s; check the network and the new node")]
    Silent,
    /// The rest does not shrink.
    #[error(
        "its memory changes faster than it is copied; let the move slow the VM down, raise \
         `vms.move_bandwidth`, or move it with `--fallback restart`"
    )]
    TooBusy,
}

/// The time in which the changed memory is copied once. QEMU's own count also rises with the time alone.
#[derive(Debug, Clone, Copy)]
struct Round {
    since: u64,
    first: Sample,
    /// The most bytes that were left.
    size: u64,
}

/// The course of one migration.
#[derive(Debug, Default)]
pub struct Convergence {
    /// The last change of the counters, with its time.
    last: Option<(u64, Sample)>,
    round: Option<Round>,
    /// The size of the last round that was an improvement.
    smallest: Option<u64>,
    doublings: u32,
    futile: u32,
}

impl Convergence {
    /// Takes the counters at a time in seconds. Returns the permitted pause in milliseconds, if it has grown.
    ///
    /// # Errors
    /// The migration should be aborted.
    pub fn advance(&mut self, now: u64, sample: Sample) -> Result<Option<u64>, Hopeless> {
        if let Some((since, _)) = self.last.filter(|(_, last)| last.sent == sample.sent) {
            return if now < since + SILENCE { Ok(None) } else { Err(Hopeless::Silent) };
        }
        self.last = Some((now, sample));
        let Some(Round { size, first, .. }) = self.finished(now, sample) else { return Ok(None) };
        if self.smallest.is_none_or(|smallest| size < smallest - smallest / 10) {
            (self.smallest, self.futile) = (Some(size), 0);
            return Ok(None);
        }
        let longest = if first.throttle < FULL_THROTTLE { SHORT_PAUSE } else { LONG_PAUSE };
        if FIRST_PAUSE << self.doublings < longest {
            (self.doublings, self.futile) = (self.doublings + 1, 0);
            return Ok(Some(FIRST_PAUSE << self.doublings));
        }
        self.futile = if sample.throttle > first.throttle { 0 } else { self.futile + 1 };
        if self.futile < FUTILE { Ok(None) } else { Err(Hopeless::TooBusy) }
    }

    /// Returns the round that ends with this sample, and begins the next one.
    fn finished(&mut self, now: u64, sample: Sample) -> Option<Round> {
        let next = sample.repeats.then_some(Round {
            since: now,
            first: sample,
            size: sample.remaining,
        })?;
        let round = self.round.get_or_insert(next);
        round.size = round.size.max(sample.remaining);
        let is_over = now >= round.since + ROUND && sample.sent >= round.first.sent + round.size;
        is_over.then(|| std::mem::replace(round, next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Models QEMU in steps of 100 ms, on a link with 100 MiB/s. The guest rewrites `hot` of
    /// `memory` MiB at `writes` MiB/s. Returns the permitted pause at the end, and the seconds.
    fn migrate(memory: u64, hot: u64, writes: u64, steady: bool) -> (Result<u64, Hopeless>, u64) {
        let mut sample = Sample { remaining: memory << 20, ..Sample::default() };
        let (mut course, mut pause, mut dirty, mut passes) =
            (Convergence::default(), FIRST_PAUSE, 0, 0);
        for step in 0..10_000_000 {
            let rate = (writes << 20) * (100 - sample.throttle) / 1000;
            dirty = (dirty + rate).min(hot << 20);
            sample.sent += 10 << 20;
            sample.remaining = sample.remaining.saturating_sub(10 << 20);
            if sample.remaining == 0 && dirty <= (pause << 20) / 10 {
                return (Ok(pause), step / 10);
            }
            if sample.remaining == 0 {
                (sample.remaining, sample.repeats, dirty, passes) = (dirty, true, 0, passes + 1);
                let slows = !steady && passes % 2 == 0 && rate > 5 << 20;
                sample.throttle = (sample.throttle + 20 * u64::from(slows)).min(FULL_THROTTLE);
            }
            match (step % 10 == 0).then(|| course.advance(step / 10, sample)) {
                Some(Err(why)) => return (Err(why), step / 10),
                Some(Ok(Some(longer))) => pause = longer,
                Some(Ok(None)) | None => {}
            }
        }
        panic!("the migration does not end");
    }

    #[test]
    fn a_large_vm_takes_a_day_and_keeps_the_short_pause() {
        let (end, seconds) = migrate(4 << 20, 4 << 20, 60, true);
        assert_eq!(end, Ok(FIRST_PAUSE));
        assert!(seconds > 86_400, "{seconds}");
    }

    #[test]
    fn the_pause_grows_only_as_far_as_needed() {
        assert_eq!(migrate(4096, 100, 1000, true).0, Ok(1200));
    }

    #[test]
    fn a_long_pause_needs_a_vm_that_is_fully_slowed_down() {
        assert!(migrate(4096, 1500, 1000, false).0.unwrap() <= SHORT_PAUSE);
        assert_eq!(migrate(4096, 1500, 50_000, false).0, Ok(LONG_PAUSE));
        assert_eq!(migrate(4096, 1500, 1000, true).0, Err(Hopeless::TooBusy));
    }

    #[test]
    fn a_hopeless_move_ends_soon_after_the_first_copy() {
        let (end, seconds) = migrate(256 << 10, 3000, 50_000, false);
        assert_eq!(end, Err(Hopeless::TooBusy));
        assert!(seconds < 3600, "{seconds}");
    }

    #[test]
    fn silence_counts_from_the_last_copied_byte() {
        let mut course = Convergence::default();
        let mut at = |now, sent| course.advance(now, Sample { sent, ..Sample::default() });
        assert_eq!([at(900, 0), at(1079, 0), at(1080, 1), at(1259, 1)], [Ok(None); 4]);
        assert_eq!(at(1260, 1), Err(Hopeless::Silent));
    }
}
