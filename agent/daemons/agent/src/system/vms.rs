//! The adapter for the VMs that the controller has ordered: its file, libvirt, and the agent's notes about starts.
//!
//! It has its own connection to libvirt, because a start takes seconds, and the subject `libvirt` must report meanwhile
//! whether the daemon answers.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::time::Instant;
use tracing::warn;
use trilith_core::node::libvirt::Kvm;
use trilith_core::node::vms::live::{Action, FROZEN, Recent};
use trilith_core::node::vms::orders::{AGAIN, Desired, Observed, Starts, Step, Vms, left};
use trilith_core::types::names::VmId;
use trilith_core::types::networks::functions::{self, Reservations};
use trilith_core::types::vms::{ORDERS, Orders, Power, RunState, Seen};
use virt::connect::Connect;
use virt::domain::Domain;
use virt::error::{Error, ErrorNumber};
use virt::sys;

use super::files::{self, FileError, Ids, Staged, Watched};
use super::libvirt::{CallError, Prober, SOCKET, Worker, address, is_pending};
use crate::boot;
use crate::reconcile::{Host, HostError};
use crate::wake;
use domains::Domains;
use guests::Guests;

mod domains; // the states of VMs in libvirt
mod guests; // the addresses of VMs
mod link; // the name of the upstream link in definitions of VMs
mod live; // changes of running VMs

/// The agent's notes about starts, in JSON. They are in memory, because they are valid for one boot.
const STARTS: &str = "/run/trilith/vms.json";

/// Timeout of a call. QEMU opens the disks of a VM before it has started.
const LIMIT: Duration = Duration::from_secs(25);

/// Time until the next observation if the daemon does not answer, or for a change that causes no event.
const SOON: Duration = Duration::from_secs(5);

/// A VM that has ended can have a saved state, snapshots and checkpoints, which prevent its removal.
const EVERYTHING: sys::virDomainUndefineFlagsValues = sys::VIR_DOMAIN_UNDEFINE_MANAGED_SAVE
    | sys::VIR_DOMAIN_UNDEFINE_SNAPSHOTS_METADATA
    | sys::VIR_DOMAIN_UNDEFINE_CHECKPOINTS_METADATA
    | sys::VIR_DOMAIN_UNDEFINE_KEEP_NVRAM;

/// The VMs on this node.
pub(crate) struct OrderedVms {
    worker: Worker,
    prober: Prober,
    /// Watches the orders and the daemon's socket.
    files: Watched,
    /// The time of the last request to shut down.
    asked: BTreeMap<VmId, Instant>,
    /// The time of the next observation, if no event triggers it earlier.
    again: Option<Instant>,
    /// The number of requests to the daemon.
    requests: u64,
    /// The last request to each guest agent, with its time.
    recent: BTreeMap<VmId, (Recent, Instant)>,
    guests: Guests,
}

/// A failed observation or step.
#[derive(Debug, thiserror::Error)]
pub(crate) enum VmsError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("cannot parse {path}")]
    Form { path: &'static str, source: serde_json::Error },
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("cannot name the upstream link for VMs")]
    Link(#[from] link::LinkError),
}

impl OrderedVms {
    /// Creates the adapter, which connects at the first observation.
    pub(crate) fn new() -> Self {
        let mut worker = Worker::new(address());
        (worker.limit, worker.logs) = (LIMIT, false);
        Self {
            worker,
            prober: Prober::default(),
            files: Watched::default(),
            asked: BTreeMap::new(),
            again: None,
            requests: 0,
            recent: BTreeMap::new(),
            guests: Guests::start(),
        }
    }

