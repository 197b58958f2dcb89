//! Derives the owner of a volume in Ceph from its name.

use std::collections::BTreeMap;

use trilith_types::names::{ImageName, VmId};

use super::{Consumer, ConsumerKind};
use crate::records::{Kind, Snapshot};

/// The kinds of records that can name a volume before it exists, or after its own record is gone.
const NAMING: [Kind; 6] =
    [Kind::Vm, Kind::Volume, Kind::Import, Kind::Pvc, Kind::Replica, Kind::Report];

/// The object whose data a volume is.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Owner {
    pub(super) kind: ConsumerKind,
    /// Its ID, the name of an image, or the ID of the store of a replica.
    pub(super) id: String,
}

impl Owner {
    /// `None` for other names: volumes of people, and those that have their own problem and their own removal.
    pub(super) fn of(volume: &str) -> Option<Self> {
        let (prefix, rest) = volume.split_once('-')?;
        let kind = match prefix {
            "vm" => ConsumerKind::Vm,
            "volume" | "import" => ConsumerKind::Volume,
            "replica" => ConsumerKind::Replica,
            "image" => {
                let name = ImageName::try_from(rest.to_owned()).ok()?;
                return Some(Self { kind: ConsumerKind::Image, id: name.to_string() });
            }
            _ => return None,
        };
        let id = VmId::try_from(rest.get(..36)?.to_owned()).ok()?;
        rest.starts_with(id.as_str()).then(|| Self { kind, id: id.to_string() })
    }

    /// Whether a record has it, or may have it. An ID counts anywhere in a record, also in one of a newer release.
    pub(super) fn is_recorded(&self, records: &Snapshot) -> bool {
        let id = self.id.as_str();
        let is_own = match self.kind {
            ConsumerKind::Image => records.names_of(Kind::Image).contains(&id),
            ConsumerKind::Vm
                if id.to_owned().try_into().is_ok_and(|it| records.vm(&it).is_some()) =>
            {
                true
            }
            ConsumerKind::Volume
                if records.volumes.values().any(|it| it.value.id.as_str() == id) =>
            {
                true
            }
            ConsumerKind::Vm | ConsumerKind::Volume | ConsumerKind::Replica => {
                NAMING.iter().any(|kind| records.mentions(*kind, id))
            }
        };
        is_own || is_restored(records, id)
    }
}

/// Whether an open job names an ID, or a job cannot be parsed.
fn is_restored(records: &Snapshot, id: &str) -> bool {
    let mut open = records.jobs.values().filter(|job| job.value.is_open());
    records.names_of(Kind::Job).len() > records.jobs.len()
        || open.any(|job| serde_json::to_string(&job.value).is_ok_and(|text| text.contains(id)))
}

/// All objects on record that can have volumes, without their space.
pub(super) fn consumers(records: &Snapshot) -> BTreeMap<Owner, Consumer> {
    let vms = records.all_vms().into_iter().map(|vm| {
        let own = Consumer::new(ConsumerKind::Vm, vm.id.as_str(), vm.name.as_str());
        let pools = vm.spec.disks.iter().map(|disk| disk.pool().to_owned()).collect();
        Consumer { pools, in_trash: vm.kept_until.is_some(), ..own }
    });
    let volumes = records.volumes.values().map(|it| &it.value).map(|volume| Consumer {
        pools: [volume.pool.clone()].into(),
        in_trash: volume.kept_until.is_some(),
        ..Consumer::new(ConsumerKind::Volume, volume.id.as_str(), volume.name.as_str())
    });
    let images = records.images.values().map(|it| it.value.name.as_str());
    let images = images.map(|name| Consumer::new(ConsumerKind::Image, name, name));
    let replicas = records.replicas.values().map(|it| &it.value).filter_map(|replica| {
        let id = Owner::of(&replica.store)?.id;
        let own = Consumer::new(ConsumerKind::Replica, &id, replica.terms.name.as_str());
        Some(Consumer { pools: replica.pools.values().cloned().collect(), ..own })
    });
    let all = vms.chain(volumes).chain(images).chain(replicas);
    all.map(|it| (Owner { kind: it.kind, id: it.id.clone() }, it)).collect()
}
