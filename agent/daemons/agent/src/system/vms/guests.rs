//! Asks the guest agents of running VMs for their addresses. A task with its own connection to libvirt does that, so a VM
//! that does not answer delays no start or stop of another one.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::net::IpAddr;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use trilith_libvirt::guest;
use trilith_node::vms::live;
use trilith_types::names::VmId;
use virt::connect::Connect;
use virt::domain::Domain;
use virt::error::Error;

use crate::system::libvirt::{Worker, address};

/// The shortest and the longest pause between two questions to a VM. An OS sends no event for a new address.
const PAUSES: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(30));
/// The number of errors in a row after which the last answer no longer counts. A gateway that hangs must not seem to serve.
const ERRORS: u8 = 4;

/// The addresses of the VMs whose guest agent has answered.
type Addresses = BTreeMap<VmId, Vec<IpAddr>>;

/// The task, which ends with this value.
pub(super) struct Guests {
    running: watch::Sender<BTreeSet<VmId>>,
    addresses: watch::Receiver<Addresses>,
}

impl Guests {
    pub(super) fn start() -> Self {
        let (running, vms) = watch::channel(BTreeSet::new());
        let (found, addresses) = watch::channel(Addresses::new());
        tokio::spawn(follow(vms, found));
        Self { running, addresses }
    }

    /// Sets the VMs to ask, and returns the last answers.
    pub(super) fn of(&mut self, running: BTreeSet<VmId>) -> Addresses {
        self.running.send_replace(running);
        self.addresses.borrow_and_update().clone()
    }

    /// Waits for other answers. Cancel-safe.
    pub(super) async fn changed(&mut self) {
        if self.addresses.changed().await.is_err() {
            pending::<()>().await;
        }
    }
}

async fn follow(mut vms: watch::Receiver<BTreeSet<VmId>>, found: watch::Sender<Addresses>) {
    let mut worker = Worker::new(address());
    (worker.limit, worker.logs) = (super::LIMIT, false);
    // For each VM, the time of the next question and of the first one.
    let mut times: BTreeMap<VmId, (Instant, Instant)> = BTreeMap::new();
    let mut errors: BTreeMap<VmId, u8> = BTreeMap::new();
    loop {
        let (running, now) = (vms.borrow_and_update().clone(), Instant::now());
        let time =
            |vm: &VmId| (vm.clone(), times.get(vm).copied().unwrap_or((now + PAUSES.0, now)));
        times = running.iter().map(time).collect();
        let mut addresses = found.borrow().clone();
        addresses.retain(|vm, _| running.contains(vm));
        errors.retain(|vm, _| running.contains(vm));
        for (vm, (due, first)) in times.iter_mut().filter(|(_, (due, _))| *due <= now) {
            let (id, last) = (vm.clone(), addresses.get(vm).cloned());
            let count = errors.remove(vm).unwrap_or(0) + 1;
            match worker.call(move |connect| ask(connect, &id, last)).await {
                Ok(Some(answer)) => _ = addresses.insert(vm.clone(), answer),
                Err(_) if count < ERRORS => _ = errors.insert(vm.clone(), count),
                Ok(None) | Err(_) => _ = addresses.remove(vm),
            }
            // Most addresses appear soon after the start.
            *due = Instant::now() + (first.elapsed() / 10).clamp(PAUSES.0, PAUSES.1);
        }
        if *found.borrow() != addresses {
            found.send_replace(addresses);
        }
        let next = times.values().map(|(due, _)| *due).min();
        tokio::select! {
            changed = vms.changed() => if changed.is_err() { return },
            () = sleep_until(next.unwrap_or(now)), if next.is_some() => {}
        }
    }
}

/// The addresses of a VM; `None`: it has no guest agent, about which libvirt would log an error for each question.
fn ask(
    connect: &Connect,
    vm: &VmId,
    last: Option<Vec<IpAddr>>,
) -> Result<Option<Vec<IpAddr>>, Error> {
    let domain = Domain::lookup_by_uuid_string(connect, vm.as_str())?;
    let details = live::read(&domain.get_xml_desc(0)?);
    let Some((state, hardware)) =
        details.filter(|(live, _)| live.agent && !live.done.control.suspended)
    else {
        return Ok(None);
    };
    // A question would wait for the freeze, and shorten its time limit.
    if state.done.frozen {
        return Ok(last);
    }
    Ok(Some(live::addresses(&hardware.cards, &guest::addresses(&domain)?)))
}
