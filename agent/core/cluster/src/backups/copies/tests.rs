use proptest::prelude::*;
use serde_json::json;
use trilith_types::backups::{DAY, Keep};
use trilith_types::names::BackupName;
use trilith_types::vms::Disk;

use super::*;
use crate::backups::inventory::{self, Inventory};
use crate::backups::{Backup, owner, proof};
use crate::records::format::THIRTEENTH;
use crate::records::{Key, Transaction};
use crate::vms::Vm;
use crate::vms::changes::tests::{World, vm};
use crate::vms::decision::tests::id;

const NOW: u64 = 100 * DAY;

fn name(text: &str) -> BackupName {
    text.to_owned().try_into().unwrap()
}

fn series(number: usize) -> String {
    format!("00000000-0000-4000-8000-{number:012}")
}

/// Two coordinators with so many VMs, and the schedule `nightly` to the share `nas`.
fn site(vms: usize) -> World {
    let mut world = World::new(THIRTEENTH);
    world.settings.nodes.get_mut(&id(2)).unwrap().coordinator = true;
    let nightly = json!({"to": "nas", "labels": {}, "every": DAY, "at": 0, "keep": Keep::DEFAULT});
    let backups = json!({"targets": {"nas": {"location": {"nfs": "nas:/b"}}}, "schedules": {"nightly": nightly}});
    world.settings.backups = serde_json::from_value(backups).unwrap();
    for number in 0..vms {
        let name = format!("vm{number}").try_into().unwrap();
        let mut vm = Vm { id: series(number).try_into().unwrap(), name, ..vm() };
        vm.spec.disks.push(Disk::new(512));
        world.commit(&Transaction::create(&vm));
    }
    world
}

fn begun(world: &World, created: u64) -> Job {
    let work = (String::new(), Work::Schedule(name("nightly")));
    let job = Job::new(created.to_string(), name("nas"), work, ("alice", created));
    Job { node: Some(id(1)), copies: Some(Copies::begin(world.cluster(), &job)), ..job }
}

fn claim(world: &World, job: &mut Job, lane: Lane) -> Option<String> {
    job.claim(world.cluster(), lane);
    job.copies.as_ref()?.of(lane).map(|(series, _)| series.to_owned())
}

/// Lets the lanes of the leader finish a job, and returns the series in their order.
fn finish(world: &World, job: &mut Job) -> Vec<String> {
    let mut done = Vec::new();
    for lane in 0..LANES {
        while let Some(series) = claim(world, job, (id(1), lane)) {
            job.release(&series, &Outcome::Done);
            done.push(series);
        }
    }
    assert!(job.has_copied());
    done
}

fn backup(number: usize, created: u64) -> Backup {
    let id = format!("{}.1.{created}.{NOW}", series(number));
    serde_json::from_value(json!({"id": id, "name": "vm", "size": 1, "added": 1})).unwrap()
}

proptest! {
    #[test]
    fn each_item_is_finished_once_although_a_coordinator_fails(
        vms in 0..8_usize,
        steps in prop::collection::vec((1..=2_u16, 0..LANES, 0..3_usize), 0..20),
    ) {
        let mut world = site(vms);
        let (mut job, mut done) = (begun(&world, NOW), Vec::new());
        for (node, lane, result) in steps {
            let Some(series) = claim(&world, &mut job, (id(node), lane)) else { continue };
            prop_assert!(!job.has_copied());
            if let Some(outcome) = [Outcome::Done, Outcome::Postponed].get(result) {
                job.release(&series, outcome);
            }
            done.extend((result == 0).then_some(series));
        }
        world.records.alive.remove(&id(2));
        done.extend(finish(&world, &mut job));
        done.sort();
        prop_assert_eq!(done, (0..vms).map(series).collect::<Vec<_>>());
    }
}

#[test]
fn others_help_only_without_a_rate() {
    for (rate, helps) in [(None, true), (Some(1), false)] {
        let mut world = site(1);
        world.settings.backups.targets.get_mut("nas").unwrap().rate = rate;
        assert_eq!(begun(&world, NOW).needs(world.cluster(), (id(2), 0)), helps);
    }
}

#[test]
fn a_postponed_vm_comes_last_and_not_after_a_cancellation() {
    let world = site(3);
    let mut job = begun(&world, NOW);
    let first = claim(&world, &mut job, (id(2), 0)).unwrap();
    job.release(&first, &Outcome::Postponed);
    assert!(finish(&world, &mut Job { is_cancelled: true, ..job.clone() }).is_empty());
    assert_eq!(finish(&world, &mut job), [1, 2, 0].map(series));
}

