//! The part of a node in the move of a disk (`trilith_cluster::vms::disks`).
//!
//! Each step follows from the present state in libvirt, so the agent and the daemon can restart at any time.

use roxmltree::Node;
use serde::{Deserialize, Serialize};
use trilith_types::names::VmId;
use trilith_types::vms::Order;
use trilith_types::vms::live::{Done, Mirror, Phase};

use super::live::{Action, Hardware};
use super::orders::Desired;
use super::{child, drives};

/// The reason of a failure that libvirt does not keep.
const LOST: &str = "QEMU has ended the copy: see the VM's log in /var/log/libvirt/qemu on its node";

/// libvirt's job that copies a disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// libvirt's name of the disk.
    pub disk: String,
    /// Whether both volumes are equal, and the job is not ending.
    pub is_ready: bool,
}

/// The calls of libvirt for one step. Disks have libvirt's names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Call {
    /// Store [`Done`], then begin to copy a disk to the volume with this definition. After an error, store [`refused`].
    Begin(String, String),
    /// Store [`Done`], suspend the VM, then change a disk to its copy. If that fails, end the job and store [`refused`].
    Switch(String),
    /// End the job of a disk.
    Abort(String),
    /// Store [`Done`].
    Note,
    /// Like [`Action::Resume`].
    Resume,
    /// End QEMU. The VM starts again with the volume in its description.
    Cut,
}

/// Finds the job in libvirt's description of a running VM.
pub(super) fn read(root: Node<'_, '_>) -> Option<Job> {
    child(root, "devices")?.children().find_map(|device| {
        let is_ready = child(device, "mirror")?.attribute("ready") == Some("yes");
        Some(Job { disk: child(device, "target")?.attribute("dev")?.to_owned(), is_ready })
    })
}

/// The result of a [`Call::Begin`] or [`Call::Switch`] that has failed.
#[must_use]
pub fn refused(mut done: Done, reason: &str) -> Done {
    if let Some(mirror) = &mut done.mirror {
        mirror.phase = Phase::Failed(reason.to_owned());
    }
    done
}

/// The next step, and the result to store with it.
pub(super) fn next(
    (id, hardware): (&VmId, &Hardware),
    done: &Done,
    order: Option<&Order>,
    desired: &Desired,
) -> Option<(Action, Done)> {
    let is_recorded =
        done.mirror.as_ref().zip(order).is_some_and(|(it, order)| has_volume(id, order, &it.to));
    if done.is_held() && !hardware.paused && !is_recorded {
        // After `virsh resume`, it writes to a volume that is removed if QEMU ends now.
        return Some((Action::Suspend, done.clone()));
    }
    let order = order?;
    let (to, (call, phase)) = if let Some(mirror) = &done.mirror {
        (&mirror.to, follow(id, hardware, mirror, order)?)
    } else {
        // A disk that has grown must have its size in QEMU first.
        let is_current = order.control.changes <= done.control.changes;
        let wanted = order.mirror.as_ref().filter(|_| is_current)?;
        let source = drives::source(&wanted.to, desired);
        let xml = format!("<disk type='network'><driver type='raw'/>{source}</disk>");
        let step = match hardware.disks.get(&wanted.from) {
            Some(disk) => (Call::Begin(disk.clone(), xml), Some(Phase::Begun)),
            None => (Call::Note, Some(Phase::Failed("the VM needs a restart first".into()))),
        };
        (&wanted.to, step)
    };
    // The agent holds back a step with the same text as an earlier one.
    let verb = match (&call, &phase) {
        (Call::Abort(_), _) => "abort",
        (Call::Cut, _) => "end QEMU after an unclear switch to",
        (_, Some(Phase::Begun)) => "begin",
        (_, Some(Phase::Ready)) => "offer",
        (_, Some(Phase::Held)) => "switch to",
        (_, Some(Phase::Switched)) => "confirm",
        (_, Some(Phase::Failed(_))) => "give up",
        (_, None) => "conclude",
    };
    let mirror = phase.map(|phase| Box::new(Mirror { to: to.clone(), phase }));
    let mut next = Done { mirror, ..done.clone() };
    next.control.suspended = next.is_held() || (done.control.suspended && call != Call::Resume);
    Some((Action::Mirror(call, format!("{verb} the copy {to} of")), next))
}

/// Whether the description of a VM names this volume.
fn has_volume(id: &VmId, order: &Order, volume: &str) -> bool {
    order.spec.numbered_disks().any(|(number, disk)| disk.volume(id, number) == volume)
}

/// The next call for a copy that has begun, with the phase after it.
fn follow(
    id: &VmId,
    hardware: &Hardware,
    Mirror { to, phase }: &Mirror,
    order: &Order,
) -> Option<(Call, Option<Phase>)> {
    if hardware.disks.contains_key(to) {
        if has_volume(id, order, to) {
            let resumes = *phase == Phase::Switched && !order.control.suspended;
            return Some((if resumes { Call::Resume } else { Call::Note }, None));
        }
        return (*phase == Phase::Held).then_some((Call::Note, Some(Phase::Switched)));
    }
    let has_failed = matches!(phase, Phase::Failed(_));
    match (&hardware.mirror, order.mirror.as_ref().filter(|it| it.to == *to)) {
        // If libvirt has crashed during the switch, it names the former volume although QEMU uses the new one.
        (None, _) if *phase == Phase::Held => Some((Call::Cut, Some(Phase::Held))),
        (None, None) => Some((Call::Note, None)),
        (Some(job), None) => Some((Call::Abort(job.disk.clone()), Some(phase.clone()))),
        _ if has_failed => None,
        (None, Some(_)) => Some((Call::Note, Some(Phase::Failed(LOST.into())))),
        (Some(job), Some(wanted)) if job.is_ready && wanted.switches => {
            Some((Call::Switch(job.disk.clone()), Some(Phase::Held)))
        }
        (Some(job), Some(_)) => {
            (job.is_ready && *phase == Phase::Begun).then_some((Call::Note, Some(Phase::Ready)))
        }
    }
}
