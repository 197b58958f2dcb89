//! The failures and the request to shut down in the record of a VM, and the backoff after failures.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::cluster::vms::Vm;
use crate::types::backoff::Backoff;
use crate::types::vms::Power;

/// Seconds after which a VM is switched off whose OS does not react to the request to shut down.
pub const PATIENCE: u64 = crate::types::vms::SHUTDOWN_TIMEOUT;

/// Seconds without a failure after which earlier failures no longer count. It exceeds
/// [`LONGEST_BACKOFF`], so that the backoff alone resets nothing.
pub(super) const FAILURES_EXPIRE_SECONDS: u64 = 600;

/// The backoff after the first failure.
const FIRST_BACKOFF: Duration = Duration::from_secs(5);
/// The limit of the backoff.
const LONGEST_BACKOFF: Duration = Duration::from_mins(5);

/// Notes of the controller about a VM.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct History {
    /// The last request to shut down, as long as the VM may still react to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop: Option<Stop>,
    /// Number of failures in a row: crashes, failed starts, and volumes that could not be created or removed.
    pub failures: u32,
    /// Time of the last failure, in seconds since 1970-01-01 UTC.
    pub failed: u64,
    /// The last failure as text for people; `None`: a person need not act yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl History {
    /// Whether there is nothing to note.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The history with only the request to shut down.
    pub(super) fn without_failures(&self) -> Self {
        Self { stop: self.stop.clone(), ..Self::default() }
    }
}

/// A request to shut down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Stop {
    /// Time at which the request has reached the VM, in seconds since 1970-01-01 UTC; `None`: not yet.
    pub since: Option<u64>,
    /// Seconds until the VM is switched off if its OS does not react; `None`: it is never switched off.
    pub limit: Option<u64>,
    /// Whether the VM starts again afterwards.
    pub restart: bool,
}

impl Default for Stop {
    fn default() -> Self {
        Self { since: None, limit: Some(PATIENCE), restart: false }
    }
}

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
