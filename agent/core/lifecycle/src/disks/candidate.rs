//! A disk with its contents, as a candidate for an installation or for `/var`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use trilith_config::bundle::Bundle;
use trilith_config::edition::Edition;
use trilith_config::enrollment::{Enrollment, Refusal as Unwelcome};

use super::Block;
use super::erasure::Traces;
use crate::boot::VAR_TYPE;
use crate::slots::{Layout, Part};

/// A disk that a rule may select.
#[expect(clippy::struct_excessive_bools, reason = "independent properties that the kernel reports")]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Candidate {
    /// Properties from kernel and udev.
    pub block: Block,
    /// Vendor, as the kernel reports it.
    pub vendor: Option<String>,
    /// Whether the machine was booted from this disk.
    pub booted: bool,
    /// Whether the disk is an optical drive.
    pub optical: bool,
    /// Whether the medium is removable.
    pub removable: bool,
    /// Whether the disk is read-only.
    pub read_only: bool,
    /// A kernel module on the way to the disk that the initrd does not have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late_driver: Option<String>,
    /// Signatures on the disk and its partitions: `gpt`, `ext4`, `ceph_bluestore`; `data` stands for unknown bytes.
    pub signatures: BTreeSet<String>,
    /// What nodes have left on the disk.
    #[serde(skip_serializing_if = "Traces::is_empty")]
    pub traces: Traces,
    /// The newest bundle that the node on this disk has had, as far as that can be read.
    #[serde(skip_serializing_if = "trilith_types::vms::is_default")]
    pub edition: Edition,
    /// The installation on the disk, if it has the partitions of one.
    pub system: Option<System>,
    /// The `/var` of a node without a system disk, if it is the only partition on the disk.
    pub kept: Option<Kept>,
}

impl AsRef<Block> for Candidate {
    fn as_ref(&self) -> &Block {
        &self.block
    }
}

/// An installed disk, or one whose installation is not complete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct System {
    /// Partitions.
    pub layout: Layout,
    /// The medium of the last complete installation.
    #[serde(default)]
    pub installed_from: Option<String>,
    /// Identity stored in `/var`.
    pub var: Var,
    /// How often the firmware was told to boot the disk since the disk last booted.
    #[serde(default)]
    pub told: u32,
    /// Whether the firmware has the boot entries for the disk.
    #[serde(default)]
    pub entries: bool,
}

/// The identity stored in a `/var`, compared with that of this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Var {
    /// Nothing was ever written to `/var`.
    Empty,
    /// `/var` is that of this node; with the medium that it was last prepared from.
    Ours(Option<String>),
    /// `/var` is that of another node of this cluster, or refuses the bundle. The text describes it.
    Others(String),
    /// `/var` is that of a node of another cluster, which the text describes.
    Foreign(String),
    /// Why `/var` cannot be read.
    Unreadable(String),
}

impl Var {
    /// Compares the enrollment in `/var` (`belonging`), if any, with a node's bundle. `medium`: the medium that `/var`
    /// was prepared from. A `/var` without an enrollment counts as empty: it never held a node's data.
    pub fn of(belonging: Option<&str>, medium: Option<&str>, bundle: &Bundle) -> Self {
        let Some(text) = belonging else { return Self::Empty };
        let own = match Enrollment::parse(text) {
            Ok(own) => own,
            Err(error) => return Self::Unreadable(error.to_string()),
        };
        let Some(new) = Enrollment::of(bundle) else { return Self::Empty };
        match own.admits(&new, &bundle.signer) {
            Ok(()) => Self::Ours(medium.map(str::to_owned)),
            Err(Unwelcome::Stranger(_)) => {
                let whose = format!(
                    "its /var is that of node {} ({}) of the cluster {} with the fsid {}",
                    own.node, own.name, own.cluster, own.fsid
                );
                if own.fsid == new.fsid { Self::Others(whose) } else { Self::Foreign(whose) }
            }
            Err(signer @ Unwelcome::Signer) => Self::Others(signer.to_string()),
        }
    }
}

/// Partition label of such a `/var`. It differs from that of the `/var` on an installed disk, which has the same type.
pub const LABEL: &str = "trilith-kept-var";

/// The `/var` of a node without a system disk, alone on its disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Kept {
    /// The partition.
    pub part: Part,
    /// Identity stored in it; `None`: there is no bundle to compare it with. [`Var::Ours`] has the names of
    /// the disk in `wipe`, separated by blanks.
    #[serde(default)]
    pub var: Option<Var>,
}

impl Kept {
    /// Finds such a `/var` among the partitions of a disk. Returns `None` if the disk has other partitions.
    pub fn of(parts: &[Part]) -> Option<Self> {
        let [part] = parts else { return None };
        let is_it = part.kind == VAR_TYPE && part.label == LABEL;
        is_it.then(|| Self { part: part.clone(), var: None })
    }
}
