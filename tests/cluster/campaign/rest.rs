//! Brings the cluster to rest after faults, and checks what it has done about them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::vms::api::{ViewState, VmView};
use trilith_tests::failover::{is_ready, state};
use trilith_tests::lab::{Container, Lab};
use trilith_tests::quorums::{all_formed, nodes};

use super::faults::{Kind, Round};
use super::guests::Guests;
use crate::vms::{node, process, processes, vms};

/// The longest wait for the cluster to come to rest.
const REST: Duration = Duration::from_mins(6);
/// The longest wait for a write of a VM that runs.
const WRITES: Duration = Duration::from_secs(15);

/// The number of floating addresses in the cluster file. Each ends with 250.
const FLOATING: usize = 2;

/// A VM in a cluster at rest.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) node: String,
    /// The number of its boot.
    pub(super) boot: u32,
}

/// The VMs, by their names.
pub(super) type Places = BTreeMap<String, Place>;

/// The place of a VM. Fails unless it runs on the node of its record, and writes.
pub(super) fn place(lab: &Lab, guests: &Guests, vm: &VmView) -> Result<Place> {
    ensure!(vm.state == ViewState::Running && vm.moving.is_none(), "{vm:?}");
    let (name, node) = (vm.name.as_str(), node(lab, vm)?);
    ensure!(processes(&node, vm)?.len() == 1, "{name} does not run on the node of its record");
    let before = guests.last(name);
    let last = node.until(&format!("{name} writes"), WRITES, || {
        Some(guests.last(name)).filter(|last| *last != before).context("it does not")
    })?;
    Ok(Place { node: node.name().to_owned(), boot: last.boot })
}

/// The places of all VMs. Fails unless all is well, and no VM has a second process.
pub(super) fn places(lab: &Lab, guests: &Guests) -> Result<Places> {
    is_ready(lab)?;
    let mut places = Places::new();
    for vm in vms(lab)? {
        places.insert(vm.name.to_string(), place(lab, guests, &vm)?);
        process(lab, &vm)?;
    }
    // A fence may have been on its way.
    let primary = is_ready(lab)?;
    for node in lab.nodes() {
        let found = node.shell("ip -brief address")?.matches("250/").count();
        let expected = if node.name() == primary.name() { FLOATING } else { 0 };
        ensure!(found == expected, "{} has {found} floating addresses", node.name());
    }
    Ok(places)
}

/// Switches on all nodes that are off or restart, and waits until all is well. Fails if the cluster has done more than the
/// faults permit.
pub(super) fn reach(lab: &Lab, guests: &Guests, round: &Round, before: &Places) -> Result<Places> {
    let (mut were_off, mut proofs) = (BTreeSet::new(), Vec::new());
    let after = lab.node("n4")?.until("the cluster is at rest", REST, || {
        // A container that restarts stays off.
        let off: Vec<&str> = lab.nodes().filter(|it| !it.is_on()).map(|it| it.name()).collect();
        if !off.is_empty() && !round.has(Kind::Move) {
            proofs.push(vms_left_after_a_fence(lab, &off, before));
        }
        were_off.extend(off.iter().copied());
        off.into_iter().try_for_each(|name| lab.start(name))?;
        places(lab, guests)
    })?;
    proofs.into_iter().collect::<Result<()>>()?;
    for name in &were_off {
        let has_reason = round.cuts_power_of(name) || (round.silences(name) && !round.is_held);
        ensure!(has_reason, "{name} was fenced without a reason");
    }
    for (name, old) in before {
        let new = after.get(name).with_context(|| format!("{name} is gone"))?;
        let starts = usize::try_from(new.boot.checked_sub(old.boot).context("a boot is lost")?)?;
        let has_failed = were_off.contains(old.node.as_str());
        // A fault during a move may end the VM, on either node.
        let is_moved = round.has(Kind::Move) || round.brings_to_bmc(name);
        let most = if has_failed || is_moved { were_off.len() } else { 0 };
        let most = most.max(usize::from(is_moved && round.faults.len() > 1));
        ensure!(starts <= most, "{name} was started {starts} times: {old:?}, {new:?}");
        let may_leave = is_moved || (has_failed && !round.is_held);
        ensure!(may_leave || new.node == old.node, "{name} has left its node: {old:?}, {new:?}");
    }
    if !were_off.is_empty() {
        all_formed(lab)?;
    }
    Ok(after)
}

/// Checks that each of these nodes which has lost a VM is fenced, and that Ceph still blocks it. Without most coordinators
/// there is no answer, and nothing to check.
fn vms_left_after_a_fence(lab: &Lab, off: &[&str], before: &Places) -> Result<()> {
    let alive: Vec<_> = nodes(lab)?.into_iter().filter(Container::is_on).collect();
    let [asked, _, ..] = &alive[..] else { return Ok(()) };
    // The records of the VMs are read first, because a fence is older than their change.
    let (Ok(all), Ok(state)) = (vms(lab), state(lab)) else { return Ok(()) };
    let has_left = |vm: &VmView| {
        let old = before.get(vm.name.as_str())?.node.as_str();
        (off.contains(&old) && vm.node.as_ref()?.as_str() != old).then_some(old)
    };
    for name in all.iter().filter_map(has_left).collect::<BTreeSet<_>>() {
        let fence = state.fences.iter().find(|(node, _)| node.as_str() == name).map(|it| it.1);
        let fence = fence.filter(|it| it.network.is_some() && it.storage.is_some());
        let fence =
            fence.with_context(|| format!("a VM has left {name} without a fence: {state:?}"))?;
        let blocked = asked.shell("timeout 120 ceph osd blocklist ls")?;
        for address in fence.addresses.iter().map(|it| format!("{}/0 ", SocketAddr::new(*it, 0))) {
            ensure!(blocked.contains(&address), "Ceph does not block {address}: {blocked}");
        }
    }
    Ok(())
}
