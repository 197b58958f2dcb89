//! Times from a failure until the floating address answers and a VM runs again, in a cluster in containers.

use std::time::Instant;

use anyhow::{Context as _, Result};
use trilith_tests::api::{COUNTER, cluster, trilith};
use trilith_tests::failover::{bring_back, ready, runs_elsewhere};
use trilith_tests::floating::during_takeover;
use trilith_tests::lab::{Container, Lab};

use crate::table::{Table, milliseconds, seconds};

pub(crate) fn figures(table: &mut Table, rounds: usize) -> Result<()> {
    let lab = &cluster()?;
    trilith(lab, &format!("vm create one {COUNTER}"))?;
    keeper(table, &ready(lab)?)?;
    let [mut planned, mut crashed, mut hypervisor, mut coordinator] = <[Vec<f64>; 4]>::default();
    for _ in 0..rounds {
        let new = if ready(lab)?.name() == "n2" { "n3" } else { "n2" };
        let seen =
            during_takeover(lab, || trilith(lab, &format!("cluster primary {new}")).map(drop))?;
        planned.push(seen.longest_gap().as_secs_f64());
        let seen = during_takeover(lab, || kill(lab, new).map(|time| coordinator.push(time)))?;
        crashed.push(seen.longest_gap().as_secs_f64());
        bring_back(lab, new)?;
        hypervisor.push(kill(lab, "n4")?);
        bring_back(lab, "n4")?;
    }
    table.add(
        "planned handover: the address is silent, in steps of 5 ms",
        &milliseconds(&planned),
        "300 ms",
    );
    table.add("power cut of the primary: the address is silent", &seconds(&crashed), "3 s");
    table.add("  until QEMU runs on another node", &seconds(&coordinator), "20 s");
    table.add("power cut of a hypervisor: the same", &seconds(&hypervisor), "15 s");
    Ok(())
}

/// Cuts the power of a node with the VM. Returns the seconds until its QEMU runs elsewhere.
fn kill(lab: &Lab, node: &str) -> Result<f64> {
    trilith(lab, "vm start one")?;
    trilith(lab, &format!("vm move one --to {node}"))?;
    let vm = serde_json::from_str(&trilith(lab, "vm show one --json")?)?;
    let since = Instant::now();
    lab.kill(node)?;
    Ok(runs_elsewhere(lab, &vm, node, since)?.as_secs_f64())
}

fn keeper(table: &mut Table, primary: &Container<'_>) -> Result<()> {
    let process = format!("/proc/{}", primary.main_pid("trilith-keeper.service")?);
    let memory = primary
        .shell(&format!("awk '/^VmRSS/ {{ printf \"%.1f MiB\", $2 / 1024 }}' {process}/status"))?;
    // The user and system time, in hundredths of a second.
    let ticks = format!("awk '{{ print $14 + $15 }}' {process}/stat");
    let used =
        primary.shell(&format!("before=$({ticks}); sleep 20; echo $(($({ticks}) - before))"))?;
    let used: f64 = used.trim().parse().context("cannot read the CPU time")?;
    table.add("keeper of the primary: resident memory", &memory, "16 MiB");
    table.add("  use of one CPU", &format!("{:.2} %", used / 20.0), "1 %");
    Ok(())
}
