//! Copies disks of running VMs to other pools.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use tokio::time::Instant;
use trilith_libvirt::block;
use trilith_node::vms::live::Action;
use trilith_node::vms::mirror::{Call, refused};
use trilith_types::names::VmId;
use trilith_types::vms::live::{Done, Phase};
use virt::domain::Domain;
use virt::error::Error;

use super::SOON;
use super::calls::Calls;
use super::domains::Domains;
use super::live::{self, store};
use crate::system::libvirt::CallError;

/// Time until the next observation while a VM is suspended for a switch.
const AT_ONCE: Duration = Duration::from_millis(200);

/// Carries out a step.
pub(super) fn change(vm: &Domain, call: &Call, done: Done) -> Result<(), Error> {
    match call {
        Call::Begin(disk, xml) => {
            store(vm, &done)?;
            block::copy(vm, disk, xml).or_else(|error| store(vm, &refused(done, error.message())))
        }
        Call::Switch(disk) => {
            live::change(vm, &Action::Suspend, done.clone())?;
            let Err(error) = block::pivot(vm, disk) else { return Ok(()) };
            block::abort(vm, disk)?;
            store(vm, &refused(done, error.message()))
        }
        Call::Abort(disk) => block::abort(vm, disk),
        Call::Cut => vm.destroy(),
        Call::Note => store(vm, &done),
        Call::Resume => live::change(vm, &Action::Resume, done),
    }
}

/// The progress of the copies. The question for it waits for QEMU, so it is no part of an observation.
pub(super) struct Gauges {
    calls: Calls,
    /// The time of the next question, and the last answer.
    all: BTreeMap<VmId, (Instant, Arc<AtomicU8>)>,
}

impl Gauges {
    pub(super) fn new(calls: Calls) -> Self {
        Self { calls, all: BTreeMap::new() }
    }

    /// Adds the progress to the states. Returns the time for the next observation, as the agent gets no events about copies.
    pub(super) fn follow(&mut self, found: &mut Domains) -> Result<Option<Instant>, CallError> {
        self.calls.collect();
        let (mut before, now) = (std::mem::take(&mut self.all), Instant::now());
        for (vm, seen) in &mut found.states {
            if seen.live.done.mirror.as_ref().is_none_or(|it| it.phase != Phase::Begun) {
                continue;
            }
            let (mut due, last) = before.remove(vm).unwrap_or_else(|| (now + SOON, Arc::default()));
            seen.live.mirrored = last.load(Ordering::Relaxed);
            let job = found.hardware.get(vm).and_then(|it| it.mirror.clone());
            if let Some(job) = job.filter(|it| !it.is_ready && due <= now) {
                let answer = Arc::clone(&last);
                let note = move |percent| answer.store(percent, Ordering::Relaxed);
                let ask = move |domain: &Domain| block::percent(domain, &job.disk).map(note);
                self.calls.begin(vm, format!("read the progress of the disk of VM {vm}"), ask)?;
                due = now + SOON;
            }
            self.all.insert(vm.clone(), (due, last));
        }
        let open = found.states.values().map(|it| &it.live.done).filter(|it| it.mirror.is_some());
        Ok(open.map(|it| now + if it.is_held() { AT_ONCE } else { SOON }).min())
    }
}
