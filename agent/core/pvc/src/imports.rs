//! Imports: VMs whose disks arrive from PVC, in rounds. Each round brings one snapshot of all disks.
//!
//! The data goes into the volumes that the VM will have. The VM gets its record only after a round has sealed all disks, so it
//! never starts with a part of its data. After an interrupted round the disks are at no snapshot, and only a whole copy can
//! follow.
//!
//! `trilith vm import` uses the same records for VMs of other hypervisors. Its uploads keep their progress in Ceph, so a new
//! round continues them.

use serde::{Deserialize, Serialize};
use trilith_cluster::records::format::FORMAT;
use trilith_cluster::records::{Kind, Record};
use trilith_types::names::{BadValue, VmId, VmName};
use trilith_types::vms::{Disk, Power, Spec};
use utoipa::ToSchema;

pub mod changes; // the transactions of an import
pub mod firmware; // UEFI variables and TPMs

/// Maximum length of the sender's names, in bytes.
const LONGEST_NAME: usize = 255;

/// The name of the snapshot in the rounds of `trilith vm import`.
pub const FROM_FILES: &str = "trilith vm import";

/// A request to begin a round.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ImportRound)]
pub struct Round {
    /// The ID that the VM will have.
    #[schema(value_type = String)]
    pub id: VmId,
    /// The description of the VM. The sizes of its disks come with their data, and are 0 until then.
    pub spec: Spec,
    /// The sender's name for each disk.
    pub sources: Vec<String>,
    /// The name of the snapshot.
    pub snapshot: String,
    /// The snapshot of the last round, if only the changes since then will arrive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<String>,
    /// When the snapshot was taken, in seconds since 1970-01-01 UTC; 0: unknown.
    #[serde(default)]
    pub taken: u64,
}

/// The record of an import.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Import {
    /// The format of the record.
    pub format: u16,
    /// The name that the VM will have.
    #[schema(value_type = String)]
    pub name: VmName,
    /// The newest round.
    pub round: Round,
    /// The ID of this round, for the paths of its disks.
    pub round_id: String,
    /// The progress of each disk in this round.
    pub disks: Vec<Progress>,
}

impl Record for Import {
    const KIND: Kind = Kind::Import;

    fn entry_name(&self) -> String {
        self.name.to_string()
    }
}

/// The progress of a disk in a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = ImportProgress)]
pub enum Progress {
    /// It has no data yet.
    Empty,
    /// Data is arriving, or was interrupted.
    Writing,
    /// All data that was sent is stored. More can follow.
    Written,
    /// It has the content of the snapshot.
    Sealed,
}

/// A list of imports, sorted by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportList {
    /// The imports.
    pub imports: Vec<Import>,
}

/// A request to turn an import into a VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FinishImport {
    /// What the VM should do.
    pub power: Power,
}

impl Round {
    /// Refuses wrong values, except those that any description of a VM can have.
    pub fn check(&self) -> Result<(), BadValue> {
        let disks = &self.spec.disks;
        if disks.is_empty()
            || disks.len() != self.sources.len()
            || disks.iter().any(|it| it.image.is_some())
        {
            return Err(BadValue(
                "an import needs disks, each with a source and without an image".into(),
            ));
        }
        if disks.iter().any(|it| it.number.is_some() || it.copy > 0) {
            return Err(BadValue("the disks of an import have no `number` or `copy`".into()));
        }
        let is_name =
            |it: &String| (1..=LONGEST_NAME).contains(&it.len()) && !it.contains(char::is_control);
        if !self.sources.iter().chain([&self.snapshot]).chain(&self.base).all(is_name) {
            return Err(BadValue(format!(
                "names of snapshots and sources have 1 to {LONGEST_NAME} printable characters"
            )));
        }
        Ok(())
    }
}

impl Import {
    /// The record at the beginning of a round. `old`: the present record with this name.
    pub fn begin(
        name: &VmName,
        old: Option<&Self>,
        mut round: Round,
        round_id: String,
    ) -> Result<Self, BadValue> {
        let again = format!("run `trilith pvc discard {name}`, and send the whole VM again");
        let is_same = |old: &Round| {
            (&old.id, &old.sources) == (&round.id, &round.sources)
                && old.spec.disks.iter().map(Disk::pool).eq(round.spec.disks.iter().map(Disk::pool))
        };
        if old.is_some_and(|old| !is_same(&old.round)) {
            return Err(BadValue(format!(
                "the copy of {name} has another UUID, or other disks: {again}"
            )));
        }
        let whole = old.filter(|old| old.is_complete()).map(|old| &old.round);
        if round.base.is_some() && round.base.as_ref() != whole.map(|old| &old.snapshot) {
            return Err(BadValue(format!(
                "there is no copy of {name} at the snapshot before these changes: {again}"
            )));
        }
        for (number, disk) in round.spec.disks.iter_mut().enumerate() {
            disk.size = whole.and_then(|old| old.spec.disks.get(number)).map_or(0, |it| it.size);
        }
        let first = if round.base.is_some() { Progress::Written } else { Progress::Empty };
        let disks = vec![first; round.sources.len()];
        Ok(Self { format: FORMAT, name: name.clone(), round, round_id, disks })
    }

    /// Whether all disks have the content of the snapshot.
    pub fn is_complete(&self) -> bool {
        self.disks.iter().all(|disk| *disk == Progress::Sealed)
    }

    /// Gives a disk, counted from 0, its next state.
    pub fn advance(&mut self, disk: usize, to: Progress) -> Result<(), BadValue> {
        use Progress::{Empty, Sealed, Writing, Written};
        let why = match (self.disks.get_mut(disk), to) {
            (Some(now @ (Empty | Written)), Writing)
            | (Some(now @ Writing), Written)
            | (Some(now @ (Written | Sealed)), Sealed) => {
                *now = to;
                return Ok(());
            }
            (None, _) => "does not exist",
            (Some(Sealed), _) => "is sealed",
            (Some(Empty | Writing | Written), _) => "lacks data",
        };
        Err(BadValue(format!("disk {} of {} {why}: send the VM again", disk + 1, self.name)))
    }
}
