use std::cell::Cell;
use std::collections::BTreeMap;

use serde_json::{Value, json};
use trilith_config::cluster_file;
use trilith_types::backups::{Backups, DAY};
use trilith_types::names::{BadValue, NodeId};

use super::jobs::{self, Job, Queue, Work};
use super::restore::{Planner, Restore};
use super::*;
use crate::networks::sample::{CLUSTER, Sample};

/// A day at 03:00.
const NOW: u64 = 20_000 * DAY + 3 * 3600;
const VOLUME: &str = "22222222-0000-4000-8000-000000000000";

fn name(text: &str) -> BackupName {
    text.to_owned().try_into().unwrap()
}

fn settings() -> Backups {
    let section = "backups:
  targets: {nas: {nfs: 'nas:/b'}, usb: {disk: /dev/disk/by-label/b, node: 3}}
  schedules: {nightly: {to: nas, labels: {tier: gold}}}";
    cluster_file::load(&format!("{CLUSTER}{section}\n")).unwrap().settings.backups
}

fn job(work: Work, created: u64) -> Job {
    Job::new(created.to_string(), name("nas"), (format!("{work:?}"), work), ("alice", created))
}

fn done(work: Work, created: u64) -> Job {
    let mut job = job(work, created);
    job.view.added = 1;
    job.finish(created);
    job
}

/// Restores `web2` of the sample, which had a disk from an image and the volume `data`, into these networks.
fn restore(request: Value, networks: &networks::Records) -> Result<Restore, BadValue> {
    let sample = Sample::full();
    let mut record = sample.vms[1].clone();
    record.spec.disks =
        serde_json::from_value(json!([{"size": 512, "image": "debian", "pool": "hdd"}])).unwrap();
    let volumes = json!([{"format": 1, "id": VOLUME, "name": "data", "size": 1, "pool": "machines", "complete": true, "created": 0, "creator": ""}]);
    let ports = vec![sample.records.ports[&sample.mac("web2")].clone()];
    let count = Cell::new(0);
    let planner = Planner {
        request: &serde_json::from_value(request).unwrap(),
        saved: &SavedVm { record, ports, volumes: serde_json::from_value(volumes).unwrap() },
        sizes: &BTreeMap::from([
            ("disk0".into(), 1024),
            ("seed".into(), 9),
            (format!("volume-{VOLUME}"), 2048),
        ]),
        networks,
        has_volume: &|name| name == "data",
        keeps_ids: false,
        random: &|| format!("11111111-0000-4000-8000-{:012}", count.replace(count.get() + 1)),
        by: ("alice", NOW),
    };
    planner.plan()
}

#[test]
fn a_vm_returns_with_its_id_and_with_its_addresses_if_they_are_free() {
    let Sample { mut records, vms, .. } = Sample::full();
    assert!(restore(json!({}), &records).unwrap().vm.unwrap().spec.nics[0].addresses.is_empty());
    records.ports.clear();
    let Restore { vm, parts, .. } = restore(json!({}), &records).unwrap();
    let vm = vm.unwrap();
    assert_eq!((&vm.id, vm.is_off(), parts.len()), (&vms[1].id, true, 3));
    assert_eq!(
        json!(vm.spec.nics),
        json!([{"network": "front", "groups": ["web"], "addresses": ["10.1.0.3", "fd00:1::3"]}])
    );
    assert_eq!(json!(vm.spec.disks), json!([{"size": 1024, "pool": "hdd"}]));
    assert_eq!((vm.attached[0].name.as_str(), vm.attached[0].size), ("data-2", 2048));
}

#[test]
fn a_copy_writes_only_new_volumes_and_takes_pool_and_network_from_the_request() {
    let request = json!({"name": "copy", "pool": "machines", "network": "back"});
    let Restore { vm, parts, .. } = restore(request, &Sample::full().records).unwrap();
    assert!(
        parts.len() == 2
            && parts.iter().all(|it| it.volume.contains("11111111") && it.pool.is_none())
    );
    assert_eq!(json!(vm.unwrap().spec.nics), json!([{"network": "back"}]));
}

