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
use trilith_cluster::vms::stops::Delivery;
use trilith_node::vms::cpu;
use trilith_node::vms::late::LateSteps;
use trilith_node::vms::live::{Action, FROZEN, Recent};
use trilith_node::vms::orders::{Desired, Observed, Starts, Step, Vms, left};
use trilith_node::vms::usb;
use trilith_types::names::VmId;
use trilith_types::networks::functions::{self, Reservations};
use trilith_types::vms::{ORDERS, Orders, Power, RunState, Seen};
use virt::connect::Connect;
use virt::domain::Domain;
use virt::error::{Error, ErrorNumber};
use virt::sys;

use super::files::{self, FileError, Ids, Staged, Watched};
use super::libvirt::{CallError, Detached, SOCKET, Worker, address, is_pending, kvm};
use crate::boot;
use crate::reconcile::{Host, HostError, Spare};
use crate::wake;
use calls::Calls;
use domains::Domains;
use guests::Guests;

mod calls; // calls that wait for the OS of a VM
mod domains; // the states of VMs in libvirt
mod guests; // the addresses of VMs
mod link; // the name of the upstream link in definitions of VMs
mod live; // changes of running VMs
mod mirror; // copies of disks
mod writes; // the writes of VMs that shut down

/// The agent's notes about starts, in JSON. They are in memory, because they are valid for one boot.
const STARTS: &str = "/run/trilith/vms.json";

/// Timeout of a call. QEMU opens the disks of a VM before it has started.
const LIMIT: Duration = Duration::from_secs(25);

/// Time until the next observation if the daemon does not answer, or for a change that causes no event.
const SOON: Duration = Duration::from_secs(5);

/// Time after which a request to shut down counts as delivered although its call lasts. The call ends only with the guest
/// agent, and libvirt presses the power button instead if that agent is silent for five seconds.
const DELIVERY: Duration = Duration::from_secs(10);

/// A VM that has ended can have a saved state, snapshots and checkpoints, which prevent its removal.
const EVERYTHING: sys::virDomainUndefineFlagsValues = sys::VIR_DOMAIN_UNDEFINE_MANAGED_SAVE
    | sys::VIR_DOMAIN_UNDEFINE_SNAPSHOTS_METADATA
    | sys::VIR_DOMAIN_UNDEFINE_CHECKPOINTS_METADATA
    | sys::VIR_DOMAIN_UNDEFINE_KEEP_NVRAM;

