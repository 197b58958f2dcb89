//! Turns a request for a restore into its job.

use std::collections::BTreeMap;

use trilith_types::names::BackupName;
use trilith_types::vms::volumes;

use super::replace;
use crate::backups::api::RestoreBackup;
use crate::backups::items::{DATA, Object};
use crate::backups::jobs::{Job, Purpose, Work};
use crate::backups::orders::Destination;
use crate::backups::restore::{Planner, Restore};
use crate::backups::{BackupId, Header, SavedVm};
use crate::records::{Refusal, Snapshot};
use crate::vms::Image;
use crate::vms::volume::Volume;

/// The header of a backup, and the size of each part in bytes.
pub type Description = (Header, BTreeMap<String, u64>);

/// A request with its backup.
pub struct Requested<'a> {
    /// The records of this cluster.
    pub records: &'a Snapshot,
    /// The request.
    pub request: &'a RestoreBackup,
    /// The backup.
    pub backup: &'a Description,
    /// Returns a new UUID.
    pub random: fn() -> String,
    /// The creator of the request, and the present time.
    pub by: (&'a str, u64),
}

impl Requested<'_> {
    /// The job with this ID, which reads a backup from a target.
    pub fn job(&self, id: String, target: &BackupName, backup: BackupId) -> Result<Job, Refusal> {
        let (request, header) = (self.request, &self.backup.0);
        let (plan, purpose) = match (&header.vm, &header.object) {
            (Some(saved), _) => self.vm(saved)?,
            (None, Some(object)) => self.object(object)?,
            (None, None) => return Err(Refusal::conflict("this is no backup of a VM")),
        };
        let how = match (&request.name, &request.disk) {
            (Some(name), _) => format!(" as {name}"),
            (None, Some(disk)) => format!(" as volume {}", disk.volume),
            (None, None) if request.replace => " in place".into(),
            (None, None) => String::new(),
        };
        let work = (format!("restore {}{how}", header.name()), Work::Restore(backup, plan.into()));
        Ok(Job {
            purpose,
            salvages: request.salvage,
            ..Job::new(id, target.clone(), work, self.by)
        })
    }

    fn vm(&self, saved: &SavedVm) -> Result<(Restore, Purpose), Refusal> {
        let Self { records, request, random, by, .. } = *self;
        if request.replace && request.name.is_some() {
            return Err(Refusal::Wrong("a copy replaces nothing: leave out its name".into()));
        }
        let mut plan = Planner {
            request,
            saved,
            sizes: &self.backup.1,
            networks: &records.networks,
            has_volume: &|name| records.volumes.contains_key(name),
            keeps_ids: false,
            random: &random,
            by,
        }
        .plan()?;
        if !request.replace {
            return Ok((plan, Purpose::Plain));
        }
        replace::divert(records, &mut plan, &random().try_into()?)?;
        Ok((plan, Purpose::Replacement(None)))
    }

    fn object(&self, object: &Object) -> Result<(Restore, Purpose), Refusal> {
        let RestoreBackup { name, pool, salvage, .. } = self.request.clone();
        let pool = pool.filter(|_| matches!(object, Object::Volume(_)));
        let usable = RestoreBackup { name, pool, salvage, ..RestoreBackup::default() };
        if usable != *self.request {
            return Err(Refusal::Wrong(format!(
                "{} is no VM: only its name can be chosen, and the pool of a volume",
                object.name()
            )));
        }
        let (name, creator, created) = (usable.name.map(String::from), self.by.0.into(), self.by.1);
        let (volume, pool, volumes, purpose) = match object.clone() {
            Object::Image(old) => {
                let name = name.map_or(Ok(old.name.clone()), TryInto::try_into)?;
                let image = Image { name, created, creator, ..old };
                (volumes::image(&image.name), None, Vec::new(), Purpose::Image(image))
            }
            Object::Volume(old) => {
                // With its former ID, it continues its series.
                let is_copy =
                    name.is_some() || self.records.volumes.values().any(|it| it.value.id == old.id);
                let new = Volume {
                    id: if is_copy { (self.random)().try_into()? } else { old.id },
                    name: name.map_or(Ok(old.name), TryInto::try_into)?,
                    size: self.backup.1.get(DATA).copied().unwrap_or(old.size),
                    pool: usable.pool.unwrap_or(old.pool),
                    complete: false,
                    created,
                    creator,
                    file: old.file.filter(|_| !is_copy),
                    ..old
                };
                (volumes::separate(&new.id), new.data_pool(), vec![new], Purpose::Plain)
            }
        };
        let parts = vec![Destination { part: DATA.into(), volume, pool }];
        Ok((Restore { vm: None, volumes, parts }, purpose))
    }
}
