//! VMs from seals: promotions, drills, and the copies of superseded VMs. A VM gets its record only after all of its volumes.

use tokio::time::timeout;
use trilith_core::cluster::backups::SavedVm;
use trilith_core::cluster::backups::api::RestoreBackup;
use trilith_core::cluster::backups::restore::{Planner, Restore};
use trilith_core::cluster::replicas::api::PromoteReplica;
use trilith_core::cluster::replicas::orders::Order;
use trilith_core::cluster::replicas::promotion::{NO_NETWORK, copy_name};
use trilith_core::cluster::replicas::{Copy, Replica, Role, Seal};
use trilith_core::cluster::vms::storage::Command;
use trilith_core::cluster::vms::tasks::Goal;
use trilith_core::cluster::vms::volume::Volume;
use trilith_core::cluster::vms::{PURGED, Vm, Volumes};
use trilith_core::types::names::VmId;
use trilith_core::types::vms::volumes;
use trilith_zookeeper::Change;

use super::{FOLLOWS, Task, put, worker};
use crate::api::{Api, now};
use crate::backups::restore::{placed, write_seed};
use crate::call::{Call, Draft};
use crate::failure::Failure;
use crate::peers::{self, contact};
use crate::records::{Records, path};
use crate::{places, programs};

/// Plans and checks a promotion. One that has begun keeps its seal.
pub(crate) fn promotion(
    call: &Call,
    records: &Records,
    replica: &Replica,
    request: &PromoteReplica,
) -> Result<Copy, Failure> {
    let begun = replica
        .seals
        .iter()
        .find(|it| matches!(&replica.role, Role::Promoting(copy) if copy.seal == it.name));
    let seal = begun.map_or_else(|| replica.seal_at(request.at), Ok)?;
    let mut saved = replica.mapped(
        peers::find(records, replica.peer.as_str())?,
        seal,
        request.network.as_deref(),
    )?;
    saved.record.name = request.name.clone().unwrap_or(saved.record.name);
    let copy = plan(
        call,
        records,
        (replica, seal),
        saved,
        &RestoreBackup { start: !request.stopped, ..RestoreBackup::default() },
    )?;
    check(&call.api, records, &copy.plan).map(|_| copy)
}

/// Plans a new VM without networks, labels and devices. Its name is that of the replica with a suffix.
pub(crate) fn isolated(
    call: &Call,
    records: &Records,
    (replica, seal): (&Replica, &Seal),
    suffix: &str,
    start: bool,
) -> Result<Copy, Failure> {
    let mut saved =
        replica.mapped(peers::find(records, replica.peer.as_str())?, seal, Some(NO_NETWORK))?;
    let spec = &mut saved.record.spec;
    (spec.labels, spec.snapshots, spec.startup) = Default::default();
    for it in &mut saved.volumes {
        it.name = format!("{:.20}-{suffix}", it.name.as_str()).try_into()?;
    }
    let name = Some(copy_name(&replica.terms.name, suffix)?);
    plan(
        call,
        records,
        (replica, seal),
        saved,
        &RestoreBackup { name, start, anywhere: true, ..RestoreBackup::default() },
    )
}

fn plan(
    call: &Call,
    records: &Records,
    (replica, seal): (&Replica, &Seal),
    mut saved: SavedVm,
    request: &RestoreBackup,
) -> Result<Copy, Failure> {
    saved
        .record
        .spec
        .startup
        .after
        .retain(|name| records.vms.values().any(|it| it.value.name == *name));
    let planner = Planner {
        request,
        saved: &saved,
        sizes: &seal.sizes,
        networks: &records.networks,
        has_volume: &|name| records.volumes.contains_key(name),
        keeps_ids: request.name.is_none(),
        random: &|| trilith_host::uuid().to_string(),
        by: (call.client.name(), now()),
    };
    Ok(Copy {
        store: replica.store.clone(),
        seal: seal.name.clone(),
        plan: planner.plan()?,
        exists: false,
        until: None,
    })
}

/// Checks the VM of a plan like a new one, and returns it with its node.
pub(crate) fn check(api: &Api, records: &Records, plan: &Restore) -> Result<Vm, Failure> {
    let vm = plan.vm.as_ref().ok_or_else(|| Failure::internal("the plan has no VM"))?;
    let mut vms = records
        .all_vms()
        .into_iter()
        .chain(records.jobs.values().filter_map(|it| it.value.restores()));
    if let Some(other) = vms.find(|it| it.id == vm.id || it.name == vm.name && !it.is_in_trash()) {
        let advice =
            if other.id == vm.id { "delete it with `--purge`" } else { "rename or delete it" };
        return Err(Failure::conflict(format!("there is a VM {} already: {advice}", other.name)));
    }
    if let Some(other) = records.volumes.values().find(|old| {
        plan.volumes.iter().any(|it| it.id == old.value.id || it.name == old.value.name)
    }) {
        return Err(Failure::conflict(format!(
            "there is a volume {} already: delete it with `--purge`",
            other.value.name
        )));
    }
    Ok(Vm { volumes: Volumes::Ready, ..placed(api, records, vm)? })
}

