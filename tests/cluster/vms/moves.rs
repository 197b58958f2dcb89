//! Moves VMs to other nodes while they run, and drains a node.

use std::time::Instant;

use anyhow::{Result, bail, ensure};
use trilith_cluster::vms::api::{ViewState, VmView};
use trilith_tests::lab::Lab;
use trilith_tests::quorums::PATIENCE;

use super::{LIKE, SOON, count, process, refused, trilith, vm, vms};
use crate::say;

/// The node that all VMs move to, and then leave.
const NODE: &str = "n4";

/// Moves the VMs `c1` to `c4`, of which one is off in the meantime.
pub(crate) fn vms_run_on_while_they_leave_a_drained_node(lab: &Lab) -> Result<()> {
    let before = count(lab, "c1")?;
    let since = Instant::now();
    println!("{}", trilith(lab, &format!("vm move c{{1..4}} --to {NODE}"))?);
    say("4 VMs have moved to one node", since);
    ensure!(there(lab)?.len() == 4, "{:?}", vms(lab)?);
    trilith(lab, "vm stop --now c2")?;
    let plan = trilith(lab, &format!("node {NODE} drain --plan --json"))?;
    ensure!(serde_json::from_str::<Vec<VmView>>(&plan)?.len() == 4, "{plan}");
    ensure!(there(lab)?.len() == 4, "a plan has moved VMs");
    let since = Instant::now();
    println!("{}", trilith(lab, &format!("node {NODE} drain"))?);
    say("they have left it", since);
    ensure!(there(lab)?.is_empty(), "{:?}", vms(lab)?);
    let after = count(lab, "c1")?;
    ensure!(after >= before, "c1 has started again: it counted to {before}, and now to {after}");
    for name in ["c1", "c3", "c4"] {
        process(lab, &vm(lab, name)?)?;
    }
    a_drained_node_gets_no_vms(lab)
}

fn a_drained_node_gets_no_vms(lab: &Lab) -> Result<()> {
    let list = || trilith(lab, "vm list");
    ensure!(list()?.contains("is drained"));
    trilith(lab, "vm start c2")?;
    let create = || trilith(lab, &format!("vm create f{{1..8}} {LIKE} --spread --plan --json"));
    let shown = format!("\"node\": \"{NODE}\"");
    ensure!(there(lab)?.is_empty() && !create()?.contains(&shown));
    let Err(refused) = trilith(lab, &format!("vm move c1 --to {NODE}")) else {
        bail!("a VM has moved to a drained node")
    };
    ensure!(format!("{refused:#}").contains("is drained"), "{refused:#}");
    trilith(lab, &format!("node {NODE} undrain"))?;
    ensure!(!list()?.contains("is drained") && create()?.contains(&shown));
    trilith(lab, "vm balance")?;
    ensure!(there(lab)?.len() == 1, "the group is not spread again: {:?}", vms(lab)?);
    ensure!(trilith(lab, "vm balance --plan")? == "no VMs to move\n");
    Ok(())
}

/// The libvirt of the new node refuses the connection, so the live migration fails.
pub(super) fn a_vm_that_cannot_move_stays_or_restarts(lab: &Lab) -> Result<()> {
    trilith(lab, &format!("vm create m1 {LIKE} --on n3 --on {NODE}"))?;
    trilith(lab, "vm move m1 --to n3")?;
    let (old, new) = (lab.node("n3")?, lab.node(NODE)?);
    new.shell(
        "nft 'add table inet test; add chain inet test in { type filter hook input priority -9; }; \
         add rule inet test in tcp dport 16514 reject with tcp reset'",
    )?;
    let before = process(lab, &vm(lab, "m1")?)?;
    refused(lab, "vm move m1", "could not be moved")?;
    ensure!(process(lab, &vm(lab, "m1")?)? == before, "it has not run on");
    trilith(lab, "vm move m1 --fallback restart --detach")?;
    let has_state = |state: ViewState, node: &str| {
        let now = vm(lab, "m1")?;
        ensure!(
            now.state == state && now.node.as_ref().is_some_and(|it| it.as_str() == node),
            "{now:?}"
        );
        Ok(())
    };
    old.until("it is asked to shut down", SOON, || has_state(ViewState::Stopping, "n3"))?;
    // The boot sector does not react, and the cluster would wait for 90 seconds.
    old.shell("virsh destroy m1")?;
    new.until("it runs on its new node", PATIENCE, || has_state(ViewState::Running, NODE))?;
    process(lab, &vm(lab, "m1")?)?;
    new.shell("nft delete table inet test")?;
    trilith(lab, "vm delete --yes --purge m1").map(drop)
}

/// The VMs on the node.
fn there(lab: &Lab) -> Result<Vec<VmView>> {
    let mut vms = vms(lab)?;
    vms.retain(|vm| vm.node.as_ref().is_some_and(|node| node.as_str() == NODE));
    Ok(vms)
}
