//! Ends VMs with PCI devices on a node that has lost its lease. Their frames pass no filter of the
//! kernel.
//!
//! Each link of this chain is watched by the next, so that the VMs end in a known time whatever
//! hangs:
//!
//! | what acts | when | seconds after the last lease and [`super::Orders::guard`], at most |
//! |---|---|---|
//! | the guard, a process beside the keeper, kills the VMs | there is no lease | 1 |
//! | systemd resets the node | the guard stops reporting, or the VMs stay | 15 |
//! | the hardware watchdog resets it | systemd or the kernel hangs | 45 |

use super::Millis;

/// The file that exists while the guard runs with a hardware watchdog.
pub const MARK: &str = "/run/trilith-guard/watchdog";
/// The shortest time without a lease after which the VMs end.
pub const SHORTEST: Millis = 10_000;
/// The longest timeout of a hardware watchdog that counts, in seconds.
const LONGEST_TIMEOUT_SECONDS: u32 = 30;
/// The further time after which the VMs are certain to have ended. The controller counts both from
/// the end of the coordinators' last lease, which is 5 s after the node's request.
pub const CERTAIN: Millis = 45_000;

/// Whether a watchdog resets a kernel that hangs, from its files in `/sys/class/watchdog`. The
/// kernel's own timer does not.
pub fn is_real(identity: &str, state: &str, timeout: &str) -> bool {
    let is_timeout_short = timeout
        .trim()
        .parse()
        .is_ok_and(|seconds| (1..=LONGEST_TIMEOUT_SECONDS).contains(&seconds));
    is_timeout_short && state.trim() == "active" && !identity.contains("Software")
}

/// The state of the guard.
#[derive(Debug, Default)]
pub struct Guard {
    /// The time since which there are VMs to guard. Before, the node may not have needed a lease.
    guarding_since: Option<Millis>,
}

impl Guard {
    /// Whether the VMs must end now. `patience`: [`super::Orders::guard`]. `renewed`: the time of
    /// the last request for a lease that was granted.
    pub fn must_end(
        &mut self,
        has_vms: bool,
        patience: Option<Millis>,
        renewed: Millis,
        now: Millis,
    ) -> bool {
        self.guarding_since = has_vms.then(|| self.guarding_since.unwrap_or(now));
        let Some(guarding_since) = self.guarding_since else { return false };
        patience.is_some_and(|patience| now >= guarding_since.max(renewed) + patience)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vms_end_in_time_after_the_last_lease_or_after_they_are_named() {
        let mut guard = Guard::default();
        let looks = [(false, 0, 50), (true, 0, 51), (true, 0, 61), (true, 60, 69), (true, 60, 70)];
        let ends = looks.map(|(has_vms, renewed, now)| {
            guard.must_end(has_vms, Some(SHORTEST), renewed * 1000, now * 1000)
        });
        assert_eq!(ends, [false, false, true, false, true]);
        assert!(!guard.must_end(true, Some(65_000), 60_000, 124_000));
        assert!(guard.must_end(true, Some(65_000), 60_000, 125_000));
        assert!(!guard.must_end(true, None, 60_000, 999_000));
    }

    #[test]
    fn only_a_running_hardware_watchdog_with_a_short_timeout_counts() {
        assert!(is_real("iTCO_wdt\n", "active\n", "30\n"));
        for (identity, state, timeout) in [
            ("Software Watchdog", "active", "30"),
            ("IPMI", "inactive", "30"),
            ("IPMI", "active", "60"),
            ("", "", ""),
        ] {
            assert!(!is_real(identity, state, timeout), "{identity}");
        }
    }
}
