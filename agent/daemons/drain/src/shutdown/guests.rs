//! Shuts all VMs of this node down together, also those without a record.
//!
//! A call to libvirt can hang, such as for a VM that is frozen. So each has a thread and a connection of its own, and the
//! main thread only keeps the time. If libvirtd crashes or hangs, the shutdown continues with the [QEMUs](super::qemu) themselves.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use trilith_libvirt::{abort_job, block};
use trilith_node::vms::live;
use trilith_node::vms::orders::AGAIN;
use trilith_protocol::shutdown::allowance;
use trilith_types::vms::SHUTDOWN_TIMEOUT;
use virt::connect::Connect;
use virt::domain::Domain;
use virt::error::{Error, clear_error_callback};
use virt::sys;

use super::progress::Progress;
use super::qemu::{self, Qemu};
use super::{PERIOD, pause};

/// The time limit for the list of VMs. A VM that ends holds it up until its TPM is stored.
const LIST: Duration = Duration::from_mins(2);
/// The time without a libvirtd after which none will answer. systemd keeps its socket open during a shutdown, but does not
/// start it. One that has just been started writes [`PID_FILE`] among its first steps.
const GONE: Duration = Duration::from_secs(15);
/// The file with the process ID of libvirtd. It remains after a crash.
const PID_FILE: &str = "run/libvirtd.pid";
/// The time after which a VM that was switched off is left to systemd.
const CUT: Duration = Duration::from_secs(45);

/// The VMs of a node.
pub(super) struct Guests {
    /// The address of libvirt.
    address: String,
    /// The root of the node's files.
    root: PathBuf,
    /// The time limits [`LIST`] and [`GONE`].
    list_limit: Duration,
    gone_limit: Duration,
    /// Whether libvirtd is given up. It cannot start again during a shutdown.
    is_libvirt_lost: bool,
}

/// A VM that has a QEMU.
pub(super) struct Guest {
    name: String,
    /// Its QEMU, if libvirtd is lost.
    qemu: Option<Qemu>,
}

/// A VM that was asked to shut down.
struct Asked {
    name: String,
    /// The beginning of its time: the first attempt to ask it, and then the delivery.
    since: Instant,
    progress: Arc<Progress>,
    /// The seconds that it has, unless it writes.
    limit: u64,
    /// The moment at which it was switched off.
    cut_at: Option<Instant>,
    /// The request to its QEMU, if libvirtd is lost.
    qemu: Option<qemu::Request>,
}

impl Guests {
    /// Those of this node.
    pub(super) fn here() -> Self {
        Self {
            address: crate::hypervisor::HERE.into(),
            root: "/".into(),
            list_limit: LIST,
            gone_limit: GONE,
            is_libvirt_lost: false,
        }
    }

    /// The VMs that libvirt lists, by their UUIDs; `None`: libvirtd is lost.
    pub(super) fn listed(&mut self) -> Option<BTreeMap<String, Guest>> {
        if self.is_libvirt_lost {
            return None;
        }
        let error = match self.await_list() {
            Ok(all) => return Some(all),
            Err(error) => error,
        };
        eprintln!("{error:#}: the VMs are asked through QEMU");
        self.is_libvirt_lost = true;
        // QEMU serves one client at a time, and a libvirtd that hangs keeps its connections. VMs outlive it.
        if let Some(Err(error)) = self.libvirtd().map(|pid| kill(pid, Signal::SIGKILL)) {
            eprintln!("cannot end libvirtd: {error}");
        }
        None
    }

    /// Asks libvirt for its VMs until it answers. A failed call is repeated, because libvirtd may be restarting.
    fn await_list(&self) -> Result<BTreeMap<String, Guest>> {
        let (begin, mut seen) = (Instant::now(), Instant::now());
        let mut answer = self.begin_list()?;
        loop {
            match answer.recv_timeout(PERIOD) {
                Ok(Ok(all)) => return Ok(all),
                Err(RecvTimeoutError::Timeout) => {}
                Ok(Err(_)) | Err(RecvTimeoutError::Disconnected) => {
                    pause(PERIOD);
                    answer = self.begin_list()?;
                }
            }
            if self.libvirtd().is_some() {
                seen = Instant::now();
            }
            ensure!(seen.elapsed() < self.gone_limit, "libvirtd does not run");
            ensure!(begin.elapsed() < self.list_limit, "libvirt does not list the VMs");
        }
    }

    fn begin_list(&self) -> Result<mpsc::Receiver<Result<BTreeMap<String, Guest>, Error>>> {
        let list = |connect: &Connect| -> Result<BTreeMap<_, _>, Error> {
            let all = connect.list_all_domains(sys::VIR_CONNECT_LIST_DOMAINS_ACTIVE)?;
            let guest = |it: &Domain| {
                Ok((it.get_uuid_string()?, Guest { name: it.get_name()?, qemu: None }))
            };
            all.iter().map(guest).collect()
        };
        let (address, (sender, answer)) = (self.address.clone(), mpsc::channel());
        thread::Builder::new().spawn(move || drop(sender.send(call(&address, list))))?;
        Ok(answer)
    }

    /// The process of libvirtd. Despite `ProtectProc=`, the group root sees those of other units.
    fn libvirtd(&self) -> Option<Pid> {
        let pid = fs::read_to_string(self.root.join(PID_FILE)).ok()?.trim().parse().ok()?;
        (qemu::program(&self.root, pid)? == "libvirtd").then(|| Pid::from_raw(pid))
    }

