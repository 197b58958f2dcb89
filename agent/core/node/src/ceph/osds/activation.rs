//! Decides about the disk of a request: start its OSD, create an OSD on it, or do not change it.
//!
//! A disk with any content other than an OSD of this cluster is not changed, unless the cluster file names it in
//! `overwrite`. An OSD of this cluster that has ever run is never overwritten, even if its label cannot be read: its
//! UUID follows from the disk ([`super::osd_uuid`]), is stored in two places on the disk, and is in Ceph's OSD map. The
//! map marks an OSD that has never run as `new`. So an OSD whose creation was interrupted is recognised and created
//! again, without any state outside the disk and the map.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use trilith_lifecycle::boot::MIRROR_TYPE;

use super::Request;
use super::label::Label;

#[cfg(test)]
mod tests;

/// Facts about a disk. The label is always read, the rest when [`decide`] asks for it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Facts {
    /// The label of an OSD; `None` if there is no readable label.
    pub label: Option<Label>,
    /// Other content of the disk.
    pub content: Option<Content>,
    /// Ceph's OSD map.
    pub map: Option<Vec<Known>>,
}

/// Content and users of a disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Content {
    /// Whether the kernel refuses writes to the disk.
    pub read_only: bool,
    /// File systems, partition tables and other signatures on the disk (`wipefs`).
    pub signatures: Vec<String>,
    /// Whether its [beginning](super::label::BEGINNING) is all zeros.
    pub begins_blank: bool,
    /// The UUIDs of OSDs in the beginning of the disk.
    pub uuids: BTreeSet<String>,
    /// Current users of the disk and its partitions: mount points, and holders such as mappings and arrays.
    pub users: Vec<String>,
    /// Its partitions.
    pub partitions: Vec<Partition>,
}

/// A partition of a disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Partition {
    /// The partition type; empty if only the kernel has the partition.
    pub kind: String,
    /// The label in the partition table.
    pub label: String,
    /// The UUIDs of OSDs in the beginning of the partition.
    pub uuids: BTreeSet<String>,
}

impl Content {
    /// Whether there is no trace of data.
    pub(super) fn is_blank(&self) -> bool {
        self.begins_blank && self.signatures.is_empty() && self.partitions.is_empty()
    }

    /// Why the partitions must stay, even if `overwrite` names the disk. A `/var` does not show its cluster from outside, so
    /// each one counts.
    pub(super) fn protection(&self, cluster: &str, map: &[Known]) -> Option<&'static str> {
        let is_osd = |it: &Partition| {
            it.label == cluster || map.iter().any(|osd| it.uuids.contains(&osd.uuid))
        };
        let is_var = |it: &Partition| {
            it.kind == MIRROR_TYPE
                || ["trilith-var", "trilith-kept-var"].contains(&it.label.as_str())
        };
        if self.partitions.iter().any(is_osd) {
            return Some("it has an OSD of this cluster, or the metadata of one");
        }
        if self.partitions.iter().any(|it| it.kind.is_empty()) {
            return Some(
                "its partition table cannot be read, or lacks partitions that the kernel has; if nobody needs them, run `wipefs --all` on it",
            );
        }
        self.partitions.iter().any(is_var).then_some(
            "it has the /var of a node; if no node needs it, erase its partition table with `wipefs --all`",
        )
    }
}

/// An OSD in Ceph's map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Known {
    /// Its number.
    pub number: u32,
    /// Its UUID.
    pub uuid: String,
    /// Whether it runs.
    pub is_up: bool,
    /// Whether Ceph assigns data to it.
    pub(in crate::ceph) is_in: bool,
    /// Whether the OSD has never run, and so holds no data.
    is_new: bool,
}

/// What to do with a disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Read the disk's [`Content`], and decide again.
    ReadContent,
    /// Get the OSD map from the monitors, and decide again.
    ReadMap,
    /// Start the OSD that is on the disk.
    Activate {
        /// Its number.
        number: u32,
        /// Whether its label already records that its creation was completed.
        is_marked: bool,
    },
    /// Create an OSD.
    Make(Making),
    /// Do not change the disk, for this reason.
    Leave(String),
}

