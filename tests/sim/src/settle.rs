//! The quiet end of a run: all work ends, and nothing is left over.
//!
//! | rule | promise |
//! |---|---|
//! | `node-missing` | each node is up and online for VMs, and one is the primary |
//! | `vm-differs` | each VM has the QEMU that its record requires, and no other |
//! | `unfinished` | each task, job, deletion, move, rollout and shutdown ends |
//! | `left-over` | no fence, blocked address, flag of Ceph, snapshot of a backup, or volume or QEMU without a record stays |

use std::time::Duration;

use tokio::time::sleep;
use trilith_cluster::backups::jobs::Job;
use trilith_cluster::records::copy;
use trilith_cluster::vms::storage::only_seeds;
use trilith_cluster::vms::tasks::{Task, TaskState};
use trilith_cluster::vms::{Vm, Volumes};
use trilith_types::vms::volumes;

use crate::node::{self, Qemu};
use crate::operator::{act, has_shut_down, missing_release};
use crate::plan::{Action, Who};
use crate::truth::{Records, primaries, records, should_run};
use crate::world::world;
use crate::{ceph, cluster, power};

/// The time for the slowest work: a rollout gives a node up after 75 minutes, and a backup repeats a step for an hour.
pub(crate) const LIMIT: Duration = Duration::from_hours(2);

/// Waits until nothing remains to be done.
///
/// # Errors
/// The violation, if that takes longer than `limit`. Jobs run one after the other, so the time begins again when their queue
/// is shorter than ever.
pub(crate) async fn wait(limit: Duration) -> Result<(), String> {
    let (mut begin, mut shortest) = (Duration::ZERO, usize::MAX);
    loop {
        let Some((rule, text)) = remaining() else { return Ok(()) };
        let queue = records().folder::<Job>("jobs").filter(Job::is_open).count();
        if queue < shortest {
            (begin, shortest) = (world().elapsed(), queue);
        }
        let time = world().elapsed().saturating_sub(begin);
        if time > limit {
            return Err(format!(
                "{rule}: expected a cluster at rest after {limit:?} without faults, but {text}"
            ));
        }
        sleep(Duration::from_secs(1).max(time / 20)).await;
    }
}

/// Does the work of an operator after faults, and never returns: ends holds and drains, resumes VMs, and repeats a rollout
/// or a backup that has failed.
pub(crate) async fn repair() {
    let mut pause = Duration::from_secs(10);
    loop {
        let records = records();
        let undrain =
            records.drained.iter().map(|id| Action::Undrain { node: Who::Node((*id).into()) });
        let mut actions: Vec<Action> = undrain.collect();
        let suspended = records.vms.values().filter(|vm| vm.control.suspended);
        let numbers = suspended.filter_map(|vm| vm.name.as_str().strip_prefix("vm")?.parse().ok());
        actions.extend(numbers.map(|vm| Action::Resume { vm }));
        actions.extend(has_shut_down().then_some(Action::SwitchOn));
        actions.extend(records.is_held().then_some(Action::EndHold));
        actions.extend(
            (missing_release(&records).is_some() && records.upgrading.is_none())
                .then_some(Action::Upgrade),
        );
        // A job that has failed may leave its snapshot to the next one.
        let jobs: Vec<Job> = records.folder::<Job>("jobs").collect();
        let has_failed = jobs.iter().any(|job| job.view.state == TaskState::Failed)
            && !jobs.iter().any(Job::is_open);
        actions.extend((has_failed && backup_snapshot().is_some()).then_some(Action::Backup));
        for action in actions {
            // The next round repeats it.
            drop(act(action).await);
        }
        sleep(pause).await;
        pause = Duration::from_mins(10).min(pause + pause / 2);
    }
}

/// The first thing that is not at rest, with its rule.
pub(crate) fn remaining() -> Option<(&'static str, String)> {
    let (records, qemus) = (records(), node::qemus());
    let differs = || records.vms.values().find_map(|vm| vm_differs(vm, &qemus));
    missing(&records)
        .map(|text| ("node-missing", text))
        .or_else(|| Some(("vm-differs", differs()?)))
        .or_else(|| Some(("unfinished", unfinished(&records)?)))
        .or_else(|| Some(("left-over", left_over(&records, &qemus)?)))
}

