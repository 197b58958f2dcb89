//! Tests faults of the network and power cuts with the default settings, and prints the worst times of `TRILITH_RUNS` runs.

use std::thread::sleep;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::vms::api::ViewState;
use trilith_tests::api::cluster;
use trilith_tests::bmc::Bmc;
use trilith_tests::failover::{Writer, bring_back, ready, runs_elsewhere, state};
use trilith_tests::lab::{Container, Lab};
use trilith_tests::quorums::{PATIENCE, all_formed};

use super::ha::{cut_off, has_recovered};
use super::power::{apply, give_uuid, name_bmc, problem_is, set_password, uuid};
use super::{LIKE, controller_is_online, count, process, runs, trilith, vm, vms};

const ALL: &[&str] = &["n1", "n2", "n3", "n4"];
/// The nodes without network, the seconds until the first has it again, and those until each next one.
type Fault = (&'static [&'static str], u64, u64);

/// The figures, with their limits in seconds.
const FIGURES: [(&str, f64); 3] = [
    ("power cut, the BMC says off: the VM runs elsewhere", 15.0),
    ("power cut without proof: the VM runs elsewhere", 70.0),
    ("power cut: writes on another node wait", 10.0),
];

/// Gives n4 a BMC, and creates two VMs.
fn prepare(lab: &Lab) -> Result<Bmc> {
    let bmc = Bmc::start(lab, &uuid("n4").replace('-', ""))?;
    give_uuid(&lab.node("n4")?)?;
    controller_is_online(&lab.node("n4")?)?;
    name_bmc(lab)?;
    set_password(lab)?;
    apply(lab)?;
    lab.nodes().try_for_each(|node| controller_is_online(&node))?;
    ready(lab)?;
    trilith(lab, &format!("vm create c{{1..2}} {LIKE}"))?;
    place(lab, "c2", "n1")?;
    problem_is(lab, "n4", None)?;
    Ok(bmc)
}

#[test]
fn a_fence_waits_unless_the_end_is_proven() -> Result<()> {
    let lab = &cluster()?;
    let worst = power_cuts(lab, &prepare(lab)?, runs()?)?;
    ensure!(FIGURES.iter().zip(worst).all(|(it, time)| time <= it.1), "too slow: {worst:?}");
    Ok(())
}

/// n1 leads Ceph's monitors, which must elect another leader before they can mark its OSDs down.
#[test]
fn disks_continue_soon_after_the_power_cut_of_a_coordinator() -> Result<()> {
    let lab = &cluster()?;
    trilith(lab, &format!("vm create c1 {LIKE}"))?;
    let mut worst = (0.0_f64, 0.0_f64);
    for _ in 0..runs()? {
        let (time, wait) = power_cut(lab, "n1", || Ok(()))?;
        worst = (worst.0.max(time), worst.1.max(wait));
        bring_back(lab, "n1")?;
    }
    ensure!(worst.0 <= FIGURES[1].1 && worst.1 <= FIGURES[2].1, "too slow: {worst:?}");
    Ok(())
}

#[test]
fn long_faults_of_the_network_end_nothing() -> Result<()> {
    survives(&cluster()?, &[(ALL, 45, 5), (ALL, 45, 0), (&["n4"], 45, 0)])
}

#[test]
fn short_faults_of_the_network_end_nothing() -> Result<()> {
    let lab = &cluster()?;
    survives(lab, &[(ALL, 20, 0), (&["n1"], 20, 0), (ALL, 8, 0), (&["n4"], 8, 0)])?;
    without_fencing_a_vm_needs_no_lease(lab)
}

fn survives(lab: &Lab, faults: &[Fault]) -> Result<()> {
    let (bmc, runs) = (prepare(lab)?, runs()?);
    place(lab, "c1", "n4")?;
    a_block_without_a_record_is_removed(lab, || {
        faults.iter().try_for_each(|it| repeat(lab, *it, runs))
    })?;
    // With five runs, Ceph also ends OSDs for being marked down too often. They must return.
    all_formed(lab)?;
    ensure!(bmc.commands()?.is_empty(), "the server was switched");
    Ok(())
}

/// Prints and returns the worst time for each of [`FIGURES`].
fn power_cuts(lab: &Lab, bmc: &Bmc, runs: u32) -> Result<[f64; 3]> {
    let mut worst = [0.0_f64; 3];
    for _ in 0..runs {
        let (proven, unproven) = (with_bmc(lab, bmc, true)?, with_bmc(lab, bmc, false)?);
        ensure!(unproven.0 > 55.0, "the fence has not waited");
        let now = [proven.0, unproven.0, proven.1.max(unproven.1)];
        worst = std::array::from_fn(|at| worst[at].max(now[at]));
    }
    for ((what, limit), time) in FIGURES.into_iter().zip(worst) {
        println!("| {what} | {runs} | {time:.1} s | {limit} s |");
    }
    Ok(worst)
}

fn place(lab: &Lab, name: &str, node: &str) -> Result<()> {
    lab.node(node)?.until(&format!("{name} runs here"), PATIENCE, || {
        if vm(lab, name)?.node.is_none_or(|it| it.as_str() != node) {
            trilith(lab, &format!("vm move {name} --to {node}"))?;
        }
        process(lab, &vm(lab, name)?).map(drop)
    })
}

