//! Times from a failure until the floating address answers and a VM runs again, in a cluster in containers with
//! `fence_after: 5s`.

use std::thread;
use std::time::Instant;

use anyhow::{Context as _, Result, anyhow};
use trilith_tests::api::{COUNTER, trilith};
use trilith_tests::failover::{Writer, bring_back, is_ready, quick_cluster, ready, runs_elsewhere};
use trilith_tests::floating::{ADDRESS, during_takeover};
use trilith_tests::lab::{Container, Cut, Lab};
use trilith_tests::quorums::{PATIENCE, all_formed, leader};

use crate::table::{Table, milliseconds, seconds};

/// The number of planned handovers, and of takeovers after a cut. Each takes a few seconds.
const TAKEOVERS: usize = 100;

/// The effects of a power cut, in seconds.
struct Outage {
    /// Until the VM's QEMU runs elsewhere.
    vm: f64,
    /// Until the API has made a change.
    api: f64,
    /// The longest wait of a write to Ceph on another node.
    disks: f64,
}

pub(crate) fn figures(table: &mut Table, rounds: usize) -> Result<()> {
    let lab = &quick_cluster()?;
    trilith(lab, &format!("vm create one {COUNTER}"))?;
    keeper(table, &ready(lab)?)?;
    let planned: Vec<f64> = (0..TAKEOVERS).map(|_| hand_over(lab)).collect::<Result<_>>()?;
    table.add(
        "planned handover: the address is silent, in steps of 5 ms",
        &milliseconds(&planned),
        "300 ms",
    );
    // A cut that ends after the takeover needs no boot, so there is time for many.
    trilith(lab, "cluster hold --for 1h")?;
    let cut: Vec<f64> = (0..TAKEOVERS).map(|_| cut_off(lab)).collect::<Result<_>>()?;
    table.add("the primary loses all networks: the address is silent", &seconds(&cut), "3 s");
    all_formed(lab)?;
    trilith(lab, "cluster hold --end")?;
    let (mut crashed, mut primaries, mut hypervisors) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..rounds {
        // The worst cases: n1 leads Ceph's monitors.
        let primary = if round % 2 == 0 { "n1".to_owned() } else { leader(lab)? };
        trilith(lab, &format!("cluster primary {primary}"))?;
        let seen =
            during_takeover(lab, || kill(lab, &primary, round).map(|it| primaries.push(it)))?;
        crashed.push(seen.longest_gap().as_secs_f64());
        bring_back(lab, &primary)?;
        hypervisors.push(kill(lab, "n4", round)?);
        bring_back(lab, "n4")?;
    }
    let column = |all: &[Outage], part: fn(&Outage) -> f64| {
        seconds(&all.iter().map(part).collect::<Vec<_>>())
    };
    table.add("power cut of the primary: the address is silent", &seconds(&crashed), "3 s");
    table.add("  until the API has made a change", &column(&primaries, |it| it.api), "5 s");
    table.add("  until QEMU runs on another node", &column(&primaries, |it| it.vm), "20 s");
    table.add("  writes to Ceph wait", &column(&primaries, |it| it.disks), "10 s");
    table.add(
        "power cut of a hypervisor: until QEMU runs on another node",
        &column(&hypervisors, |it| it.vm),
        "15 s",
    );
    table.add("  writes to Ceph wait", &column(&hypervisors, |it| it.disks), "10 s");
    Ok(())
}

/// Returns the seconds for which the address was silent.
fn hand_over(lab: &Lab) -> Result<f64> {
    let new = if ready(lab)?.name() == "n2" { "n3" } else { "n2" };
    let seen = during_takeover(lab, || trilith(lab, &format!("cluster primary {new}")).map(drop))?;
    Ok(seen.longest_gap().as_secs_f64())
}

/// Returns the seconds for which the address was silent.
fn cut_off(lab: &Lab) -> Result<f64> {
    // Just after the last cut, the records may still name the former primary.
    let primary = lab.node("n4")?.until("the primary has the address", PATIENCE, || {
        let primary = is_ready(lab)?;
        primary.shell(&format!("ip address | grep {ADDRESS}/")).map(|_| primary.name())
    })?;
    let cut = Cut { node: primary.into(), from: Vec::new(), network: None };
    let seen =
        during_takeover(lab, || lab.cut(cut)).with_context(|| format!("{primary} is cut off"))?;
    lab.heal(&[])?;
    Ok(seen.longest_gap().as_secs_f64())
}

/// Cuts the power of a node with the VM.
fn kill(lab: &Lab, node: &str, round: usize) -> Result<Outage> {
    trilith(lab, "vm start one")?;
    trilith(lab, &format!("vm move one --to {node}"))?;
    let vm = serde_json::from_str(&trilith(lab, "vm show one --json")?)?;
    let other = lab.nodes().find(|it| it.name() != node).context("there is no other node")?;
    let writer = Writer::start(&other)?;
    let since = Instant::now();
    lab.kill(node)?;
    let change = || {
        let create = format!("token create {node}-{round} --role viewer");
        other
            .until("the API makes a change", PATIENCE, || trilith(lab, &create))
            .map(|_| since.elapsed())
    };
    let (api, vm) = thread::scope(|scope| {
        let (api, vm) = (scope.spawn(change), runs_elsewhere(lab, &vm, node, since));
        (api.join(), vm)
    });
    let disks = writer.longest_wait()?;
    let api = api.map_err(|_| anyhow!("a panic"))??.as_secs_f64();
    Ok(Outage { vm: vm?.as_secs_f64(), api, disks })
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
