//! A request that changes records. All such routes have the same parameters and rules: `plan=true` changes nothing; and for
//! VMs, the change and its task are one transaction, which a repeated `Idempotency-Key` does not repeat.

use std::net::Ipv6Addr;
use std::sync::Arc;

use axum::Json;
use axum::extract::FromRequestParts;
use axum::http::header::{IF_MATCH, LOCATION};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use serde::Deserialize;
use trilith_core::cluster::networks::COUNTER;
use trilith_core::cluster::networks::ports::check_macs;
use trilith_core::cluster::vms::api::view::Revision;
use trilith_core::cluster::vms::api::{VmList, VmView};
use trilith_core::cluster::vms::tasks::{self, Goal, Task};
use trilith_core::cluster::vms::{Vm, format};
use trilith_core::types::names::{BadValue, TaskId};
use trilith_zookeeper::{Change, LARGEST, Versioned, data, size};
use uuid::Uuid;

use crate::access::{Identity, Outcome};
use crate::api::{Shared, now, revision};
use crate::door::Client;
use crate::failure::Failure;
use crate::records::{ChangeError, Records, path};
use crate::request::Params;
use crate::routes::vms::answer;

/// Number of tries while others change the same records, such as the controller.
pub(crate) const TRIES: usize = 16;
/// The header with the ID that the task should get.
pub(crate) const KEY: &str = "Idempotency-Key";
/// Maximum size of the record of a new VM in bytes. Later changes add little to it.
const LARGEST_RECORD: usize = 128 << 10;

/// The request, without its body.
pub(crate) struct Call {
    pub(crate) api: Shared,
    pub(crate) client: Client,
    /// Whether to check the request only.
    pub(crate) plan: bool,
    pub(crate) uri: Uri,
    /// The header `If-Match`.
    expected: Option<String>,
    task: TaskId,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Query {
    #[serde(default)]
    plan: bool,
}

/// New records of VMs, with the other changes in their transaction.
#[derive(Default)]
pub(crate) struct Draft {
    pub(crate) vms: Vec<Vm>,
    pub(crate) also: Vec<Change>,
}

/// The VMs after a change.
pub(crate) struct Changed {
    pub(crate) vms: Vec<VmView>,
    /// `None`: the change was only planned.
    pub(crate) task: Option<Task>,
}

/// A new random UUID.
pub(crate) fn random_id<T: TryFrom<String, Error = BadValue>>() -> Result<T, Failure> {
    T::try_from(Uuid::new_v4().to_string()).map_err(|error| Failure::internal(error.to_string()))
}

impl FromRequestParts<Shared> for Call {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, api: &Shared) -> Result<Self, Failure> {
        let Params(Query { plan }) = Params::from_request_parts(parts, api).await?;
        let header = |name: &str| {
            Some(String::from_utf8_lossy(parts.headers.get(name)?.as_bytes()).into_owned())
        };
        let task = match header(KEY) {
            Some(key) => TaskId::try_from(key.trim_matches('"').to_owned())
                .map_err(|_| Failure::bad(format!("the header `{KEY}` must be a UUID")))?,
            None => random_id()?,
        };
        let client = parts.extensions.get::<Client>().cloned();
        let client = client.ok_or_else(|| Failure::internal("the request has no client"))?;
        let (api, uri, expected) = (Arc::clone(api), parts.uri.clone(), header(IF_MATCH.as_str()));
        Ok(Self { api, client, plan, uri, expected, task })
    }
}

impl Call {
    /// Changes that the API makes by itself, for a job that this operator or token has created.
    pub(crate) fn own(api: &Shared, creator: &str) -> Result<Self, Failure> {
        let (from, identity) = (Ipv6Addr::LOCALHOST.into(), Some(Identity::named(creator)));
        let client = Client { from, identity, identified: Arc::default() };
        Ok(Self {
            api: Arc::clone(api),
            client,
            plan: false,
            uri: Uri::default(),
            expected: None,
            task: random_id()?,
        })
    }

