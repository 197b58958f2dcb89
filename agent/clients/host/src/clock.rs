//! The clocks of the kernel. Time limits use the clock of Tokio.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::time::{ClockId, clock_gettime};

use crate::current;

/// The clock that also runs while the machine is suspended.
#[cfg(target_os = "linux")]
const SINCE_BOOT: ClockId = ClockId::CLOCK_BOOTTIME;
#[cfg(not(target_os = "linux"))]
const SINCE_BOOT: ClockId = ClockId::CLOCK_MONOTONIC;

/// The time since the boot, also while the machine was suspended.
pub fn uptime() -> Duration {
    // This clock exists on every Linux.
    let real = || clock_gettime(SINCE_BOOT).map_or_default(Duration::from);
    current().map_or_else(real, |process| process.uptime())
}

/// The system clock, since 1970-01-01 UTC.
pub fn system() -> Duration {
    let real = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    current().map_or_else(real, |process| process.system_time())
}
