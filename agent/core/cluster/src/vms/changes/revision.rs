//! The revision of a VM's hardware. A stored description has a revision exactly if it needs format 12.

use serde_json::json;
use trilith_types::patch::merge;
use trilith_types::vms::Spec;
use trilith_types::vms::hardware::{FIRST_REVISION, NEWEST_REVISION, SECOND_REVISION};

use super::Cluster;
use crate::records::format::{self, SIXTEENTH, TWELFTH};

/// The description of a new VM. `origin`: that of the VM of which it is a clone.
pub fn of_new(cluster: Cluster<'_>, wanted: &Spec, origin: Option<&Spec>) -> Spec {
    if let Some(origin) = origin {
        return of_clone(origin, wanted);
    }
    let mut spec = wanted.clone();
    if spec.hardware.revision == 0 {
        let mut all = [(NEWEST_REVISION, SIXTEENTH), (SECOND_REVISION, TWELFTH)].into_iter();
        let known = all.find(|(_, format)| is_upgraded(cluster, *format));
        spec.hardware.revision = known.map_or(0, |(revision, _)| revision);
    }
    spec
}

/// Whether all nodes know a format, and will keep it. Once a VM has it, a trial is that of a later release.
pub(super) fn is_upgraded(cluster: Cluster<'_>, format: u16) -> bool {
    let records = cluster.records;
    let mut reports = cluster.names.keys().filter_map(|id| records.nodes.get(id));
    let is_used = || records.vms.values().any(|vm| vm.value.format >= format);
    cluster.require(format).is_ok() && (reports.all(|it| !it.on_trial) || is_used())
}

/// The description of a clone. Its disks hold the OS of its origin, so without a revision it gets the board and the buses
/// that this OS knows.
fn of_clone(origin: &Spec, wanted: &Spec) -> Spec {
    let mut spec = wanted.clone();
    spec.share = spec.share.or_else(|| origin.share.clone());
    if spec.hardware.revision > 0 {
        return spec;
    }
    let mut hardware = json!(origin.hardware);
    merge(&mut hardware, &json!(wanted.hardware));
    spec.hardware = serde_json::from_value(hardware).unwrap_or(spec.hardware);
    for (own, other) in spec.disks.iter_mut().zip(&origin.disks) {
        let mut disk = json!(other);
        merge(&mut disk, &json!(own));
        *own = serde_json::from_value(disk).unwrap_or_else(|_| own.clone());
    }
    spec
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
