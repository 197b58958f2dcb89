//! Carries out the steps of replicas ([`trilith_cluster::replicas::steps`]).

use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use tokio::time::sleep;
use tracing::warn;
use trilith_cluster::records::{Refusal, Snapshot, Transaction};
use trilith_cluster::replicas::Replica;
use trilith_cluster::replicas::changes::{Author, Edit, edited, find, peers};
use trilith_cluster::replicas::protocol::{Answer, Question};
use trilith_cluster::replicas::steps::{Step, next};
use trilith_cluster::vms::changes::Cluster;
use trilith_types::backoff::Backoff;
use trilith_types::names::VmId;

use crate::api::{Api, now};
use crate::backups::new_id;
use crate::peers::link::Connection;
use crate::records::{Records, State, Writer};
use crate::work::WorkError;

mod copies; // VMs from seals
pub(crate) mod moves; // both ends of a move
pub(crate) mod receive; // the rounds of a standby
mod remove; // removes stores and snapshots
mod send; // the rounds of a source
mod worker; // requests to trilith-replica

/// The first and the longest pause after a failure.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
/// The longest wait until the copy of the records has a change of this node.
const FOLLOWS: Duration = Duration::from_secs(5);

/// A step on this node, with the record that it follows from.
pub(crate) struct Task<'a> {
    writer: &'a Writer,
    replica: Replica,
}

/// The author of a change that is made now.
pub(crate) fn author(name: &str) -> Author<'_> {
    Author { name, now: now(), random: || trilith_host::uuid().to_string(), new_id }
}

/// Carries out a transaction that writes a replica unless it is empty, and waits until the copy of the records has it.
pub(crate) async fn write(
    writer: &Writer,
    id: &VmId,
    make: impl Fn(&Records) -> Result<Transaction, Refusal> + Send + Sync,
) -> Result<(), WorkError> {
    let (version, old) = (
        |records: &Records| records.replicas.get(id.as_str()).map_or(-1, |it| it.version),
        AtomicI32::new(0),
    );
    writer
        .write(|records| {
            let changes = make(records)?;
            old.store(
                if changes.is_empty() || writer.plan { i32::MIN } else { version(records) },
                Ordering::Relaxed,
            );
            Ok(changes)
        })
        .await?;
    writer
        .api
        .records
        .wait(FOLLOWS, |it| {
            it.as_deref().is_ok_and(|it| version(it) != old.load(Ordering::Relaxed))
        })
        .await;
    Ok(())
}

/// Changes a replica and its VM together.
pub(crate) async fn edit(
    writer: &Writer,
    id: &VmId,
    change: impl Fn(Cluster<'_>, &mut Edit) -> Result<(), Refusal> + Send + Sync,
) -> Result<(), WorkError> {
    write(writer, id, |records| {
        let cluster = writer.api.cluster(records);
        edited(cluster, id, |it| change(cluster, it))
    })
    .await
}

/// The steps of a replica that are due on this node.
pub(crate) fn due(api: &Api, records: &Records, id: &str) -> [Option<Step>; 3] {
    let own = records
        .replicas
        .get(id)
        .map(|it| &it.value)
        .filter(|it| peers::is_own(api.cluster(records), &it.peer));
    own.map_or([None; 3], |it| {
        let (vm, time) = (records.vm(&it.terms.id).map(|vm| &vm.value), trilith_clock::time());
        next(it, vm, time.now, time.passed)
    })
}

/// Carries out the steps at one position, as long as there are any. A step ends early when the replica gets another role.
pub(crate) async fn work(writer: &Writer, id: &str, position: usize) {
    let (api, mut backoff) = (&writer.api, Backoff::new(PAUSES.0, PAUSES.1));
    let next = |records: &Records| due(api, records, id).get(position).copied()?;
    while let Some((step, replica)) = api
        .records
        .state()
        .ok()
        .and_then(|it| Some((next(&it)?, it.replicas.get(id)?.value.clone())))
    {
        let task = Task { writer, replica };
        let goes_on = |it: &Records| {
            task.present(it).is_ok() && (step != Step::Flatten || next(it) == Some(step))
        };
        let is_over = |it: &State| !it.as_deref().is_ok_and(goes_on);
        // Cancel-safe: each step can be interrupted anywhere, as by a crash.
        let done = tokio::select! {
            done = Box::pin(task.carry_out(step)) => done,
            () = api.records.wait(Duration::MAX, is_over) => continue,
        };
        if let Err(error) = done {
            task.fail(step, &format!("{:.700}", error.to_string().replace(char::is_control, " ")))
                .await;
            // The failure may not have reached the record.
            sleep(PAUSES.0).await;
            // A new request of a person removes the problem.
            let pauses = |it: &Records| task.present(it).is_ok_and(|it| it.problem.is_some());
            api.records.wait(backoff.next_pause(), |it| !it.as_deref().is_ok_and(pauses)).await;
        }
    }
}

impl Task<'_> {
    async fn carry_out(&self, step: Step) -> Result<(), WorkError> {
        match step {
            Step::Send => send::round(self).await,
            Step::Stop => moves::stop(self).await,
            Step::HandOver => moves::hand_over(self).await,
            Step::Demote => moves::demote(self).await,
            Step::Promote => copies::promote(self).await,
            Step::Copy(at) => copies::advance(self, at).await,
            Step::Flatten => remove::former_store(self).await,
            Step::End => self.edit(|_, it| Ok(it.replica.end(it.vm.as_mut())?)).await,
            Step::Remove => remove::all(self).await,
        }
    }

    async fn fail(&self, step: Step, reason: &str) {
        if self.replica.problem.as_deref() != Some(reason) {
            warn!("replication of {}: {reason}", self.replica.terms.name);
        }
        let was_moving = self.replica.stage().is_some() && matches!(step, Step::Send | Step::Stop);
        let noted = self.edit(|_, it| {
            match it.vm.as_mut().filter(|_| was_moving) {
                Some(vm) => it.replica.give_up(vm, reason),
                None => it.replica.problem = Some(reason.into()),
            }
            Ok(())
        });
        // The next try notes it again.
        let _ = noted.await;
    }

    /// The present record, while the step may go on.
    fn present<'a>(&self, records: &'a Snapshot) -> Result<&'a Replica, Refusal> {
        let found = find(records, &self.replica.terms.id)?;
        let is_own = found.continues(&self.replica)
            && peers::is_own(self.writer.api.cluster(records), &found.peer);
        is_own.then_some(found).ok_or_else(|| {
            Refusal::unavailable("the replica has changed, or another node has taken it over")
        })
    }

    async fn edit(
        &self,
        change: impl Fn(Cluster<'_>, &mut Edit) -> Result<(), Refusal> + Send + Sync,
    ) -> Result<(), WorkError> {
        edit(self.writer, &self.replica.terms.id, |cluster, it| {
            self.present(cluster.records).and_then(|_| change(cluster, it))
        })
        .await
    }

    async fn ask(&self, question: Question) -> Result<(Answer, Connection), WorkError> {
        let peer = peers::find(&*self.writer.records()?, self.replica.peer.as_str())?.clone();
        self.writer.api.peers.ask(&peer, &question).await
    }
}
