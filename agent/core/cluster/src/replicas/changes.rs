//! The rules for changes of replicas and peers.

use trilith_types::names::{ClusterName, VmId};

use super::api::{ReplicaList, ReplicaView, ReplicateVm};
use super::seals::{EVERY, MOST};
use super::steps::awaits_permission;
use super::{Replica, Role, Source, Terms};
use crate::records::format::FOURTEENTH;
use crate::records::{Refusal, Snapshot, Transaction};
use crate::vms::Vm;
use crate::vms::api::Fault;
use crate::vms::changes::Cluster;

pub mod actions; // moves, promotions and drills
pub mod copies; // VMs from seals
pub mod peers; // paired clusters
#[cfg(test)]
mod tests;

/// The lowest limit of a round, in bytes per second.
const SLOWEST: u64 = 64 << 10;

/// The author of a change, with the values that it takes from outside of the records.
#[derive(Debug, Clone, Copy)]
pub struct Author<'a> {
    /// The creator of new VMs and volumes.
    pub name: &'a str,
    /// The present time, in seconds since 1970-01-01 UTC.
    pub now: u64,
    /// Returns a new UUID.
    pub random: fn() -> String,
    /// Returns a new ID for a store or a seal.
    pub new_id: fn() -> String,
}

/// One transaction with a replica.
pub struct Edit {
    /// The replica.
    pub replica: Replica,
    /// Its VM, while this cluster has it.
    pub vm: Option<Vm>,
    /// The changes of other records.
    pub also: Transaction,
}

impl Author<'_> {
    /// The name for a new store.
    pub fn new_store(self) -> String {
        format!("replica-{}-", (self.new_id)())
    }
}

impl Edit {
    /// The replica with its VM.
    pub fn both(&mut self) -> Result<(&mut Replica, &mut Vm), Refusal> {
        let missing = || {
            Refusal::conflict(format!(
                "{} is in the cluster {}: do this there",
                self.replica.terms.name, self.replica.peer
            ))
        };
        let vm = self.vm.as_mut().ok_or_else(missing)?;
        Ok((&mut self.replica, vm))
    }
}

/// Finds a replica by the ID of its VM.
pub fn find<'a>(records: &'a Snapshot, id: &VmId) -> Result<&'a Replica, Refusal> {
    let found = &records
        .replicas
        .get(id.as_str())
        .ok_or_else(|| Refusal::missing("replica", id.as_str()))?
        .value;
    if found.format > FOURTEENTH {
        Err(Refusal::unavailable("the replica needs a newer release than this node has"))
    } else {
        Ok(found)
    }
}

/// Finds a replica by the name or the ID of its VM. The VMs of several clusters can have the same name.
pub fn named<'a>(records: &'a Snapshot, name: &str, now: u64) -> Result<&'a Replica, Refusal> {
    let is_named = |Terms { id, name: last, .. }: &Terms| {
        id.as_str() == name
            || records.vms.get(id).map_or(last, |it| &it.value.name).as_str() == name
    };
    match records
        .replicas
        .values()
        .map(|it| &it.value)
        .filter(|it| is_named(&it.terms))
        .collect::<Vec<_>>()[..]
    {
        [] => Err(Refusal::missing("replicated VM", name)),
        [only] => Ok(only),
        ref all => {
            let ids: Vec<String> = all
                .iter()
                .map(|it| {
                    format!("{} ({}, peer {})", it.terms.id, view(records, it, now).state, it.peer)
                })
                .collect();
            Err(Refusal::conflict(format!(
                "several replicated VMs are called {name}: use one of the IDs {}",
                ids.join(", ")
            )))
        }
    }
}

/// A replica for people. A renamed VM has its new name at once.
pub fn view(records: &Snapshot, replica: &Replica, now: u64) -> ReplicaView {
    let view = replica.view(peers::find(records, replica.peer.as_str()).ok(), now);
    let vm = records.vms.get(&view.id).map(|it| &it.value);
    ReplicaView {
        name: vm.map_or(&view.name, |it| &it.name).clone(),
        waits: vm.is_some_and(awaits_permission),
        ..view
    }
}

