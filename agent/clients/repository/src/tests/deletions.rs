use std::collections::BTreeMap;
use std::fs;

use fastrand::Rng;
use trilith_types::backups::Keep;

use super::site::{Blocks, Disk, Site, count, header};
use crate::format::Kind;

/// Makes backups of a disk that changes, and returns their content by their times.
fn history(site: &Site, times: impl Iterator<Item = u64>, seed: u64) -> BTreeMap<u64, Blocks> {
    let (mut disk, mut random) = (Disk::with([0, 9, 255, 256], 2), Rng::with_seed(seed));
    let night = |time| {
        disk.change(&mut random);
        site.night(&mut disk, time);
        (time, disk.blocks.clone())
    };
    times.map(night).collect()
}

fn all_are_whole(site: &Site, sources: &BTreeMap<u64, Blocks>) {
    for id in site.ids() {
        assert!(site.restore(&id).unwrap() == sources[&id.created], "{id}");
    }
}

#[test]
fn deletions_in_any_order_and_with_interruptions_leave_exactly_the_needed_files() {
    for seed in 0..4 {
        let (site, mut random) = (Site::new(), Rng::with_seed(seed));
        let sources = history(&site, 1..10, seed);
        if seed == 0 {
            // As from an earlier release.
            fs::remove_file(site.at("catalogs/vm")).unwrap();
        }
        while site.ids().len() > 2 {
            let id = random.choice(site.ids()).unwrap();
            let _ = site.failing(random.i64(0..30), || site.repository.delete(&id));
        }
        site.repository.complete_deletions().unwrap();
        all_are_whole(&site, &sources);
        assert_eq!((site.unused(), site.files("deletions")), (vec![], [].into()));
    }
}

#[test]
fn two_histories_in_one_series_keep_their_data() {
    let site = Site::new();
    let mut sources = history(&site, 1..5, 1);
    // The target loses its files, gets new backups, and then a person copies the old files back.
    let old = ["seals", "data"].into_iter().flat_map(|it| site.files(it).into_keys());
    let old = old.map(|path| (fs::read(site.at(&path)).unwrap(), path)).collect::<Vec<_>>();
    for (_, path) in &old {
        fs::remove_file(site.at(path)).unwrap();
    }
    sources.extend(history(&site, 11..14, 2));
    for (content, path) in old {
        fs::create_dir_all(site.at(&path).parent().unwrap()).unwrap();
        fs::write(site.at(&path), content).unwrap();
    }
    let disk = Disk { blocks: sources[&4].clone(), ..Disk::default() };
    site.back_up(&disk, 20).unwrap();
    sources.insert(20, disk.blocks);
    for time in [1, 12, 3, 11, 4] {
        site.repository.delete(site.ids().iter().find(|id| id.created == time).unwrap()).unwrap();
        all_are_whole(&site, &sources);
    }
    assert!(site.unused().is_empty());
}

#[test]
fn a_deleted_backup_that_is_copied_back_does_not_hide_the_needs_of_a_newer_one() {
    let (site, mut disk) = (Site::new(), Disk::with([0], 1));
    site.night(&mut disk, 1);
    site.back_up(&Disk::with([1], 1), 2).unwrap();
    let [seal, deletion] = [Kind::Seal, Kind::Deletion].map(|it| it.path(&site.newest()));
    site.repository.save(&deletion, &None::<()>).unwrap();
    fs::rename(site.at(&seal), site.at("copy")).unwrap();
    site.night(&mut disk, 3);
    fs::rename(site.at("copy"), site.at(&seal)).unwrap();
    site.repository.delete(&site.ids()[0]).unwrap();
    assert!(site.restore(&site.newest()).unwrap() == disk.blocks);
}

#[test]
fn the_data_of_a_failed_backup_is_given_up_if_the_target_is_still_full() {
    let (site, disk) = (Site::new(), Disk::with([0], 1));
    site.repository.begin(header("vm", 1)).unwrap().copy("disk0", &disk).unwrap();
    *site.control.is_full.lock().unwrap() = true;
    assert!(site.back_up(&disk, 2).is_err() && site.files("data/vm/1/1-1").is_empty());
}

