//! Tests high availability: the floating addresses, nodes that are cut off, and nodes without power.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::vms::api::{ViewState, VmView};
use trilith_node::vms::definition::mac;
use trilith_tests::command::run;
use trilith_tests::failover::{bring_back, ready, runs_elsewhere, state};
use trilith_tests::floating::{ADDRESS, during_takeover};
use trilith_tests::lab::{Container, Cut, Lab};
use trilith_tests::quorums::PATIENCE;
use trilith_tests::scenarios::Scenarios;

use super::{LIKE, SOON, count, process, refused, trilith, vm, vms};
use crate::{check_and_repair, say};

const KEEPER: &str = "trilith-keeper.service";

/// Each node has one VM before and after this.
pub(super) fn addresses_and_vms_outlive_their_nodes(all: &mut Scenarios, lab: &Lab) -> Result<()> {
    all.check("the primary is chosen", the_primary_is_chosen(lab));
    // A failure of these can leave a stopped program or a hold, with which nothing else works.
    all.require("the API of the primary hangs", a_primary_whose_api_hangs_hands_over(lab))?;
    all.require("the primary hangs", a_primary_that_hangs_falls_silent(lab))?;
    all.require("VMs stand still in a hold", during_a_hold_vms_stand_still_and_continue(lab))?;
    let fenced = a_node_that_is_cut_off_is_fenced_and_restarts(lab);
    check_and_repair(all, lab, "a node that is cut off is fenced", fenced)?;
    check_and_repair(all, lab, "the primary loses its power", the_primary_loses_its_power(lab))?;
    all.check("the VMs are spread again", trilith(lab, "vm balance"));
    Ok(())
}

/// Waits until this node answers at the floating addresses.
pub(crate) fn answers(lab: &Lab, name: &str) -> Result<()> {
    let (operator, node) = (lab.cluster().operator(), lab.node("n4")?);
    node.until(&format!("{name} answers at the floating addresses"), SOON, || {
        let mut curl = lab.outside("curl");
        curl.args(["--silent", "--show-error", "--noproxy", "*", "--max-time", "1", "--cacert"]);
        let about = run(curl.arg(&operator).arg(format!("https://{ADDRESS}/v1")))?;
        ensure!(about.contains(&format!("\"{name}\"")), "{about}");
        node.shell("ping -c 1 -W 1 fd30:1::250").map(drop)
    })
}

fn the_primary_is_chosen(lab: &Lab) -> Result<()> {
    let old = ready(lab)?;
    answers(lab, old.name())?;
    refused(lab, "cluster primary n4", "it is no coordinator")?;
    let new = if old.name() == "n2" { "n3" } else { "n2" };
    let seen = during_takeover(lab, || trilith(lab, &format!("cluster primary {new}")).map(drop))?;
    println!("a handover: the address is silent for {:?}", seen.longest_gap());
    answers(lab, new)?;
    old.until("it has no floating address", SOON, || old.shell("! ip address | grep '250/'"))
        .map(drop)
}

fn a_primary_whose_api_hangs_hands_over(lab: &Lab) -> Result<()> {
    let old = ready(lab)?;
    let api = old.main_pid("trilith-api.service")?;
    let since = Instant::now();
    during_takeover(lab, || old.shell(&format!("kill -STOP {api}")).map(drop))?;
    say("the API of the primary hangs: another node has the address", since);
    refused(lab, &format!("cluster primary {}", old.name()), "its API does not answer")?;
    old.shell(&format!("kill -CONT {api}"))?;
    answers(lab, ready(lab)?.name())
}

/// The node keeps the addresses, but its kernel drops their frames.
fn a_primary_that_hangs_falls_silent(lab: &Lab) -> Result<()> {
    let old = ready(lab)?;
    let keeper = old.main_pid(KEEPER)?;
    // On a busy host the keeper may stand still for so long that its node would be fenced.
    trilith(lab, "cluster hold --for 10m")?;
    let seen = during_takeover(lab, || {
        old.shell(&format!(
            "kill -STOP {keeper}; sleep 3; ip address | grep {ADDRESS}/; kill -CONT {keeper}"
        ))
        .map(drop)
    })?;
    println!("a primary that hangs: the address is silent for {:?}", seen.longest_gap());
    ensure!(ready(lab)?.name() != old.name() && old.main_pid(KEEPER)? == keeper);
    Ok(())
}