/// How to create an OSD: the steps in this order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Making {
    /// Erase the signatures and the beginning of the disk.
    pub erase: bool,
    /// Remove these OSDs from Ceph's map: their creation on this disk was not completed, and they have never run.
    pub forget: Vec<u32>,
    /// UUID of the new OSD; `None`: a random one, for a disk without a persistent name.
    pub uuid: Option<String>,
}

/// The OSDs in Ceph's map that were created on a disk.
#[derive(Default)]
struct Made {
    /// OSDs that have run and may hold data.
    used: Vec<u32>,
    /// OSDs that have never run.
    unused: Vec<u32>,
    /// Whether the UUID of an OSD that has never run is on the disk: its creation was interrupted.
    is_partial: bool,
}

/// Decides what happens to the disk of a request.
pub fn decide(request: &Request, facts: &Facts) -> Decision {
    let is_own =
        |label: &&Label| label.cluster.as_ref() == Some(&request.cluster) && label.is_ready();
    if let Some(label) = facts.label.as_ref().filter(is_own) {
        // The label is not trusted: Ceph's user can write it, and a disk may come from another cluster.
        let Some(number) = label.number() else {
            return Decision::Leave("its label has no valid OSD number".into());
        };
        if label.is_made() {
            return Decision::Activate { number, is_marked: true };
        }
        // `ready` is not enough: Ceph 18 can write it before its first transaction is on the disk, and after a power
        // cut between the two such an OSD never starts. An OSD that has run is complete.
        match Made::on(request, facts) {
            Err(missing) => return missing,
            Ok(made) if !made.is_partial => {
                return Decision::Activate { number, is_marked: false };
            }
            Ok(_) => {}
        }
    }
    let Some(content) = &facts.content else { return Decision::ReadContent };
    if let Some(reason) = refusal(request, facts.label.as_ref(), content) {
        return Decision::Leave(reason);
    }
    match Made::on(request, facts) {
        Err(missing) => missing,
        Ok(made) => make(request, facts, content, &made),
    }
}

/// Reasons against creating an OSD that do not depend on the OSD map.
fn refusal(request: &Request, label: Option<&Label>, content: &Content) -> Option<String> {
    if content.read_only {
        return Some("it is read-only".into());
    }
    if !request.make {
        let reason = "the OSD rule matches more disks than its `count`, or different models, so no \
                      new OSD is created; raise `count` or narrow the rule";
        return Some(reason.into());
    }
    if request.overwrite {
        return None;
    }
    if let Some(owner) = label.and_then(|label| label.cluster.as_ref())
        && *owner != request.cluster
    {
        return Some(format!("the disk has an OSD of the cluster {owner}"));
    }
    if !content.signatures.is_empty() && content.uuids.is_empty() {
        return Some(format!("it is not blank: {}", content.signatures.join(" ")));
    }
    // An interrupted creation of an OSD on the whole disk leaves no partitions.
    (!content.partitions.is_empty()).then(|| "it is not blank: it has partitions".into())
}

/// Creates an OSD, unless that could destroy data.
fn make(request: &Request, facts: &Facts, content: &Content, made: &Made) -> Decision {
    let is_blank = content.is_blank() && facts.label.is_none();
    let reason = if is_blank { None } else { objection(request, facts, content, made) };
    let reason = reason.or_else(|| {
        let users = content.users.join(" ");
        (!users.is_empty()).then(|| format!("the disk is in use: {users}"))
    });
    if let Some(reason) = reason {
        return Decision::Leave(reason);
    }
    let uuid = request.marks.first().and_then(|mark| {
        let mut uuids = (0..=u8::MAX).map(|count| format!("{mark}{count:02x}"));
        let map = facts.map.as_deref().unwrap_or_default();
        uuids.find(|uuid| map.iter().all(|osd| osd.uuid != *uuid))
    });
    Decision::Make(Making { erase: !is_blank, forget: made.unused.clone(), uuid })
}

