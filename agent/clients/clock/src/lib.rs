//! The time for decisions ([`trilith_protocol::clock`]), as `trilith-clock.service` publishes it.

use trilith_host::{clock, fs};
use trilith_protocol::clock::{Clock, Time};

/// The file with the [`Clock`], in memory. It stays valid for the whole boot.
pub const STATE: &str = "/run/trilith-clock/clock.json";

/// The published clock; `None`: the service has not run yet.
pub fn published() -> Option<Clock> {
    serde_json::from_slice(&fs::read(STATE).ok()?).ok()
}

/// The time. Without a published clock, it is that of the system, and no time has certainly passed.
pub fn time() -> Time {
    let (uptime, system) = (uptime(), system());
    let [now, steady] = [system, uptime].map(i64::cast_unsigned);
    published()
        .map_or(Time { now, passed: 0, confirmed: now, steady }, |it| it.time(uptime, system))
}

/// The best known time, in seconds since 1970-01-01 UTC.
pub fn now() -> u64 {
    time().now
}

/// The seconds since the boot, also while the machine was suspended.
pub fn uptime() -> i64 {
    clock::uptime().as_secs().cast_signed()
}

/// The system clock, in seconds since 1970-01-01 UTC.
pub fn system() -> i64 {
    clock::system().as_secs().cast_signed()
}
