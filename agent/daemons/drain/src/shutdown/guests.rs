//! Shuts all VMs of this node down together, also those without a record.
//!
//! A call to libvirt can hang, such as for a VM that is frozen. So each has a thread and a connection of its own, and the
//! main thread only keeps the time.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use trilith_core::node::vms::live;
use trilith_core::node::vms::orders::AGAIN;
use trilith_core::types::vms::SHUTDOWN_TIMEOUT;
use trilith_libvirt::abort_job;
use virt::connect::Connect;
use virt::domain::Domain;
use virt::error::{Error, clear_error_callback};
use virt::sys;

use super::{PERIOD, pause};

/// The time limit for the list of VMs. A VM that ends holds it up until its TPM is stored.
const LIST: Duration = Duration::from_mins(2);
/// The time without a libvirtd after which none will answer. systemd keeps its socket open during a shutdown, but does not
/// start it. One that has just been started writes [`PID_FILE`] among its first steps.
const GONE: Duration = Duration::from_secs(15);
/// The file with the process ID of libvirtd. It remains after a crash.
const PID_FILE: &str = "/run/libvirtd.pid";
/// Seconds after which a VM that was switched off is left to systemd.
const CUT: u64 = 45;

/// The VMs of the libvirt with this address.
#[derive(Clone, Copy)]
pub(super) struct Guests(&'static str);

/// A VM that was asked to shut down.
struct Asked {
    name: String,
    /// The beginning of its time: the first attempt to ask it, and then the delivery.
    since: Instant,
    /// The moment at which the first request has reached it.
    delivered: Arc<OnceLock<Instant>>,
    /// The seconds that it has.
    limit: u64,
    is_cut: bool,
}

impl Guests {
    /// Those of this node.
    pub(super) const HERE: Self = Self(crate::hypervisor::HERE);

    /// The names of the VMs that have a QEMU, by their UUIDs.
    pub(super) fn running(self) -> Result<BTreeMap<String, String>> {
        let list = |connect: &Connect| -> Result<BTreeMap<_, _>, Error> {
            let all = connect.list_all_domains(sys::VIR_CONNECT_LIST_DOMAINS_ACTIVE)?;
            all.iter().map(|it| Ok((it.get_uuid_string()?, it.get_name()?))).collect()
        };
        let (sender, answer) = mpsc::channel();
        thread::Builder::new().spawn(move || drop(sender.send(self.call(list))))?;
        let (begin, mut seen) = (Instant::now(), Instant::now());
        loop {
            match answer.recv_timeout(PERIOD) {
                Err(RecvTimeoutError::Timeout) => {}
                answer => return answer?.context("cannot list the VMs"),
            }
            if libvirtd_runs() {
                seen = Instant::now();
            }
            ensure!(seen.elapsed() < GONE, "libvirtd does not run: systemd ends the VMs, if any");
            ensure!(begin.elapsed() < LIST, "libvirt does not list the VMs");
        }
    }

    /// Returns when no VM is left, or waiting `is_futile`. `limits`: the seconds that VMs have, by their UUIDs.
    pub(super) fn shut_down(
        self,
        limits: impl Fn() -> BTreeMap<String, u64>,
        is_futile: impl Fn() -> bool,
    ) -> Result<()> {
        let mut asked: BTreeMap<String, Asked> = BTreeMap::new();
        while !is_futile() {
            let (mut running, limits) = (self.running()?, limits());
            for (_, vm) in asked.extract_if(.., |id, _| running.remove(id).is_none()) {
                eprintln!("{} is off after {} s", vm.name, vm.since.elapsed().as_secs());
            }
            for (id, name) in running {
                let limit = limits.get(&id).copied().unwrap_or(SHUTDOWN_TIMEOUT);
                eprintln!("asking {name} to shut down within {limit} s");
                let vm = Asked::new(name, limit, Instant::now());
                let delivered = Arc::clone(&vm.delivered);
                asked.insert(id.clone(), vm);
                self.change(id, move |domain| keep_asking(domain, &delivered))?;
            }
            for (id, vm) in &mut asked {
                vm.follow(limits.get(id).copied());
            }
            if asked.is_empty() {
                break;
            }
            let has_time = asked.values().any(|vm| !vm.is_cut || !vm.is_late(CUT));
            ensure!(has_time, "libvirt cannot switch {} VMs off: systemd ends them", asked.len());
            for (id, vm) in asked.iter_mut().filter(|(_, vm)| !vm.is_cut && vm.is_late(0)) {
                eprintln!("{} has not shut down within {} s: switching it off", vm.name, vm.limit);
                vm.is_cut = true;
                self.change(id.clone(), Domain::destroy)?;
            }
            pause(PERIOD);
        }
        Ok(())
    }

    /// Begins a change of a VM. The list of VMs shows its result.
    fn change(
        self,
        id: String,
        change: impl FnOnce(&Domain) -> Result<(), Error> + Send + 'static,
    ) -> Result<()> {
        let work = move || self.call(|it| change(&Domain::lookup_by_uuid_string(it, &id)?));
        thread::Builder::new().spawn(work).map(drop).context("cannot start a thread for a VM")
    }

    fn call<T>(self, call: impl FnOnce(&Connect) -> Result<T, Error>) -> Result<T, Error> {
        clear_error_callback();
        let mut connect = Connect::open(Some(self.0))?;
        let result = call(&connect);
        let _references = connect.close();
        result
    }
}

impl Asked {
    fn new(name: String, limit: u64, since: Instant) -> Self {
        Self { name, since, delivered: Arc::default(), limit, is_cut: false }
    }

    /// Updates its time. A VM that is still arriving gets the request late, and its `limit` only with its record.
    fn follow(&mut self, limit: Option<u64>) {
        if !self.is_cut {
            self.since = self.delivered.get().copied().unwrap_or(self.since);
            self.limit = limit.unwrap_or(self.limit);
        }
    }

    /// Whether its time has been over for this number of seconds.
    fn is_late(&self, seconds: u64) -> bool {
        self.since.elapsed().as_secs() >= self.limit.saturating_add(seconds)
    }
}

/// Whether libvirtd has a process. Despite `ProtectProc=`, the group root sees those of other units.
fn libvirtd_runs() -> bool {
    fs::read_to_string(PID_FILE).is_ok_and(|pid| Path::new("/proc").join(pid.trim()).exists())
}

/// Asks a VM again and again, because one that is booting does not react. The power button comes first: a request through
/// the guest agent occupies one of libvirt's few workers until the VM is off.
fn keep_asking(vm: &Domain, delivered: &OnceLock<Instant>) -> Result<(), Error> {
    let ways = [sys::VIR_DOMAIN_SHUTDOWN_ACPI_POWER_BTN, sys::VIR_DOMAIN_SHUTDOWN_DEFAULT];
    let mut last = String::new();
    for way in ways.into_iter().cycle() {
        match ask(vm, way) {
            Ok(true) => {
                delivered.get_or_init(Instant::now);
                pause(Duration::from_secs(AGAIN));
            }
            _ if !vm.is_active()? => break,
            Err(error) if error.message() != last => {
                error.message().clone_into(&mut last);
                eprintln!("cannot ask {} to shut down, trying again: {last}", vm.get_name()?);
            }
            Ok(false) | Err(_) => pause(PERIOD),
        }
    }
    Ok(())
}

/// Returns whether the VM has got the request. If it moves, the move is cancelled first.
fn ask(vm: &Domain, way: sys::virDomainShutdownFlagValues) -> Result<bool, Error> {
    if vm.get_job_info()?.r#type.cast_unsigned() != sys::VIR_DOMAIN_JOB_NONE {
        return abort_job(vm).map(|()| false);
    }
    let (state, reason) = vm.get_state()?;
    // The agent stores this mark before it suspends the VM, so it is read after the state.
    if live::read(&vm.get_xml_desc(0)?).is_some_and(|(it, _)| it.done.is_held()) {
        return Ok(false);
    }
    match (state, reason.cast_unsigned()) {
        // A VM that is paused for another reason may run on another node.
        (sys::VIR_DOMAIN_PAUSED, sys::VIR_DOMAIN_PAUSED_USER) => _ = vm.resume()?,
        (sys::VIR_DOMAIN_PMSUSPENDED, _) => _ = vm.pm_wakeup(0)?,
        _ => {}
    }
    vm.shutdown_flags(way).map(|_| true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vm_that_arrives_gets_its_own_time_from_the_delivery() {
        let listed = Instant::now();
        let delivered = listed + Duration::from_secs(85);
        let mut vm = Asked::new("web1".into(), SHUTDOWN_TIMEOUT, listed);
        vm.follow(None);
        assert_eq!((vm.since, vm.limit), (listed, SHUTDOWN_TIMEOUT), "it may never be reached");
        vm.delivered.set(delivered).unwrap();
        for limit in [Some(600), None] {
            vm.follow(limit);
            assert_eq!((vm.since, vm.limit), (delivered, 600));
        }
    }
}