    async fn look(&mut self, desired: &Desired) -> Result<Observed, VmsError> {
        self.files.on([ORDERS.into(), SOCKET.into()])?;
        let orders: Option<Orders> = read(ORDERS)?;
        let starts: Starts = read(STARTS)?.unwrap_or_default();
        let found = self.domains().await?;
        let stranded = found.as_ref().map(|found| found.stranded.clone()).unwrap_or_default();
        let (domains, hardware) = found.map(|found| (found.states, found.hardware)).unzip();
        let has_orders = orders.as_ref().is_some_and(|orders| !orders.vms.is_empty());
        let kvm = has_orders && self.prober.look().await == Kvm::Works;
        let awaits_key = has_orders && domains.is_some() && self.awaits_key(desired).await;
        let stops = |vm: &VmId| {
            let order = orders.as_ref().and_then(|orders| orders.vms.get(vm));
            let seen = domains.as_ref().and_then(|domains| domains.get(vm));
            order.is_some_and(|order| order.power == Power::Off)
                && seen.is_some_and(|seen| matches!(seen.state, RunState::Running))
        };
        self.asked.retain(|vm, _| stops(vm));
        if !self.asked.is_empty() {
            self.again.get_or_insert(Instant::now() + Duration::from_secs(AGAIN));
        }
        let asked = self.asked.iter().map(|(vm, at)| (vm.clone(), at.elapsed().as_secs()));
        self.recent.retain(|_, (_, at)| at.elapsed().as_secs() < FROZEN);
        Ok(Observed {
            boot: boot::id(),
            orders,
            domains,
            awaits_key,
            starts,
            asked: asked.collect(),
            kvm,
            hardware: hardware.unwrap_or_default(),
            stranded,
            recent: self.recent.iter().map(|(vm, (recent, _))| (vm.clone(), *recent)).collect(),
            unnamed: desired.shared().map_or(Ok(false), link::is_unnamed)?,
            functions: reservations()?,
        })
    }

    /// Whether libvirt lacks the key for the disks of VMs, or does not answer.
    async fn awaits_key(&mut self, desired: &Desired) -> bool {
        let Some(key) = desired.key.clone() else { return false };
        // Two lists of secrets, the agent's two secrets, and a value.
        self.requests = self.requests.saturating_add(5);
        let awaits = self.worker.call(move |it| is_pending(it, &key)).await.unwrap_or(true);
        if awaits {
            self.again = Some(Instant::now() + SOON);
        }
        awaits
    }

    /// Adds the addresses that guest agents have reported.
    fn add_addresses(&mut self, states: &mut BTreeMap<VmId, Seen>) {
        let running = states.iter().filter(|(_, seen)| seen.state == RunState::Running);
        let running = running.map(|(vm, _)| vm.clone()).collect();
        let mut addresses = self.guests.of(running);
        for (vm, seen) in states.iter_mut().filter(|(_, seen)| seen.live.agent) {
            seen.live.addresses = addresses.remove(vm).unwrap_or_default();
        }
    }

