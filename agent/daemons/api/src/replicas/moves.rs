//! Both ends of a move of a VM to a peer.

use std::time::Duration;

use tracing::info;
use trilith_cluster::records::Refusal;
use trilith_cluster::replicas::api::PromoteReplica;
use trilith_cluster::replicas::changes::actions::check_move;
use trilith_cluster::replicas::changes::copies::{promotion, purge};
use trilith_cluster::replicas::changes::find;
use trilith_cluster::replicas::orders::Order;
use trilith_cluster::replicas::protocol::{Answer, Question};
use trilith_cluster::replicas::{Role, Terms};
use trilith_cluster::vms::api::ViewState;
use trilith_types::names::ClusterName;

use super::{Task, author, edit, worker};
use crate::api::now;
use crate::records::{Records, Writer};
use crate::work::WorkError;

/// The longest time for which the answer to a handover waits for the start of the VM.
const STARTS: Duration = Duration::from_secs(20);

/// Stops the VM, if the peer could run it.
pub(super) async fn stop(task: &Task<'_>) -> Result<(), WorkError> {
    task.ask(Question::Check { terms: task.replica.terms.clone(), is_move: true }).await?;
    task.edit(|_, it| it.both().and_then(|(replica, vm)| Ok(replica.stop_for_move(vm)?))).await
}

/// Hands the VM over. Without an answer it stays off, because the peer may have started it.
pub(super) async fn hand_over(task: &Task<'_>) -> Result<(), WorkError> {
    let (Role::HandingOver { start }, seal) = (&task.replica.role, task.replica.seal_at(None)?)
    else {
        return Ok(());
    };
    let question = Question::HandOver {
        terms: task.replica.terms.clone(),
        seal: seal.name.clone(),
        start: *start,
    };
    let answer = task.ask(question).await.map(|(answer, _)| answer);
    task.edit(|_, it| {
        let (replica, vm) = it.both()?;
        match &answer {
            Ok(Answer::Done) => replica.demote(seal.clone(), author(&task.writer.name).new_store()),
            Ok(Answer::Claims(all)) if let Some(claim) = all.get(&vm.id) => {
                replica.supersede(vm, *claim, now());
            }
            Ok(_) => return Err(Refusal::unavailable("the peer has not answered the handover")),
            Err(error) if error.is_refusal() => {
                replica.take_back(vm, *start, now());
                replica.refusal = Some(error.to_string());
            }
            Err(error) => return Err(Refusal::Unavailable(error.to_string())),
        }
        Ok(())
    })
    .await
}

/// Turns the VM into a standby.
pub(super) async fn demote(task: &Task<'_>) -> Result<(), WorkError> {
    let seal = task.replica.seal_at(None)?;
    worker::order::<()>(Order::Demote(task.replica.store.clone(), seal.clone().into())).await?;
    task.edit(|cluster, it| {
        it.also = purge(cluster.records, &seal.vm.record.id, &seal.vm.volumes);
        it.both().map(|(replica, vm)| replica.demoted(vm))
    })
    .await
}

/// Answers a handover.
pub(crate) async fn take_over(
    writer: &Writer,
    peer: &ClusterName,
    (terms, seal): (&Terms, &str),
    start: bool,
) -> Result<Answer, WorkError> {
    let (api, id) = (&writer.api, &terms.id);
    // No refusal: the VM may have run here before a person removed the record.
    let unknown = || WorkError::failed("it has no replica of the VM");
    let answer = || {
        Ok::<_, WorkError>(
            find(&*writer.records()?, id)
                .ok()
                .filter(|it| it.peer == *peer)
                .ok_or_else(unknown)?
                .answer_handover(terms.epoch, seal),
        )
    };
    if let Some(answer) = answer()? {
        return Ok(answer);
    }
    edit(writer, id, |cluster, it| {
        if it.replica.answer_handover(terms.epoch, seal).is_none() {
            let by = author(&writer.name);
            check_move(cluster, by, &it.replica)?;
            let copy = promotion(
                cluster,
                by,
                &it.replica,
                &PromoteReplica { stopped: !start, ..PromoteReplica::default() },
            )?;
            it.replica.promote(copy, true, now());
        }
        Ok(())
    })
    .await?;
    info!("{peer} hands over {}", terms.name);
    let is_there = |it: &Records| {
        it.vms.get(id).is_some_and(|vm| !start || api.view(it, vm).state == ViewState::Running)
    };
    api.records.wait(STARTS, |it| it.as_deref().is_ok_and(is_there)).await;
    answer()?.ok_or_else(unknown)
}
