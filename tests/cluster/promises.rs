//! Tests the main promises on one cluster: monitoring, backups, `trilith apply`, VMs, the loss of a coordinator, and a
//! rollout.
//!
//! The scenarios are in the modules of their topics. Those that disturb the cluster most come last. The cluster has the
//! default time before a fence, so a busy host causes none.

use std::time::Instant;

use anyhow::{Result, ensure};
use trilith_tests::api::{prepare, trilith};
use trilith_tests::failover::{bring_back, ready, runs_elsewhere};
use trilith_tests::floating::during_takeover;
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::{coordinators, formed};
use trilith_tests::receivers::Receivers;
use trilith_tests::scenarios::Scenarios;

use crate::backups::{self, Setup};
use crate::monitoring::{self, past};
use crate::rollout::{boot_first, released};
use crate::vms::{self, ha, moves};
use crate::{apply, check_and_repair};

#[test]
fn one_cluster_keeps_the_main_promises() -> Result<()> {
    let mut all = Scenarios::start();
    let (receivers, setup) = &form()?;
    let lab = &setup.lab;
    // These scenarios count the tasks in the history, so they need a new cluster.
    people_see_the_state(&mut all, lab, receivers);
    all.require("monitoring: its VMs are deleted", delete_vms(lab))?;
    backups::a_vm_returns_bit_by_bit(&mut all, setup);
    all.require("backups: no VM is left", delete_vms(lab))?;
    let changed = apply::right_values_reach_every_node(lab);
    check_and_repair(&mut all, lab, "apply: a change reaches every node", changed)?;
    let reverted = apply::a_wrong_gateway_is_taken_back(lab);
    check_and_repair(&mut all, lab, "apply: a wrong gateway is taken back", reverted)?;
    all.require("VMs: one runs on each node", vms::each_node_runs_one_of_a_group(lab))?;
    all.check("VMs: they stop, start and restart", vms::power_is_switched(lab));
    all.check("VMs: they move while they run", vms_move_without_a_restart(lab));
    // The nodes trust the receivers only until they restart, so this comes before the rollout.
    let cut = a_coordinator_loses_its_power(&mut all, lab, receivers);
    check_and_repair(&mut all, lab, "power cut: the cluster is complete again", cut)?;
    all.check(
        "rollout: each node restarts, and no VM",
        released::vms_run_on_through_a_rollout(lab),
    );
    all.finish()
}

/// Forms a cluster with stand-ins for slots, a target for backups, and receivers of alerts.
fn form() -> Result<(Receivers, Setup)> {
    let since = Instant::now();
    let lab = Setup::lab(Spec { slots: true, ..Spec::sample()? })?;
    let receivers = Receivers::start(&lab, "20s")?;
    Receivers::configure_all(&lab)?;
    let lab = boot_first(lab, "10m")?;
    prepare(&lab)?;
    crate::say("the cluster has formed", since);
    Ok((receivers, Setup::of(lab)?))
}

fn people_see_the_state(all: &mut Scenarios, lab: &Lab, receivers: &Receivers) {
    all.check("monitoring: two VMs are created", monitoring::create_vms(lab));
    all.check(
        "monitoring: all receivers get a test",
        monitoring::every_receiver_gets_a_test(lab, receivers),
    );
    all.check("monitoring: all is well", monitoring::all_show_the_same_sentence(lab));
    all.check("monitoring: the history has all changes", past::changes_are_found(lab));
    all.check("monitoring: logs are merged", past::logs_are_merged(lab));
    all.check("monitoring: all graphs have values", past::everything_is_measured(lab));
}

/// Deletes all VMs, also those that a failed scenario has left.
fn delete_vms(lab: &Lab) -> Result<()> {
    vms::vms(lab)?
        .iter()
        .try_for_each(|vm| trilith(lab, &format!("vm delete --yes --purge {}", vm.name)).map(drop))
}

/// The VMs are so young that their counters would not show a restart. The scenario itself stops and starts `c2`.
fn vms_move_without_a_restart(lab: &Lab) -> Result<()> {
    let before = released::starts(lab)?;
    moves::vms_run_on_while_they_leave_a_drained_node(lab)?;
    let after = released::starts(lab)?;
    let kept = before.iter().zip(&after).map(|(old, new)| old == new);
    ensure!(kept.eq([true, false, true, true]), "the starts {before:?} have become {after:?}");
    Ok(())
}

/// Cuts the power of a coordinator that sends the alerts, is the primary and runs a VM, and brings it back.
fn a_coordinator_loses_its_power(
    all: &mut Scenarios,
    lab: &Lab,
    receivers: &Receivers,
) -> Result<()> {
    let name = monitoring::sender(lab)?;
    trilith(lab, &format!("vm move c1 --to {name}"))?;
    if ready(lab)?.name() != name {
        trilith(lab, &format!("cluster primary {name}"))?;
    }
    ha::answers(lab, name)?;
    let others: Vec<&str> = coordinators(lab)?.into_iter().filter(|it| *it != name).collect();
    // A busy host may have caused an alert about this node before.
    let earlier = receivers.notices()?.len();
    let (vm, since) = (vms::vm(lab, "c1")?, Instant::now());
    all.check("power cut: the floating address moves", during_takeover(lab, || lab.kill(name)));
    all.check(
        "power cut: all receivers get an alert",
        monitoring::all_get(receivers, &format!("{name} does not answer")),
    );
    all.check("power cut: the other coordinators have all quorums", formed(lab, &others));
    let recovered = runs_elsewhere(lab, &vm, name, since).and_then(|_| ha::has_recovered(lab, &vm));
    all.check("power cut: its VM runs on another node", recovered);
    bring_back(lab, name)?;
    let ended = monitoring::the_alert_ends(lab, receivers, name, earlier);
    all.check("power cut: the alert ends", ended);
    Ok(())
}
