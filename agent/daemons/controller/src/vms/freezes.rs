//! The entries with the results of freezes. Each is written together with the record of its VM, whose version guards both.

use std::collections::BTreeMap;

use trilith_core::cluster::vms::snapshots::freezes::{FOLDER, Results};
use trilith_core::cluster::vms::{TREE, Vm};
use trilith_core::types::names::VmId;
use trilith_zookeeper::{Access, Cache, Change, data};

/// ZooKeeper's number for any version. With it, an entry that cannot be parsed is replaced too.
const ANY: i32 = -1;

/// Adds the results to the records.
pub(super) fn added(mut vms: BTreeMap<VmId, Vm>, cache: &Cache) -> BTreeMap<VmId, Vm> {
    for vm in vms.values_mut() {
        vm.freezes = stored(&vm.id, cache);
    }
    vms
}

/// The change that stores the results of a VM; `None`: they are the same.
pub(super) fn change(vm: &Vm, cache: &Cache, access: &[Access]) -> Option<Change> {
    if vm.freezes == stored(&vm.id, cache) {
        return None;
    }
    let (path, data) = (format!("{FOLDER}/{}", vm.id), data(&vm.freezes));
    Some(if cache.contains(&path) {
        Change::Replace { path, data, version: ANY }
    } else {
        Change::Create { path, data, access: access.to_vec(), ephemeral: false }
    })
}

/// The changes that remove the entries of VMs that are gone.
pub(super) fn removals(cache: &Cache) -> Vec<Change> {
    let gone = cache.names(FOLDER).filter(|id| !cache.contains(&format!("{TREE}/records/{id}")));
    gone.map(|id| Change::Delete { path: format!("{FOLDER}/{id}"), version: ANY }).collect()
}

fn stored(vm: &VmId, cache: &Cache) -> Results {
    let entry = cache.get::<Results>(&format!("{FOLDER}/{vm}"));
    entry.ok().flatten().map(|it| it.value).unwrap_or_default()
}
