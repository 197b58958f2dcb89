//! Checks the records of the cluster during the faults. A copy that lags behind must be valid too, so any node is asked.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, from_value};
use trilith_cluster::fencing::Availability;
use trilith_cluster::vms::api::{NodeList, VmList, VmView};
use trilith_tests::api::ask;
use trilith_tests::lab::Lab;
use trilith_types::names::NodeName;

use super::power::Power;

/// The time between two looks.
const PERIOD: Duration = Duration::from_secs(1);

/// The memory of each node for VMs, in bytes.
pub(super) type Rooms = BTreeMap<NodeName, u64>;

/// The rooms of a cluster that has no VMs yet.
pub(super) fn rooms(lab: &Lab) -> Result<Rooms> {
    let list: NodeList =
        from_value(read(lab, "n1", "/v1/nodes").context("n1 does not list the nodes")?)?;
    list.nodes.into_iter().map(|it| Ok((it.name, it.room.context("no room is known")?))).collect()
}

/// Checks until `done` is set. Returns the number of looks that were answered.
pub(super) fn watch(
    lab: &Lab,
    (rooms, power): (&Rooms, &Power),
    done: &AtomicBool,
) -> Result<usize> {
    let mut looks = 0;
    for node in lab.names().into_iter().cycle().take_while(|_| !done.load(Ordering::Relaxed)) {
        if let Some(state) = read(lab, node, "/v1/availability") {
            let state: Availability = from_value(state)?;
            state.fences.iter().try_for_each(|(name, fence)| power.check(name.as_str(), fence))?;
        }
        if let Some(list) = read(lab, node, "/v1/vms") {
            all_fit(rooms, &from_value::<VmList>(list)?.vms)?;
            looks += 1;
        }
        // This takes samples, because a stream of events would end with each fault of its node.
        thread::sleep(PERIOD);
    }
    Ok(looks)
}

/// A VM that moves needs room on both nodes.
fn all_fit(rooms: &Rooms, vms: &[VmView]) -> Result<()> {
    for (node, room) in rooms {
        let is_there = |vm: &&VmView| {
            vm.node.iter().chain(vm.moving.as_ref().map(|it| &it.to)).any(|it| it == node)
        };
        let claimed: u64 = vms.iter().filter(is_there).map(|vm| vm.spec.memory).sum();
        ensure!(
            claimed <= *room,
            "{node} has {room} bytes for VMs, which claim {claimed}: {vms:?}"
        );
    }
    Ok(())
}

/// `None`: the node is off or cut off, or has no records.
fn read(lab: &Lab, node: &str, path: &str) -> Option<Value> {
    let (status, answer) = ask(lab, node, path, &["--max-time", "1"]).ok()?;
    (status == 200).then_some(answer)
}
