//! When a DHCP client renews its lease, and when it must stop using the address (RFC 2131, 4.4.5).

use std::time::Duration;

/// The shortest time between two requests for the same lease.
const PAUSE: Duration = Duration::from_mins(1);

/// The times of a lease, counted from the request that the server granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Times {
    /// T1: the client asks the server that gave the lease.
    pub renew: Duration,
    /// T2: the client asks every server.
    pub rebind: Duration,
    /// The client stops using the address.
    pub end: Duration,
}

/// The next action of a DHCP client that has a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// Nothing for this time.
    Wait(Duration),
    /// Ask the server that gave the lease, and wait this long for its answer.
    Renew(Duration),
    /// Ask every server, and wait this long for an answer.
    Rebind(Duration),
    /// Remove the address, and ask for a new one.
    End,
}

impl Times {
    /// The times from the options of a DHCP answer in seconds: lease time (51), T1 (58) and T2 (59). Returns `None` for
    /// a lease that never ends.
    pub fn new(lease: Option<u32>, renew: Option<u32>, rebind: Option<u32>) -> Option<Self> {
        let end = lease.filter(|seconds| *seconds != u32::MAX)?;
        let seconds = |seconds: u32| Duration::from_secs(seconds.into());
        let usual = (seconds(end) / 2, seconds(end) * 7 / 8);
        let rebind = rebind.filter(|it| *it <= end).map_or(usual.1, seconds);
        let renew = renew.map_or(usual.0, seconds).min(rebind);
        Some(Self { renew, rebind, end: seconds(end) })
    }

    /// Returns the client's next action when the lease is this old.
    pub fn next(&self, age: Duration) -> Next {
        // Half of the time that is left, so that a server that is away for a moment is asked again.
        let left = |until: Duration| until.saturating_sub(age);
        let patience = |until: Duration| (left(until) / 2).max(PAUSE).min(left(until));
        if age < self.renew {
            Next::Wait(left(self.renew))
        } else if age < self.rebind {
            Next::Renew(patience(self.rebind))
        } else if age < self.end {
            Next::Rebind(patience(self.end))
        } else {
            Next::End
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_lease_is_renewed_at_half_its_time_and_ends() {
        let times = Times::new(Some(800), None, None).unwrap();
        for (age, next) in [
            (0, Next::Wait(seconds(400))),
            (399, Next::Wait(seconds(1))),
            (400, Next::Renew(seconds(150))),
            (550, Next::Renew(seconds(75))),
            (690, Next::Renew(seconds(10))),
            (700, Next::Rebind(seconds(60))),
            (760, Next::Rebind(seconds(40))),
            (800, Next::End),
            (5000, Next::End),
        ] {
            assert_eq!(times.next(seconds(age)), next, "after {age} s");
        }
    }

    #[test]
    fn the_server_may_name_other_times() {
        let times = Times::new(Some(100), Some(10), Some(20)).unwrap();
        assert_eq!(
            (times.renew, times.rebind, times.end),
            (seconds(10), seconds(20), seconds(100))
        );
        let odd = Times::new(Some(80), Some(900), Some(800)).unwrap();
        assert_eq!((odd.renew, odd.rebind, odd.end), (seconds(70), seconds(70), seconds(80)));
        assert_eq!(Times::new(Some(u32::MAX), None, None), None, "it never ends");
        assert_eq!(Times::new(None, None, None), None);
    }
}
