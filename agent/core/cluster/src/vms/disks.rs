//! Disks that move to another pool, or leave their VM as volumes. A VM has one such [`Work`] at a time.
//!
//! A move fills a new volume, whose name no earlier try had. The description of the VM always names a volume with all writes:
//!
//! 1. QEMU copies the disk, and writes to both volumes ([`trilith_node::vms::mirror`]). Until both are equal, the move can be
//!    cancelled, and yields to a migration.
//! 2. The controller permits the switch. The agent suspends the VM, and QEMU changes to the new volume.
//! 3. The controller enters the new volume in the description. Only then the agent lets the VM continue.
//!
//! If the start of the VM ends before 3, the new volume is removed. While a VM is off, the controller copies the disk itself.

use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::groups::GroupCommand;
use trilith_types::vms::live::{Live, MirrorOrder, Phase};
use trilith_types::vms::volumes;

use super::decision::View;
use super::volume::Volume;
use super::{Vm, Volumes};
use crate::records::format::NEWEST;
pub use crate::records::stored::vms::disks::{Stage, Work};

#[cfg(test)]
mod tests;

/// The problem of a VM that should start while the controller copies its disk.
pub(super) const AWAITED: &str =
    "it starts when its disk has moved to the other pool, or after `trilith task cancel`";

impl Vm {
    /// The operation with one of its disks, unless it is over.
    pub fn open_disk_work(&self) -> Option<&Work> {
        self.disk_work.as_deref().filter(|it| it.stage != Stage::Over)
    }

    /// Why its disks can be neither changed nor copied now, for people.
    pub fn disks_are_busy(&self) -> Option<String> {
        let (work, name) = (self.open_disk_work()?, &self.name);
        Some(format!("the disks of {name} are changing ({}): try again later", work.progress().1))
    }

    /// The volume that one of its disks is about to become.
    pub fn released_disk(&self) -> Option<&Volume> {
        let Stage::Release(volume) = &self.disk_work.as_ref()?.stage else { return None };
        Some(volume)
    }
}

/// The record with a change of its operation.
#[must_use]
pub fn edited(vm: &Vm, edit: impl FnOnce(&mut Work)) -> Vm {
    let mut next = vm.clone();
    if let Some(work) = next.disk_work.as_deref_mut() {
        edit(work);
    }
    next
}

fn entered(vm: &Vm, stage: Stage) -> Vm {
    edited(vm, |it| (it.stage, it.problem) = (stage, None))
}

/// The record after a move was given up.
pub(super) fn abandoned(vm: &Vm, why: &str) -> Vm {
    let reason = format!("the disk stays in its pool with all data, and can be moved again: {why}");
    edited(&entered(vm, Stage::Clear), |it| it.failed = Some(reason))
}

/// The record whose description names the new volume.
fn committed(vm: &Vm, work: &Work) -> Vm {
    let mut next = entered(vm, Stage::Clear);
    for ((number, _), disk) in vm.spec.numbered_disks().zip(&mut next.spec.disks) {
        if number == work.number {
            disk.clone_from(&work.to);
        }
    }
    next
}

/// The commands that the controller must carry out now. They can be repeated, and do no harm if they come late.
pub fn commands(vm: &Vm) -> Option<Vec<Command>> {
    let work = vm.open_disk_work().filter(|_| vm.format <= NEWEST)?;
    let (from, volume) = (work.from.clone(), work.target(vm));
    let (size, pool) = (work.to.size, work.to.pool.clone());
    let create = Command::Create { volume: volume.clone(), size, pool };
    let command = GroupCommand::Leave { volume: from.clone() };
    let leave = Command::Group { name: volumes::group(&vm.id), command };
    let has_stayed = vm.spec.numbered_disks().any(|(at, it)| it.volume(&vm.id, at) == from);
    Some(match &work.stage {
        Stage::Release(it) => {
            vec![leave, Command::Rename { from, volume: volumes::separate(&it.id) }]
        }
        Stage::Copy => vec![create, Command::Transfer { from, volume }],
        Stage::Prepare => vec![create],
        Stage::Clear if has_stayed => vec![Command::Remove { volume }],
        Stage::Clear => vec![leave, Command::Remove { volume: from }],
        Stage::Mirror | Stage::Switch | Stage::Over => return None,
    })
}

/// The record after the [`commands`] have succeeded.
#[must_use]
pub fn done(vm: &Vm) -> Vm {
    match vm.open_disk_work() {
        Some(work) if work.stage == Stage::Copy => committed(vm, work),
        Some(work) if work.stage == Stage::Prepare => entered(vm, Stage::Mirror),
        _ => entered(vm, Stage::Over),
    }
}

/// The record after one of the [`commands`] has failed.
#[must_use]
pub fn failed(vm: &Vm, reason: &str) -> Vm {
    if vm.open_disk_work().is_some_and(Work::is_revocable) {
        return abandoned(vm, reason);
    }
    edited(vm, |it| it.problem = Some(reason.to_owned()))
}

/// The request to the node of a VM.
pub(super) fn order(vm: &Vm) -> Option<MirrorOrder> {
    let work = vm.open_disk_work().filter(|it| it.start == vm.place.starts)?;
    let (from, to, switches) = (work.from.clone(), work.target(vm), work.stage == Stage::Switch);
    (switches || work.stage == Stage::Mirror).then_some(MirrorOrder { from, to, switches })
}

/// Whether a VM that is off must neither start nor lose its volumes yet.
pub(super) fn holds_up(vm: &Vm) -> bool {
    vm.open_disk_work().is_some_and(|it| it.stage == Stage::Copy)
        || (vm.volumes == Volumes::Deleted && vm.released_disk().is_some())
}

/// Whether a migration must wait. libvirt refuses one while QEMU copies a disk.
pub(super) fn is_mirrored(vm: &Vm, view: &View) -> bool {
    vm.open_disk_work().is_some_and(Work::needs_qemu)
        || live(vm, view).is_some_and(|it| it.done.mirror.is_some())
}

fn live<'a>(vm: &Vm, view: &'a View) -> Option<&'a Live> {
    let seen = view.nodes.get(&vm.place.node)?.report.as_ref()?.vms.get(&vm.id)?;
    (seen.start == vm.place.starts).then_some(&seen.live)
}

/// The record after news from the node, or after a request to which a move yields; `None`: nothing changes.
pub(super) fn followed(vm: &Vm, view: &View) -> Option<Vm> {
    let work = vm.open_disk_work()?;
    if work.is_revocable() && vm.volumes == Volumes::Deleted {
        return Some(abandoned(vm, "the VM was deleted"));
    }
    if !work.needs_qemu() {
        return None;
    }
    if vm.place.is_over(work.start) {
        return Some(abandoned(vm, "the VM has stopped meanwhile"));
    }
    let report = view.nodes.get(&vm.place.node)?.report.as_ref()?;
    if work.is_revocable() && (vm.open_move().is_some() || report.leaving.contains_key(&vm.id)) {
        return Some(abandoned(vm, "the VM had to move to another node"));
    }
    let live = live(vm, view)?;
    match &live.done.mirror.as_ref().filter(|it| it.to == work.target(vm))?.phase {
        Phase::Failed(reason) => Some(abandoned(vm, reason)),
        Phase::Switched => Some(committed(vm, work)),
        Phase::Ready if work.stage == Stage::Mirror => Some(entered(vm, Stage::Switch)),
        _ => (live.mirrored > work.percent).then(|| edited(vm, |it| it.percent = live.mirrored)),
    }
}
