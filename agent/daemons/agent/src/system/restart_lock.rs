//! The files of one service's restart lock on this node: the node's request and vote, the permission to restart, and
//! the marks of services that must restart. All are in memory (`/run`), because a boot restarts everything.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::path::{Path, PathBuf};

use trilith_node::quorum::restart_lock::{self, Seen, Step};
use trilith_node::services::owned;
use trilith_types::status::restart_lock::LockState;

use super::files::{self, ANYTHING, FileError};

/// The files of one service's restart lock.
pub(crate) struct RestartLock {
    stand: PathBuf,
    permit: PathBuf,
    marks: PathBuf,
    /// The name prefix of the units whose marks count.
    units: Option<&'static str>,
}

impl RestartLock {
    /// The restart lock of a service. The service must restart if a unit with the prefix `units` has a mark.
    pub(crate) fn of(service: &str, units: Option<&'static str>) -> Self {
        Self {
            stand: Path::new(restart_lock::FOLDER).join(service),
            permit: restart_lock::permit(service).into(),
            marks: owned::PENDING.into(),
            units,
        }
    }

    /// A restart lock below another folder.
    #[cfg(test)]
    pub(crate) fn below(folder: &Path) -> Self {
        let at = |name: &str| folder.join(name);
        let (stand, permit) = (at("locks/it"), at("permits/it-restart"));
        Self { stand, permit, marks: at("pending"), units: Some("it-") }
    }

    /// The paths to watch.
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        vec![self.stand.clone(), self.permit.clone(), self.marks.join(ANYTHING)]
    }

    /// Reads the node's state of the lock.
    pub(crate) fn look(&self) -> Result<Seen, FileError> {
        let marks = files::list(&self.marks)?;
        // An unreadable file counts as empty: then the node makes a new request with another number.
        let kept = files::read(&self.stand)?;
        let kept: LockState =
            kept.and_then(|kept| serde_json::from_str(&kept.text).ok()).unwrap_or_default();
        let stand = LockState { holds: self.permit.exists(), ..kept };
        let due =
            self.units.is_some_and(|units| marks.iter().any(|(name, _)| name.starts_with(units)));
        Ok(Seen { stand, due, fresh: random() })
    }

    /// Carries out one step.
    pub(crate) fn carry_out(&self, step: &Step) -> Result<(), FileError> {
        match step {
            Step::Say { asks: None, vote: None } => files::remove(&self.stand),
            Step::Say { asks, vote } => {
                let stand = LockState { asks: *asks, vote: *vote, holds: false };
                // Serializing plain values cannot fail.
                files::publish(&self.stand, &serde_json::to_string(&stand).unwrap_or_default())
            }
            Step::Permit => files::publish(&self.permit, ""),
            Step::Revoke => files::remove(&self.permit),
        }
    }
}

/// A random number from the only source in the standard library: each `RandomState` has different keys. 32 bits, so
/// that every JSON parser reads it as an integer.
fn random() -> u64 {
    RandomState::new().build_hasher().finish() >> 32
}

#[cfg(test)]
mod tests {
    use trilith_types::names::NodeId;
    use trilith_types::status::restart_lock::Vote;

    use super::*;

    #[test]
    fn the_state_of_the_lock_is_read_back() {
        let folder = tempfile::tempdir().unwrap();
        let lock = RestartLock::below(folder.path());
        let looked = || lock.look().unwrap();
        assert_eq!((looked().stand, looked().due), (LockState::default(), false));
        assert_ne!(looked().fresh, looked().fresh);
        let vote = Some(Vote { node: NodeId::try_from(2).unwrap(), request: u64::from(u32::MAX) });
        lock.carry_out(&Step::Say { asks: Some(7), vote }).unwrap();
        lock.carry_out(&Step::Permit).unwrap();
        std::fs::create_dir(folder.path().join("pending")).unwrap();
        std::fs::write(folder.path().join("pending/another.service"), "restart").unwrap();
        assert!(!looked().due);
        std::fs::write(folder.path().join("pending/it-1.service"), "restart").unwrap();
        assert_eq!(looked().stand, LockState { asks: Some(7), vote, holds: true });
        assert!(looked().due);
        lock.carry_out(&Step::Revoke).unwrap();
        lock.carry_out(&Step::Say { asks: None, vote: None }).unwrap();
        assert_eq!(looked().stand, LockState::default());
        std::fs::write(folder.path().join("locks/it"), "{\"asks\":").unwrap();
        assert_eq!(looked().stand, LockState::default(), "an unreadable file counts as empty");
    }
}