fn missing(records: &Records) -> Option<String> {
    let world = world();
    let is_away =
        |id| !world.server(id).is_up() || node::is_shutting_down(id) || records.is_stopping(id);
    if let Some(id) = world.servers.keys().copied().find(|id| is_away(*id)) {
        return Some(format!("n{id} is down or shuts down ({:?})", world.server(id).power()));
    }
    let offline = cluster::offline().first().map(|id| format!("n{id} is not online for VMs"));
    offline.or_else(|| primaries().is_empty().then(|| "there is no primary".to_owned()))
}

fn vm_differs(vm: &Vm, qemus: &[Qemu]) -> Option<String> {
    let Vm { id, name, place, problem, .. } = vm;
    let own: Vec<&Qemu> = qemus.iter().filter(|qemu| qemu.vm == *id).collect();
    let (is_right, wanted) = if should_run(vm) {
        let works =
            matches!(own[..], [one] if one.node == place.node && one.can_write && one.can_send);
        (works, format!("write and send on n{}", place.node))
    } else {
        (own.is_empty() && place.start.is_none(), "be off".to_owned())
    };
    (!is_right).then(|| {
        format!("{name} should {wanted}, and has the problem {problem:?} and the QEMUs {own:?}")
    })
}

fn unfinished(records: &Records) -> Option<String> {
    let of_vm = |vm: &Vm| {
        let open = [
            (vm.volumes != Volumes::Ready, "creation or deletion"),
            (vm.open_move().is_some() || !vm.targets.nodes.is_empty(), "move"),
            (vm.queued_snapshot().is_some(), "snapshot"),
        ];
        let (_, work) = open.into_iter().find(|(is_open, _)| *is_open)?;
        Some(format!("the {work} of {} has not ended; its problem is {:?}", vm.name, vm.problem))
    };
    let task = || {
        let Task { action, items, .. } =
            records.folder::<Task>("tasks").find(|it| it.state == TaskState::Running)?;
        let item = items.into_iter().find(|item| item.state == TaskState::Running)?;
        Some(format!("the task `{action}` for {} runs: {}", item.name, item.detail))
    };
    let job = || {
        let Job { view, .. } = records.folder::<Job>("jobs").find(Job::is_open)?;
        Some(format!("the job `{}` runs: {}", view.action, view.detail))
    };
    let rollout = || {
        let node = records.upgrading.map_or_default(|id| format!(" on n{id}"));
        Some(format!("the rollout of release {} has not ended{node}", missing_release(records)?))
    };
    let shutdown = || match &records.shutdown {
        Some(it) => Some(format!("the shutdown of the cluster is in the phase {:?}", it.phase)),
        None => power::ups::is_pending().then(|| "the UPS is about to switch off".to_owned()),
    };
    records
        .vms
        .values()
        .find_map(of_vm)
        .or_else(task)
        .or_else(job)
        .or_else(rollout)
        .or_else(shutdown)
}

fn left_over(records: &Records, qemus: &[Qemu]) -> Option<String> {
    let names: Vec<String> = ceph::images().into_keys().collect();
    // The API removes the seed volume of an interrupted creation only at its next start, or after the next such creation.
    let owners: Vec<String> =
        records.vms.keys().chain(&only_seeds(&names)).map(volumes::group).collect();
    let stray = names
        .into_iter()
        .chain(ceph::groups())
        .find(|name| name != copy::VOLUME && !owners.iter().any(|it| name.starts_with(it)));
    let qemu = qemus.iter().find(|qemu| !records.vms.contains_key(&qemu.vm));
    let all = [
        records
            .fences
            .first_key_value()
            .map(|(id, fence)| format!("n{id} has the fence {fence:?}")),
        ceph::blocklist().first().map(|address| format!("Ceph blocks {address}")),
        ceph::flags().first().map(|id| format!("n{id} has the flag noout")),
        ceph::has_nodown().then(|| "Ceph has the flag nodown".into()),
        stray.map(|name| format!("Ceph has {name} without a record")),
        qemu.map(|Qemu { vm, node, .. }| format!("n{node} has a QEMU of {vm} without a record")),
        backup_snapshot(),
    ];
    all.into_iter().flatten().next()
}

/// A snapshot that a backup has taken and not deleted.
fn backup_snapshot() -> Option<String> {
    let is_temporary = |label: &String| {
        label.split(':').next().and_then(trilith_protocol::volumes::snapshots::target).is_some()
    };
    ceph::images().into_iter().find_map(|(name, image)| {
        Some(format!("{name} has the snapshot {}", image.snapshots.into_keys().find(is_temporary)?))
    })
}
