//! A VM as a PVC cluster sends it to another one, and saves it with a backup.

use serde::Deserialize;
use trilith_types::names::{BadValue, VmName};
use trilith_types::vms::Disk;
use trilith_types::vms::volumes::POOL;

use crate::domain::Domain;
use crate::imports::Round;
use crate::labels;
use crate::names::Names;

/// The fields of a VM that have a meaning here.
#[derive(Debug, Clone, Deserialize)]
pub struct Sent {
    /// Its definition.
    pub xml: String,
    /// Its snapshots.
    #[serde(default)]
    pub snapshots: Vec<Snapshot>,
    #[serde(default)]
    tags: Vec<Tag>,
    node_limit: Option<Vec<String>>,
    migration_method: Option<String>,
}

/// A snapshot of a VM.
#[derive(Debug, Clone, Deserialize)]
pub struct Snapshot {
    /// Its name.
    pub name: String,
    /// The differences between its definition and the present one.
    #[serde(default)]
    pub xml_diff_lines: Vec<String>,
    /// Seconds since 1970-01-01 UTC, with a fraction.
    timestamp: String,
}

#[derive(Debug, Clone, Deserialize)]
struct Tag {
    name: String,
    #[serde(default)]
    protected: bool,
}

impl Sent {
    /// The name of the VM, and the round that brings a whole snapshot. The notes of the VM list what is left out.
    pub fn round(
        &self,
        domain: &Domain,
        snapshot: &str,
        names: &Names,
    ) -> Result<(VmName, Round), BadValue> {
        let (mut spec, devices) = (domain.spec(names)?, &domain.devices);
        let name = labels::set_name(&mut spec, &domain.name)?;
        labels::set(
            &mut spec,
            labels::METHOD,
            self.migration_method.as_deref().filter(|it| *it == "live"),
        )?;
        let mut left_out = [&devices.obstacles[..], &devices.left_out].concat();
        for Tag { name, protected } in &self.tags {
            let refused = labels::add_tag(&mut spec, name, *protected).err();
            left_out.extend(refused.map(|_| format!("the tag {name:?}")));
        }
        if self.node_limit.iter().flatten().any(|node| !node.is_empty()) {
            left_out.push("the limit to nodes".into());
        }
        if !left_out.is_empty() {
            let notes =
                format!("{}\nNot brought over from PVC: {}", spec.notes, left_out.join(", "));
            notes.trim().clone_into(&mut spec.notes);
        }
        for source in &devices.disks {
            let pool = names.pool(source.split_once('/').map_or("", |(pool, _)| pool))?;
            spec.disks.push(Disk { pool: (pool != POOL).then(|| pool.to_owned()), ..Disk::new(0) });
        }
        let found = self.snapshots.iter().find(|it| it.name == snapshot);
        let round = Round {
            id: domain.id.clone().ok_or_else(|| BadValue("the definition has no <uuid>".into()))?,
            spec,
            sources: devices.disks.clone(),
            snapshot: snapshot.to_owned(),
            base: None,
            taken: found.and_then(|it| it.timestamp.split('.').next()?.parse().ok()).unwrap_or(0),
        };
        Ok((name, round))
    }
}
