//! The VMs of the nodes: the true state of their QEMUs, and the programs that start, stop and move them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use trilith_controller::relay::{Agents, PROGRAM};
use trilith_host::Parts;
use trilith_types::names::{NodeId, VmId};
use trilith_types::status::SubjectStatus;
use trilith_types::version::Version;

use super::drain;
use super::libvirt::{self, Libvirt};
use crate::keeper;
use crate::world::server::Server;
use crate::world::units::{Model, Unit};
use crate::world::{State, world};

mod adapter; // observations and steps of the subject `vms`
mod agent; // the loops of the subjects `libvirt` and `vms`
#[cfg(test)]
mod tests;

/// The status of the agent's subjects, by their names.
pub type Subjects = BTreeMap<String, SubjectStatus>;

/// A QEMU process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Qemu {
    /// Its node.
    pub node: NodeId,
    /// Its VM.
    pub vm: VmId,
    /// The number of its start.
    pub start: u64,
    /// Whether its CPUs run: libvirt has not paused them, and the keeper has not frozen the process.
    pub executes: bool,
    /// Whether it executes, and Ceph would accept a write.
    pub can_write: bool,
    /// Whether it executes, and nftables lets its frames out.
    pub can_send: bool,
}

/// The end of a guest. The end of a QEMU whose guest continues on another node is none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct End {
    /// Its VM.
    pub vm: VmId,
    /// Its node.
    pub node: NodeId,
    /// The time since the beginning of the run.
    pub time: Duration,
    /// The reason.
    pub why: Why,
}

/// The reason for an [`End`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Why {
    /// Its OS was asked to shut down, and has done so.
    Shutdown,
    /// libvirt has switched it off on request.
    Destroyed,
    /// The agent has ended it after a migration that was interrupted in its last step.
    Abandoned,
    /// [`kill_qemu`] has ended it.
    Killed,
    /// Its server has lost its power, or has halted.
    ServerDown,
}

/// The behaviour and the ends of the guests of all nodes.
pub(super) struct Guests {
    /// The time that a shutdown takes, in milliseconds.
    pub(super) shutdown: State<RangeInclusive<u64>>,
    /// The time that the copy of the memory takes, in milliseconds.
    pub(super) migration: State<RangeInclusive<u64>>,
    /// The VM whose QEMU refuses to move.
    pub(super) fixed: State<Option<VmId>>,
    /// The VM that new releases break, with the last release on which its guest agent runs.
    broken: State<Option<(VmId, Version)>>,
    pub(super) ends: State<Vec<End>>,
}

impl Default for Guests {
    fn default() -> Self {
        let (shutdown, migration) = (State::new(1_000..=20_000), State::new(500..=10_000));
        Self {
            shutdown,
            migration,
            fixed: State::default(),
            broken: State::default(),
            ends: State::default(),
        }
    }
}

/// The units `libvirt` and `drain`.
pub fn units(_: &Server) -> Vec<Unit> {
    let second = Duration::from_secs(1);
    let restart = Duration::from_millis(400);
    vec![
        Unit { name: "libvirt", after: second, restart, run: || Box::pin(libvirt::serve()) },
        Unit { name: "drain", after: second, restart: second, run: || Box::pin(drain::serve()) },
    ]
}

/// Gives a process the way to the agents of the coordinators.
pub fn provide(parts: &Parts) {
    parts.add::<dyn Agents>(Arc::new(drain::relay::Coordinators));
}

/// The model of `trilith-drain between`.
pub fn program(path: &str) -> Option<Model> {
    (path == PROGRAM).then_some(drain::relay::between as Model)
}

/// Runs the subjects `libvirt` and `vms`, and never returns. The process `agent` must run it.
pub async fn reconcile() {
    agent::run().await;
}

/// The status of these two subjects in the present boot. It changes only if a state or the details do.
pub fn status(node: NodeId) -> watch::Receiver<Subjects> {
    world().server(node).model::<agent::Report>().0.subscribe()
}

