//! Waits for the moments that a plan names, on the true state.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;
use trilith_cluster::vms::Vm;

use crate::plan::Cue;
use crate::truth::{records, should_run};
use crate::world::world;
use crate::{checks, cluster, faults, node};

const SECOND: Duration = Duration::from_secs(1);
/// The time between two looks for a change.
const GLANCE: Duration = Duration::from_millis(100);

/// Returns at the cue, which may be never.
pub(super) async fn wait(cue: Cue) {
    let qemus = || node::qemus().into_iter();
    match cue {
        Cue::Qemu => addition(|| qemus().map(|it| (it.vm, it.node)).collect()).await,
        Cue::Execution => {
            addition(|| qemus().filter(|it| it.executes).map(|it| (it.vm, it.node)).collect())
                .await;
        }
        Cue::Fence => addition(|| records().fences.keys().copied().collect()).await,
        Cue::Offline => addition(|| cluster::offline().into_iter().collect()).await,
        Cue::Online => {
            let online = || {
                let offline = cluster::offline();
                world().servers.keys().copied().filter(|id| !offline.contains(id)).collect()
            };
            addition(online).await;
        }
        Cue::Running => state(|| all_run(|_| true)).await,
        Cue::Coped => state(|| !checks::is_waiting()).await,
        Cue::Rest => state(is_at_rest).await,
    }
}

/// Waits until a set gains a member.
async fn addition<T: Ord>(read: impl Fn() -> BTreeSet<T>) {
    let mut last = read();
    loop {
        sleep(GLANCE).await;
        let now = read();
        if !now.is_subset(&last) {
            return;
        }
        last = now;
    }
}

async fn state(holds: impl Fn() -> bool) {
    while !holds() {
        sleep(SECOND).await;
    }
}

/// Whether each VM that should and can execute does so, and passes a test.
fn all_run(passes: impl Fn(&Vm) -> bool) -> bool {
    let (records, qemus, stalled) = (records(), node::qemus(), faults::present().stalled);
    let is_due =
        |vm: &&Vm| should_run(vm) && !vm.control.suspended && !stalled.contains(vm.name.as_str());
    let mut due = records.vms.values().filter(is_due);
    due.all(|vm| passes(vm) && qemus.iter().any(|it| it.vm == vm.id && it.executes))
}

fn is_at_rest() -> bool {
    let (records, excused) = (records(), faults::nodes_with_faults());
    all_run(|vm| vm.open_move().is_none())
        && records.fences.keys().all(|id| excused.contains(id))
        && cluster::offline().iter().all(|id| excused.contains(id))
}
