//! The errors of work that needs no request: transactions, backups and replication.

use trilith_cluster::records::Refusal;
use trilith_types::names::BackupName;

use crate::records::ChangeError;

/// Why work has no result.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum WorkError {
    #[error(transparent)]
    Refused(Refusal),
    #[error("{0} has no such backup")]
    NoBackup(BackupName),
    /// A program, a peer or ZooKeeper has failed, perhaps after a change.
    #[error("{0}")]
    Failed(String),
}

/// Why a step has no result.
pub(crate) enum Stop {
    /// This node has lost the job or ZooKeeper. The step is repeated later, so nothing may be cleaned up.
    Lost(WorkError),
    /// A person has cancelled the job.
    Cancelled,
    /// The step has failed.
    Failed(WorkError),
}

impl WorkError {
    pub(crate) fn failed(reason: impl Into<String>) -> Self {
        Self::Failed(reason.into())
    }

    /// Whether the work was refused, so that nothing has changed.
    pub(crate) fn is_refusal(&self) -> bool {
        !matches!(self, Self::Failed(_) | Self::Refused(Refusal::Unavailable(_)))
    }
}

impl Stop {
    pub(crate) fn lost(error: impl Into<WorkError>) -> Self {
        Self::Lost(error.into())
    }

    pub(crate) fn failed(error: impl Into<WorkError>) -> Self {
        Self::Failed(error.into())
    }
}

impl<T: Into<Refusal>> From<T> for WorkError {
    fn from(refusal: T) -> Self {
        Self::Refused(refusal.into())
    }
}

impl From<ChangeError> for WorkError {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::Changed => Refusal::Conflict(error.to_string()).into(),
            ChangeError::Unsent => Refusal::Unavailable(error.to_string()).into(),
            // Another node must not repeat the change, which may have been made.
            ChangeError::Failed(reason) => Self::Failed(reason),
        }
    }
}

impl From<Stop> for WorkError {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Lost(error) | Stop::Failed(error) => error,
            Stop::Cancelled => Self::Refused(Refusal::conflict("it was cancelled")),
        }
    }
}
