//! The commands of `trilith-rbd`, which works on the volumes in Ceph.

use serde::{Deserialize, Serialize};

use crate::volumes::groups::GroupCommand;

pub mod extents; // a disk without its holes
pub mod groups; // commands for groups of volumes
pub mod jobs; // messages of a worker
pub mod object_map; // Ceph's list of the objects of a volume
pub mod snapshots; // snapshots, and their names in Ceph
pub mod usage; // the space that a volume takes
pub mod variables; // the volume with the UEFI variables

/// The exit code of [`PROGRAM`] if a pool has no room for the data (`EX_CANTCREAT` in sysexits.h).
pub const NO_ROOM: u8 = 73;

/// A command: a line of JSON for each one on standard input. The program answers each with a line of JSON, a
/// [`Reply`](trilith_node::ceph::pools::answer::Reply).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Command {
    /// Create an empty volume. If a smaller one exists, extend it. It is no error if a volume of this size exists.
    Create {
        /// Its name.
        volume: String,
        /// Its size in bytes.
        size: u64,
        /// The pool of its data; `None`: that of the volume itself.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pool: Option<String>,
    },
    /// Create a volume with the content of another one at its snapshot [`volumes::SNAPSHOT`], and
    /// extend it to its size. If the volume exists, only extend it.
    Clone {
        /// The name of the other volume.
        from: String,
        /// The name of the new volume.
        volume: String,
        /// Its size in bytes.
        size: u64,
        /// The pool of its data; `None`: that of the volume itself.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pool: Option<String>,
    },
    /// Like [`Command::Clone`], with the present content of the other volume. Both share their unchanged blocks.
    Copy {
        /// The name of the other volume.
        from: String,
        /// The name of the new volume.
        volume: String,
        /// Its size in bytes.
        size: u64,
        /// The pool of its data; `None`: that of the volume itself.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pool: Option<String>,
    },
    /// Like [`Command::Clone`], but copy the data, so that the new volume is independent.
    Duplicate {
        /// The other volume, from [`at_snapshot`].
        from: String,
        /// The name of the new volume.
        volume: String,
        /// Its size in bytes.
        size: u64,
        /// The pool of its data; `None`: that of the volume itself.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pool: Option<String>,
    },
    /// Read a volume of at most 4 MiB, in base64 and without the zeros at its end.
    Read {
        /// Its name.
        volume: String,
    },
    /// Replace the content of such a volume in one step. It is an error if it has changed since it was read.
    Replace {
        /// Its name.
        volume: String,
        /// The answer to [`Command::Read`].
        old: String,
        /// Its new content, in the same form.
        data: String,
    },
    /// Copy the data of a volume that does not change into a new one of its size. Holes stay holes.
    /// It continues after an interruption, and never writes again after its end.
    Transfer {
        /// The name of the other volume.
        from: String,
        /// The name of the new volume.
        volume: String,
    },
    /// Extend a volume that exists. It is no error if it has this size.
    Extend {
        /// Its name.
        volume: String,
        /// Its size in bytes.
        size: u64,
    },
    /// Replace the content of a volume, which is created if necessary.
    Write {
        /// Its name.
        volume: String,
        /// Its size in bytes.
        size: u64,
        /// Its content in base64. The rest of the volume is empty.
        data: String,
    },
    /// Create a volume with this content. If the volume exists, it keeps its content.
    Fill {
        /// Its name.
        volume: String,
        /// Its size in bytes.
        size: u64,
        /// Its content in base64. The rest of the volume is empty.
        data: String,
    },
    /// Add the missing [certificates](variables) to a volume with UEFI variables, in one write.
    Enroll {
        /// Its name.
        volume: String,
    },
    /// Give a volume another name. If a volume has that name, nothing changes, and it is no error.
    Rename {
        /// Its present name.
        from: String,
        /// Its new name.
        volume: String,
    },
    /// Remove a volume. It is an error if it is open, and none if it does not exist. If snapshots
    /// of VMs have an attached volume, it stays as [`volumes::DELETED`] until the last of them is
    /// removed.
    Remove {
        /// Its name.
        volume: String,
    },
    /// Like [`Command::Remove`], for several volumes.
    RemoveAll {
        /// The beginning of their names.
        prefix: String,
    },
    /// Count the other clients that have a volume open for writing; 0 if it does not exist.
    Watchers {
        /// Its name.
        volume: String,
    },
    /// Make the snapshot [`volumes::SNAPSHOT`]. It is no error if it exists.
    Snapshot {
        /// The name of the volume.
        volume: String,
    },
    /// List the names of volumes.
    List {
        /// The beginning of the names.
        prefix: String,
    },
    /// Read the size of a volume in bytes; null if it does not exist.
    Size {
        /// Its name.
        volume: String,
    },
    /// Count the bytes of the objects that a copy of a volume would have.
    Used {
        /// Its name.
        volume: String,
    },
    /// Read the [`Measure`](crate::volumes::usage::Measure) of a volume; null if that fails.
    Measure {
        /// Its name.
        volume: String,
    },
    /// Remove the base snapshot of a backup. It is no error if it does not exist.
    RemoveBase {
        /// The name of the volume.
        volume: String,
        /// The name of the snapshot.
        snapshot: String,
    },
    /// Change a group of volumes.
    Group {
        /// Its name, with which the names of its volumes begin.
        name: String,
        /// The change.
        command: GroupCommand,
    },
}

/// Disks consist of sectors of this size, in bytes.
pub const SECTOR: u64 = 512;
/// Maximum size of a disk in bytes: RBD's map of objects ends a little above.
pub const LARGEST_DISK: u64 = 512 << 40;

/// Whether a disk or a volume can have this size in bytes.
pub fn is_disk_size(bytes: u64) -> bool {
    (1..=LARGEST_DISK).contains(&bytes) && bytes.is_multiple_of(SECTOR)
}
