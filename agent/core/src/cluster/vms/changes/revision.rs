//! The revision of a VM's hardware, which also tells whether a client knows format 12.
//!
//! A stored description has a revision exactly if it needs that format. An older client drops the revision together with
//! the other new fields, so a request without one keeps them.

use super::Cluster;
use crate::cluster::vms::format::{self, TWELFTH};
use crate::types::vms::hardware::{FIRST_REVISION, NEWEST_REVISION};
use crate::types::vms::{Spec, is_default};

/// The description of a new VM. `origin`: that of the VM of which it is a clone.
pub fn of_new(cluster: Cluster<'_>, wanted: &Spec, origin: Option<&Spec>) -> Spec {
    if let Some(origin) = origin {
        let mut shared = Spec { protect: false, ..origin.clone() };
        shared.hardware.smbios.uuid = None;
        return completed(&shared, wanted);
    }
    let mut spec = wanted.clone();
    if spec.hardware.revision == 0 && is_upgraded(cluster) {
        spec.hardware.revision = NEWEST_REVISION;
    }
    spec
}

/// Whether all nodes know format 12, and will keep it. Once a VM has it, a trial is that of a later release.
fn is_upgraded(cluster: Cluster<'_>) -> bool {
    let records = cluster.records;
    let mut reports = cluster.names.keys().filter_map(|id| records.nodes.get(id));
    let is_used = || records.vms.values().any(|vm| vm.value.format >= TWELFTH);
    cluster.require(TWELFTH).is_ok() && (reports.all(|it| !it.on_trial) || is_used())
}

/// The description that a request means. Without a revision, the fields of format 12 that it lacks stay as they are.
pub fn completed(old: &Spec, wanted: &Spec) -> Spec {
    let mut new = wanted.clone();
    keep(&mut new.share, &old.share);
    if new.hardware.revision > 0 {
        return new;
    }
    let (own, was) = (&mut new.hardware, &old.hardware);
    own.revision = was.revision;
    keep(&mut own.os, &was.os);
    keep(&mut own.clock, &was.clock);
    keep(&mut own.second_iso, &was.second_iso);
    keep(&mut own.no_seed, &was.no_seed);
    keep(&mut own.boot_disk, &was.boot_disk);
    keep(&mut own.netboot, &was.netboot);
    keep(&mut own.smbios, &was.smbios);
    keep(&mut own.cpu_model, &was.cpu_model);
    keep(&mut own.no_nesting, &was.no_nesting);
    keep(&mut new.protect, &old.protect);
    keep(&mut new.release_memory, &old.release_memory);
    for (own, was) in new.disks.iter_mut().zip(&old.disks) {
        keep(&mut own.bus, &was.bus);
        keep(&mut own.serial, &was.serial);
        keep(&mut own.number, &was.number);
        keep(&mut own.copy, &was.copy);
    }
    for (own, was) in new.nics.iter_mut().zip(&old.nics) {
        keep(&mut own.model, &was.model);
        keep(&mut own.down, &was.down);
        // The permission of a router holds for one network.
        if own.network == was.network {
            keep(&mut own.unfiltered, &was.unfiltered);
            keep(&mut own.rate, &was.rate);
        }
    }
    new
}

fn keep<T: Clone + Default + PartialEq>(new: &mut T, old: &T) {
    if is_default(new) {
        new.clone_from(old);
    }
}

/// Stores the first revision only beside other fields of format 12, so that older releases can run the VM without them.
pub fn settle(spec: &mut Spec) {
    if spec.revision() == FIRST_REVISION {
        spec.hardware.revision = 0;
        if format::of_spec(spec) >= TWELFTH {
            spec.hardware.revision = FIRST_REVISION;
        }
    }
}
