//! Decides whether a disk may be erased for `system_disk`, `mirror_disk` or `var_disk`.
//!
//! `wipe` stays in the cluster file, so it erases only what is certainly not from this cluster. A `/var` that cannot be read,
//! or that is encrypted with another key, may be from this cluster. Such data needs a [reset](trilith_config::bundle::reset).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::Node;
use trilith_config::edition::Edition;
use trilith_types::problem::{Problem, problem};

use super::choose::help;
use super::{Block, Candidate, Var};
use crate::boot::{MIRROR_TYPE, VAR_TYPE};

#[cfg(test)]
mod tests;

/// The signature of a disk that could not be read.
pub const UNREADABLE: &str = "unreadable";

/// The beginning of the label of an OSD (Ceph 18, `bluestore_bdev_label_t`).
pub const OSD_MAGIC: &[u8] = b"bluestore block device\n";

/// The remedy where no medium is involved.
pub(crate) const BY_HAND: &str = "if no node needs it, erase it with `wipefs --all`";
/// The remedy for a `/var`.
const BY_RESET: &str = "to erase it, write a new medium with `--erase-node`";

/// The seconds for which the `wipe` of a medium is valid. A medium cannot record that it was used, and people keep it: by its next
/// boot, the disk may have other data than those that the operator has given up.
const WIPE_LIFE: u64 = 7 * 24 * 3600;

/// Whether the `wipe` of a node is too old in a bundle of this edition. `now`: the server's clock, in seconds since 1970.
pub(crate) fn has_expired(node: &Node, edition: Edition, now: u64) -> bool {
    !node.wipe.is_empty() && edition.age(now).is_some_and(|age| age > WIPE_LIFE)
}

/// The explanation beside a refusal, if `wipe` [has expired](has_expired).
pub(crate) fn expiry() -> Problem {
    let reason = "it has expired, because the medium is more than 7 days old by the clock of this server: write the medium again";
    problem("wipe", reason.into())
}

/// What nodes have left on a disk, as far as its partition table and its first blocks show.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Traces {
    /// An OSD of this cluster, its metadata, or a partition for one of them.
    pub osd: bool,
    /// A partition for `/var`, which does not show its cluster from outside.
    pub var: bool,
}

impl Traces {
    /// Finds the traces in the first blocks of a disk, and in the types and labels of its partitions. `cluster` is the fsid.
    pub fn of(cluster: &str, beginning: &[u8], partitions: &[(&str, &str)]) -> Self {
        let mut all = partitions.iter();
        Self {
            osd: is_osd_of(cluster, beginning) || all.clone().any(|(_, label)| *label == cluster),
            var: all.any(|(kind, _)| [VAR_TYPE, MIRROR_TYPE].contains(kind)),
        }
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Describes them for people; `None`: there is none.
    fn text(self) -> Option<&'static str> {
        let var = self.var.then_some("it has the /var of a node, perhaps of this cluster");
        self.osd.then_some("it has an OSD of this cluster, or the metadata of one").or(var)
    }
}

/// Whether a device begins with the label of an OSD of this cluster. The label has the fsid as text.
pub fn is_osd_of(cluster: &str, beginning: &[u8]) -> bool {
    beginning.starts_with(OSD_MAGIC) && String::from_utf8_lossy(beginning).contains(cluster)
}

/// How to permit the erasure of a disk whose name is [used up](used_up).
pub const AGAIN: &str = "its name in the cluster file is used up: to erase it again, remove the name, run `trilith apply`, and add it anew";

/// Those `names` of `wipe` or `overwrite` that permit nothing any more, because the node uses their disk (`in_use`), or has
/// used it (`recorded`). A name that leaves the cluster file is forgotten, and `trilith apply` asks when it returns.
pub fn used_up<'a>(
    names: impl Iterator<Item = &'a String>,
    recorded: &BTreeSet<String>,
    in_use: &[&Block],
) -> BTreeSet<String> {
    names
        .filter(|name| recorded.contains(*name) || in_use.iter().any(|it| it.is_among([*name])))
        .cloned()
        .collect()
}

/// What the operator permits for one disk.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Permission<'a> {
    disk: &'a Candidate,
    /// Whether `wipe` names the disk.
    wipe: bool,
    /// Whether the medium has a reset that was not used yet.
    reset: bool,
}

impl<'a> Permission<'a> {
    /// `reset` is the edition of a bundle that permits one. It is used up once the node has had this bundle or a newer one.
    pub(crate) fn new(
        disk: &'a Candidate,
        wipe: &BTreeSet<String>,
        reset: Option<Edition>,
    ) -> Self {
        let reset = reset.is_some_and(|edition| disk.edition < edition);
        Self { disk, wipe: disk.block.is_among(wipe), reset }
    }

    /// Checks a disk that lacks the partitions that its rule is for. The error says why it must stay; `remedy` is the advice
    /// for the data of a node.
    pub(crate) fn other(self, remedy: &str) -> Result<(), String> {
        let Candidate { signatures, traces, .. } = self.disk;
        if signatures.contains(UNREADABLE) {
            return Err("it cannot be read, so its content is unknown".into());
        }
        if let Some(text) = traces.text().filter(|_| !(self.wipe && self.reset)) {
            return Err(format!("{text}, which `wipe` alone never erases; {remedy}"));
        }
        if signatures.is_empty() || self.wipe {
            return Ok(());
        }
        let found = signatures.iter().cloned().collect::<Vec<_>>().join(", ");
        Err(format!("it holds data that is not from this node: {found}; {}", help(self.disk)))
    }

    /// [`Self::other`] for a disk that a medium can erase.
    pub(crate) fn other_by_medium(self) -> Result<(), String> {
        self.other("to erase it, name it in `wipe`, and write a new medium with `--erase-node`")
    }

    /// Whether a disk with this `/var` is erased; otherwise the node uses it. The error says why neither is possible.
    pub(crate) fn erases(self, var: &Var) -> Result<bool, String> {
        match var {
            Var::Empty => Ok(false),
            Var::Ours(_) => Ok(self.reset),
            Var::Others(_) | Var::Foreign(_) | Var::Unreadable(_) if self.reset => Ok(true),
            Var::Foreign(whose) if !self.disk.traces.osd => {
                self.wipe.then_some(true).ok_or_else(|| format!("{whose}; {}", help(self.disk)))
            }
            Var::Others(whose) | Var::Foreign(whose) => Err(format!("{whose}; {BY_RESET}")),
            Var::Unreadable(why) => Err(format!("its /var cannot be read ({why}); {BY_RESET}")),
        }
    }
}