#[test]
fn a_single_disk_is_chosen_by_number_or_name() {
    let disk = |from: &str| {
        restore(json!({"disk": {"from": from, "volume": "new"}}), &networks::Records::default())
    };
    assert_eq!(["1", "data"].map(|it| disk(it).unwrap().volumes[0].size), [1024, 2048]);
    assert_eq!(disk("2").unwrap_err().0, "the backup has no disk \"2\", only 1, data");
}

#[test]
fn the_id_of_a_backup_cannot_name_another_folder() {
    for text in ["a/b.1.2.c", "...1.2.c", "a.1.2./", "a.01.2.c", "a.1.2", "a.1.2.c.", ""] {
        assert!(BackupId::try_from(text.to_owned()).is_err(), "{text}");
    }
}

#[test]
fn a_schedule_runs_once_in_its_period_also_beside_a_restore() {
    let nightly = Work::Schedule(name("nightly"));
    let due = |all: &[&Job]| jobs::due(&settings(), &name("nas"), all, NOW).map(|it| it.1);
    for created in [NOW - 3601, NOW + 2 * DAY] {
        assert_eq!(due(&[&done(nightly.clone(), created)]), Some(nightly.clone()));
    }
    assert_eq!(due(&[&job(nightly.clone(), 0)]), None);
    let today = done(nightly, NOW - 3600);
    assert_eq!(due(&[&today, &done(Work::Verify, NOW - 31 * DAY)]), Some(Work::Verify));
    assert_eq!(due(&[&today, &done(Work::Verify, NOW - 29 * DAY)]), None);
    let restore = job(
        Work::Restore(
            "a.1.2.b".to_owned().try_into().unwrap(),
            restore(json!({}), &Sample::full().records).unwrap().into(),
        ),
        NOW,
    );
    assert_eq!(due(&[&restore]), Some(today.work));
}

#[test]
fn a_failed_schedule_is_tried_again_after_growing_pauses() {
    let (mut all, mut now) = (Vec::new(), NOW);
    for pause in [900, 3600, 4 * 3600] {
        let mut failed = job(Work::Schedule(name("nightly")), now);
        failed.fail("it is full");
        failed.finish(now);
        all.push(failed);
        now += pause;
        let is_due =
            |now| jobs::due(&settings(), &name("nas"), &Vec::from_iter(&all), now).is_some();
        assert_eq!([now - 1, now].map(is_due), [false, true]);
    }
}

#[test]
fn a_job_keeps_its_place_in_the_queue_and_its_node_until_that_fails() {
    let [one, two, three] = [1, 2, 3].map(|id| NodeId::try_from(id).unwrap());
    let (begun, targets) = (Job { node: Some(two), ..job(Work::Verify, 9) }, settings().targets);
    assert_eq!(jobs::first(Queue::Verify, &[&job(Work::Verify, 1), &begun]), Some(&begun));
    assert_eq!(jobs::runner(&targets["nas"], Some(&begun), &[one, two].into()), Some(two));
    assert_eq!(jobs::runner(&targets["nas"], Some(&begun), &[one, three].into()), Some(one));
    assert_eq!(jobs::runner(&targets["usb"], None, &[one].into()), Some(three));
}

#[test]
fn old_jobs_expire_except_the_last_one_of_each_schedule() {
    let mut all = vec![done(Work::Verify, 1), done(Work::Verify, 2), job(Work::Verify, 0)];
    all.extend((10..111).map(|time| done(Work::Backup([].into()), time)));
    assert_eq!(jobs::expired(all.iter(), NOW), [&all[3], &all[0]]);
}

