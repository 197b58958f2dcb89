//! Checks the section `availability`.

use super::monitoring::period;
use super::{Check, given_or};
use crate::cluster_file::availability::Policy;
use crate::cluster_file::raw::RawFile;

pub(super) fn policy(check: Check<'_>, file: &RawFile) -> Policy {
    let usual = Policy::default();
    let Some(raw) = file.availability.get() else { return usual };
    Policy {
        fencing: given_or(&raw.fencing, usual.fencing),
        fence_after: period(check, &raw.fence_after, [5, 3600], usual.fence_after),
        boot_time: period(check, &raw.boot_time, [60, 86_400], usual.boot_time),
    }
}
