//! Decides the next work for a replica, and when a replicated VM may start.

use std::time::Duration;

use trilith_protocol::clock::Time;
use trilith_types::vms::Power;

use super::peers::{Peer, WithoutPeer};
use super::{Replica, Role, Stage};
use crate::records::format::FOURTEENTH;
use crate::vms::{Vm, Volumes};

/// The time for which a peer is asked before a VM starts without its answer.
pub const PATIENCE: Duration = Duration::from_secs(10);

/// Seconds for which a promoted VM has the storage to itself.
const BOOT: u64 = 30;

/// Work for a replica. Each step can be repeated, also on another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Takes snapshots, unless a round is open, and sends them.
    Send,
    /// Stops the VM for its move.
    Stop,
    /// Hands the VM over to the peer.
    HandOver,
    /// Turns the volumes of the VM into a store.
    Demote,
    /// Turns a seal into the VM.
    Promote,
    /// Ends the replication of a VM that was deleted.
    End,
    /// Removes snapshots, stores and the record.
    Remove,
    /// Creates or deletes the copy at this position.
    Copy(usize),
    /// Removes a store from before a promotion. This step must end as soon as it is no longer due, because it has the volumes of
    /// the VM open, which prevents a start.
    Flatten,
}

/// The steps that are due. They can run at the same time, but only one at each position. `passed`: a time that has
/// certainly passed.
pub fn next(replica: &Replica, vm: Option<&Vm>, now: u64, passed: u64) -> [Option<Step>; 3] {
    if replica.format > FOURTEENTH {
        return [None; 3];
    }
    let copy = replica
        .copies
        .iter()
        .position(|it| replica.ends(it, passed) || !it.exists && replica.role != Role::Demoting);
    let flattens = !replica.former_stores.is_empty()
        && replica.kept.is_empty()
        && !replica.is_cloning()
        && replica.source().is_some_and(|it| it.moving.is_none())
        && now.abs_diff(replica.since) >= BOOT
        && vm.is_some_and(is_calm);
    [main(replica, vm, now), copy.map(Step::Copy), flattens.then_some(Step::Flatten)]
}

fn main(replica: &Replica, vm: Option<&Vm>, now: u64) -> Option<Step> {
    let source = match &replica.role {
        Role::Source(source) => source,
        Role::HandingOver { .. } => return Some(Step::HandOver),
        Role::Demoting => return Some(Step::Demote),
        Role::Promoting(_) => return Some(Step::Promote),
        Role::Removing => return replica.copies.is_empty().then_some(Step::Remove),
        Role::Standby | Role::Superseded { .. } => return None,
    };
    let Some(vm) = vm.filter(|vm| vm.volumes != Volumes::Deleted) else { return Some(Step::End) };
    // A time in the future is from a clock that was wrong.
    let is_old =
        replica.seals.last().is_none_or(|it| now.abs_diff(it.created) >= replica.terms.every);
    match replica.stage() {
        _ if vm.volumes != Volumes::Ready || vm.rolls_back() || vm.open_disk_work().is_some() => {
            None
        }
        Some(Stage::Ready) => Some(Step::Stop),
        Some(Stage::Last { .. }) => vm.is_off().then_some(Step::Send),
        Some(Stage::Copying(_)) => Some(Step::Send),
        None => (is_old || source.open.is_some() || source.request.is_some()).then_some(Step::Send),
    }
}

/// Whether the controller has no work for a VM.
fn is_calm(vm: &Vm) -> bool {
    (vm.power == Power::On) == vm.place.start.is_some()
        && vm.volumes == Volumes::Ready
        && vm.problem.is_none()
        && vm.open_move().is_none()
        && vm.open_disk_work().is_none()
        && !vm.rolls_back()
}

/// Whether a VM waits only for the permission to start.
pub fn awaits_permission(vm: &Vm) -> bool {
    vm.power == Power::On
        && vm.place.start.is_none()
        && !vm.is_locked()
        && vm.awaited_peer().is_some()
}

/// Whether the VM of a replica may start although the peer has not answered for the time `silence`.
///
/// After an outage of this site, the peer has probably promoted its copy, so the VM waits for the peer or a person. There was
/// none if the `boot` of this node is in [`Peer::boots`], or began before the last seal, at which the peer was still the standby.
pub fn starts_alone(
    replica: &Replica,
    peer: &Peer,
    silence: Duration,
    boot: &str,
    time: Time,
) -> bool {
    let this_boot = time.now.saturating_sub(time.steady)..=time.now;
    let had_no_outage = peer.boots.contains(boot)
        || replica.seals.last().is_none_or(|seal| this_boot.contains(&seal.created));
    peer.rules.without_peer == WithoutPeer::Start && silence >= PATIENCE && had_no_outage
}
