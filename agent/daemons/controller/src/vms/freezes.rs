//! The entries with the results of freezes. Each is written together with the record of its VM, whose version guards both.

use std::collections::BTreeMap;

use trilith_cluster::records::{ANY, Key, Kind, Snapshot, Transaction};
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::snapshots::freezes::Results;
use trilith_types::names::VmId;

/// All VMs with their results, also those in the trash.
pub(super) fn all_vms(records: &Snapshot) -> BTreeMap<VmId, Vm> {
    let added = |vm: &Vm| (vm.id.clone(), Vm { freezes: stored(&vm.id, records), ..vm.clone() });
    records.all_vms().into_iter().map(added).collect()
}

/// The change that stores the results of a VM; `None`: they are the same. An entry that cannot be parsed is replaced too.
pub(super) fn change(vm: &Vm, records: &Snapshot) -> Option<Transaction> {
    let key = Key::freezes(vm.id.as_str());
    let version = records.contains(&key).then_some(ANY);
    (vm.freezes != stored(&vm.id, records)).then(|| key.put(&vm.freezes, version))
}

/// The changes that remove the entries of VMs that are gone.
pub(super) fn removals(records: &Snapshot) -> Vec<Transaction> {
    let all = records.names_of(Kind::Freezes).into_iter();
    let gone = all.filter(|id| !records.contains(&Key::<Vm>::named(id)));
    gone.map(|id| Key::freezes(id).delete(ANY)).collect()
}

fn stored(vm: &VmId, records: &Snapshot) -> Results {
    records.freezes.get(vm.as_str()).map_or_default(|it| it.value.clone())
}