#[test]
fn a_full_target_frees_space() {
    let site = Site::new();
    let sources = history(&site, 1..6, 1);
    *site.control.is_full.lock().unwrap() = true;
    site.repository.prune("vm", None, Keep::default()).unwrap();
    assert_eq!((site.ids().len(), site.unused()), (1, vec![]));
    all_are_whole(&site, &sources);
}

#[test]
fn the_data_of_a_backup_with_a_damaged_seal_or_index_is_freed() {
    for is_seal in [true, false] {
        let (site, mut disk) = (Site::new(), Disk::with([0], 1));
        site.night(&mut disk, 1);
        let (first, index) = (site.newest(), site.file("index-"));
        disk.write(&mut Rng::with_seed(5), 0, 0..2);
        site.night(&mut disk, 2);
        fs::write(site.at(&if is_seal { Kind::Seal.path(&first) } else { index }), "").unwrap();
        site.repository.delete(&first).unwrap();
        assert!(site.unused().is_empty() && site.restore(&site.newest()).unwrap() == disk.blocks);
    }
}

#[test]
fn an_unreadable_index_of_a_kept_backup_protects_its_page_until_it_returns() {
    let (site, mut disk) = (Site::new(), Disk::with([0, 1, 256], 1));
    site.night(&mut disk, 1);
    for block in [0, 256] {
        disk.write(&mut Rng::with_seed(5), block, 0..2);
    }
    site.night(&mut disk, 2);
    site.control.unreadable.lock().unwrap().insert(site.file("2-2/disk0/0/index-"));
    site.repository.prune("vm", None, Keep::default()).unwrap();
    site.control.unreadable.lock().unwrap().clear();
    assert!(site.restore(&site.newest()).unwrap() == disk.blocks);
    assert_eq!(site.unused().len(), 2, "{:?}", site.unused());
    site.repository.prune("vm", None, Keep::default()).unwrap();
    assert!(site.unused().is_empty());
}

#[test]
fn the_requests_of_a_night_do_not_grow_with_the_number_of_backups() {
    let requests = [3, 40].map(|last| {
        let (site, mut disk) = (Site::new(), Disk::with([0], 1));
        let mut night = |time| {
            disk.write(&mut Rng::with_seed(time), 0, 0..1);
            site.night(&mut disk, time);
            site.repository.prune("vm", None, Keep { last, ..Keep::default() }).unwrap();
        };
        (1..45).for_each(&mut night);
        site.repository.verify(Some(1_800_000_000)).unwrap();
        [
            count(&site.control.requests, || night(45)),
            count(&site.control.requests, || site.repository.list(&["other".into()])),
        ]
    });
    assert_eq!(requests[0], requests[1]);
}

#[test]
fn a_new_backup_leaves_the_data_of_one_alone_whose_seal_is_away() {
    let site = Site::new();
    let sources = history(&site, 1..3, 1);
    fs::rename(site.at("seals"), site.at("away")).unwrap();
    site.back_up(&Disk::with([0], 1), 3).unwrap();
    for id in sources.keys().map(|time| format!("vm/vm.{time}.{time}.{time}")) {
        fs::rename(site.at("away").join(&id), site.at("seals").join(&id)).unwrap();
    }
    site.repository.delete(&site.newest()).unwrap();
    all_are_whole(&site, &sources);
}

#[test]
fn of_two_writers_only_one_seals_and_keeps_its_data() {
    let (site, disk) = (Site::new(), Disk::with([0], 1));
    let mut late = site.repository.begin(header("vm", 1)).unwrap();
    site.back_up(&disk, 2).unwrap();
    late.copy("disk0", &disk).unwrap();
    *site.control.is_full.lock().unwrap() = true;
    late.copy("disk1", &disk).unwrap_err();
    *site.control.is_full.lock().unwrap() = false;
    late.seal().unwrap_err();
    assert!(site.ids().len() == 1 && site.restore(&site.newest()).unwrap() == disk.blocks);
}
