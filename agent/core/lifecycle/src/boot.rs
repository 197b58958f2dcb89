//! Finds the disk that a machine was booted from. Several disks may hold the same release, with the same partition
//! UUIDs; the boot loader reports from which of them it was started.

use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_types::architecture::Architecture;
use trilith_types::names::RootHash;

mod name; // file names of UKIs, with their boot counters
#[cfg(test)]
mod tests;

pub use name::{Name, TRIES, Tries};

/// Folder in which the initrd leaves its results for the booted system: a tmpfs that only root can read.
pub const FOLDER: &str = "/run/trilith-boot";

/// File in [`FOLDER`]: the [`Boot`], in YAML.
pub const FILE: &str = "boot.yaml";
/// In [`FOLDER`]: the bundles of the boot medium.
pub const MEDIUM: &str = "medium";
/// File in [`FOLDER`], after a network boot: the kernel name of the memory-backed disk with the downloaded image.
pub const FETCHED: &str = "fetched";
/// File in [`FOLDER`] that exists after a boot from a medium or the network: then no partition of that disk is created,
/// grown or mounted.
pub const LIVE: &str = "live";
/// File in [`FOLDER`] that exists if `/var` is a RAID array: then its partition must not grow.
pub const MIRRORED: &str = "mirrored";
/// File in [`FOLDER`] that exists if `/var` is in memory.
pub const RAM: &str = "ram";
/// File in [`FOLDER`], after a boot from a medium or the network: where `/var` is and why
/// ([`crate::var_disk::Outcome`]), in YAML.
pub const KEEP: &str = "keep.yaml";
/// In [`FOLDER`]: the bundle from the netboot server.
pub const NETWORK: &str = "network";

/// Partition type that marks a disk as a boot medium. The partition holds the node bundles as a tar file.
pub const CONFIG_TYPE: &str = "8d4b2ac8-66a9-4b1f-a3f0-2c5d1c0e7a4e";
/// Label of the partition with the node bundles.
pub const CONFIG_LABEL: &str = "trilith-config";
/// Partition type of `/var` on an installed disk. The UUID is Trilith's own, so that no other system's `/var` is
/// mistaken for it.
pub const VAR_TYPE: &str = "c459012a-150e-4d1f-b99d-925b11cffa1e";

/// Partition type of a root file system.
pub const ROOT_TYPE: &str = Architecture::NATIVE.slot_types()[0];

/// A partition as udev describes it. All UUIDs are in lower case.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Partition {
    /// Kernel name of the partition: `sda2`.
    pub name: String,
    /// Kernel name of its disk: `sda`.
    pub disk: String,
    /// UUID of the partition.
    pub uuid: String,
    /// UUID of the partition's type.
    pub kind: String,
    /// Whether the disk is an optical drive, or a loop device on one.
    #[serde(default)]
    pub optical: bool,
}

/// Where the boot loader was started from, as it reports it (systemd's Boot Loader Interface).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Loader {
    /// A partition, by its UUID (`LoaderDevicePartUUID`).
    Partition(String),
    /// The boot loader reports no partition: it was started from an optical drive, which has none. A disk with the same
    /// release that appears before the disc is not the booted one.
    NoPartition,
    /// The boot loader reports nothing: the only disk with the release counts; if there are several, the optical one.
    Silent,
}

/// The disk that was booted, with the kernel names of its partitions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Boot {
    /// The disk: `sda`. If it fails, `trilith-mirror` writes its mirror here.
    pub disk: String,
    /// Partition with the root file system.
    pub data: String,
    /// Partition with the root's hash tree.
    pub hash: String,
    /// Partition with the node bundles. Only a boot medium has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<String>,
    /// Whether the disk is an image in memory that was downloaded over the network.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fetched: bool,
}

impl Boot {
    /// Whether the machine was booted from a medium or the network. Such a boot must not change the machine by itself.
    pub fn leaves_no_trace(&self) -> bool {
        self.config.is_some() || self.fetched
    }
}

/// Whether an installed disk has no `/var` partition: it is lost, or the kernel has not found it yet. A disk that was
/// never installed has one slot, and gets its `/var` at the first boot.
pub fn lacks_var(disk: &str, partitions: &[Partition]) -> bool {
    let here =
        |kind: &str| partitions.iter().filter(|it| it.disk == disk && it.kind == kind).count();
    here(ROOT_TYPE) > 1 && here(VAR_TYPE) + here(MIRROR_TYPE) == 0
}

/// Finds the disk that was booted among the partitions found so far. Returns `None` if it has not appeared yet, or if
/// several disks match.
pub fn find(root: &RootHash, loader: &Loader, partitions: &[Partition]) -> Option<Boot> {
    let with = |uuid: String| partitions.iter().filter(move |it| it.uuid == uuid);
    let disks: Vec<&Partition> = with(root.data()).collect();
    let data = match loader {
        Loader::Partition(uuid) => {
            let booted = with(uuid.to_lowercase()).map(|esp| &esp.disk).collect::<Vec<_>>();
            *disks.iter().find(|data| booted.contains(&&data.disk))?
        }
        Loader::NoPartition => *disks.iter().find(|data| data.optical)?,
        Loader::Silent => match disks.as_slice() {
            [only] => only,
            several => several.iter().find(|data| data.optical)?,
        },
    };
    on_disk(root, data, partitions)
}

/// Finds the partitions of the image that was downloaded over the network. That disk is the booted one, whatever other
/// disks the machine has.
pub fn find_fetched(root: &RootHash, disk: &str, partitions: &[Partition]) -> Option<Boot> {
    let is_it = |it: &&Partition| it.disk == disk && it.uuid == root.data();
    let boot = on_disk(root, partitions.iter().find(is_it)?, partitions)?;
    // The image is a plain release: the node bundle arrives separately.
    Some(Boot { config: None, fetched: true, ..boot })
}

fn on_disk(root: &RootHash, data: &Partition, partitions: &[Partition]) -> Option<Boot> {
    let mut here = partitions.iter().filter(|it| it.disk == data.disk);
    let config = here.clone().find(|it| it.kind == CONFIG_TYPE);
    Some(Boot {
        disk: data.disk.clone(),
        data: data.name.clone(),
        hash: here.find(|it| it.uuid == root.tree())?.name.clone(),
        config: config.map(|it| it.name.clone()),
        fetched: false,
    })
}

impl fmt::Display for Loader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Partition(uuid) => write!(f, "partition {uuid}"),
            Self::NoPartition => f.write_str("an optical disc"),
            Self::Silent => f.write_str("an unknown device"),
        }
    }
}

/// Partition type of one half of a mirrored `/var`. Its label is the UUID of the array. Releases without mirrors do not know the
/// type, and so never change one half alone.
pub const MIRROR_TYPE: &str = "3e5b9d14-7a20-4c68-b1f3-86d0c2a94e57";
