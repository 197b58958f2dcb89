//! The effect of a replacement of servers on the key of the backups.

use crate::cluster::Unlocked;
use crate::cluster::replacement::{Replacement, Step};

/// The effect of a replacement of servers on the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BackupKey {
    /// The servers did not have it.
    Safe,
    /// It stays: the replacement has passed [`Step::Passwords`] while a coordinator was older than release 0.3.
    Kept,
    /// It is replaced in [`Step::Passwords`].
    Replaced,
}

impl BackupKey {
    pub(super) fn of(unlocked: &mut Unlocked<'_>, state: &Replacement) -> Self {
        let is_known = state.nodes.iter().any(|id| unlocked.was_coordinator(*id));
        if !is_known || unlocked.backup_key(false).is_err() {
            return Self::Safe;
        }
        let was_kept = state.step >= Step::Passwords && !is_replaced(unlocked);
        if was_kept { Self::Kept } else { Self::Replaced }
    }

    /// The advice for the operator.
    pub(super) fn advice(self) -> Option<&'static str> {
        match self {
            Self::Safe => None,
            Self::Kept => Some(
                "The key of the backups is NOT replaced, because a coordinator's release was too old. Afterwards, \
                 run `trilith backup key --replace --output FILE` and `trilith apply`.",
            ),
            Self::Replaced => Some(
                "From step 2 on, the backups have a NEW key, and your copy no longer opens them. Store it at another site, \
                 even if this command fails: `trilith backup key --output FILE`.",
            ),
        }
    }
}

fn is_replaced(unlocked: &mut Unlocked<'_>) -> bool {
    unlocked.backup_key(false).is_ok_and(|key| key.reveal().contains(' '))
}