#[test]
fn a_failed_schedule_is_a_problem_until_it_succeeds() {
    let work = jobs::due(&settings(), &name("nas"), &[], NOW).unwrap();
    let [mut failed, mut next] = [1, 2]
        .map(|id| Job::new(id.to_string(), name("nas"), work.clone(), (jobs::AUTOMATIC, NOW)));
    failed.fail("it is full");
    failed.finish(NOW);
    let problems = |next: &Job, now| {
        jobs::problems(&settings(), &[failed.view.clone(), next.view.clone()], now)
    };
    assert_eq!(problems(&next, NOW), ["backups on nas: `schedule nightly` has failed: it is full"]);
    assert!(problems(&next, NOW + 2 * DAY)[1].contains("more than a day"));
    next.finish(NOW);
    assert!(problems(&next, NOW + 2 * DAY).is_empty());
}

/// The loss on record after each listing. A listing has the newest backup of one VM, and comes ten seconds after the last.
fn losses(listings: &[&str], jobs: &[&Job], has_vm: bool) -> Vec<bool> {
    let mut it = inventory::Inventory::of(&settings().targets[&name("nas")], None);
    let follow = |(id, now): (&&str, u64)| {
        let backup = json!({"id": id, "name": "web1", "size": 1, "added": 1});
        let list: Option<Backup> = serde_json::from_value(backup).ok();
        let known: Vec<&Job> = jobs.iter().copied().filter(|it| it.view.created < now).collect();
        it.follow(list.as_slice(), &known, |_| has_vm, now);
        assert_eq!(found(Some(&it), |_| has_vm).is_empty(), it.loss().is_none());
        it.loss().is_some()
    };
    listings.iter().zip((10..).step_by(10)).map(follow).collect()
}

#[test]
fn backups_that_disappear_are_a_problem_until_the_next_one() {
    for lost in ["", "a.1.1.i", "a.1.15.k"] {
        for mended in ["a.2.5.j", "a.1.35.l"] {
            assert_eq!(
                losses(&["a.2.5.j", lost, lost, mended], &[], true),
                [false, true, true, false]
            );
        }
    }
    let next = done(Work::Backup([].into()), 25);
    assert_eq!(losses(&["a.2.5.j", "", ""], &[&next], true), [false, true, true]);
    assert_eq!(losses(&["a.2.5.j", "", ""], &[&next], false), [false, true, false]);
}

#[test]
fn retention_and_deletion_by_people_are_no_loss() {
    let delete = done(Work::Delete("a.3.25.k".to_owned().try_into().unwrap()), 35);
    assert_eq!(losses(&["", "a.2.15.j", "a.3.25.k", ""], &[&delete], true), [false; 4]);
}

#[test]
fn a_silent_target_and_a_schedule_without_jobs_are_differences() {
    let mut it = inventory::Inventory::of(&settings().targets[&name("nas")], None);
    it.fail("cannot mount");
    assert!([None, Some(&it)].iter().all(|it| found(*it, |_| true).len() == 1));
    let last = done(Work::Schedule(name("nightly")), NOW);
    assert_eq!(
        [NOW, NOW + DAY].map(|now| inventory::overdue(&settings(), &[&last], now).len()),
        [0, 1]
    );
}

#[test]
fn the_number_of_backups_may_fall_only_with_a_job() {
    let mut it = inventory::Inventory::of(&settings().targets[&name("nas")], None);
    let [first, second] = [1, 2].map(|at| done(Work::Schedule(name("nightly")), at));
    let (verify, open) = (job(Work::Verify, 3), job(Work::Backup([].into()), 4));
    let mut has_loss = |found: usize, jobs: &[&Job]| {
        it.count(found, inventory::writers(jobs, None).unwrap());
        it.loss().is_some()
    };
    assert!(!has_loss(9, &[&first]));
    assert!(!has_loss(7, &[&first, &second]));
    assert!(has_loss(5, &[&first, &second]));
    assert!(has_loss(5, &[&second, &verify]));
    assert!(!has_loss(7, &[&second]));
    assert_eq!(
        [None, Some("4")].map(|id| inventory::writers(&[&open], id).is_some()),
        [false, true]
    );
}

