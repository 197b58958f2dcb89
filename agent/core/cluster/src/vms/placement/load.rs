//! The use of a node's CPUs in the last hour, from the kernel's counters. Services count as well as VMs.

use std::collections::VecDeque;
use std::time::Duration;

/// The load in per cent from which a node gets VMs only if the others do not suit them.
pub const BUSY: u8 = 80;

/// The time over which the load is averaged.
const WINDOW: Duration = Duration::from_hours(1);
/// The shortest time between two stored samples.
const SPACING: Duration = Duration::from_mins(1);

/// The time that all CPUs have spent since the boot, in the kernel's ticks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ticks {
    all: u64,
    idle: u64,
}

impl Ticks {
    /// Parses the first line of `/proc/stat` (`proc_stat(5)`); `None`: it has another form.
    pub fn parse(stat: &str) -> Option<Self> {
        let numbers = stat.lines().next()?.strip_prefix("cpu ")?.split_whitespace();
        // The further columns are the time of VMs, which the first two include.
        let numbers: Vec<u64> = numbers.take(8).map(str::parse).collect::<Result<_, _>>().ok()?;
        Some(Self { all: numbers.iter().sum(), idle: numbers.get(3)? + numbers.get(4)? })
    }
}

/// The samples of the last hour. Until they cover an hour, the load is that since the boot.
#[derive(Debug, Clone, Default)]
pub struct Load {
    /// The newest sample that is an hour old; at first the boot.
    base: Ticks,
    /// Later samples with their times, the oldest first.
    samples: VecDeque<(Duration, Ticks)>,
    percent: u8,
}

impl Load {
    /// Adds a sample, and returns the load in per cent. It changes once a minute at most, and in steps of 10, so that the
    /// report of a node stays the same most of the time. `now`: a time of a monotonic clock.
    pub fn add(&mut self, now: Duration, ticks: Ticks) -> u8 {
        if self.samples.back().is_some_and(|(last, _)| now < *last + SPACING) {
            return self.percent;
        }
        while let Some((_, old)) = self.samples.pop_front_if(|(time, _)| *time + WINDOW <= now) {
            self.base = old;
        }
        self.samples.push_back((now, ticks));
        let all = ticks.all.saturating_sub(self.base.all);
        let busy = all.saturating_sub(ticks.idle.saturating_sub(self.base.idle));
        let tenths = (busy * 10).checked_div(all).unwrap_or(0);
        self.percent = u8::try_from(tenths * 10).unwrap_or(100);
        self.percent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_disks_is_idle_and_vms_count_once() {
        let stat = "cpu  100 1 20 300 40 2 3 4 90 0\ncpu0 1 1 1 1 1 1 1 1 1 1\n";
        assert_eq!(Ticks::parse(stat), Some(Ticks { all: 470, idle: 340 }));
        assert_eq!([Ticks::parse(""), Ticks::parse("cpu  1 2 3")], [None, None]);
    }

    #[test]
    fn the_load_is_that_of_the_last_hour() {
        // Busy for an hour, then idle.
        let mut load = Load::default();
        let mut after = |minutes: u64| {
            let ticks = Ticks { all: minutes * 100, idle: minutes.saturating_sub(60) * 100 };
            load.add(Duration::from_mins(minutes), ticks)
        };
        let all: Vec<u8> = (0..=180).map(&mut after).collect();
        assert_eq!([0, 1, 60, 90, 120, 180].map(|minute| all[minute]), [0, 100, 100, 50, 0, 0]);
        assert_eq!(load.samples.len(), 60);
    }
}
