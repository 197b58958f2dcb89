//! Whole runs. These tests are the fixed set of seeds in `ci/check`.

use std::collections::BTreeSet;

use trilith_cluster::rollout::command::Command;
use trilith_types::names::NodeId;
use trilith_types::vms::volumes;

use super::*;
use crate::ceph;
use crate::plan::generate::{UNITS, generate};
use crate::plan::{Fault, Who};
use crate::world::units;

/// The first plans of 30 s from a seed on that have several short faults, so that unoptimised code runs them in seconds.
fn short_plans(first: u64) -> impl Iterator<Item = Plan> {
    let is_short = |Step { lasts, event, .. }: &Step| match event {
        Event::Fault(Fault::PowerCut { boot, .. } | Fault::Reboot { boot, .. }) if *boot > 60 => {
            false
        }
        Event::Action(Action::Upgrade) | Event::Wait(_) => false,
        _ => lasts.is_none_or(|millis| millis < 100_000),
    };
    let plans = (first..).map(|seed| generate(seed, 30));
    plans.filter(move |it| {
        it.steps.len() >= 8 && it.vms <= 5 && it.cluster.nodes <= 5 && it.steps.iter().all(is_short)
    })
}

fn passes(plan: &Plan) -> Outcome {
    let outcome = run(plan).unwrap();
    assert_eq!(outcome.violation, None, "{:#?}\n{}", outcome.story, plan.yaml());
    outcome
}

fn seeds_pass(first: u64) {
    let faults: u64 = short_plans(first).take(3).map(|plan| passes(&plan).faults).sum();
    assert!(faults >= 10, "only {faults} faults have had an effect");
}

#[test]
fn short_seeds_from_1000_break_no_rule() {
    seeds_pass(1000);
}

#[test]
fn short_seeds_from_2000_break_no_rule() {
    seeds_pass(2000);
}

#[test]
fn a_site_goes_off_with_its_ups_and_returns_although_the_decider_dies() {
    let plan = "{seed: 1, vms: 2, cluster: {nodes: 3, osds: 3, bmcs: [], fence_after: 60, boot_time: 900, ups: switches},
        steps: [{at: 0, lasts: 480000, fault: {kind: mains}},
                {at: 304000, lasts: 400000, fault: {kind: power-cut, nodes: [decider], boot: 10}}]}";
    let story = passes(&Plan::parse(plan).unwrap()).story;
    let count = |text| story.iter().filter(|(_, line)| line.contains(text)).count();
    assert_eq!(
        (count("begins its poweroff"), count("the UPS switches its output")),
        (2, 2),
        "{story:#?}"
    );
}

/// Each file in `plans/` has once broken a rule.
#[test]
fn stored_plans_break_no_rule() {
    let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/plans")).unwrap();
    let plans: Vec<_> = folder.map(|file| std::fs::read_to_string(file.unwrap().path())).collect();
    assert!(!plans.is_empty());
    for plan in plans {
        passes(&Plan::parse(&plan.unwrap()).unwrap());
    }
}

#[test]
fn a_seed_gives_the_same_story_twice() {
    let plan = short_plans(0).next().unwrap();
    let first = passes(&plan);
    assert_eq!(passes(&plan), first);
    assert_ne!(passes(&Plan { seed: plan.seed + 1, ..plan }).story, first.story);
}

#[test]
fn the_vm_of_a_dead_node_starts_elsewhere_before_the_node_returns() {
    let fault = Fault::PowerCut { nodes: vec![Who::Host(1)], boot: 10 };
    let steps = vec![Step { at: 20_000, lasts: None, event: Event::Fault(fault) }];
    let story = passes(&Plan { seed: 1, cluster: Shape::plain(4), vms: 1, steps }).story;
    let words = ["FAULT", "has a fence", "vm1 executes", "END", "has booted"];
    let mut lines = story.iter();
    assert!(words.iter().all(|word| lines.any(|(_, text)| text.contains(word))), "{story:#?}");
}

#[test]
fn a_wait_delays_later_steps_and_the_ends_of_faults_until_its_cue() {
    let plan = "
seed: 1
cluster: {nodes: 1, osds: 1, bmcs: [], fence_after: 60, boot_time: 900}
vms: 1
steps: [
  {at: 0, lasts: 30, fault: {kind: lose-target}},
  {at: 0, action: {kind: create, vm: 2}},
  {at: 10, wait: {until: execution, most: 100000}},
  {at: 20, fault: {kind: kill-qemu, vm: 2}},
]";
    let Outcome { story, faults: count, .. } = passes(&Plan::parse(plan).unwrap());
    let time = |word: &str| story.iter().find(|(_, text)| text.contains(word)).unwrap().0;
    // Without the wait, there would be no QEMU to kill.
    assert_eq!(count, 2, "{story:#?}");
    assert!(time("kill-qemu") < time("END"), "{story:#?}");
    assert!(time("END") < time("ACTION") + Duration::from_secs(90), "{story:#?}");
}

