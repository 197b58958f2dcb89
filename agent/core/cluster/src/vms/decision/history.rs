//! The failures and the request to shut down in the record of a VM, and the backoff after failures.

use std::time::Duration;

use trilith_types::backoff::Backoff;
use trilith_types::vms::Power;

pub use crate::records::stored::vms::{History, PATIENCE, Stop};
use crate::vms::Vm;

/// Seconds without a failure after which earlier failures no longer count. It exceeds
/// [`LONGEST_BACKOFF`], so that the backoff alone resets nothing.
pub(super) const FAILURES_EXPIRE_SECONDS: u64 = 600;

/// The backoff after the first failure.
const FIRST_BACKOFF: Duration = Duration::from_secs(5);
/// The limit of the backoff.
const LONGEST_BACKOFF: Duration = Duration::from_mins(5);

/// The record after a failure. The next try follows after a backoff.
#[must_use]
pub fn failed(vm: &Vm, reason: &str, now: u64) -> Vm {
    with_failure(vm, Some(reason.to_owned()), now)
}

/// The record with one more failure. Without a `reason`, the VM shows no problem.
pub(super) fn with_failure(vm: &Vm, reason: Option<String>, now: u64) -> Vm {
    let failures = vm.history.failures.saturating_add(1);
    let history = History { stop: vm.history.stop.clone(), failures, failed: now, reason };
    // Variables that cannot get new certificates must not keep a VM from starting.
    let enrolls = vm.enrolls && vm.power != Power::On;
    Vm { problem: history.reason.clone(), history, enrolls, ..vm.clone() }
}

/// Whether the backoff after a failure still lasts. A failure far in the future is from before a
/// step back of the clock.
pub(super) fn is_backing_off(vm: &Vm, now: u64) -> bool {
    let history = &vm.history;
    history.failures > 0 && now.abs_diff(history.failed) < backoff_seconds(history.failures)
}

/// Seconds between a failure and the next try.
fn backoff_seconds(failures: u32) -> u64 {
    let mut backoff = Backoff::new(FIRST_BACKOFF, LONGEST_BACKOFF);
    // The backoff does not grow any more after a few failures.
    (0..failures.min(16)).fold(0, |_, _| backoff.next_pause().as_secs())
}
