//! Both ends of a move of a VM to a peer.

use std::time::Duration;

use tracing::info;
use trilith_core::cluster::replicas::api::PromoteReplica;
use trilith_core::cluster::replicas::orders::Order;
use trilith_core::cluster::replicas::protocol::{Answer, Question};
use trilith_core::cluster::replicas::{Replica, Role, Terms};
use trilith_core::cluster::vms::api::ViewState;
use trilith_core::types::names::ClusterName;

use super::copies::{promotion, purge};
use super::{Task, edit, find, new_store, worker};
use crate::api::now;
use crate::call::Call;
use crate::failure::Failure;
use crate::peers;
use crate::records::Records;

/// The longest time for which the answer to a handover waits for the start of the VM.
const STARTS: Duration = Duration::from_secs(20);

/// Stops the VM, if the peer could run it.
pub(super) async fn stop(task: &Task<'_>) -> Result<(), Failure> {
    task.ask(Question::Check { terms: task.replica.terms.clone(), is_move: true }).await?;
    task.edit(|_, it| it.both().and_then(|(replica, vm)| Ok(replica.stop_for_move(vm)?))).await
}

/// Hands the VM over. Without an answer it stays off, because the peer may have started it.
pub(super) async fn hand_over(task: &Task<'_>) -> Result<(), Failure> {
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
            Ok(Answer::Done) => replica.demote(seal.clone(), new_store()),
            Ok(Answer::Claims(all)) if let Some(claim) = all.get(&vm.id) => {
                replica.supersede(vm, *claim, now());
            }
            Ok(_) => return Err(Failure::internal("the peer has not answered the handover")),
            Err(error) if error.is_refusal() => {
                replica.take_back(vm, *start, now());
                replica.refusal = Some(error.to_string());
            }
            Err(error) => return Err(error.clone()),
        }
        Ok(())
    })
    .await
}

/// Turns the VM into a standby.
pub(super) async fn demote(task: &Task<'_>) -> Result<(), Failure> {
    let seal = task.replica.seal_at(None)?;
    worker::order::<()>(Order::Demote(task.replica.store.clone(), seal.clone().into())).await?;
    task.edit(|records, it| {
        it.also = purge(&task.call.api, records, &seal.vm.record.id, &seal.vm.volumes);
        it.both().map(|(replica, vm)| replica.demoted(vm))
    })
    .await
}

/// Refuses a move to this cluster that is not permitted, or whose VM could not run here.
pub(super) fn check(call: &Call, records: &Records, replica: &Replica) -> Result<(), Failure> {
    let peer = &replica.peer;
    if !peers::find(records, peer.as_str())?.rules.moves {
        return Err(Failure::conflict(format!(
            "it takes no moves: run `trilith peer set {peer} --moves allow` there"
        )));
    }
    if replica.seals.is_empty() {
        Ok(())
    } else {
        promotion(call, records, replica, &PromoteReplica::default()).map(drop)
    }
}

/// Answers a handover.
pub(crate) async fn take_over(
    call: &Call,
    peer: &ClusterName,
    (terms, seal): (&Terms, &str),
    start: bool,
) -> Result<Answer, Failure> {
    let (api, id) = (&call.api, &terms.id);
    // No refusal: the VM may have run here before a person removed the record.
    let unknown = || Failure::internal("it has no replica of the VM");
    let answer = || {
        Ok::<_, Failure>(
            find(&*call.records()?, id)
                .ok()
                .filter(|it| it.peer == *peer)
                .ok_or_else(unknown)?
                .answer_handover(terms.epoch, seal),
        )
    };
    if let Some(answer) = answer()? {
        return Ok(answer);
    }
    edit(call, id, |records, it| {
        if it.replica.answer_handover(terms.epoch, seal).is_none() {
            check(call, records, &it.replica)?;
            let copy = promotion(
                call,
                records,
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
