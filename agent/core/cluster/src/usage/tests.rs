use serde_json::json;
use trilith_config::cluster_file::load;
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::object_map::ObjectMap;
use trilith_types::backups::DAY;
use trilith_types::vms::{Disk, Power};

use super::*;
use crate::backups::snapshots;
use crate::records::Transaction;
use crate::records::format::NEWEST;
use crate::vms::changes::tests::World;
use crate::vms::decision::tests::started;

const LAB: &str = include_str!("../../../../../tests/clusters/valid/lab.yaml");
const STRAY: &str = "vm-0d0d7e3e-6b0e-4c56-9a53-5a1d6ab0c0aa";
const OBJECT: u64 = 4 << 20;

/// A cluster with one VM, and the name of its disk.
fn site() -> (World, String) {
    let (mut world, mut vm) = (World::new(NEWEST), started(Power::On));
    vm.spec.disks = vec![Disk::new(1 << 30)];
    world.commit(&Transaction::create(&vm));
    (world, volumes::disk(&vm.id, 0))
}

fn measure(used: u64, snapshots: &[(&str, u64)]) -> Measure {
    let each = snapshots
        .iter()
        .map(|(name, used)| ((*name).to_owned(), SnapshotUse { used: *used, created: 0 }));
    Measure { used, snapshots: each.collect(), is_open: false }
}

/// Measures these volumes once in each of so many minutes.
fn survey(world: &World, all: &[(&str, Measure)], minutes: u64) -> Survey {
    let (mut survey, present) = (Survey::default(), all.iter().map(|it| it.0.to_owned()).collect());
    for minute in 0..minutes {
        for name in survey.due(&present) {
            let measure = all.iter().find(|it| it.0 == name).map(|it| it.1.clone());
            survey.note(&name, measure, &world.records, minute * 60);
        }
    }
    survey
}

fn leftovers(survey: &Survey, world: &World, now: u64) -> Vec<String> {
    survey.usage(world.cluster(), now).leftovers.into_iter().map(|it| it.name).collect()
}

#[test]
fn a_snapshot_takes_the_objects_that_have_changed_since() {
    let map = |states: u8| {
        let header = [14, 0, 0, 0, 1, 1, 8, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0];
        ObjectMap::parse(&[&header[..], &[states, 0xff]].concat()).unwrap()
    };
    // The objects are unchanged, overwritten, discarded and new.
    let (snapshot, present) = (map(0b01_01_01_00), map(0b11_01_00_01));
    assert_eq!((present.used(), snapshot.replaced_in(&present)), (3 * OBJECT, 2 * OBJECT));
    assert_eq!(ObjectMap::parse(&[0; 20]), None);
}

#[test]
fn a_vm_has_the_space_of_all_its_volumes_and_snapshots() {
    let (world, disk) = site();
    let second = disk.replace("disk0", "uefi");
    let monday = "monday:7:disk0,uefi";
    let all = [
        (disk.as_str(), measure(100, &[(monday, 20), ("other", 3)])),
        (second.as_str(), measure(5, &[(monday, 1)])),
    ];
    let usage = survey(&world, &all, 1).usage(world.cluster(), 0);
    let [vm] = &usage.consumers[..] else { panic!("{usage:?}") };
    assert_eq!((vm.used, json!(vm.snapshots)), (129, json!({"monday": 21})));
    assert!(usage.largest()["machines"][0].starts_with(&format!("VM {} (", vm.name)));
}

#[test]
fn only_closed_volumes_of_the_product_that_stay_without_a_record_are_leftovers() {
    let (world, disk) = site();
    let stray = format!("{STRAY}-disk0");
    let image = || measure(1, &[(volumes::SNAPSHOT, 0)]);
    let images = [("image-old", image()), ("image-arriving", Measure { is_open: true, ..image() })];
    let names = [disk.as_str(), &stray, "image-own", "vm-100-disk-0", "records", "upload-debian"];
    let all: Vec<_> = names.into_iter().map(|name| (name, measure(1, &[]))).chain(images).collect();
    assert!(leftovers(&survey(&world, &all, 3), &world, 0).is_empty());
    let mut survey = survey(&world, &all, 4);
    assert_eq!(leftovers(&survey, &world, 0), [STRAY, "image-old"]);
    let first = survey.usage(world.cluster(), 0).leftovers.remove(0);
    assert_eq!(first.removal.last(), Some(&Command::Remove { volume: stray }));
    survey.forget(&first);
    assert_eq!(leftovers(&survey, &world, 0), ["image-old"]);
}

#[test]
fn a_volume_is_no_leftover_from_the_moment_at_which_a_record_names_it() {
    let (mut world, _) = site();
    let survey = survey(&world, &[(format!("{STRAY}-disk0").as_str(), measure(1, &[]))], 4);
    let mut vm = started(Power::Off);
    vm.spec.notes = format!("from {STRAY}");
    world.commit(&world.records.put(&vm));
    assert!(leftovers(&survey, &world, 0).is_empty());
}

#[test]
fn the_base_of_a_backup_is_a_leftover_after_a_week_without_a_schedule() {
    let (mut world, disk) = site();
    let base =
        snapshots::name(&"nas".to_owned().try_into().unwrap(), "1111111111111111", &STRAY[3..]);
    let survey = survey(&world, &[(disk.as_str(), measure(1, &[(base.as_str(), 9)]))], 1);
    assert!(leftovers(&survey, &world, 6 * DAY).is_empty());
    assert_eq!(leftovers(&survey, &world, 8 * DAY), [format!("{disk}@{base}")]);
    let lines = "backups: {targets: {nas: {nfs: 'nas:/a'}}, schedules: {nightly: {to: nas}}}";
    world.settings.backups = load(&format!("{LAB}\n{lines}\n")).unwrap().settings.backups;
    assert!(leftovers(&survey, &world, 8 * DAY).is_empty());
}