    /// The VMs in libvirt; `None`: the daemon does not answer, which the subject `libvirt` reports.
    async fn domains(&mut self) -> Result<Option<Domains>, CallError> {
        self.again = None;
        if !Path::new(SOCKET).exists() {
            return Ok(None);
        }
        self.requests = self.requests.saturating_add(1);
        match self.worker.call(domains::look).await {
            Ok(mut found) => {
                // The state, the definition and the job of each VM.
                let found_vms = u64::try_from(found.states.len()).unwrap_or_default();
                self.requests = self.requests.saturating_add(found_vms * 3);
                if found.moves || found.states.values().any(|seen| seen.live.done.frozen) {
                    self.again = Some(Instant::now() + SOON);
                }
                self.add_addresses(&mut found.states);
                Ok(Some(found))
            }
            Err(CallError::Late(_) | CallError::Refused(_)) => {
                self.again = Some(Instant::now() + SOON);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    async fn carry_out(&mut self, step: &Step) -> Result<(), VmsError> {
        match step {
            Step::Note(vm, seen) => note(vm, seen.clone()),
            Step::Start { vm, start, definition, name: _ } => {
                self.start(vm, *start, definition.clone()).await
            }
            Step::Forget(vm) => self.change(vm, |domain| domain.undefine_flags(EVERYTHING)).await,
            Step::Abandon(vm) => self.change(vm, abandon).await,
            Step::Shutdown(vm) => {
                self.asked.insert(vm.clone(), Instant::now());
                self.change(vm, |domain| domain.shutdown().map(drop)).await
            }
            Step::Cut(vm) => self.change(vm, Domain::destroy).await,
            Step::NameLink(address) => Ok(link::name(*address).await?),
            Step::Change(vm, action, done) => {
                let recent = match action {
                    Action::Freeze => Some(Recent::Freeze),
                    Action::Thaw => Some(Recent::Thaw),
                    Action::Edit(_) | Action::Reset | Action::Suspend | Action::Resume => None,
                };
                self.recent.extend(recent.map(|recent| (vm.clone(), (recent, Instant::now()))));
                let (action, done) = (action.clone(), done.clone());
                self.change(vm, move |domain| live::change(domain, &action, done)).await
            }
        }
    }

    /// Defines and starts a VM. An error of libvirt is a result of the start, not of this step: it is noted, and the
    /// controller decides when to try again.
    async fn start(&mut self, vm: &VmId, start: u64, xml: String) -> Result<(), VmsError> {
        // A start that is noted and then not even tried would be lost.
        self.worker.is_free()?;
        note(vm, left(start))?;
        self.requests = self.requests.saturating_add(2);
        let create = move |connect: &Connect| Domain::define_xml(connect, &xml)?.create().map(drop);
        match self.worker.call(create).await {
            Err(CallError::Refused(error)) => {
                let error = error.message().to_owned();
                warn!(vm = %vm, "VM {vm} could not start: {error}");
                note(vm, Seen::new(start, RunState::Failed { error }))
            }
            result => Ok(result?),
        }
    }

    /// Changes a VM. It is no error if it has ended in the meantime.
    async fn change(
        &mut self,
        vm: &VmId,
        change: impl FnOnce(&Domain) -> Result<(), Error> + Send + 'static,
    ) -> Result<(), VmsError> {
        let vm = vm.to_string();
        self.requests = self.requests.saturating_add(1);
        let call = move |connect: &Connect| match Domain::lookup_by_uuid_string(connect, &vm)
            .and_then(|domain| change(&domain))
        {
            Err(error) if has_ended(&error) => Ok(()),
            result => result,
        };
        Ok(self.worker.call(call).await?)
    }
}

/// Ends a stranded VM. Its definition goes first, so that it disappears like a VM that has moved.
fn abandon(domain: &Domain) -> Result<(), Error> {
    if !trilith_libvirt::is_stranded(domain) {
        return Ok(());
    }
    if domain.is_persistent()? {
        domain.undefine_flags(EVERYTHING)?;
    }
    domain.destroy()
}

fn has_ended(error: &Error) -> bool {
    matches!(error.code(), ErrorNumber::NoDomain | ErrorNumber::OperationInvalid)
}

/// Reads a file in JSON; `None` if there is none.
fn read<T: DeserializeOwned>(path: &'static str) -> Result<Option<T>, VmsError> {
    let Some(file) = files::read(Path::new(path))? else { return Ok(None) };
    serde_json::from_str(&file.text).map(Some).map_err(|source| VmsError::Form { path, source })
}

/// The virtual functions that are reserved for VMs.
pub(super) fn reservations() -> Result<Reservations, VmsError> {
    Ok(read(functions::FILE)?.unwrap_or_default())
}

/// Notes the state of a start.
fn note(vm: &VmId, seen: Seen) -> Result<(), VmsError> {
    let mut starts: Starts = read(STARTS)?.unwrap_or_default();
    starts.insert(vm.clone(), seen);
    let text =
        serde_json::to_string(&starts).map_err(|source| VmsError::Form { path: STARTS, source })?;
    Ok(Staged::new(Path::new(STARTS), &text, 0o600, Ids::us())?.replace()?)
}

impl Host<Vms> for OrderedVms {
    async fn observe(&mut self, desired: &Desired) -> Result<Observed, HostError> {
        Ok(self.look(desired).await?)
    }

    async fn apply(&mut self, step: &Step) -> Result<(), HostError> {
        Ok(self.carry_out(step).await?)
    }

    fn requests(&self) -> u64 {
        self.requests
    }

    async fn changed(&mut self) {
        let news = Arc::clone(self.worker.news());
        // Cancel-safe: a `Notify` that is dropped while it waits keeps its permit, both `changed` are documented as
        // cancel-safe, and the deadline is an absolute time.
        tokio::select! {
            () = news.notified() => {}
            () = self.files.changed() => {}
            () = self.guests.changed() => {}
            () = wake::at(self.again) => {}
        }
    }
}
