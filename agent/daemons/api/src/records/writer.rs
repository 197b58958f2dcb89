//! Carries out transactions, and derives them again while others change the same records. Requests and background work use it.

use std::sync::Arc;

use trilith_cluster::records::{Refusal, Transaction};
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::changes::{Accepted, Draft, Request};
use trilith_cluster::vms::tasks::{Goal, Task};
use trilith_types::names::{BadValue, TaskId};

use super::{ChangeError, Records};
use crate::api::{Shared, now};
use crate::work::WorkError;

/// Number of tries while others change the same records, such as the controller.
const TRIES: usize = 16;

/// Changes records on a coordinator, in the name of an operator, a token or the cluster.
#[derive(Clone)]
pub(crate) struct Writer {
    pub(crate) api: Shared,
    /// The creator of new tasks and records.
    pub(crate) name: String,
    /// Whether to check transactions only.
    pub(crate) plan: bool,
}

/// A new random UUID.
pub(crate) fn random_id<T: TryFrom<String, Error = BadValue>>() -> Result<T, ChangeError> {
    let id = T::try_from(trilith_host::uuid().to_string());
    id.map_err(|BadValue(reason)| ChangeError::Failed(reason))
}

/// Repeats an attempt while it returns `None`, which means that the records have changed since it read them.
pub(crate) async fn retry<T, E: From<ChangeError>, F: Future<Output = Result<Option<T>, E>>>(
    attempt: impl Fn() -> F,
) -> Result<T, E> {
    for _ in 0..TRIES {
        if let Some(done) = attempt().await? {
            return Ok(done);
        }
    }
    Err(ChangeError::Changed.into())
}

impl Writer {
    pub(crate) fn new(api: &Shared, name: &str) -> Self {
        Self { api: Arc::clone(api), name: name.to_owned(), plan: false }
    }

    /// The present records.
    pub(crate) fn records(&self) -> Result<Arc<Records>, Refusal> {
        self.api.records.state().map_err(Refusal::Unavailable)
    }

    /// Carries out the transaction that `make` derives from the present records.
    pub(crate) async fn write(
        &self,
        make: impl Fn(&Records) -> Result<Transaction, Refusal> + Send + Sync,
    ) -> Result<(), WorkError> {
        retry(|| async {
            let changes = make(&*self.records()?)?;
            Ok(self.commit(changes).await?.then_some(()))
        })
        .await
    }

    /// Changes VMs as `make` derives it from the present records, and creates a task with this action and goal.
    pub(crate) async fn change(
        &self,
        task: (&str, Goal),
        make: impl Fn(&Records) -> Result<Draft, Refusal> + Send + Sync,
    ) -> Result<(), WorkError> {
        let id: TaskId = random_id()?;
        retry(|| async {
            let records = self.records()?;
            let draft = make(&records)?;
            Ok(self.attempt(&records, &id, task, draft).await?.map(drop))
        })
        .await
    }

    /// One try of [`Self::change`]. Returns the task and the VMs; `None`: the records have changed since they were read.
    pub(crate) async fn attempt(
        &self,
        records: &Records,
        id: &TaskId,
        (action, goal): (&str, Goal),
        draft: Draft,
    ) -> Result<Option<(Task, Vec<Vm>)>, WorkError> {
        let request = Request { id, action, goal, creator: &self.name, now: now() };
        let Accepted { vms, task, transaction } =
            self.api.cluster(records).accept(request, draft)?;
        Ok(self.commit(transaction).await?.then_some((task, vms)))
    }

    /// Carries out a transaction, unless it is only planned. Returns false if the records have changed.
    pub(crate) async fn commit(&self, changes: Transaction) -> Result<bool, WorkError> {
        changes.check_size()?;
        if self.plan || changes.is_empty() {
            return Ok(true);
        }
        match self.api.records.change(changes).await {
            Ok(()) => Ok(true),
            Err(ChangeError::Changed) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use trilith_cluster::records::{Key, Snapshot};
    use trilith_pvc::objects::Object;

    use super::*;
    use crate::api::Api;
    use crate::records::Handle;

    fn writer() -> Writer {
        let settings = json!({"cluster": "attic", "node": 1, "nodes": {}, "zookeeper": []});
        let records = Handle::in_memory(Snapshot::default().into());
        Writer::new(&Api::new(serde_json::from_value(settings).unwrap(), None, records), "alice")
    }

    async fn count(writer: &Writer) -> Result<(), WorkError> {
        let next = |records: &Records| records.places.as_ref().map_or(1, |it| it.value + 1);
        writer.write(|records| Ok(records.put_at(&Key::places(), &next(records)))).await
    }

    #[tokio::test]
    async fn concurrent_changes_are_derived_again_and_plans_change_nothing() {
        let writer = writer();
        let planner = Writer { plan: true, ..writer.clone() };
        let done = tokio::join!(count(&writer), count(&writer), count(&writer), count(&planner));
        assert_eq!(done, (Ok(()), Ok(()), Ok(()), Ok(())));
        assert_eq!(writer.records().unwrap().places.as_ref().unwrap().value, 3);
    }

    #[tokio::test]
    async fn change_that_always_conflicts_ends() {
        let done = writer().write(|_| Ok(Key::places().check(7))).await;
        assert_eq!(done, Err(ChangeError::Changed.into()));
    }

    #[tokio::test]
    async fn records_of_pvc_follow_their_entries() {
        let object = json!({"name": "lan", "content": {"network": ["100"]}});
        let (writer, object) = (writer(), serde_json::from_value::<Object>(object).unwrap());
        writer.write(|records| Ok(records.put(&object))).await.unwrap();
        assert_eq!(writer.records().unwrap().pvc.get("network.lan").unwrap().value, object);
        writer.write(|records| Ok(records.delete(&Key::of(&object)))).await.unwrap();
        assert!(writer.records().unwrap().pvc.is_empty());
    }
}
