//! Backups of VMs and of the cluster's own state. Times are in seconds since 1970-01-01 UTC.
//!
//! Only the target has the list of its backups, so nothing is lost with the cluster. ZooKeeper has the [`jobs`]. The API of
//! each coordinator runs its share of them, and gives each step to `trilith-backup` as one of the [`orders`].

use std::collections::BTreeMap;

use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};
use trilith_protocol::volumes::snapshots::Freeze;
use trilith_types::names::BackupName;
use trilith_types::networks;
use utoipa::ToSchema;

use crate::access::operators::RevokedOperator;
use crate::access::people::User;
pub use crate::records::stored::backups::{BackupId, SavedVm};
use crate::records::stored::replicas::peers::Peer;
use crate::vms::Vm;
use crate::vms::templates::Template;

pub mod api; // requests and answers of the API
pub mod changes; // the rules for changes of jobs
pub mod copies; // shares a job among the coordinators
pub mod inventory; // the backups that a target must have
pub mod items; // the VMs, volumes and images of a job
pub mod jobs; // backups, restores and verifications with their progress
pub mod orders; // requests to `trilith-backup`
pub mod owner; // the installation that may write to a target
mod parties; // people and peers in backups
pub mod proof; // boots a restored VM
pub mod restore; // the records for a restored VM
pub mod snapshots; // the snapshots that backups read
#[cfg(test)]
mod tests;

/// The series with the records and the dump of Postgres. No VM can have this name.
pub const STATE: &str = "_state";
/// The series with the cluster file and the secrets file of a cluster without a recovery code.
pub const FILES: &str = "_files";
/// The part of [`STATE`] with the [`State`].
pub const RECORDS: &str = "records.json";

/// Everything in a backup but the content of its parts.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Header {
    /// See [`BackupId::series`].
    pub series: String,
    /// The moment that the backup shows.
    pub created: u64,
    /// The ID of the job.
    pub job: String,
    /// The schedule whose retention deletes it; `None`: only people do.
    pub schedule: Option<BackupName>,
    /// The VM, in a backup of one.
    #[serde(alias = "vm12")]
    pub vm: Option<SavedVm>,
    /// The volume or the image, in a backup of one.
    pub object: Option<items::Object>,
}

/// Releases before format 12 do not look at the format of a saved VM, and would restore it with other hardware. So newer
/// records have a key that they do not find.
impl Serialize for Header {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { series, created, job, schedule, vm, object } = self;
        let is_new =
            vm.as_ref().is_some_and(|it| it.record.format >= crate::records::format::TWELFTH);
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("series", series)?;
        map.serialize_entry("created", created)?;
        map.serialize_entry("job", job)?;
        map.serialize_entry("schedule", schedule)?;
        map.serialize_entry(if is_new { "vm12" } else { "vm" }, vm)?;
        if let Some(object) = object {
            map.serialize_entry("object", object)?;
        }
        map.end()
    }
}

/// The records of a cluster. Tokens are left out, so that no restore brings back a revoked one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// 14 since it has `users` and `peers`, which older releases skip; 0: it is from such a release.
    pub format: u16,
    /// The VMs.
    pub vms: Vec<Vm>,
    /// The networks, with all that belongs to them.
    pub networks: networks::Records,
    /// The templates.
    pub templates: Vec<Template>,
    /// The people whose certificates are revoked.
    pub revoked: Vec<RevokedOperator>,
    /// The people, without their credentials and invitations.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<User>,
    /// The peer clusters.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub peers: Vec<Peer>,
    /// The names of the images and of the volumes without a VM, by their series.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub objects: BTreeMap<String, String>,
    /// The same for the other volumes. The last backup of a VM lacks one that was attached since.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub attached: BTreeMap<String, String>,
}

/// A backup in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Backup {
    /// Its ID: `SERIES.NUMBER.TIME.JOB`, with the ID of the VM and the time in seconds since 1970-01-01 UTC.
    #[schema(value_type = String)]
    pub id: BackupId,
    /// The name that the VM had; `volume/NAME`; `image/NAME`; `_state` for the records and Postgres; `_files` for cluster file and secrets file.
    pub name: String,
    /// The schedule that has made it.
    #[schema(value_type = Option<String>)]
    pub schedule: Option<BackupName>,
    /// The state of the VM's file systems; missing: it is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub freeze: Option<Freeze>,
    /// The size of all disks in bytes.
    pub size: u64,
    /// The bytes that it has added to the target.
    pub added: u64,
    /// When it was last verified, in seconds since 1970-01-01 UTC.
    pub verified: Option<u64>,
    /// Why it is damaged.
    pub problem: Option<String>,
}

impl Header {
    /// The name by which people choose the backup.
    pub fn name(&self) -> String {
        let vm = self.vm.as_ref().map(|vm| vm.record.name.to_string());
        vm.or(self.object.as_ref().map(items::Object::name)).unwrap_or_else(|| self.series.clone())
    }
}

impl From<BackupId> for String {
    fn from(id: BackupId) -> Self {
        id.to_string()
    }
}