/// A [`power_cut`] of n4, which its BMC may report.
fn with_bmc(lab: &Lab, bmc: &Bmc, is_reported: bool) -> Result<(f64, f64)> {
    let node = lab.node("n4")?;
    give_uuid(&node)?;
    controller_is_online(&node)?;
    let times = power_cut(lab, "n4", || bmc.report(!is_reported))?;
    bmc.report(true)?;
    bring_back(lab, "n4").map(|()| times)
}

/// Returns the seconds until the VM runs elsewhere, and the longest wait of a write.
fn power_cut(lab: &Lab, node: &str, then: impl FnOnce() -> Result<()>) -> Result<(f64, f64)> {
    ready(lab)?;
    place(lab, "c1", node)?;
    let (old, writer) = (vm(lab, "c1")?, Writer::start(&lab.node("n2")?)?);
    let since = Instant::now();
    lab.kill(node)?;
    then()?;
    let time = runs_elsewhere(lab, &old, node, since)?.as_secs_f64();
    let wait = writer.longest_wait()?;
    println!("power cut of {node}: the VM runs after {time:.1} s, writes wait {wait:.1} s");
    has_recovered(lab, &old).map(|()| (time, wait))
}

fn repeat(lab: &Lab, fault: Fault, runs: u32) -> Result<()> {
    let (nodes, first, next) = fault;
    let what = format!("{nodes:?} without network for {first} s, healed {next} s apart");
    for run in 1..=runs {
        nothing_ends(lab, fault).with_context(|| format!("{what}, run {run}"))?;
    }
    println!("| {what} | {runs} | nothing ends | nothing ends |");
    Ok(())
}

fn nothing_ends(lab: &Lab, (nodes, first, next): Fault) -> Result<()> {
    // Without the monitors no fence could begin, and the fault would show nothing.
    let asked = lab.node("n2")?;
    asked.until("the monitors answer", PATIENCE, || asked.shell("timeout 20 ceph mon stat"))?;
    let all = vms(lab)?;
    let processes = || all.iter().map(|vm| process(lab, vm)).collect::<Result<Vec<_>>>();
    let before = processes()?;
    nodes.iter().try_for_each(|node| cut_off(lab, node))?;
    for (at, node) in nodes.iter().enumerate() {
        // These times are the fault.
        sleep(Duration::from_secs(if at == 0 { first } else { next }));
        lab.heal(&[node])?;
    }
    // Until its session ends, an API answers from the records as they were before the fault. A change needs ZooKeeper.
    asked.until("the cluster takes changes", PATIENCE, || {
        trilith(lab, &format!("token create t{} --role viewer", UNIX_EPOCH.elapsed()?.as_millis()))
    })?;
    ready(lab)?.until("the VMs continue", PATIENCE, || {
        all.iter().try_for_each(|old| {
            let now = vm(lab, old.name.as_str())?;
            ensure!(now.state == ViewState::Running && now.node == old.node, "{now:?}");
            count(lab, old.name.as_str()).map(drop)
        })
    })?;
    // A fence may have been on its way.
    ready(lab)?;
    // A container that restarts stays off.
    ensure!(lab.nodes().filter(Container::is_on).count() == ALL.len(), "a node has restarted");
    ensure!(processes()? == before, "a QEMU has ended");
    Ok(())
}

fn without_fencing_a_vm_needs_no_lease(lab: &Lab) -> Result<()> {
    let node = lab.node("n4")?;
    let turn = |on: bool| {
        lab.cluster().edit(|file| file["availability"]["fencing"] = on.into())?;
        apply(lab)
    };
    turn(false)?;
    node.until("all nodes have confirmed it", PATIENCE, || {
        let shown = trilith(lab, "cluster availability")?;
        ensure!(shown.contains("VMs need no lease"), "{shown}");
        node.shell(r#"grep '"protected":null' /run/trilith-keeper/orders.json"#)
    })?;
    cut_off(lab, "n4")?;
    node.until("its session has ended", PATIENCE, || {
        let (_, list) = trilith_tests::api::ask(lab, "n1", "/v1/nodes", &[])?;
        (list["nodes"][3]["online"] == false).then_some(()).context("it has not")
    })?;
    node.shell("pgrep qemu-system && test ! -e /run/trilith-keeper/frozen")?;
    lab.heal(&[])?;
    all_formed(lab)?;
    turn(true)?;
    ready(lab)?.until("fencing is on again", PATIENCE, || {
        state(lab)?.fencing_off.is_none().then_some(()).context("it is not")
    })?;
    println!("without fencing, the VM of a node that is cut off runs on");
    Ok(())
}

/// The command stands in for that of a former controller. No client of Ceph uses this address of n3.
/// The removal takes up to a minute, in which other steps run.
fn a_block_without_a_record_is_removed(
    lab: &Lab,
    meanwhile: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let node = lab.node("n1")?;
    node.shell("timeout 60 ceph osd blocklist add 10.30.0.3:0/0")?;
    meanwhile()?;
    node.until("Ceph admits the address again", PATIENCE, || {
        let list = node.shell("timeout 60 ceph osd blocklist ls")?;
        ensure!(!list.contains(":0/0 "), "{list}");
        Ok(())
    })?;
    ready(lab).map(drop)
}
