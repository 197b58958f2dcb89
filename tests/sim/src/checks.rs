//! The promises of the product, checked on the true state. Each violation begins with the name of its rule.
//!
//! | rule | promise |
//! |---|---|
//! | `two-qemus` | at most one QEMU of a VM executes and can write or send |
//! | `old-memory` | a suspended QEMU does not continue after another one of its VM has |
//! | `two-primaries` | at most one node answers at the floating address |
//! | `fence-early` | a node is fenced only after it was silent for `fence_after`, or has lost its power |
//! | `fence-storm` | that time begins again when a node returns that fell silent with it |
//! | `fence-needless` | a node that can have no QEMU is not fenced |
//! | `power-early`, `power-drained` | no BMC cuts a server before `boot_time`, or while it is drained |
//! | `vm-ended` | a guest ends only on request, with its node, or after a fault of `fence_after`; never with the UPS's output |
//! | `vm-stuck` | VMs start while the quorums hold, also beside a dead node or a stalled volume |
//! | `all-well` | the overview does not show "All well" during a lasting problem |
//! | `lost-change` | an acknowledged change stays |
//! | `backup-differs` | a finished backup equals its snapshot |
//! | `rebuild-overflows` | no OSD is marked out whose data does not fit on the others |
//! | `rollout-ignores-vm` | no node begins and no rollout ends after a release has broken a VM, until an operator continues |
//! | `panic` | no daemon and no model panics |
//!
//! The modules `settle` and `week` have the rules for the end of a run, and for normal work.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use trilith_types::names::{NodeId, VmId};

use crate::backups::{self, Part};
use crate::cluster::Shape;
use crate::node::{self, Qemu};
use crate::truth::{Truth, primaries};
use crate::world::{State, take_panic, world};
use crate::{api, operator, power};

mod failures; // fences, power cuts, and the ends of guests
mod progress; // states that must not last
mod rollout; // VMs that a release breaks
#[cfg(test)]
mod tests;

use failures::Failures;
use progress::Progress;
use rollout::Rollout;

const SECOND: Duration = Duration::from_secs(1);

/// Whether a VM should run now and does not, although nothing keeps the cluster from starting it.
#[derive(Default)]
struct Waiting(State<bool>);

/// Checks all rules, and returns after the first violation.
pub(crate) async fn watch(shape: &Shape) {
    let world = world();
    let often = async {
        while world.violations.with(|all| all.is_empty()) {
            // A fixed period could always miss the same part of a period of the product.
            sleep(world.millis(100..=300)).await;
            report(take_panic().map(|text| format!("panic: {text}")));
            report(two_qemus(&node::vms::rivals()));
            report(two_primaries(&primaries()));
        }
    };
    tokio::select! {
        () = often => {}
        () = each_second(shape) => {}
    }
}

/// Whether `vm-stuck` measures the time of any VM.
pub(crate) fn is_waiting() -> bool {
    world().model::<Waiting>().0.with(|it| *it)
}

/// Checks the rules whose violations last.
pub(crate) fn check_lasting() {
    report(take_panic().map(|text| format!("panic: {text}")));
    report(operator::lost());
    for (id, stored) in backups::stored() {
        let name = format!("backup {} of {}", id.number, stored.backup.name);
        report(stored.parts.values().find_map(|part| backup_differs(&name, part)));
    }
}

fn report(violations: impl IntoIterator<Item = String>) {
    for violation in violations {
        world().violate(violation);
    }
}

async fn each_second(shape: &Shape) {
    let (mut failures, mut progress) = (Failures::new(shape), Progress::new(shape));
    let (mut last, mut ends, mut cuts) = (Truth::default(), 0, 0);
    let mut rollout = Rollout::default();
    for turn in (0..5).cycle() {
        sleep(SECOND).await;
        let truth = Truth::read();
        tell(&last, &truth);
        report(failures.look(&truth));
        for end in node::ends().into_iter().skip(ends) {
            ends += 1;
            report(failures.end(&end, operator::stops));
        }
        for (id, _) in power::cuts().into_iter().skip(cuts) {
            cuts += 1;
            report(failures.cut(id, &truth));
        }
        report(progress.look(&truth));
        report(rollout.look(&truth));
        world().model::<Waiting>().0.with(|it| *it = progress.is_waiting());
        if turn == 0 {
            check_lasting();
            report(all_well(progress.lasting_problem()).await);
        }
        last = truth;
    }
}

/// Adds the changes of VMs and fences to the story.
fn tell(last: &Truth, truth: &Truth) {
    let world = world();
    for (id, vm) in &truth.records.vms {
        match (last.executing.get(id), truth.executing.get(id)) {
            (old, new) if old == new => {}
            (_, Some(node)) => world.note(format_args!("{} executes on n{node}", vm.name)),
            (_, None) => world.note(format_args!("{} does not execute", vm.name)),
        }
    }
    for node in truth.nodes.keys() {
        match [last, truth].map(|it| it.records.fences.contains_key(node)) {
            [false, true] => world.note(format_args!("n{node} has a fence on record")),
            [true, false] => world.note(format_args!("n{node} is released")),
            _ => {}
        }
    }
}

fn two_qemus(all: &[Qemu]) -> Option<String> {
    let mut active: BTreeMap<&VmId, &Qemu> = BTreeMap::new();
    let mut all = all.iter().filter(|it| it.executes && (it.can_write || it.can_send));
    let (one, other) = all.find_map(|it| Some((active.insert(&it.vm, it)?, it)))?;
    let [one, other] = [one, other].map(|Qemu { node, start, can_write, can_send, .. }| {
        format!("on n{node} (start {start}, can write: {can_write}, can send: {can_send})")
    });
    Some(format!("two-qemus: expected one active QEMU of a VM, but it executes {one} and {other}"))
}

fn two_primaries(all: &[NodeId]) -> Option<String> {
    let [one, other, ..] = all else { return None };
    Some(format!(
        "two-primaries: expected one node at the floating address, but n{one} and n{other} answer"
    ))
}

fn backup_differs(name: &str, Part { volume, content, in_snapshot, .. }: &Part) -> Option<String> {
    (content != in_snapshot).then(|| {
        format!("backup-differs: {name} has content {content} of {volume}, but its snapshot has {in_snapshot}")
    })
}

/// Asks a node for its overview if there is a lasting problem. A later answer could be about a later state.
async fn all_well(problem: Option<String>) -> Option<String> {
    let problem = problem?;
    let node = operator::contact()?;
    let (is_well, headline) = timeout(SECOND, api::headline(node)).await.ok()?.ok()?;
    is_well.then(|| {
        format!("all-well: expected a problem, because {problem}, but n{node} shows `{headline}`")
    })
}