/// The VMs on this node.
pub(crate) struct OrderedVms {
    worker: Worker,
    /// The steps that have outlasted [`LIMIT`].
    late: LateSteps<Detached>,
    /// The width of the node's physical addresses; 0: it is unknown.
    address_bits: u8,
    /// Watches the orders and the daemon's socket.
    files: Watched,
    /// The time of the last request to shut down.
    asked: BTreeMap<VmId, Instant>,
    /// What has become of these requests.
    delivered: BTreeMap<VmId, Delivery>,
    /// The calls with these requests.
    shutdowns: Calls,
    /// The calls that freeze or thaw file systems.
    freezes: Calls,
    /// The time of the next observation, if no event triggers it earlier.
    again: Option<Instant>,
    /// The number of requests to the daemon.
    requests: u64,
    /// The last request to each guest agent, with the time of its end.
    recent: BTreeMap<VmId, (Recent, Instant)>,
    guests: Guests,
    gauges: mirror::Gauges,
    writes: writes::Counters,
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
        let cpuinfo = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        Self {
            address_bits: cpu::address_bits(&cpuinfo).unwrap_or_default(),
            delivered: BTreeMap::new(),
            shutdowns: Calls::new(address(), worker.news()),
            freezes: Calls::new(address(), worker.news()),
            gauges: mirror::Gauges::new(Calls::new(address(), worker.news())),
            writes: writes::Counters::new(Calls::new(address(), worker.news())),
            worker,
            late: LateSteps::default(),
            files: Watched::default(),
            asked: BTreeMap::new(),
            again: None,
            requests: 0,
            recent: BTreeMap::new(),
            guests: Guests::start(),
        }
    }

    async fn look(&mut self, desired: &Desired) -> Result<Observed, VmsError> {
        let spare = Spare::begin();
        self.files.on([ORDERS.into(), SOCKET.into()])?;
        let orders: Option<Orders> = read(ORDERS)?;
        let starts: Starts = read(STARTS)?.unwrap_or_default();
        let recent = self.follow_freezes();
        let mut found = self.domains().await?;
        if let Some(found) = &mut found {
            self.follow_shutdowns(orders.as_ref(), found);
            let states = found.states.iter_mut();
            self.writes.follow(states.filter(|(vm, _)| self.asked.contains_key(*vm)))?;
        }
        let stranded = found.as_ref().map_or_default(|found| found.stranded.clone());
        let (domains, hardware) = found.map(|found| (found.states, found.hardware)).unzip();
        let has_orders = orders.as_ref().is_some_and(|orders| !orders.vms.is_empty());
        let kvm = has_orders && kvm::probe_once().await.uses_kvm(kvm::host().await);
        let awaits_key = has_orders && domains.is_some() && self.awaits_key(desired, spare).await;
        let asked = self.asked.iter().map(|(vm, at)| (vm.clone(), at.elapsed().as_secs()));
        Ok(Observed {
            boot: boot::id(),
            orders,
            domains,
            awaits_key,
            starts,
            asked: asked.collect(),
            kvm,
            address_bits: self.address_bits,
            has_nested_vmx: std::fs::read_to_string("/sys/module/kvm_intel/parameters/nested")
                .is_ok_and(|it| it.trim() == "Y"),
            hardware: hardware.unwrap_or_default(),
            stranded,
            recent,
            unnamed: desired.shared().map_or(Ok(false), link::is_unnamed)?,
            functions: reservations()?,
        })
    }

    /// The recent requests to guest agents. To be called before the VMs are read, so that these have the result of each call
    /// that counts as ended.
    fn follow_freezes(&mut self) -> BTreeMap<VmId, Recent> {
        for vm in self.freezes.collect().into_keys() {
            self.recent.entry(vm).and_modify(|(_, at)| *at = Instant::now());
        }
        let lasts = |vm: &VmId| self.freezes.age(vm).is_some();
        self.recent.retain(|vm, (_, at)| lasts(vm) || at.elapsed().as_secs() < FROZEN);
        let all = self.recent.iter();
        all.map(|(vm, (it, _))| (vm.clone(), if lasts(vm) { Recent::Call } else { *it })).collect()
    }

    /// Marks the VMs that a request to shut down has reached, and forgets the requests that are over.
    fn follow_shutdowns(&mut self, orders: Option<&Orders>, found: &mut Domains) {
        self.asked.retain(|vm, _| {
            let (order, seen) = (orders.and_then(|it| it.vms.get(vm)), found.states.get(vm));
            order.is_some_and(|order| order.power == Power::Off)
                && seen.is_some_and(|it| matches!(it.state, RunState::Running | RunState::Paused))
        });
        self.delivered.retain(|vm, _| self.asked.contains_key(vm));
        let ended = self.shutdowns.collect();
        for (vm, seen) in found.states.iter_mut().filter(|(vm, _)| self.asked.contains_key(*vm)) {
            // In libvirt, the call may wait for a move or a freeze.
            let is_free = found.hardware.contains_key(vm) && self.freezes.age(vm).is_none();
            let lasts = is_free && self.shutdowns.age(vm) >= Some(DELIVERY);
            let delivery = self.delivered.entry(vm.clone()).or_default();
            delivery.follow(ended.get(vm).copied().or(lasts.then_some(true)), is_free);
            seen.live.asked = delivery.is_over();
            self.again = Some(Instant::now() + SOON);
        }
    }

    /// Whether libvirt lacks the key for the disks of VMs, or does not answer.
    async fn awaits_key(&mut self, desired: &Desired, spare: Spare) -> bool {
        let Some(key) = desired.key.clone() else { return false };
        // Two lists of secrets, the agent's two secrets, and a value.
        self.requests = self.requests.saturating_add(5);
        let answer = spare.ask(self.worker.call(move |it| is_pending(it, &key))).await;
        let awaits = answer.and_then(Result::ok).unwrap_or(true);
        if awaits {
            self.again = Some(Instant::now() + SOON);
        }
        awaits
    }

    /// Adds the addresses that guest agents have reported.
    fn add_addresses(&mut self, states: &mut BTreeMap<VmId, Seen>) {
        let running = states.iter().filter(|(_, seen)| seen.state == RunState::Running);
        // A guest agent answers no question while it shuts its OS down.
        let running = running
            .filter(|(vm, _)| !self.asked.contains_key(*vm))
            .map(|(vm, _)| vm.clone())
            .collect();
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
        self.late.retain(Detached::lasts);
        let busy = self.late.vms();
        match self.worker.call(move |connect| domains::look(connect, &busy)).await {
            Ok(mut found) => {
                self.late.show_starts(&mut found.states);
                // The state, the definition, the open call and the job of each VM.
                let found_vms = u64::try_from(found.states.len()).unwrap_or_default();
                self.requests = self.requests.saturating_add(found_vms * 4);
                if found.may_change_silently(|vm| self.freezes.age(vm).is_some()) {
                    self.again = Some(Instant::now() + SOON);
                }
                self.again = self.gauges.follow(&mut found)?.or(self.again);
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

    /// Carries out a step, unless a late call of its VM lasts: then a later plan repeats the step.
    async fn attempt(&mut self, step: &Step) -> Result<(), VmsError> {
        if self.late.blocks(step) {
            return Ok(());
        }
        let was_free = self.worker.is_free().is_ok();
        let result = self.carry_out(step).await;
        if was_free
            && self.worker.is_free().is_err()
            && self.late.has_room()
            && let Some(call) = self.worker.detach()
        {
            self.late.add(step.clone(), call);
        }
        result
    }

    async fn carry_out(&mut self, step: &Step) -> Result<(), VmsError> {
        match step {
            Step::Note(vm, seen) => note(vm, seen.clone()),
            Step::Start { vm, start, definition, name: _ } => {
                self.start(vm, *start, definition).await
            }
            Step::Forget(vm) => self.change(vm, |domain| domain.undefine_flags(EVERYTHING)).await,
            Step::Abandon(vm) => self.change(vm, abandon).await,
            Step::Shutdown(vm) => {
                self.asked.insert(vm.clone(), Instant::now());
                Ok(self.shutdowns.begin(vm, step.to_string(), |it| it.shutdown().map(drop))?)
            }
            Step::Cut(vm) => self.change(vm, Domain::destroy).await,
            Step::NameLink(address) => Ok(link::name(*address).await?),
            Step::Change(vm, action, done) => {
                let (own, done) = (action.clone(), done.clone());
                let change = move |domain: &Domain| live::change(domain, &own, done);
                let recent = match action {
                    Action::Freeze => Recent::Freeze,
                    Action::Thaw => Recent::Thaw,
                    _ => return self.change(vm, change).await,
                };
                self.recent.insert(vm.clone(), (recent, Instant::now()));
                Ok(self.freezes.begin(vm, format!("{action} VM {vm}"), change)?)
            }
        }
    }

    /// Defines and starts a VM. An error of libvirt is a result of the start, not of this step: it is noted, and the
    /// controller decides when to try again.
    async fn start(&mut self, vm: &VmId, start: u64, xml: &str) -> Result<(), VmsError> {
        // A start that is noted and then not even tried would be lost.
        self.worker.is_free()?;
        let xml = match usb::resolved(xml, |path| std::fs::read_to_string(path).ok()) {
            Ok(xml) => xml,
            Err(error) => return note(vm, Seen::new(start, RunState::Failed { error })),
        };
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
        Ok(self.attempt(step).await?)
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
