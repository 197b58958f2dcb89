//! Carries out the steps of replicas ([`trilith_core::cluster::replicas::steps`]).

use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use tokio::time::sleep;
use tracing::warn;
use trilith_core::cluster::replicas::Replica;
use trilith_core::cluster::replicas::protocol::{Answer, Question};
use trilith_core::cluster::replicas::steps::{Step, next};
use trilith_core::cluster::vms::{FORMAT, Vm};
use trilith_core::types::backoff::Backoff;
use trilith_core::types::names::VmId;
use trilith_zookeeper::Change;

use crate::api::Api;
use crate::backups::new_id;
use crate::call::Call;
use crate::failure::Failure;
use crate::peers::{self, link::Connection};
use crate::records::{Records, State, path};

pub(crate) mod copies; // VMs from seals
pub(crate) mod moves; // both ends of a move
pub(crate) mod receive; // the rounds of a standby
mod remove; // removes stores and snapshots
pub(crate) mod send; // the rounds of a source
mod worker; // requests to trilith-replica

/// The first and the longest pause after a failure.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
/// The longest wait until the copy of the records has a change of this node.
const FOLLOWS: Duration = Duration::from_secs(5);

/// One transaction with a replica.
pub(crate) struct Edit {
    pub(crate) replica: Replica,
    /// Its VM, while this cluster has it.
    pub(crate) vm: Option<Vm>,
    pub(crate) also: Vec<Change>,
}

/// A step on this node, with the record that it follows from.
pub(crate) struct Task<'a> {
    call: &'a Call,
    replica: Replica,
}

impl Edit {
    /// The replica with its VM.
    pub(crate) fn both(&mut self) -> Result<(&mut Replica, &mut Vm), Failure> {
        let missing = || {
            Failure::conflict(format!(
                "{} is in the cluster {}: do this there",
                self.replica.terms.name, self.replica.peer
            ))
        };
        let vm = self.vm.as_mut().ok_or_else(missing)?;
        Ok((&mut self.replica, vm))
    }
}

/// The name for a new store.
pub(crate) fn new_store() -> String {
    format!("replica-{}-", new_id())
}

/// Finds a replica by the ID of its VM.
pub(crate) fn find<'a>(records: &'a Records, id: &VmId) -> Result<&'a Replica, Failure> {
    let found = &records
        .replicas
        .get(id.as_str())
        .ok_or_else(|| Failure::missing("replica", id.as_str()))?
        .value;
    if found.format > FORMAT {
        Err(Failure::away("the replica needs a newer release than this node has"))
    } else {
        Ok(found)
    }
}

/// The change that writes a replica.
pub(crate) fn put(api: &Api, records: &Records, replica: &Replica) -> Change {
    let id = replica.terms.id.as_str();
    api.put(path("replicas", id), replica, records.replicas.get(id).map(|it| it.version))
}

/// Carries out a transaction that writes a replica unless it is empty, and waits until the copy of the records has it.
pub(crate) async fn write(
    call: &Call,
    id: &VmId,
    make: impl Fn(&Records) -> Result<Vec<Change>, Failure> + Send + Sync,
) -> Result<(), Failure> {
    let (version, old) = (
        |records: &Records| records.replicas.get(id.as_str()).map_or(-1, |it| it.version),
        AtomicI32::new(0),
    );
    call.write(|records| {
        let changes = make(records)?;
        old.store(
            if changes.is_empty() || call.plan { i32::MIN } else { version(records) },
            Ordering::Relaxed,
        );
        Ok(changes)
    })
    .await?;
    call.api
        .records
        .wait(FOLLOWS, |it| {
            it.as_deref().is_ok_and(|it| version(it) != old.load(Ordering::Relaxed))
        })
        .await;
    Ok(())
}

/// Changes a replica and its VM together.
pub(crate) async fn edit(
    call: &Call,
    id: &VmId,
    change: impl Fn(&Records, &mut Edit) -> Result<(), Failure> + Send + Sync,
) -> Result<(), Failure> {
    write(call, id, |records| {
        let (replica, vm) = (
            find(records, id)?,
            records.vm(id).map(|it| &it.value).filter(|it| it.replicated.is_some()),
        );
        let mut new = Edit { replica: replica.clone(), vm: vm.cloned(), also: Vec::new() };
        change(records, &mut new)?;
        new.also.extend(call.replace(records, new.vm.filter(|it| Some(it) != vm).as_mut_slice())?);
        if new.replica != *replica || !new.also.is_empty() {
            new.also.push(put(&call.api, records, &new.replica));
        }
        Ok(new.also)
    })
    .await
}

/// The steps of a replica that are due on this node.
pub(crate) fn due(api: &Api, records: &Records, id: &str) -> [Option<Step>; 3] {
    let own = records
        .replicas
        .get(id)
        .map(|it| &it.value)
        .filter(|it| peers::is_own(api, records, &it.peer));
    own.map_or([None; 3], |it| {
        let (vm, time) = (records.vm(&it.terms.id).map(|vm| &vm.value), trilith_clock::time());
        next(it, vm, time.now, time.passed)
    })
}

/// Carries out the steps at one position, as long as there are any. A step ends early when the replica gets another role.
pub(crate) async fn work(call: &Call, id: &str, position: usize) {
    let (api, mut backoff) = (&call.api, Backoff::new(PAUSES.0, PAUSES.1));
    let next = |records: &Records| due(api, records, id).get(position).copied()?;
    while let Some((step, replica)) =
        api.records().ok().and_then(|it| Some((next(&it)?, it.replicas.get(id)?.value.clone())))
    {
        let task = Task { call, replica };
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
    async fn carry_out(&self, step: Step) -> Result<(), Failure> {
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
    fn present<'a>(&self, records: &'a Records) -> Result<&'a Replica, Failure> {
        let found = find(records, &self.replica.terms.id)?;
        let is_own =
            found.continues(&self.replica) && peers::is_own(&self.call.api, records, &found.peer);
        is_own.then_some(found).ok_or_else(|| {
            Failure::away("the replica has changed, or another node has taken it over")
        })
    }

    async fn edit(
        &self,
        change: impl Fn(&Records, &mut Edit) -> Result<(), Failure> + Send + Sync,
    ) -> Result<(), Failure> {
        edit(self.call, &self.replica.terms.id, |records, it| {
            self.present(records).and_then(|_| change(records, it))
        })
        .await
    }

    async fn ask(&self, question: Question) -> Result<(Answer, Connection), Failure> {
        let peer = peers::find(&*self.call.records()?, self.replica.peer.as_str())?.clone();
        self.call.api.peers.ask(&peer, &question).await
    }
}