/// Turns a seal into the VM. If the peer answers, its VM ends first.
pub(super) async fn promote(task: &Task<'_>) -> Result<(), Failure> {
    let (Task { call, replica }, Role::Promoting(copy)) = (task, &task.replica.role) else {
        return Ok(());
    };
    let is_move = replica.moved == replica.terms.epoch;
    let answers = peers::find(&*call.records()?, replica.peer.as_str())?.problem.is_none();
    let told = async {
        if answers && !is_move {
            // A promotion is for a peer that may be gone.
            let _ = timeout(contact::ENDS, contact::exchange(call, &replica.peer)).await;
        }
    };
    tokio::join!(clone(copy, is_move && !replica.is_cloning()), told).0?;
    create(task, ("promote", copy), Replica::promoted).await
}

/// Creates the copy at a position, or deletes it when its time is over.
pub(super) async fn advance(task: &Task<'_>, at: usize) -> Result<(), Failure> {
    let Some(copy) = task.replica.copies.get(at) else { return Ok(()) };
    if task.replica.ends(copy, trilith_clock::time().passed) {
        return delete(task, copy).await;
    }
    // The clock has stepped back since this step was due.
    if copy.exists {
        return Ok(());
    }
    tokio::try_join!(clone(copy, false), write_seed(&copy.plan))?;
    create(task, ("create", copy), |replica, _| {
        replica.copies.retain(|it| it != copy);
        replica.copies.extend(copy.until.map(|_| Copy { exists: true, ..copy.clone() }));
        replica.problem = None;
    })
    .await
}

async fn clone(Copy { store, seal, plan, .. }: &Copy, renames: bool) -> Result<(), Failure> {
    worker::order(Order::Clone {
        store: store.clone(),
        seal: seal.clone(),
        parts: plan.parts.clone(),
        renames,
    })
    .await
}

/// Writes the records of a copy, together with a change of the replica.
async fn create(
    task: &Task<'_>,
    (verb, copy): (&str, &Copy),
    change: impl Fn(&mut Replica, &mut Vm) + Sync,
) -> Result<(), Failure> {
    let (api, Some(planned)) = (&task.call.api, &copy.plan.vm) else { return Ok(()) };
    let draft = |records: &Records| {
        let (mut replica, mut vm) =
            (task.present(records)?.clone(), check(api, records, &copy.plan)?);
        change(&mut replica, &mut vm);
        let mut also = vec![
            put(api, records, &replica),
            places::chosen(api, records),
            api.put(path("names", &vm.name), &vm.id, None),
        ];
        also.extend(copy.plan.volumes.iter().map(|it| {
            api.put(path("volumes", &it.name), &Volume { complete: true, ..it.clone() }, None)
        }));
        Ok(Draft { vms: vec![vm], also })
    };
    Call::own(api, &planned.creator)?
        .change((&format!("{verb} {}", planned.name), Goal::of(planned.power)), draft)
        .await?;
    api.records.wait(FOLLOWS, |it| it.as_ref().is_ok_and(|it| it.vm(&planned.id).is_some())).await;
    Ok(())
}

/// Deletes a copy, unless a person has renamed it.
async fn delete(task: &Task<'_>, copy: &Copy) -> Result<(), Failure> {
    let Some(planned) = &copy.plan.vm else { return Ok(()) };
    task.edit(|records, it| {
        if it.replica.copies.extract_if(.., |it| it == copy).count() == 0 {
            return Err(Failure::away("the copy has changed"));
        }
        let vm = records
            .vms
            .get(&planned.id)
            .map(|it| &it.value)
            .filter(|it| it.volumes != Volumes::Deleted);
        if vm.is_none_or(|it| it.name == planned.name && it.replicated.is_none()) {
            it.also = purge(&task.call.api, records, &planned.id, &copy.plan.volumes);
            it.also.extend(task.call.replace(
                records,
                vm.map(|it| Vm { volumes: Volumes::Deleted, ..it.clone() }).as_mut_slice(),
            )?);
        }
        Ok(())
    })
    .await?;
    if !copy.exists {
        let names = copy
            .plan
            .parts
            .iter()
            .flat_map(|it| [format!("{}.new", it.volume), it.volume.clone()])
            .chain([volumes::seed(&planned.id)]);
        let commands: Vec<Command> = names.map(|volume| Command::Remove { volume }).collect();
        programs::volumes(&commands).await.map_err(|it| Failure::internal(it.to_string()))?;
    }
    Ok(())
}

/// The changes that let the controller remove the volumes of a VM, unless another VM has them by now.
pub(super) fn purge(api: &Api, records: &Records, vm: &VmId, all: &[Volume]) -> Vec<Change> {
    let free = all
        .iter()
        .filter(|it| records.all_vms().iter().all(|other| other.id == *vm || !other.has(&it.id)));
    let found = free.filter_map(|it| records.volumes.values().find(|own| own.value.id == it.id));
    found
        .map(|it| {
            api.put(
                path("volumes", &it.value.name),
                &Volume { kept_until: Some(PURGED), ..it.value.clone() },
                Some(it.version),
            )
        })
        .collect()
}
