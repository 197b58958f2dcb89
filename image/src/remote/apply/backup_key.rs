//! Keeps a replaced key of the backups from coordinators whose release would fail every backup and restore with it.

use anyhow::{Result, ensure};
use trilith_core::cluster::vms::format::ELEVENTH;
use trilith_core::types::names::NodeId;

use super::Change;
use crate::cluster::replacement::{Replacement, Step};
use crate::cluster::{Cluster, Unlocked};

/// The effect of a replacement of servers on the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BackupKey {
    /// The servers did not have it.
    Safe,
    /// It stays, because of the release of a coordinator.
    Kept,
    /// It is replaced in [`Step::Passwords`].
    Replaced,
}

impl BackupKey {
    pub(super) fn of(
        change: &Change<'_>,
        unlocked: &mut Unlocked<'_>,
        state: &Replacement,
    ) -> Self {
        let is_known = state.nodes.iter().any(|id| unlocked.was_coordinator(*id));
        if !is_known || unlocked.backup_key(false).is_err() {
            return Self::Safe;
        }
        let was_kept = state.step >= Step::Passwords && !is_replaced(unlocked);
        if was_kept || !change.old_coordinators().is_empty() { Self::Kept } else { Self::Replaced }
    }

    /// The advice for the operator.
    pub(super) fn advice(self) -> Option<&'static str> {
        match self {
            Self::Safe => None,
            Self::Kept => Some(
                "The key of the backups is NOT replaced, because a coordinator's release is too old. Afterwards, upgrade \
                 the cluster, and run `trilith backup key --replace --output FILE` and `trilith apply`.",
            ),
            Self::Replaced => Some(
                "From step 2 on, the backups have a NEW key, and your copy no longer opens them. Store it at another site, \
                 even if this command fails: `trilith backup key --output FILE`.",
            ),
        }
    }
}

/// Fails if no node answers, or a coordinator that answers cannot use a replaced key.
pub(crate) fn check(cluster: &Cluster, unlocked: &Unlocked<'_>) -> Result<()> {
    let change = Change::find(cluster, unlocked)?;
    change.refuse_old(&change.old_coordinators())
}

fn is_replaced(unlocked: &mut Unlocked<'_>) -> bool {
    unlocked.backup_key(false).is_ok_and(|key| key.reveal().contains(' '))
}

impl Change<'_> {
    /// Fails if a coordinator would get new secrets with a key that it cannot use.
    pub(super) fn check_backup_key(&self, unlocked: &mut Unlocked<'_>) -> Result<()> {
        let mut old = self.old_coordinators();
        old.retain(|id| self.differences.get(id).is_some_and(|it| it.secrets));
        if is_replaced(unlocked) { self.refuse_old(&old) } else { Ok(()) }
    }

    fn old_coordinators(&self) -> Vec<NodeId> {
        let is_old =
            |id: &NodeId| self.present.get(id).is_some_and(|it| it.configuration.format < ELEVENTH);
        self.after.coordinators.iter().copied().filter(is_old).collect()
    }

    fn refuse_old(&self, old: &[NodeId]) -> Result<()> {
        ensure!(
            old.is_empty(),
            "the release of {} cannot use a replaced key of the backups: upgrade the cluster first",
            self.names(old)
        );
        Ok(())
    }
}
