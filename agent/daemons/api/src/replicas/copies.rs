//! VMs from seals: promotions, drills, and the copies of superseded VMs. A VM gets its record only after all of its volumes.

use tokio::time::timeout;
use trilith_cluster::records::format::FOURTEENTH;
use trilith_cluster::replicas::changes::copies::{self, created};
use trilith_cluster::replicas::changes::peers;
use trilith_cluster::replicas::orders::Order;
use trilith_cluster::replicas::{Copy, Replica, Role};
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::tasks::Goal;
use trilith_protocol::volumes::Command;
use trilith_types::vms::volumes;

use super::{FOLLOWS, Task, worker};
use crate::backups::restore::write_seed;
use crate::peers::contact;
use crate::programs;
use crate::records::{Records, Writer};
use crate::work::WorkError;

/// Turns a seal into the VM. If the peer answers, its VM ends first.
pub(super) async fn promote(task: &Task<'_>) -> Result<(), WorkError> {
    let (Task { writer, replica }, Role::Promoting(copy)) = (task, &task.replica.role) else {
        return Ok(());
    };
    let is_move = replica.moved == replica.terms.epoch;
    let answers = peers::find(&*writer.records()?, replica.peer.as_str())?.problem.is_none();
    let told = async {
        if answers && !is_move {
            // A promotion is for a peer that may be gone.
            let _ = timeout(contact::ENDS, contact::exchange(writer, &replica.peer)).await;
        }
    };
    tokio::join!(clone(copy, is_move && !replica.is_cloning()), told).0?;
    let can_keep = writer.api.cluster(&*writer.records()?).require(FOURTEENTH).is_ok();
    create(task, ("promote", copy), |replica, vm| replica.promoted(vm, can_keep)).await
}

/// Creates the copy at a position, or deletes it when its time is over.
pub(super) async fn advance(task: &Task<'_>, at: usize) -> Result<(), WorkError> {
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

async fn clone(Copy { store, seal, plan, .. }: &Copy, renames: bool) -> Result<(), WorkError> {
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
) -> Result<(), WorkError> {
    let (api, Some(planned)) = (&task.writer.api, &copy.plan.vm) else { return Ok(()) };
    let draft = |records: &Records| {
        created(api.cluster(records), task.present(records)?, &copy.plan, &change)
    };
    Writer::new(api, &planned.creator)
        .change((&format!("{verb} {}", planned.name), Goal::of(planned.power)), draft)
        .await?;
    api.records.wait(FOLLOWS, |it| it.as_ref().is_ok_and(|it| it.vm(&planned.id).is_some())).await;
    Ok(())
}

/// Deletes a copy, unless a person has renamed it.
async fn delete(task: &Task<'_>, copy: &Copy) -> Result<(), WorkError> {
    let Some(planned) = &copy.plan.vm else { return Ok(()) };
    task.edit(|cluster, it| copies::delete(cluster, it, copy, planned)).await?;
    if !copy.exists {
        let names = copy
            .plan
            .parts
            .iter()
            .flat_map(|it| [format!("{}.new", it.volume), it.volume.clone()])
            .chain([volumes::seed(&planned.id)]);
        let commands: Vec<Command> = names.map(|volume| Command::Remove { volume }).collect();
        programs::volumes(&commands).await.map_err(|it| WorkError::failed(it.to_string()))?;
    }
    Ok(())
}
