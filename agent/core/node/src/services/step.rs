//! One change of units or files.

use std::collections::BTreeMap;
use std::fmt;

use super::desired::{File, Folder, OnChange};
use super::limits::Limits;
use super::names::UnitName;

/// Marks: the action that each unit must take for a changed file. They are written to the host before the file, so that
/// a crash in between costs a needless restart, but never leaves a service with an outdated configuration.
pub type Marks = BTreeMap<UnitName, OnChange>;

/// One change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Stop a unit that the agent owns and the node no longer needs.
    Stop(UnitName),
    /// Create a folder for secrets, or correct its owner and mode.
    Folder {
        /// The absolute path.
        path: String,
        /// Its desired mode and owner.
        folder: Folder,
    },
    /// Remove a file that the agent owns and the node no longer needs.
    Remove {
        /// The absolute path.
        path: String,
        /// The units that have read it.
        marks: Marks,
    },
    /// Write a whole file atomically, after its checker has accepted it.
    Write {
        /// The absolute path.
        path: String,
        /// Its desired content and properties.
        file: File,
        /// The units that have read the old file.
        marks: Marks,
    },
    /// Set resource limits until the next boot.
    Limit {
        /// The unit.
        unit: UnitName,
        /// The limits that differ.
        limits: Limits,
    },
    /// Start a unit.
    Start(UnitName),
    /// Reload a running unit, then remove its mark.
    Reload(UnitName),
    /// Restart a unit that reads its files only when it starts, then remove its mark.
    Restart(UnitName),
    /// Remove the mark of a unit that does not run, since it reads its files when it starts.
    Unmark(UnitName),
    /// Reset systemd's restart counter of a unit.
    Forgive(UnitName),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stop(unit) => write!(f, "stop {unit}"),
            Self::Folder { path, folder } => {
                write!(f, "create folder {path} (mode {:04o}, {})", folder.mode, folder.owner)
            }
            Self::Remove { path, marks } => {
                write!(f, "remove {path}")?;
                for_marks(f, marks)
            }
            Self::Write { path, file, marks } => {
                let File { content, mode, owner, checker, initial: _ } = file;
                write!(f, "write {path} ({} bytes, mode {mode:04o}, {owner}", content.len())?;
                if let Some(checker) = checker {
                    write!(f, ", checked by {checker}")?;
                }
                f.write_str(")")?;
                for_marks(f, marks)
            }
            Self::Limit { unit, limits } => write!(f, "limit {unit}: {limits}"),
            Self::Start(unit) => write!(f, "start {unit}"),
            Self::Reload(unit) => write!(f, "reload {unit}"),
            Self::Restart(unit) => write!(f, "restart {unit}"),
            Self::Unmark(unit) => write!(f, "remove the mark of {unit}"),
            Self::Forgive(unit) => write!(f, "reset the restart counter of {unit}"),
        }
    }
}

fn for_marks(f: &mut fmt::Formatter<'_>, marks: &Marks) -> fmt::Result {
    for (unit, change) in marks {
        write!(f, ", {change} {unit} then")?;
    }
    Ok(())
}