#[test]
fn a_failed_freeze_is_a_difference_while_its_vm_exists() {
    let mut it = inventory::Inventory::of(&settings().targets[&name("nas")], None);
    for (freeze, has_vm, differs) in
        [("failed", true, true), ("failed", false, false), ("no-agent", true, false)]
    {
        let backup =
            json!({"id": "a.1.1.i", "name": "web1", "size": 1, "added": 1, "freeze": freeze});
        it.follow(&[serde_json::from_value(backup).unwrap()], &[], |_| has_vm, NOW);
        assert_eq!(found(Some(&it), |_| true).len(), usize::from(differs));
    }
}

/// The findings of each difference of the target.
fn found(it: Option<&inventory::Inventory>, exists: impl Fn(&str) -> bool) -> Vec<String> {
    let all = inventory::compare(&name("nas"), it, exists);
    all.iter().map(|it| json!(it)["problem"]["findings"][0].as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_target_reports_all_of_its_findings_and_each_ends_with_its_vm() {
    let mut it = inventory::Inventory::of(&settings().targets[&name("nas")], None);
    let list = ["a", "b"].map(|vm| {
        let id = format!("{vm}.1.1.i");
        let backup = json!({"id": id, "name": vm, "size": 1, "added": 1, "freeze": "failed", "problem": "bad"});
        serde_json::from_value(backup).unwrap()
    });
    it.follow(&list, &[], |_| true, NOW);
    it.fail("cannot mount");
    let all = ["silent", "damage of a", "freeze of a", "damage of b", "freeze of b"];
    assert_eq!(found(Some(&it), |_| true), all);
    assert_eq!(found(Some(&it), |series| series == "a"), all[..3]);
}

#[test]
fn a_failed_job_names_all_of_its_vms() {
    let work = jobs::due(&settings(), &name("nas"), &[], NOW).unwrap();
    let mut job = Job::new("1".into(), name("nas"), work, (jobs::AUTOMATIC, NOW));
    job.fail("a: no room");
    job.fail("b: no answer");
    job.finish(NOW);
    let views = [job.view];
    assert!(jobs::problems(&settings(), &views, NOW)[0].ends_with("a: no room; b: no answer"));
    let expected = ["a", "b"].map(|vm| format!("nas schedule nightly {vm}"));
    assert_eq!(jobs::findings(&settings(), &views, NOW), expected.into());
}

#[test]
fn a_restored_vm_gets_a_random_generation_if_its_hardware_has_one() {
    for (revision, generation) in [(0, 0), (2, 0xabc)] {
        let mut record = Sample::full().vms.remove(1);
        (record.spec.hardware.revision, record.control.generation) = (revision, 7);
        let planner = Planner {
            request: &serde_json::from_value(json!({})).unwrap(),
            saved: &SavedVm { record, ports: Vec::new(), volumes: Vec::new() },
            sizes: &BTreeMap::new(),
            networks: &networks::Records::default(),
            has_volume: &|_| false,
            keeps_ids: false,
            random: &|| "11111111-0000-4000-8000-000000000abc".to_owned(),
            by: ("alice", NOW),
        };
        assert_eq!(planner.plan().unwrap().vm.unwrap().control.generation, generation);
    }
}

#[test]
fn a_target_that_refuses_the_recovery_kit_is_a_problem_although_it_can_be_listed() {
    let all = settings();
    let target = &all.targets[&name("nas")];
    let it = inventory::Inventory::of(target, None);
    assert!(inventory::compare(&name("nas"), Some(&it), |_| true).is_empty());
    let it = it.with_kit_problem(Some("No space left on device".into()));
    assert_eq!(it.format, 14);
    let listed = inventory::Inventory::of(target, Some(&it));
    let found = inventory::compare(&name("nas"), Some(&listed), |_| true);
    assert!(format!("{found:?}").contains("the recovery kit cannot be stored: No space"));
}
