//! The things that a job copies: VMs, volumes without a VM, and images. Each has its own series.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use trilith_types::vms::volumes;

use super::jobs::{Work, has_data};
use crate::selftest::guest;
use crate::vms::changes::Cluster;
use crate::vms::volume::{Volume, VolumeState};
use crate::vms::{Image, Vm};

/// The only part in the backup of an [`Object`].
pub const DATA: &str = "data";

/// The record of a volume without a VM, or of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Object {
    /// A volume.
    Volume(Volume),
    /// An image.
    Image(Image),
}

/// One thing to copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Item<'a> {
    /// A VM with its attached volumes.
    Vm(&'a Vm),
    /// Anything else.
    Object(Object),
}

impl Object {
    /// The name in lists of backups, which no VM can have.
    pub fn name(&self) -> String {
        match self {
            Self::Volume(it) => format!("volume/{}", it.name),
            Self::Image(it) => format!("image/{}", it.name),
        }
    }

    /// Its series, in the form of a UUID. An image has no ID, and never changes.
    pub fn series(&self) -> String {
        match self {
            Self::Volume(it) => it.id.to_string(),
            Self::Image(it) => {
                let digits = fingerprint(&format!("{} {}", it.name, it.sha256));
                [0..8, 8..12, 12..16, 16..20, 20..32].map(|range| &digits[range]).join("-")
            }
        }
    }

    /// Its name in Ceph.
    pub fn volume(&self) -> String {
        match self {
            Self::Volume(it) => volumes::separate(&it.id),
            Self::Image(it) => volumes::image(&it.name),
        }
    }
}

impl Item<'_> {
    /// The name in lists of backups.
    pub fn name(&self) -> String {
        match self {
            Self::Vm(vm) => vm.name.to_string(),
            Self::Object(it) => it.name(),
        }
    }

    /// When it was created.
    pub fn created(&self) -> u64 {
        match self {
            Self::Vm(vm) => vm.created,
            Self::Object(Object::Volume(it)) => it.created,
            Self::Object(Object::Image(it)) => it.created,
        }
    }
}

/// A hash of a text, in 32 hexadecimal digits.
pub(super) fn fingerprint(text: &str) -> String {
    let bytes = digest(&SHA256, text.as_bytes()).as_ref().first_chunk().copied();
    format!("{:032x}", u128::from_be_bytes(bytes.unwrap_or_default()))
}

/// All VMs but those of a test or a proof, which are deleted soon.
pub fn lasting(cluster: Cluster<'_>) -> impl Iterator<Item = &Vm> {
    let jobs = cluster.records.jobs.values().map(|it| &it.value);
    let proofs: BTreeSet<_> =
        jobs.filter(|it| it.is_proof()).filter_map(|it| Some(&it.restores()?.id)).collect();
    let vms = cluster.records.vms.values().map(|it| &it.value);
    vms.filter(move |vm| !guest::is_of_a_test(vm) && !proofs.contains(&vm.id))
}

/// The volumes that no backup of a VM includes, and the images.
pub fn objects(cluster: Cluster<'_>) -> Vec<Object> {
    let records = cluster.records;
    let attached = records.vms.values().flat_map(|vm| &vm.value.attached);
    let used: BTreeSet<_> = attached.filter(|it| !it.leaving).map(|it| &it.id).collect();
    let volumes = records.volumes.values().map(|it| &it.value);
    let volumes = volumes.filter(|it| it.state() == VolumeState::Ready && !used.contains(&it.id));
    let images = records.images.values().map(|it| &it.value);
    let images = images.filter(|it| guest::run_in(it.name.as_str()).is_none());
    volumes.cloned().map(Object::Volume).chain(images.cloned().map(Object::Image)).collect()
}

/// The series of the VMs and [`objects`] that exist.
pub fn present(cluster: Cluster<'_>) -> BTreeSet<String> {
    let vms = cluster.records.vms.keys().map(ToString::to_string);
    vms.chain(objects(cluster).iter().map(Object::series)).collect()
}

/// Whether a cluster gets scheduled backups. An empty one may be recovering from a disaster, and its state must not replace
/// the last good one.
pub fn is_in_use(cluster: Cluster<'_>) -> bool {
    lasting(cluster).next().is_some()
        || objects(cluster).iter().any(|it| matches!(it, Object::Volume(_)))
}

/// The items of a job, by their series. Only VMs have labels.
pub fn of<'a>(cluster: Cluster<'a>, work: &Work) -> BTreeMap<String, Item<'a>> {
    let (vms, has_objects): (Vec<&Vm>, bool) = match work {
        Work::Backup(ids) if ids.is_empty() => (lasting(cluster).collect(), true),
        Work::Backup(ids) => {
            (ids.iter().filter_map(|id| Some(&cluster.records.vms.get(id)?.value)).collect(), false)
        }
        Work::Schedule(name) => match cluster.settings.backups.schedules.get(name) {
            Some(it) => (
                lasting(cluster).filter(|vm| it.includes(&vm.spec.labels)).collect(),
                it.labels.is_empty(),
            ),
            None => (Vec::new(), false),
        },
        Work::Delete(_) | Work::Restore(..) | Work::Verify => (Vec::new(), false),
    };
    let vms = vms.into_iter().filter(|vm| has_data(vm)).map(|vm| (vm.id.to_string(), Item::Vm(vm)));
    let others = has_objects.then(|| objects(cluster)).into_iter().flatten();
    vms.chain(others.map(|it| (it.series(), Item::Object(it)))).collect()
}
