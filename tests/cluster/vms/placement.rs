//! Tests the keys of the cluster file for the placement of VMs.

use anyhow::{Result, ensure};
use trilith_tests::api::ask;
use trilith_tests::command::run;
use trilith_tests::lab::Lab;
use trilith_tests::quorums::PATIENCE;

use super::{LIKE, refused, trilith};

/// n1 stops taking VMs, and the other three keep room for the VMs of one of them.
pub(super) fn memory_is_reserved_and_a_node_takes_no_vms(lab: &Lab) -> Result<()> {
    let (_, list) = ask(lab, "n1", "/v1/nodes", &[])?;
    let nodes = || list["nodes"].as_array().into_iter().flatten();
    ensure!(nodes().all(|node| node["load"].as_u64() > Some(0)), "no load is reported: {list}");
    // Each node has room for one such VM, and not for two.
    let memory = nodes().filter_map(|node| node["room"].as_u64()).max().unwrap_or(0) * 3 / 5;
    let like = LIKE.replace("16MiB", &format!("{}MiB", memory >> 20));
    let plan = |count: u8| format!("vm create r{{1..{count}}} {like} --plan");
    trilith(lab, &plan(4))?;
    lab.cluster().edit(|file| {
        file["nodes"][0]["runs_vms"] = false.into();
        file["vms"]["survive"] = 1.into();
    })?;
    lab.inside(|| run(&mut lab.cluster().apply(&[])?))?;
    lab.node("n1")?.until("the API has the new settings", PATIENCE, || {
        refused(lab, &plan(4), "n1 runs no VMs")?;
        refused(lab, &plan(3), "would have no room on the other nodes")?;
        trilith(lab, &plan(2))?;
        let (_, list) = ask(lab, "n1", "/v1/nodes", &[])?;
        ensure!(list["nodes"][0]["room"] == 0, "a rollout would move VMs to n1: {list}");
        Ok(())
    })
}