#[test]
fn the_data_of_a_dead_node_is_rebuilt_only_if_it_fits() {
    for (percent, is_rebuilt) in [(60, true), (70, false)] {
        let plan = format!(
            "{{seed: 1, vms: 1, cluster: {{nodes: 4, osds: 4, bmcs: [], fence_after: 60, boot_time: 900}},
            steps: [{{at: 0, lasts: 800000, fault: {{kind: fill, percent: {percent}}}}},
                    {{at: 1000, lasts: 700000, fault: {{kind: power-cut, nodes: [decider], boot: 10}}}}]}}"
        );
        let story = passes(&Plan::parse(&plan).unwrap()).story;
        let is_out = |line: &str| line.contains("Ceph marks the OSD") && line.ends_with(" out");
        assert_eq!(story.iter().any(|(_, line)| is_out(line)), is_rebuilt, "{story:#?}");
    }
}

#[test]
fn vms_pause_in_a_full_pool_and_continue_although_the_controller_restarts() {
    let executing = || node::qemus().iter().filter(|qemu| qemu.executes).count();
    let work = async || {
        set_up(3).await?;
        act(Action::Suspend { vm: 3 }).await?;
        for (percent, expected) in [(91, 2), (94, 0), (80, 2)] {
            ceph::fill(percent);
            sleep(Duration::from_secs(40)).await;
            assert_eq!(executing(), expected, "at {percent} %");
            world().server(records().decider.unwrap()).process("controller").unwrap().kill();
            sleep(Duration::from_secs(20)).await;
        }
        assert!(records().vms.values().all(|vm| vm.place.starts == 1));
        Ok(())
    };
    assert_eq!(checked(&Shape::plain(3), 1, work).unwrap().violation, None);
}

#[test]
fn a_rollout_halts_for_a_vm_that_its_release_breaks_although_the_controller_restarts() {
    let is_broken =
        || node::vms::executing().iter().any(|(vm, node)| node::vms::is_broken(*node, vm));
    let operate = async || {
        let first = NodeId::try_from(1).unwrap();
        act(Action::Upgrade).await.unwrap();
        while !is_broken() || records().upgrading.is_some() {
            assert!(world().elapsed() < Duration::from_mins(30), "vm6 has not moved");
            sleep(Duration::from_secs(1)).await;
        }
        world().server(first).process("controller").unwrap().kill();
        sleep(Duration::from_mins(4)).await;
        let view = node::rollout(first).await.unwrap();
        let failures = view.failures(view.request.as_ref().unwrap());
        assert!(matches!(&failures[..], [only] if only.object == "vm6"), "{failures:?}");
        node::command(first, Command::Resume).await.unwrap();
        settle::wait(Duration::from_mins(15)).await.unwrap();
    };
    let work = async || {
        set_up(6).await?;
        // The guests boot.
        sleep(Duration::from_mins(1)).await;
        faults::inject(Fault::BreakVm { vm: 6 }, operate()).await;
        Ok(())
    };
    let Outcome { violation, story, faults: count, .. } =
        checked(&Shape::plain(3), 1, work).unwrap();
    assert_eq!((violation, count), (None, 1), "{story:#?}");
}

#[test]
fn faults_reach_all_units() {
    let names = async || {
        let first = world().server(NodeId::try_from(1).unwrap());
        units::of(&first).iter().map(|unit| unit.name).collect::<BTreeSet<_>>()
    };
    assert_eq!(simulate(cluster::config(3), 1, names).unwrap(), BTreeSet::from(UNITS));
}

#[test]
fn the_end_of_a_run_waits_for_a_missing_qemu_and_for_an_open_deletion() {
    let work = async || {
        set_up(1).await?;
        settle::wait(settle::LIMIT).await?;
        let vm = records().vm(1).unwrap().clone();
        node::kill_qemu(vm.place.node, &vm.id);
        assert_eq!(settle::remaining().unwrap().0, "vm-differs");
        settle::wait(settle::LIMIT).await?;
        ceph::stall(&volumes::disk(&vm.id, 0), true);
        act(Action::Delete { vm: 1 }).await?;
        settle::wait(Duration::from_secs(30)).await
    };
    assert_eq!(checked(&Shape::plain(3), 1, work).unwrap().rule(), Some("unfinished"));
}

#[test]
fn the_end_of_a_run_waits_for_a_queue_of_jobs_while_it_shrinks() {
    let limit = Duration::from_secs(90);
    let work = async || {
        set_up(1).await?;
        for _ in 0..30 {
            act(Action::Backup).await?;
        }
        let begin = Instant::now();
        settle::wait(limit).await?;
        assert!(begin.elapsed() > limit, "the queue is too short for this test");
        Ok(())
    };
    assert_eq!(checked(&Shape::plain(1), 1, work).unwrap().violation, None);
}

#[test]
fn a_panic_in_any_task_is_a_violation() {
    let work = async || {
        tokio::spawn(async { panic!("planted") });
        sleep(Duration::from_secs(1)).await;
        Ok(())
    };
    assert_eq!(checked(&Shape::plain(1), 1, work).unwrap().rule(), Some("panic"));
}