    /// The VMs that have a QEMU, by their UUIDs.
    fn running(&mut self) -> BTreeMap<String, Guest> {
        self.listed().unwrap_or_else(|| {
            let guest =
                |it: Qemu| (it.uuid.clone(), Guest { name: it.name.clone(), qemu: Some(it) });
            qemu::running(&self.root).into_iter().map(guest).collect()
        })
    }

    /// Returns when no VM is left, or waiting `is_futile`. `limits`: the seconds that VMs have, by their UUIDs.
    pub(super) fn shut_down(
        &mut self,
        limits: impl Fn() -> BTreeMap<String, u64>,
        is_futile: impl Fn() -> bool,
    ) -> Result<()> {
        let mut asked: BTreeMap<String, Asked> = BTreeMap::new();
        while !is_futile() {
            let (running, limits) = (self.running(), limits());
            for (_, vm) in asked.extract_if(.., |id, _| !running.contains_key(id)) {
                eprintln!("{} is off after {} s", vm.name, vm.since.elapsed().as_secs());
            }
            for (id, guest) in running {
                let vm =
                    self.keep_asked(&id, guest, asked.remove(&id), limits.get(&id).copied())?;
                asked.insert(id, vm);
            }
            if asked.is_empty() {
                break;
            }
            if asked.values().all(|vm| vm.cut_at.is_some_and(|at| at.elapsed() >= CUT)) {
                bail!("cannot switch {} VMs off: systemd ends them", asked.len());
            }
            for (id, vm) in asked.iter_mut().filter(|(_, vm)| vm.is_due(Instant::now())) {
                let waited = vm.since.elapsed().as_secs();
                eprintln!("{} has not shut down within {waited} s: switching it off", vm.name);
                self.switch_off(id, vm)?;
            }
            pause(PERIOD);
        }
        Ok(())
    }

    fn switch_off(&self, id: &str, vm: &mut Asked) -> Result<()> {
        vm.cut_at = Some(Instant::now());
        let Some(request) = &vm.qemu else { return self.change(id.into(), Domain::destroy) };
        request.switch_off();
        Ok(())
    }

    /// Asks a VM unless it was asked `before` in the same way. A request through a libvirtd that has failed may never have
    /// arrived, so the time of the VM begins again. `limit`: the seconds that it has, if its record is here.
    fn keep_asked(
        &self,
        id: &str,
        guest: Guest,
        before: Option<Asked>,
        limit: Option<u64>,
    ) -> Result<Asked> {
        let limit = limit.or(before.as_ref().map(|vm| vm.limit)).unwrap_or(SHUTDOWN_TIMEOUT);
        if let Some(mut vm) = before.filter(|vm| vm.qemu.is_some() == guest.qemu.is_some()) {
            vm.follow(Some(limit));
            return Ok(vm);
        }
        eprintln!("asking {} to shut down within {limit} s", guest.name);
        let mut vm = Asked::new(guest.name, limit, Instant::now());
        let progress = Arc::clone(&vm.progress);
        match guest.qemu {
            Some(qemu) => vm.qemu = Some(qemu.shut_down(progress)?),
            None => self.change(id.into(), move |domain| keep_asking(domain, &progress))?,
        }
        Ok(vm)
    }

    /// Begins a change of a VM. The list of VMs shows its result.
    fn change(
        &self,
        id: String,
        change: impl FnOnce(&Domain) -> Result<(), Error> + Send + 'static,
    ) -> Result<()> {
        let address = self.address.clone();
        let work = move || call(&address, |it| change(&Domain::lookup_by_uuid_string(it, &id)?));
        thread::Builder::new().spawn(work).map(drop).context("cannot start a thread for a VM")
    }
}

fn call<T>(address: &str, call: impl FnOnce(&Connect) -> Result<T, Error>) -> Result<T, Error> {
    clear_error_callback();
    let mut connect = Connect::open(Some(address))?;
    let result = call(&connect);
    let _references = connect.close();
    result
}

impl Asked {
    fn new(name: String, limit: u64, since: Instant) -> Self {
        let progress = Arc::new(Progress::new(since));
        Self { name, since, progress, limit, cut_at: None, qemu: None }
    }

    /// Updates its time. A VM that is still arriving gets the request late, and its `limit` only with its record.
    fn follow(&mut self, limit: Option<u64>) {
        if self.cut_at.is_none() {
            self.since = self.progress.delivered.get().copied().unwrap_or(self.since);
            self.limit = limit.unwrap_or(self.limit);
        }
    }

    /// Whether it must be switched off now.
    fn is_due(&self, now: Instant) -> bool {
        let allowed = allowance(self.limit, self.progress.is_writing(now));
        self.cut_at.is_none() && now.duration_since(self.since).as_secs() >= allowed
    }
}

/// Asks a VM again and again, because one that is booting does not react. The power button comes first: a request through
/// the guest agent occupies one of libvirt's few workers until the VM is off.
fn keep_asking(vm: &Domain, progress: &Progress) -> Result<(), Error> {
    let ways = [sys::VIR_DOMAIN_SHUTDOWN_ACPI_POWER_BTN, sys::VIR_DOMAIN_SHUTDOWN_DEFAULT];
    let mut last = String::new();
    for way in ways.into_iter().cycle() {
        if let Ok(count) = block::writes(vm) {
            progress.count_writes(count, Instant::now());
        }
        match ask(vm, way) {
            Ok(true) => {
                progress.delivered.get_or_init(Instant::now);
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
mod tests;