/// All replicas, sorted by name.
pub fn all(records: &Snapshot, now: u64) -> ReplicaList {
    let mut replicas: Vec<ReplicaView> =
        records.replicas.values().map(|it| view(records, &it.value, now)).collect();
    replicas.sort_by(|one, other| one.name.cmp(&other.name));
    ReplicaList { replicas }
}

/// Changes a replica and its VM together. The transaction is empty if nothing changes.
pub fn edited(
    cluster: Cluster<'_>,
    id: &VmId,
    change: impl FnOnce(&mut Edit) -> Result<(), Refusal>,
) -> Result<Transaction, Refusal> {
    let (records, replica) = (cluster.records, find(cluster.records, id)?);
    let vm = records.vm(id).map(|it| &it.value).filter(|it| it.replicated.is_some());
    let mut new = Edit { replica: replica.clone(), vm: vm.cloned(), also: Transaction::default() };
    change(&mut new)?;
    new.also.push(cluster.replace(new.vm.filter(|it| Some(it) != vm).as_mut_slice())?);
    if new.replica != *replica || !new.also.is_empty() {
        new.also.push(records.put(&new.replica));
    }
    Ok(new.also)
}

/// Refuses a schedule with wrong values.
pub fn check_schedule(request: &ReplicateVm) -> Result<(), Refusal> {
    let faults = [
        (!EVERY.contains(&request.every))
            .then(|| Fault::new("/every", "rounds are between a minute and a week apart")),
        request
            .rate
            .filter(|it| *it < SLOWEST)
            .map(|_| Fault::new("/rate", "the limit is at least 64 KiB per second")),
    ];
    let faults: Vec<Fault> = faults.into_iter().flatten().collect();
    if faults.is_empty() { Ok(()) } else { Err(Refusal::Faults(faults)) }
}

/// The replica of a VM with this schedule. A new one comes with the new record of the VM.
pub fn replicated(
    records: &Snapshot,
    name: &str,
    request: &ReplicateVm,
    by: Author<'_>,
) -> Result<(Replica, Option<Vm>), Refusal> {
    let (ReplicateVm { to, every, rate }, mut vm) =
        (request.clone(), records.vm_named(name)?.value.clone());
    peers::find(records, to.as_str())?;
    let terms = Terms { id: vm.id.clone(), name: vm.name.clone(), epoch: 1, every, rate };
    let Some(old) = records.replicas.get(vm.id.as_str()).map(|it| &it.value) else {
        has_room(records, &to)?;
        let new = Replica::new(terms, to, Role::Source(Source::default()), by.new_store(), by.now);
        new.release(&mut vm, false);
        return Ok((new, Some(vm)));
    };
    if old.peer != to {
        return Err(Refusal::conflict(format!(
            "{name} is replicated to {}, and a VM has one replica: run `trilith replica remove {name}` first",
            old.peer
        )));
    }
    let mut new =
        Replica { terms: Terms { epoch: old.terms.epoch, ..terms }, problem: None, ..old.clone() };
    // A round brings the new schedule to the standby.
    new.source_mut()?.request.get_or_insert_default();
    Ok((new, None))
}

/// The replica that gets the rounds with these terms, which may be a new one.
pub fn standby(
    records: &Snapshot,
    peer: &ClusterName,
    terms: &Terms,
    by: Author<'_>,
) -> Result<Replica, Refusal> {
    let replica = if records.replicas.contains_key(terms.id.as_str()) {
        find(records, &terms.id)?.clone()
    } else if records.vm(&terms.id).is_some() {
        return Err(Refusal::conflict(format!(
            "it has a VM with the ID of {}: delete that with `--purge`",
            terms.name
        )));
    } else {
        has_room(records, peer)?;
        Replica::new(terms.clone(), peer.clone(), Role::Standby, by.new_store(), by.now)
    };
    replica.accepts(peer, terms)?;
    Ok(replica)
}

/// Refuses more than the maximum of replicated VMs with a peer.
fn has_room(records: &Snapshot, peer: &ClusterName) -> Result<(), Refusal> {
    let fits = records.replicas.values().filter(|it| it.value.peer == *peer).count() < MOST;
    fits.then_some(()).ok_or_else(|| {
        Refusal::conflict(format!(
            "two clusters can replicate {MOST} VMs, and that number is reached"
        ))
    })
}
