//! The rounds of a source. The snapshots of the last seal stay until the standby has confirmed the next one.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;
use trilith_cluster::backups::orders::Progress;
use trilith_cluster::records::Refusal;
use trilith_cluster::replicas::changes::actions::new_seal;
use trilith_cluster::replicas::orders::{Check, Order, Sent};
use trilith_cluster::replicas::protocol::{Answer, Offer, Question};
use trilith_cluster::replicas::{Round, Seal, Stage, Terms};
use trilith_cluster::vms::changes::snapshot::answers;
use trilith_cluster::vms::snapshots::Action;
use trilith_cluster::vms::space::stops_snapshots;
use trilith_node::ceph::space::ADVICE;
use trilith_protocol::volumes::snapshots::{REPLICA, Snapshot};

use super::{Task, author, worker};
use crate::api::now;
use crate::backups::groups;
use crate::pools;
use crate::work::WorkError;

/// The time between two changes of the record with the progress. All nodes read each of them.
const REPORT: Duration = Duration::from_secs(3);
/// The permits for rounds that read whole disks, which must not delay the others.
static LONG: Semaphore = Semaphore::const_new(2);
/// The permits for the last rounds of moves.
static LAST: Semaphore = Semaphore::const_new(2);
/// The permits for all other rounds. With the long ones, they are the eight that a standby of any release accepts.
static SHORT: Semaphore = Semaphore::const_new(6);

/// Sends the open round, or a new one.
pub(super) async fn round(task: &Task<'_>) -> Result<(), WorkError> {
    let (source, is_last) = (task.replica.source().cloned().unwrap_or_default(), is_last(task));
    let checks = source
        .open
        .as_ref()
        .map_or(source.request.is_some_and(|it| it.check), |it| it.check == Check::WHOLE);
    let permits = if checks || task.replica.seals.is_empty() { &LONG } else { &SHORT };
    let _permit = if is_last { &LAST } else { permits }.acquire().await;
    let round = match source.open {
        Some(open) => *open,
        None => begin(task).await?,
    };
    let sent = transfer(task, &round).await?;
    task.edit(|_, it| {
        if it.replica.source_mut()?.open.as_deref() == Some(&round) {
            it.replica.confirm(sent)?;
        }
        Ok(())
    })
    .await?;
    if is_last { Ok(()) } else { forget(task, &round.seal, Some(&round.seal)).await }
}

fn is_last(task: &Task<'_>) -> bool {
    matches!(task.replica.stage(), Some(Stage::Last { .. }))
}

/// Takes the snapshots of a new round. It gets into the record only when all exist, so they are never taken twice.
async fn begin(task: &Task<'_>) -> Result<Round, WorkError> {
    let (Task { writer, replica }, is_last) = (task, is_last(task));
    task.ask(Question::Check { terms: replica.terms.clone(), is_move: replica.stage().is_some() })
        .await?;
    let vm = groups::idle(writer, &replica.terms.id, |vm| vm.open_move().is_none()).await?;
    let records = writer.records()?;
    let ((mut seal, group), request) = (
        new_seal(&records, &vm, author(&writer.name))?,
        task.present(&records)?.source().and_then(|it| it.request),
    );
    answers(&records, &vm, writer.api.witnesses)?;
    // Without an answer nobody knows the room, and the copies must not depend on a manager of Ceph.
    let is_due = replica.stage().is_none() && request.is_none();
    if is_due && pools::rooms().await.is_ok_and(|rooms| stops_snapshots(&rooms, &vm, &records)) {
        return Err(WorkError::failed(format!("there is no room for its snapshots: {ADVICE}")));
    }
    if replica.problem.is_some() && !is_last {
        forget(task, &seal, replica.seals.last()).await?;
    }
    seal.sizes = worker::change(task, Order::Snapshot(seal.clone().into(), is_last)).await?;
    let rests = vm.is_off() && writer.records()?.vms.get(&vm.id).is_some_and(|it| it.value == vm);
    let group = Some(Snapshot { created: now(), ..group })
        .filter(|it| !rests && !is_last && !it.volumes.is_empty());
    if let Some(group) = &group {
        groups::operate(writer, &vm.id, Action::Take, group, &|it| task.present(it).map(drop))
            .await?;
    }
    let since = replica.seals.last().map_or(seal.created, |it| it.created);
    let check = if request.is_some_and(|it| it.check) && !is_last {
        Check::WHOLE
    } else {
        Check(since, seal.created)
    };
    let round = Round { seal, group, check };
    task.edit(|_, it| {
        if matches!(it.replica.stage(), Some(Stage::Last { .. })) != is_last {
            return Err(Refusal::conflict("the move was cancelled"));
        }
        it.replica.terms.name = vm.name.clone();
        let source = it.replica.source_mut()?;
        source.open = Some(round.clone().into());
        source.request.take_if(|it| Some(*it) == request);
        Ok(())
    })
    .await?;
    Ok(round)
}

/// Sends a round until the standby has sealed it. Returns `None` if an earlier try has done that.
async fn transfer(task: &Task<'_>, round: &Round) -> Result<Option<Sent>, WorkError> {
    let terms = Terms { name: round.seal.vm.record.name.clone(), ..task.replica.terms.clone() };
    let offer = Offer {
        terms,
        seal: round.seal.clone(),
        age: now().saturating_sub(round.seal.created),
        is_last: is_last(task),
    };
    let (answer, mut connection) = task.ask(Question::Offer(offer.clone().into())).await?;
    if answer == Answer::Done {
        return Ok(None);
    }
    let (progress, order) =
        (watch::Sender::default(), Order::Send(round.clone().into(), offer.terms.rate));
    let sent = tokio::select! {
        sent = worker::relay(order, &mut connection.0, &progress) => sent,
        never = report(task, &progress) => never,
    };
    if sent.as_ref().is_err_and(WorkError::is_refusal) {
        task.edit(|_, it| Ok(it.replica.source_mut().map(|it| it.open = None)?)).await?;
    }
    let sent = sent?;
    match task.ask(Question::Offer(offer.into())).await?.0 {
        Answer::Done => Ok(Some(sent)),
        _ => Err(WorkError::failed("the peer has all data, but could not write its record")),
    }
}

async fn report(task: &Task<'_>, progress: &watch::Sender<Progress>) -> ! {
    loop {
        // The progress changes all the time.
        sleep(REPORT).await;
        let now = *progress.borrow();
        let written = task.edit(|_, it| {
            it.replica.progress = now;
            it.replica.problem.take_if(|_| now.done > 0);
            Ok(())
        });
        // The round goes on during an election in ZooKeeper.
        let _ = written.await;
    }
}

/// Removes all snapshots of replication but those of one seal, also from the volumes that were detached since the last round.
async fn forget(task: &Task<'_>, new: &Seal, kept: Option<&Seal>) -> Result<(), WorkError> {
    groups::delete(task.writer, &task.replica.terms.id, REPLICA, &|it| task.present(it).map(drop))
        .await?;
    answers(
        &*task.writer.records()?,
        &groups::idle(task.writer, &task.replica.terms.id, |_| true).await?,
        task.writer.api.witnesses,
    )?;
    let names: BTreeSet<String> =
        task.replica.seals.iter().chain([new]).flat_map(|it| it.vm.volume_names()).collect();
    let order = Order::Forget(Vec::from_iter(names), kept.map(|it| it.name.clone()));
    worker::change(task, order).await
}
