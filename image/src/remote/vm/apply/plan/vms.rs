//! Plans VMs. The node of a VM is no part of its description, so a move is no difference.

use std::collections::{BTreeMap, BTreeSet};

use trilith_cluster::networks::ports::PortChanges as _;
use trilith_cluster::vms::api::check::{self, Known};
use trilith_cluster::vms::api::{CreateVms, Fault, SeedRequest, ViewState, VmView};
use trilith_cluster::vms::file::{OWNER, SEED};
use trilith_cluster::vms::seed::change::ChangeSeed;
use trilith_cluster::vms::volume::VolumeState;
use trilith_types::architecture::Architecture;
use trilith_types::names::{ImageName, LabelKey, LabelValue, VmName, VolumeName};
use trilith_types::vms::{Power, Spec};

use super::{Planner, Request, Step, losses};
use crate::remote::vm::apply::digests;
use crate::remote::vm::apply::format::differences;
use crate::remote::vm::apply::read::WantedVm;
use crate::remote::vm::apply::state::label;

/// The number of equal VMs in one request. Their records fit into one transaction.
const BATCH: usize = 40;

impl Planner<'_> {
    pub(super) fn vms(&mut self) {
        self.check_addresses();
        for old in self.state.vms.values() {
            if self.owns(label(&old.spec, OWNER)) && old.state != ViewState::Deleting {
                self.release(old);
            }
        }
        let mut all: Vec<_> = self.wanted.vms.iter().collect();
        // Given addresses are taken before the cluster chooses any.
        all.sort_by_key(|(_, (_, vm))| vm.spec.nics.iter().all(|it| it.addresses.is_empty()));
        for &(name, (at, vm)) in &all {
            if !self.state.vms.contains_key(name) {
                self.create(at, name, vm);
            }
        }
        all.sort_by_cached_key(|it| self.awaited(it.0));
        for (name, (at, vm)) in all {
            match self.state.vms.get(name) {
                Some(old) => self.change(at, old, vm),
                None => self.complete(at, name, vm),
            }
        }
    }

    /// The number of VMs that start before a VM.
    fn awaited(&self, name: &VmName) -> usize {
        let (mut seen, mut open) = (BTreeSet::new(), vec![name]);
        while let Some(next) = open.pop() {
            let after =
                self.wanted.vms.get(next).into_iter().flat_map(|it| &it.1.spec.startup.after);
            open.extend(after.filter(|it| seen.insert(*it)));
        }
        seen.len()
    }

    fn check_addresses(&mut self) {
        let mut seen = BTreeMap::new();
        for (name, (at, vm)) in &self.wanted.vms {
            let given = vm.spec.nics.iter().flat_map(|nic| {
                let addresses =
                    nic.addresses.iter().map(move |it| format!("{it} in {}", nic.network));
                addresses.chain(nic.mac.map(|it| it.to_string()))
            });
            for (other, address) in
                given.filter_map(|it| Some((seen.insert(it.clone(), name)?, it)))
            {
                let reason = format!("{other} has the address {address} too: choose another one");
                self.refuse(&format!("{at}/nics"), reason);
            }
        }
    }

    /// Detaches the volumes that an own VM loses, and deletes the VM if the file no longer has it.
    fn release(&mut self, old: &VmView) {
        let (name, kept) = (old.name.as_str(), self.wanted.vms.get(&old.name));
        if kept.is_none() {
            if !self.prunes("vm", name, None) {
                return;
            }
            if old.spec.protect {
                self.refuse("/vms", check::protected(&old.name));
            }
            if !is_off(old) {
                self.step(name, Request::Stop { restarts: false });
            }
        }
        let stays =
            |volume: &VolumeName| kept.is_some_and(|it| it.1.options.volumes.contains(volume));
        for volume in old.volumes.iter().filter(|it| !stays(it)) {
            let file = self.state.volumes.get(volume).and_then(|it| it.file.as_ref());
            if kept.is_none() || self.owns(file) {
                let loss = format!(
                    "lose the volume {volume} while it runs, and any data not yet written to it"
                );
                self.weaken("vm", name, (kept.is_some() && !is_off(old)).then_some(loss));
                self.step(name, Request::Detach(volume.clone()));
                self.users.remove(volume);
            } else {
                self.plan.notes.push(format!("{name} keeps the volume {volume}, which this file has not created: `trilith volume detach {volume}` detaches it"));
            }
        }
        if kept.is_none() {
            self.step(name, Request::TrashVm).probed("/vms");
        }
    }

    /// Runs a check of the API against the state after the steps so far.
    fn check(&mut self, at: &str, rule: impl FnOnce(Known<'_>) -> Vec<Fault>) {
        let (images, nodes, networks) = (&self.images, &self.state.nodes, &self.records);
        // The nodes may have another architecture than this computer, and amd64 permits all hardware.
        let architecture = Architecture::Amd64;
        for fault in rule(Known { images, nodes, vms: &self.names, networks, architecture }) {
            let key = fault.pointer.trim_start_matches("/spec").trim_start_matches("/seed");
            self.plan.faults.push(Fault { pointer: format!("{at}{key}"), ..fault });
        }
    }

    /// The description of a new VM.
    fn marked(&self, vm: &WantedVm) -> Spec {
        let mut spec = vm.spec.clone();
        mark(&mut spec, OWNER, Some(&self.wanted.name));
        mark(&mut spec, SEED, vm.digest.as_ref());
        spec
    }

    /// A description without the objects that do not exist yet.
    fn possible_now(&self, spec: &Spec) -> Spec {
        let (mut spec, state) = (spec.clone(), self.state);
        let is_new =
            |it: &ImageName| self.images.contains_key(it) && !state.images.contains_key(it);
        let disks = spec.disks.iter_mut().map(|it| &mut it.image);
        for image in disks.chain([&mut spec.iso, &mut spec.hardware.second_iso]) {
            image.take_if(|it| is_new(it));
        }
        let comes =
            |nic| self.records.check_card(nic).is_ok() && state.networks.check_card(nic).is_err();
        if spec.nics.iter().any(comes) {
            (spec.nics, spec.hardware.netboot) = (Vec::new(), None);
        }
        spec.startup.after.retain(|it| state.vms.contains_key(it));
        spec
    }

    fn create(&mut self, at: &str, name: &VmName, vm: &WantedVm) {
        let ChangeSeed { ssh_keys, user_data, network_config, .. } = vm.seed.clone();
        let mut request = CreateVms {
            names: vec![name.clone()],
            spec: self.marked(vm),
            seed: SeedRequest { ssh_keys: ssh_keys.unwrap_or_default(), user_data, network_config },
            power: if needs_others(vm) { Power::Off } else { vm.options.power },
            from: None,
            snapshot: None,
        };
        self.check(at, |known| check::create(&request, None, known));
        request.spec.startup.after.clear();
        if let Some(Step { request: Request::AddVms(last), .. }) = self.plan.steps.last()
            && (&last.spec, &last.seed, last.power) == (&request.spec, &request.seed, request.power)
            && last.names.len() < BATCH
        {
            request.names = last.names.iter().chain([name]).cloned().collect();
            self.plan.steps.pop();
        }
        let probe = CreateVms { spec: self.possible_now(&request.spec), ..request.clone() };
        let step = self.step(name.as_str(), Request::AddVms(Box::new(request)));
        step.names = probe.names.iter().map(ToString::to_string).collect();
        step.probe = Some((at.to_owned(), Request::AddVms(Box::new(probe))));
    }

    /// Gives a new VM its volumes and its place in the order of starts, before it runs for the first time.
    fn complete(&mut self, at: &str, name: &VmName, vm: &WantedVm) {
        let spec = self.marked(vm);
        let mut created = spec.clone();
        created.startup.after.clear();
        self.describe(name, &created, &spec);
        self.attach(at, name, vm, &[]);
        if needs_others(vm) && vm.options.power == Power::On {
            self.step(name.as_str(), Request::Start);
        }
    }

    fn describe(&mut self, name: &VmName, old: &Spec, new: &Spec) -> Option<&mut Step> {
        if old == new {
            return None;
        }
        let step = self.step(name.as_str(), Request::ChangeVm(Box::new(new.clone())));
        step.details = differences("vms", old, new);
        Some(step)
    }

    fn change(&mut self, at: &str, old: &VmView, vm: &WantedVm) {
        let (name, first) = (&old.name, self.plan.steps.len());
        if old.state == ViewState::Deleting {
            self.refuse(at, format!("{name} is being deleted: try again afterwards"));
        }
        let mut was = old.spec.clone();
        was.hardware.revision = was.revision();
        let spec = completed(&was, &vm.spec);
        if was != spec {
            self.check(at, |known| check::change(&was, &spec, known));
        }
        self.weaken("vm", name.as_str(), losses::of_vm(&was, &spec));
        let part = check::needs_stop(&was, &spec);
        let stops = self.stop(at, old, vm.options.power, part);
        let is_possible = (part.is_none() || !stops) && self.possible_now(&spec) == spec;
        if let Some(step) = self.describe(name, &was, &spec).filter(|_| is_possible) {
            step.probed(at);
        }
        // The digest follows the settings, so that an interrupted run sends them again.
        let mut seeded = spec.clone();
        // The API adds the key to the label of an older release by itself.
        if label(&spec, SEED) != digests::plain(&vm.seed).as_ref() {
            mark(&mut seeded, SEED, vm.digest.as_ref());
        }
        if seeded != spec {
            let has_script = vm.seed.user_data.as_ref().is_some_and(|it| !it.is_empty());
            let again = "run its user data again at the next boot, if that has changed";
            self.weaken("vm", name.as_str(), has_script.then(|| again.to_owned()));
            let step = self.step(name.as_str(), Request::Seed(vm.seed.clone()));
            if !was.hardware.no_seed {
                step.probed(at);
            }
            self.describe(name, &spec, &seeded);
        }
        self.attach(at, name, vm, &old.volumes);
        if vm.options.power == Power::On && (stops || old.power != Power::On) {
            self.step(name.as_str(), Request::Start);
        }
        self.guard(at, label(&old.spec, OWNER), first);
    }

    /// Returns whether a VM shuts down. `part` is the change for which it must be off.
    fn stop(&mut self, at: &str, old: &VmView, power: Power, part: Option<&str>) -> bool {
        let (name, restarts) = (&old.name, power == Power::On);
        let is_own = self.owns(label(&old.spec, OWNER));
        let keeps_running = restarts && old.power == Power::On;
        if keeps_running && is_own && !self.permits.restart {
            if let Some(part) = part {
                self.refuse(at, format!("{name} must be off to get {part}: add --restart"));
            }
            self.plan.pending.extend(old.needs_restart.then(|| name.clone()));
        }
        let stops = if keeps_running {
            is_own && self.permits.restart && (part.is_some() || old.needs_restart)
        } else {
            !is_off(old)
        };
        if stops {
            self.step(name.as_str(), Request::Stop { restarts });
        }
        stops
    }

    fn attach(&mut self, at: &str, name: &VmName, vm: &WantedVm, present: &[VolumeName]) {
        let at = format!("{at}/volumes");
        if vm.options.volumes.len() > check::MOST_DEVICES {
            self.refuse(&at, format!("a VM has at most {} volumes", check::MOST_DEVICES));
        }
        for volume in vm.options.volumes.iter().filter(|it| !present.contains(it)) {
            let is_ready =
                self.state.volumes.get(volume).is_some_and(|it| it.state == VolumeState::Ready);
            if !is_ready && !self.wanted.volumes.contains_key(volume) {
                self.refuse(&at, format!("there is no volume {volume}: add it to `volumes`"));
            }
            if let Some(other) = self.users.insert(volume.clone(), name.clone()) {
                self.refuse(&at, format!("{other} has the volume {volume}: detach it there"));
            }
            self.step(name.as_str(), Request::Attach(volume.clone()));
        }
    }
}

fn is_off(vm: &VmView) -> bool {
    vm.power != Power::On && vm.state != ViewState::Stopping
}

fn needs_others(vm: &WantedVm) -> bool {
    !vm.options.volumes.is_empty() || !vm.spec.startup.after.is_empty()
}

/// Adds the values that the cluster has set to a description.
fn completed(old: &Spec, wanted: &Spec) -> Spec {
    let mut new = wanted.clone();
    if new.hardware.revision == 0 {
        new.hardware.revision = old.hardware.revision;
    }
    for key in [OWNER, SEED] {
        mark(&mut new, key, label(old, key));
    }
    for (disk, was) in new.disks.iter_mut().zip(&old.disks) {
        (disk.number, disk.copy) = (disk.number.or(was.number), was.copy);
        disk.image = disk.image.take().or_else(|| was.image.clone());
        if disk.pool() == was.pool() {
            disk.pool.clone_from(&was.pool);
        }
    }
    new
}

fn mark(spec: &mut Spec, key: &str, value: Option<&LabelValue>) {
    spec.labels.extend(LabelKey::try_from(key.to_owned()).ok().zip(value.cloned()));
}