pub(super) fn vm_on(lab: &Lab, node: &str) -> Result<VmView> {
    let is_there = |vm: &VmView| vm.node.as_ref().is_some_and(|it| it.as_str() == node);
    vms(lab)?.into_iter().find(is_there).with_context(|| format!("{node} has no VM"))
}

pub(super) fn cut_off(lab: &Lab, node: &str) -> Result<()> {
    lab.cut(Cut { node: node.into(), from: Vec::new(), network: None })
}

pub(super) fn is_frozen(node: &Container<'_>, expected: u8) -> Result<()> {
    let events = format!(
        "grep 'frozen {expected}' /sys/fs/cgroup$(sed -n 's/^0:://p' /proc/$(pgrep --oldest qemu-system)/cgroup)/cgroup.events"
    );
    node.until(&format!("its VM is frozen: {expected}"), SOON, || node.shell(&events)).map(drop)
}

fn during_a_hold_vms_stand_still_and_continue(lab: &Lab) -> Result<()> {
    let (node, running) = (lab.node("n4")?, vm_on(lab, "n4")?);
    let before = process(lab, &running)?;
    trilith(lab, &format!("vm create card {} --stopped", LIKE.replace("none", "upstream")))?;
    // The kernel reports a frame that it drops.
    let send = |from: &str| {
        node.shell(&format!(
            "python3 -c \"from socket import *; s = socket(AF_PACKET, SOCK_RAW); s.bind(('$(ip -brief address show to \
             10.30.0.4 | cut -d@ -f1)', 0)); s.send(bytes.fromhex('ff' * 6 + '{}' + '88b5' * 24))\"",
            from.replace(':', "")
        ))
    };
    let card = mac(&vm(lab, "card")?.id, 0).to_string();
    send(&card)?;
    cut_off(lab, "n4")?;
    is_frozen(&node, 1)?;
    node.until("the frames of VMs are dropped", SOON, || send(&card).err().context("they pass"))?;
    send("02:00:00:00:00:01")?;
    node.until("the coordinators miss it", SOON, || {
        state(lab)?.silent.pop().context("they do not")
    })?;
    node.shell(&format!("systemctl restart {KEEPER}"))?;
    is_frozen(&node, 1)?;
    lab.heal(&[])?;
    is_frozen(&node, 0)?;
    send(&card)?;
    ready(lab)?;
    ensure!(process(lab, &running)? == before, "it has started again");
    ensure!(!trilith(lab, "cluster hold --end")?.contains("hold"));
    trilith(lab, "vm delete --yes --purge card").map(drop)
}

/// Waits until the VM runs once and on record on another node.
pub(crate) fn has_recovered(lab: &Lab, old: &VmView) -> Result<()> {
    let node = lab.nodes().find(Container::is_on).context("no node is on")?;
    node.until("its record follows", PATIENCE, || {
        let now = vm(lab, old.name.as_str())?;
        ensure!(now.state == ViewState::Running && now.node != old.node, "{now:?}");
        count(lab, old.name.as_str()).and_then(|_| process(lab, &now)).map(drop)
    })
}

fn a_node_that_is_cut_off_is_fenced_and_restarts(lab: &Lab) -> Result<()> {
    let (node, vm) = (lab.node("n4")?, vm_on(lab, "n4")?);
    cut_off(lab, "n4")?;
    let time = runs_elsewhere(lab, &vm, "n4", Instant::now())?;
    println!("a node is cut off: its VM runs elsewhere after {time:?}");
    is_frozen(&node, 1)?;
    println!("{}", trilith(lab, "cluster availability")?);
    lab.heal(&[])?;
    // A container that restarts stays off.
    lab.node("n1")?
        .until("n4 restarts", PATIENCE, || (!node.is_on()).then_some(()).context("it runs"))?;
    has_recovered(lab, &vm)?;
    bring_back(lab, "n4")
}

fn the_primary_loses_its_power(lab: &Lab) -> Result<()> {
    let old = ready(lab)?;
    let vm = vm_on(lab, old.name())?;
    let seen = during_takeover(lab, || {
        let since = Instant::now();
        lab.kill(old.name())?;
        let time = runs_elsewhere(lab, &vm, old.name(), since)?;
        println!("the primary loses its power: its VM runs elsewhere after {time:?}");
        Ok(())
    })?;
    println!("the address is silent for {:?}", seen.longest_gap());
    has_recovered(lab, &vm)?;
    bring_back(lab, old.name())
}
