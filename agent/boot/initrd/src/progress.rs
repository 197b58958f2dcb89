//! Extends the time limit of the unit while disks transfer data. A check of a large file system can take long, and would begin
//! again after a reboot.

use std::time::Duration;
use std::{fs, thread};

use sd_notify::NotifyState;

/// The time between two looks at the disks.
const PERIOD: Duration = Duration::from_secs(30);
/// The time limit after each sign of progress, in microseconds.
const PATIENCE: u32 = 300_000_000;

/// Runs until the program ends.
#[expect(clippy::disallowed_methods, reason = "the kernel sends no events for its counters")]
pub(crate) fn report() {
    let read = || sectors(&fs::read_to_string("/proc/diskstats").unwrap_or_default());
    loop {
        let before = read();
        thread::sleep(PERIOD);
        if read() > before {
            // After an error, the limit stays as it is.
            let _ = sd_notify::notify(&[NotifyState::ExtendTimeoutUsec(PATIENCE)]);
        }
    }
}

/// The sectors that all disks have read and written.
fn sectors(diskstats: &str) -> u64 {
    let field = |line: &str, at| line.split_whitespace().nth(at)?.parse::<u64>().ok();
    diskstats.lines().flat_map(|line| [field(line, 5), field(line, 9)]).flatten().sum()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_busy_time_of_a_disk_that_hangs_is_no_progress() {
        let disks = " 8 0 sda 1 2 100 4 5 6 20 8 1 99999 99999\n 8 16 sdb 1 0 3 1 0 0 0 0 0 7 7\n";
        assert_eq!(super::sectors(disks), 123);
    }
}