/// Why a disk that is not blank may not be overwritten.
fn objection(request: &Request, facts: &Facts, content: &Content, made: &Made) -> Option<String> {
    // This also holds if the cluster file names the disk in `overwrite`: an entry that stays there must not destroy
    // data.
    if !made.used.is_empty() {
        let osds = made.used.iter().map(u32::to_string).collect::<Vec<_>>().join(" ");
        return Some(format!(
            "it carries the OSD {osds} of this cluster, and its label cannot be read; to give up its data and create a new OSD, \
             run: trilith node NODE disk replace DISK --reuse"
        ));
    }
    let map = facts.map.as_deref().unwrap_or_default();
    if let Some(reason) = content.protection(&request.cluster, map) {
        return Some(reason.into());
    }
    if made.is_partial || request.overwrite {
        return None;
    }
    if facts.label.is_some() || !content.uuids.is_empty() {
        return Some("it is not blank: it has an OSD that is not in this cluster's OSD map".into());
    }
    // If the map has an OSD of this disk that has never run, the disk was erased for it, and its content is left over
    // from that.
    made.unused.is_empty().then(|| {
        "it is not blank: data of an unknown kind; overwrite its first 8 KiB with zeros, or name it in `overwrite`".into()
    })
}

impl Made {
    /// Finds the OSDs of a disk in the map. If facts are missing, returns the decision to read them.
    fn on(request: &Request, facts: &Facts) -> Result<Self, Decision> {
        let content = facts.content.as_ref().ok_or(Decision::ReadContent)?;
        let map = facts.map.as_ref().ok_or(Decision::ReadMap)?;
        let mut made = Self::default();
        for osd in map {
            let is_found = content.uuids.contains(&osd.uuid);
            let mark = osd.uuid.get(..osd.uuid.len().saturating_sub(2)).unwrap_or_default();
            let is_marked = request.marks.iter().any(|it| it == mark);
            match (is_found || is_marked, osd.is_new) {
                (false, _) => {}
                (true, false) => made.used.push(osd.number),
                (true, true) => {
                    made.unused.push(osd.number);
                    made.is_partial |= is_found;
                }
            }
        }
        Ok(made)
    }
}

impl Known {
    /// Parses the answer to `osd dump`.
    pub fn all(map: Value) -> Result<Vec<Self>, serde_json::Error> {
        #[derive(Deserialize)]
        struct Map {
            osds: Vec<Osd>,
        }
        #[derive(Deserialize)]
        struct Osd {
            #[serde(rename = "osd")]
            number: u32,
            uuid: String,
            state: Vec<String>,
            #[serde(rename = "in", default)]
            data: u8,
        }
        let map: Map = serde_json::from_value(map)?;
        let known = |osd: Osd| Self {
            number: osd.number,
            uuid: osd.uuid,
            is_up: osd.state.iter().any(|state| state == "up"),
            is_in: osd.data == 1,
            is_new: osd.state.iter().any(|state| state == "new"),
        };
        Ok(map.osds.into_iter().map(known).collect())
    }
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ReadContent => f.write_str("read the disk's content"),
            Self::ReadMap => f.write_str("get the OSD map"),
            Self::Activate { number, is_marked } => {
                write!(f, "activate OSD {number}")?;
                f.write_str(if *is_marked {
                    ""
                } else {
                    ", and record that its creation was completed"
                })
            }
            Self::Make(Making { erase, forget, uuid }) => {
                if *erase {
                    f.write_str("erase the disk, ")?;
                }
                for number in forget {
                    write!(f, "remove OSD {number} from the OSD map, ")?;
                }
                write!(f, "create an OSD, UUID {}", uuid.as_deref().unwrap_or("random"))
            }
            Self::Leave(reason) => write!(f, "do not change the disk: {reason}"),
        }
    }
}