#[test]
fn a_further_try_in_the_same_period_copies_only_the_failed_vm() {
    let mut world = site(3);
    let mut job = begun(&world, NOW);
    let first = claim(&world, &mut job, (id(1), 0)).unwrap();
    job.release(&first, &Outcome::Failed("it is full".into()));
    finish(&world, &mut job);
    job.finish(NOW);
    world.commit(&Transaction::create(&job));
    assert_eq!(finish(&world, &mut begun(&world, NOW + 900)), [first]);
    assert_eq!(finish(&world, &mut begun(&world, NOW + DAY)).len(), 3);
}

#[test]
fn a_schedule_takes_vms_with_its_labels_and_a_disk_but_none_of_a_test() {
    let mut world = site(2);
    world.commit(&Transaction::create(&vm()));
    let mut tested = world.records.vm_named("vm0").unwrap().value.clone();
    tested.spec.labels = serde_json::from_value(json!({"trilith-test": "0123abcd"})).unwrap();
    world.commit(&world.records.put(&tested));
    assert_eq!(finish(&world, &mut begun(&world, NOW)), [0, 1].map(series));
    world.settings.backups.schedules.get_mut("nightly").unwrap().labels =
        tested.spec.labels.clone();
    assert_eq!(finish(&world, &mut begun(&world, NOW)), [series(0)]);
    tested.name = "trilith-test-0123abcd".to_owned().try_into().unwrap();
    world.commit(&world.records.put(&tested));
    assert!(finish(&world, &mut begun(&world, NOW)).is_empty());
    assert_eq!(items::of(world.cluster(), &Work::Backup([tested.id.clone()].into())).len(), 1);
    let mut empty = site(0);
    empty.commit(&Transaction::create(&tested));
    assert!(items::is_in_use(world.cluster()) && !items::is_in_use(empty.cluster()));
}

#[test]
fn a_vm_without_a_recent_good_backup_is_a_difference() {
    let damaged = Backup { problem: Some("a file is missing".into()), ..backup(1, NOW) };
    for (second, expected) in [
        (Some(backup(1, NOW - DAY)), "null"),
        (Some(backup(1, NOW - 3 * DAY)), "vm1 has no good backup from the last 72 hours"),
        (Some(damaged), "vm1 has no good backup"),
        (None, "vm1 has no good backup"),
    ] {
        let mut world = site(2);
        let mut stored = Inventory::of(&world.settings.backups.targets["nas"], None);
        stored.follow(&[&[backup(0, NOW)], second.as_slice()].concat(), &[], |_| true, NOW);
        world.commit(&Key::inventory("nas").put(&stored, None));
        let found = json!(inventory::outdated(world.cluster(), &name("nightly"), NOW));
        assert!(found["problem"].to_string().contains(expected), "{found}");
        assert_eq!(found.is_null(), expected == "null");
    }
}

#[test]
fn a_used_target_is_adopted_only_with_one_of_its_jobs() {
    let (mut world, used) = (site(1), [backup(0, NOW)]);
    assert!(owner::may_adopt(&world.records, &[]) && !owner::may_adopt(&world.records, &used));
    world.commit(&Transaction::create(&begun(&world, NOW)));
    assert!(owner::may_adopt(&world.records, &used));
}

#[test]
fn proofs_take_the_vms_in_turn() {
    let (mut world, newest) = (site(2), [backup(0, NOW), backup(1, NOW)]);
    for (night, expected) in (1..).zip([0, 1, 0]) {
        let mut job = begun(&world, night * DAY);
        assert_eq!(proof::choose(world.cluster(), &job, &newest), Some(&newest[expected]));
        let plan = serde_json::from_value(json!({"volumes": [], "parts": []})).unwrap();
        job.work = Work::Restore(newest[expected].id.clone(), plan);
        proof::isolate(&mut job, &name("nightly"), "vm");
        job.finish(night * DAY);
        world.commit(&Transaction::create(&job));
    }
}

#[test]
fn a_node_with_another_cluster_file_does_not_help() {
    let mut world = site(1);
    let job = begun(&world, NOW);
    world.settings.backups.schedules.clear();
    assert!(!job.needs(world.cluster(), (id(2), 0)));
}

#[test]
fn the_leader_takes_the_item_of_a_silent_lane() {
    let world = site(2);
    let mut job = begun(&world, NOW);
    let [silent, working] = [0, 1].map(|lane| claim(&world, &mut job, (id(2), lane)).unwrap());
    let earlier = job.clone();
    job.beat(&working);
    job.evict(&earlier);
    assert_eq!([0, 1].map(|lane| claim(&world, &mut job, (id(1), lane))), [Some(silent), None]);
}