/// Moves the VMs of a node away or shuts them down, as `trilith-shutdown.service` does before the other units stop. It
/// also returns if the server goes down.
pub async fn shut_down(node: NodeId) {
    drain::shutdown::run(node).await;
}

/// Sets the times that a guest needs for its shutdown, and for the copy of its memory, in milliseconds.
pub fn set_guests(shutdown: RangeInclusive<u64>, migration: RangeInclusive<u64>) {
    let guests = world().model::<Guests>();
    guests.shutdown.with(|range| *range = shutdown);
    guests.migration.with(|range| *range = migration);
}

/// Makes the QEMU of a VM refuse all migrations.
pub fn fix(vm: VmId) {
    world().model::<Guests>().fixed.with(|it| *it = Some(vm));
}

/// Keeps the guest agent of a VM from running on releases after this one, or ends that fault.
pub(crate) fn set_broken(broken: Option<(VmId, Version)>) {
    world().model::<Guests>().broken.with(|it| *it = broken);
}

/// The VM that new releases break.
pub(crate) fn broken() -> Option<VmId> {
    world().model::<Guests>().broken.with(|it| it.as_ref().map(|(vm, _)| vm.clone()))
}

/// Whether the release of a node breaks a VM.
pub(crate) fn is_broken(node: NodeId, vm: &VmId) -> bool {
    let broken = world().model::<Guests>().broken.with(|it| it.clone());
    broken.is_some_and(|(broken, last_good)| broken == *vm && super::release(node) > last_good)
}

/// The QEMUs on all servers, each with its VM and the number of its start.
fn processes() -> Vec<(Libvirt, VmId, u64)> {
    let mut all = Vec::new();
    for server in world().servers.values().filter(|it| it.is_up()) {
        let libvirt = Libvirt::of(server.id);
        all.extend(libvirt.processes().into_iter().map(|(vm, start)| (libvirt.clone(), vm, start)));
    }
    all
}

/// Asks Ceph and nftables about a QEMU, which takes most of the time of [`qemus`].
fn examine(libvirt: &Libvirt, vm: VmId, start: u64) -> Qemu {
    let (node, executes) = (libvirt.node, libvirt.executes(&vm));
    let can_write = executes && libvirt.can_write(&vm);
    let can_send = executes && keeper::can_send(node, &vm);
    Qemu { node, vm, start, executes, can_write, can_send }
}

/// The QEMUs on all servers.
pub fn qemus() -> Vec<Qemu> {
    processes().into_iter().map(|(libvirt, vm, start)| examine(&libvirt, vm, start)).collect()
}

/// The QEMUs of the VMs that have more than one.
pub fn rivals() -> Vec<Qemu> {
    let all = processes();
    let mut counts: BTreeMap<&VmId, usize> = BTreeMap::new();
    for (_, vm, _) in &all {
        *counts.entry(vm).or_default() += 1;
    }
    let rivals = all.iter().filter(|(_, vm, _)| counts[vm] > 1);
    rivals.map(|(libvirt, vm, start)| examine(libvirt, vm.clone(), *start)).collect()
}

/// The VMs whose CPUs run, with their nodes.
pub fn executing() -> BTreeMap<VmId, NodeId> {
    let all = processes().into_iter().filter(|(libvirt, vm, _)| libvirt.executes(vm));
    all.map(|(libvirt, vm, _)| (vm, libvirt.node)).collect()
}

/// The VMs that have a QEMU on a node. Unlike [`qemus`], it asks no other model.
pub fn qemus_on(node: NodeId) -> Vec<VmId> {
    Libvirt::of(node).processes().into_iter().map(|(vm, _)| vm).collect()
}

/// Ends the QEMU of a VM on a node, if there is one, as SIGKILL does.
pub fn kill_qemu(node: NodeId, vm: &VmId) {
    Libvirt::of(node).end(vm, Why::Killed);
}

/// The ends of guests so far.
pub fn ends() -> Vec<End> {
    world().model::<Guests>().ends.with(|ends| ends.clone())
}