    /// Runs work in a task of its own, so that it also ends in order if the client disconnects.
    pub(crate) async fn finish<T: Send + 'static>(
        work: impl Future<Output = Result<T, Failure>> + Send + 'static,
    ) -> Result<T, Failure> {
        tokio::spawn(work).await.map_err(|_| Failure::internal("the change was interrupted"))?
    }

    /// The present records, on a coordinator. Other nodes refer to one.
    pub(crate) fn records(&self) -> Result<Arc<Records>, Failure> {
        self.api.may_change(&self.uri)?;
        self.api.records()
    }

    /// Refuses the request if it is meant for another version of the VM.
    pub(crate) fn expect(&self, vm: &Versioned<Vm>) -> Result<(), Failure> {
        let fits = |tag: &str| tag == "*" || revision(vm).is_of(tag.trim_matches('"'));
        if self.expected.as_ref().is_none_or(|tags| tags.split(',').map(str::trim).any(fits)) {
            return Ok(());
        }
        let reason = format!("{} has changed in the meantime: read it again", vm.value.name);
        Err(Failure::new(StatusCode::PRECONDITION_FAILED, reason))
    }

    /// Carries out the transaction that `make` derives from the present records.
    pub(crate) async fn write(
        &self,
        make: impl Fn(&Records) -> Result<Vec<Change>, Failure> + Send + Sync,
    ) -> Result<(), Failure> {
        for _ in 0..TRIES {
            let changes = make(&*self.records()?)?;
            if self.commit(changes).await? {
                return Ok(());
            }
        }
        Err(ChangeError::Changed.into())
    }

    /// Changes VMs as `make` derives it from the present records, and creates a task with this action and goal.
    pub(crate) async fn change(
        &self,
        task: (&str, Goal),
        make: impl Fn(&Records) -> Result<Draft, Failure> + Send + Sync,
    ) -> Result<Changed, Failure> {
        for _ in 0..TRIES {
            let records = self.records()?;
            if let Some(earlier) = self.earlier(&records, task.0)? {
                return Ok(earlier);
            }
            if let Some(changed) = self.attempt(&records, task, make(&records)?).await? {
                return Ok(changed);
            }
        }
        Err(ChangeError::Changed.into())
    }

    /// One try of [`Self::change`]; `None`: the records have changed since they were read.
    pub(crate) async fn attempt(
        &self,
        records: &Records,
        task: (&str, Goal),
        draft: Draft,
    ) -> Result<Option<Changed>, Failure> {
        let Draft { mut vms, also: mut changes } = draft;
        if let Some(reason) = vms.iter().find_map(|new| records.vm(&new.id)?.value.refuses(new)) {
            return Err(Failure::conflict(reason));
        }
        if let Some(reason) =
            tasks::refusal(records.tasks.values().map(|it| &it.value), self.client.name())
        {
            return Err(Failure::conflict(reason));
        }
        changes.extend(self.replace(records, &mut vms)?);
        changes.extend(self.connect(records, &vms)?);
        let task = Task::new(self.task.clone(), task, &vms, (self.client.name(), now()));
        changes.push(self.api.put(path("tasks", &task.id), &task, None));
        if !self.commit(changes).await? {
            return Ok(None);
        }
        // An error must not be reported from here on: the client would repeat the change.
        let after =
            self.api.records().ok().filter(|after| after.tasks.contains_key(task.id.as_str()));
        let view = |vm: &Vm| {
            let stored =
                after.as_ref().and_then(|after| Some(self.api.view(after, after.vm(&vm.id)?)));
            let before = records.vm(&vm.id).map_or_else(Revision::default, revision);
            stored.unwrap_or_else(|| VmView::new(vm, before, self.api.nodes(records)))
        };
        Ok(Some(Changed {
            vms: vms.iter().map(view).collect(),
            task: (!self.plan).then_some(task),
        }))
    }

    /// The changes that write the records of VMs, each in a format that all nodes know.
    pub(crate) fn replace(
        &self,
        records: &Records,
        vms: &mut [Vm],
    ) -> Result<Vec<Change>, Failure> {
        let replace = |vm: &mut Vm| {
            let least = format::least(vm);
            if vm.format > format::NEWEST {
                return Err(Failure::away(format!(
                    "{} needs a newer release than this node has",
                    vm.name
                )));
            }
            if least > vm.format {
                self.api.require(records, least)?;
            }
            vm.format = least;
            let version = records.vm(&vm.id).map(|vm| vm.version);
            if version.is_none() && data(vm).len() > LARGEST_RECORD {
                return Err(Failure::conflict(format!(
                    "the record of {} would have more than {} KiB: give it fewer SSH keys",
                    vm.name,
                    LARGEST_RECORD >> 10
                )));
            }
            Ok(self.api.put(path("records", &vm.id), vm, version))
        };
        vms.iter_mut().map(replace).collect()
    }

    /// The changes that give new and changed network cards their ports. The controller removes the ports with their VM.
    fn connect(&self, records: &Records, vms: &[Vm]) -> Result<Vec<Change>, Failure> {
        let is_new = |vm: &&Vm| match records.vm(&vm.id) {
            Some(old) => old.value.spec.nics != vm.spec.nics,
            None => vm.spec.has_ports() || vm.spec.nics.iter().any(|nic| nic.mac.is_some()),
        };
        let vms: Vec<&Vm> = vms.iter().filter(is_new).collect();
        if vms.is_empty() {
            return Ok(Vec::new());
        }
        check_macs(&vms, &records.all_vms())?;
        let mut networks = records.networks.clone();
        vms.into_iter().try_for_each(|vm| networks.connect(vm))?;
        let mut changes = self.api.put_networks(records, &networks);
        // A card that only joins a group conflicts with the removal of that group as well.
        if let (true, Some(version)) = (changes.is_empty(), records.versions.get(COUNTER)) {
            changes.push(self.api.put(COUNTER.to_owned(), &networks.counter, Some(*version)));
        }
        Ok(changes)
    }

    /// The answer to the earlier request with the same `Idempotency-Key`, if there was one.
    pub(crate) fn earlier(
        &self,
        records: &Records,
        action: &str,
    ) -> Result<Option<Changed>, Failure> {
        let Some(Versioned { value: task, .. }) = records.tasks.get(self.task.as_str()) else {
            return Ok(None);
        };
        if task.action != action || task.creator != self.client.name() {
            let reason = format!(
                "this `{KEY}` was used for another request ({}): use a new one",
                task.action
            );
            return Err(Failure::conflict(reason));
        }
        let vms = task.items.iter().filter_map(|item| records.vm(&item.vm));
        let vms = vms.map(|vm| self.api.view(records, vm)).collect();
        Ok(Some(Changed { vms, task: Some(task.clone()) }))
    }

    /// Carries out a transaction, unless it is only planned. Returns false if the records have changed.
    async fn commit(&self, changes: Vec<Change>) -> Result<bool, Failure> {
        if size(&changes) > LARGEST {
            return Err(Failure::conflict(
                "one change can write 1 MB of records: do this for fewer VMs at a time",
            ));
        }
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

impl From<Vm> for Draft {
    fn from(vm: Vm) -> Self {
        Self { vms: vec![vm], also: Vec::new() }
    }
}

impl Changed {
    /// The answer with the only VM.
    pub(crate) fn one(mut self) -> Result<Response, Failure> {
        let vm = self
            .vms
            .pop()
            .ok_or_else(|| Failure::new(StatusCode::NOT_FOUND, "the VM is deleted"))?;
        Ok(self.with_task(answer(self.status(), vm)))
    }

    /// The answer with all VMs.
    pub(crate) fn all(mut self) -> Response {
        let list = VmList { vms: std::mem::take(&mut self.vms) };
        self.with_task((self.status(), Json(list)).into_response())
    }

    /// Adds the path of the task to an answer, and its description to the log.
    pub(crate) fn with_task(&self, mut response: Response) -> Response {
        if let Some(Task { id, action, items, .. }) = &self.task {
            let location = HeaderValue::try_from(format!("/v1/tasks/{id}"));
            response.headers_mut().extend(location.map(|location| (LOCATION, location)));
            let names: Vec<&str> = items.iter().map(|item| item.name.as_str()).collect();
            let outcome = format!("{action} (task {id} for {})", names.join(", "));
            response.extensions_mut().insert(Outcome(outcome));
        }
        response
    }

    fn status(&self) -> StatusCode {
        if self.task.is_some() { StatusCode::ACCEPTED } else { StatusCode::OK }
    }
}
