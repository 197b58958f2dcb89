//! Crash limit of an OSD: after a few crashes in a short time it stays down until a person starts it again.
//!
//! Ceph recreates the copies of a lost OSD on other OSDs once it has been down for ten minutes. An OSD that starts
//! again after each crash is never down for that long: with a bad sector on its disk, its placement groups would stay
//! one copy short. Only crashes count. Without monitors, `ceph-osd` waits and then ends with an exit code, which does
//! not point to a fault of its disk.

use serde::{Deserialize, Serialize};

/// Prefix of the file with an OSD's [`Crashes`]; the OSD's number follows.
pub const MEMORY: &str = "crashes-";

/// Prefix of the file that keeps an OSD down while it exists; the OSD's number follows. It contains a [`Down`]. The
/// OSD's unit removes the file when a person starts the unit.
pub const DOWN: &str = "down-";

/// Number of crashes within [`PERIOD`] after which an OSD stays down.
const MOST: usize = 5;

/// In seconds.
const PERIOD: u64 = 30 * 60;

/// Signals for faults of the program itself; a failed assertion of Ceph ends with the first (signal(7)).
const FAULTS: [&str; 7] = ["ABRT", "SEGV", "BUS", "ILL", "FPE", "SYS", "TRAP"];

/// Times at which an OSD crashed, in seconds since boot; the oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Crashes(Vec<u64>);

/// Why an OSD stays down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Down {
    /// The number of crashes.
    pub crashes: usize,
    /// The signal of the last crash, such as `ABRT`.
    pub signal: String,
}

/// What to do after an OSD has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing: the OSD did not crash.
    Fine,
    /// Start the OSD again, and store these crashes.
    Restart(Crashes),
    /// Keep the OSD down.
    StayDown(Down),
}

impl Crashes {
    /// Decides what to do after an OSD has ended, `now` seconds after boot. `status` is `$EXIT_STATUS` as systemd sets
    /// it for `ExecStopPost=`: an exit code, or the name of a signal (systemd.exec(5)).
    pub fn after(mut self, status: &str, now: u64) -> Verdict {
        if !FAULTS.contains(&status) {
            return Verdict::Fine;
        }
        self.0.retain(|time| now.saturating_sub(*time) < PERIOD);
        self.0.push(now);
        if self.0.len() < MOST {
            return Verdict::Restart(self);
        }
        Verdict::StayDown(Down { crashes: self.0.len(), signal: status.to_owned() })
    }
}

impl Down {
    /// The reason, and the commands to continue.
    pub(super) fn reason(&self, number: u32) -> String {
        let (Self { crashes, signal }, minutes) = (self, PERIOD / 60);
        format!(
            "its OSD {number} crashed {crashes} times within {minutes} min, the last time by SIG{signal}, and stays down, so \
             that Ceph makes its copies anew on other disks; start the OSD again on this node: systemctl \
             start ceph-osd@{number}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Crashes an OSD at these times and returns the last verdict.
    fn crash(times: &[u64]) -> Verdict {
        let mut crashes = Crashes::default();
        let mut verdict = Verdict::Fine;
        for time in times {
            verdict = crashes.clone().after("ABRT", *time);
            if let Verdict::Restart(kept) = &verdict {
                crashes = kept.clone();
            }
        }
        verdict
    }

    #[test]
    fn an_osd_stays_down_after_five_crashes_in_half_an_hour() {
        assert_eq!(crash(&[10, 20, 30, 40]), Verdict::Restart(Crashes(vec![10, 20, 30, 40])));
        let down = Down { crashes: 5, signal: "ABRT".into() };
        assert_eq!(crash(&[10, 20, 30, 40, 1809]), Verdict::StayDown(down));
        assert_eq!(
            crash(&[10, 20, 30, 40, 1810]),
            Verdict::Restart(Crashes(vec![20, 30, 40, 1810]))
        );
    }

    #[test]
    fn an_osd_that_ends_without_a_crash_does_not_count_as_crashed() {
        let crashes = Crashes(vec![1, 2, 3, 4]);
        // No monitors, stopped, killed by the kernel for its memory or by a person, unknown status.
        for status in ["1", "0", "TERM", "KILL", ""] {
            assert_eq!(crashes.clone().after(status, 5), Verdict::Fine, "{status}");
        }
    }
}
