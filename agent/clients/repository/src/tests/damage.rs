use std::fs;
use std::sync::Mutex;

use fastrand::Rng;
use trilith_types::backups::Keep;

use super::site::{Blocks, Disk, Site, count, header, keep};
use crate::format::Kind;
use crate::{BLOCK, Fault, Folder, Meter, Repository, intact};

/// A disk with three small blocks in its first page and one in the second, after its first backup.
fn saved() -> (Site, Disk) {
    let (site, mut disk) = (Site::new(), Disk::with([0, 1, 2, 256], 16));
    site.night(&mut disk, 1);
    (site, disk)
}

/// The size of one block of that disk on the target, at most.
const PIECE: u64 = 17 * 4096;

fn flip(site: &Site, path: &str) {
    let mut content = fs::read(site.at(path)).unwrap();
    content[30] ^= 1;
    fs::write(site.at(path), content).unwrap();
}

fn damaged(site: &Site, time: u64) -> Vec<u32> {
    site.repository.verify(Some(time)).unwrap().iter().map(|it| it.id.number).collect()
}

#[test]
fn any_changed_or_exchanged_file_is_found_and_the_next_backup_does_not_share_it() {
    for (case, is_exchanged) in (0..4).flat_map(|case| [(case, false), (case, true)]) {
        let (site, mut disk) = (Site::new(), Disk::with(0..2, 16));
        site.night(&mut disk, 1);
        assert!(damaged(&site, 1).is_empty());
        let files = ["data", "seals"]
            .into_iter()
            .flat_map(|it| site.files(it).into_keys())
            .collect::<Vec<_>>();
        if is_exchanged {
            fs::copy(site.at(&files[case ^ 1]), site.at(&files[case])).unwrap();
        } else {
            flip(&site, &files[case]);
        }
        assert!(matches!(intact(site.restore(&site.ids()[0])), Ok(Err(Fault::Damaged(_)))));
        assert_eq!(damaged(&site, 2), [1]);
        site.night(&mut disk, 2);
        assert!(site.restore(&site.newest()).unwrap() == disk.blocks);
    }
}

#[test]
fn an_unreadable_file_is_damage_and_the_next_backup_sends_only_its_block() {
    let (site, mut disk) = saved();
    site.night(&mut disk, 2);
    site.control.unreadable.lock().unwrap().insert(site.file("/0/1-0-"));
    site.back_up_as("zz", &Disk::with([7], 1), 1).unwrap();
    assert_eq!(damaged(&site, 3), [1, 2]);
    let later = site.repository.list(&["zz".into()]).unwrap();
    assert_eq!((later[0].verified, &later[0].problem), (Some(3), &None));
    assert!(site.night(&mut disk, 4) < PIECE + 1000);
    assert!(site.restore(&site.newest()).unwrap() == disk.blocks);
    assert_eq!(damaged(&site, 5), [1, 2]);
}

#[test]
fn a_store_that_fails_as_a_whole_marks_no_backup() {
    let (site, _) = saved();
    let requests = count(&site.control.requests, || damaged(&site, 1));
    for after in 0..requests {
        assert!(
            site.failing(after.cast_signed(), || site.repository.verify(Some(2 + after))).is_err()
        );
        assert!(site.repository.damaged("vm").unwrap().is_empty());
    }
}

#[test]
fn a_damaged_backup_gives_all_other_blocks_and_names_the_lost_ones() {
    let (site, disk) = saved();
    for text in ["/0/1-0-", "/0/2-0-", "/1/index-"] {
        flip(&site, &site.file(text));
    }
    let (seal, blocks) = (site.repository.seal(&site.newest()).unwrap(), Mutex::new(Blocks::new()));
    let lost =
        site.repository.reader(&seal, "disk0").unwrap().salvage(|at, data| keep(&blocks, at, data));
    assert_eq!(lost.unwrap(), [BLOCK as u64..3 * BLOCK as u64, 1 << 30..2 << 30]);
    assert!(blocks.into_inner().unwrap() == [(0, disk.blocks[&0].clone())].into());
}

#[test]
fn lost_files_are_replaced_within_thirty_backups_without_a_verification() {
    let (site, mut disk) = saved();
    for text in ["/0/0-0-", "/0/2-0-"] {
        fs::remove_file(site.at(&site.file(text))).unwrap();
    }
    let repaired = (2..32).find(|night| site.night(&mut disk, *night) > 0).unwrap();
    assert!(
        site.restore(&site.newest()).unwrap() == disk.blocks,
        "one loss leads to the search for all"
    );
    let marked = site.repository.damaged("vm").unwrap();
    assert_eq!(marked.iter().map(|id| id.created).collect::<Vec<_>>(), [repaired - 1]);
}

#[test]
fn a_backup_begins_again_if_a_verification_finds_damage_in_its_parent_meanwhile() {
    let (site, mut disk) = saved();
    let mut round = site.repository.begin(header("vm", 2)).unwrap();
    round.copy("disk0", &disk).unwrap();
    flip(&site, &site.file("/0/1-0-"));
    assert_eq!(damaged(&site, 2), [1]);
    assert!(intact(round.seal()).is_err() && site.ids().len() == 1, "it is no lasting fault");
    assert!(site.night(&mut disk, 2) < PIECE + 1000);
    assert!(site.restore(&site.newest()).unwrap() == disk.blocks);
}

#[test]
fn a_file_that_cannot_even_be_looked_for_stops_no_backup() {
    let (site, mut disk) = (Site::new(), Disk::with([28], 1));
    site.night(&mut disk, 1);
    site.control.unreadable.lock().unwrap().insert(site.file("/28-0-"));
    site.night(&mut disk, 2);
    assert!(site.restore(&site.newest()).unwrap() == disk.blocks);
}

#[test]
fn an_interrupted_backup_does_not_keep_links_to_damage_that_is_found_before_it_continues() {
    let (site, mut disk) = saved();
    disk.write(&mut Rng::with_seed(9), 1, 20..21);
    site.repository.begin(header("vm", 2)).unwrap().copy("disk0", &disk).unwrap();
    flip(&site, &site.file("/0/1-0-"));
    assert_eq!(damaged(&site, 2), [1]);
    site.night(&mut disk, 2);
    assert!(site.restore(&site.newest()).unwrap() == disk.blocks);
}

#[test]
fn nothing_is_shared_if_the_extent_of_the_damage_is_not_known() {
    for kind in [Kind::Losses, Kind::Check] {
        let (site, mut disk) = saved();
        flip(&site, &site.file("/0/1-0-"));
        assert_eq!(damaged(&site, 2), [1]);
        flip(&site, &kind.path(&site.newest()));
        assert!(site.night(&mut disk, 2) > 4 * 16 * 4096);
    }
}

#[test]
fn the_retention_keeps_an_intact_backup_beside_a_damaged_one() {
    let site = Site::new();
    (1..4).for_each(|round| drop(site.back_up(&Disk::with(0..round, 1), round)));
    fs::remove_file(site.at(&site.file("/0/2-0-"))).unwrap();
    assert_eq!(damaged(&site, 1_800_000_000), [3]);
    site.repository.prune("vm", None, Keep::default()).unwrap();
    assert_eq!(site.ids().iter().map(|id| id.number).collect::<Vec<_>>(), [2, 3]);
    let reads = count(&site.control.requests, || site.repository.damaged("vm"));
    assert_eq!(reads, 2, "the listing shows which results have no problem");
}

#[test]
fn a_backup_is_marked_and_fails_if_damage_is_found_just_before_its_seal() {
    let (site, mut disk) = saved();
    flip(&site, &site.file("/0/1-0-"));
    let other = Repository::open(Box::new(Folder(site.at(""))), "key", Meter::default()).unwrap();
    let verify = move || assert_eq!(other.verify(Some(2)).unwrap().len(), 1);
    *site.control.before_seal.lock().unwrap() = Some(Box::new(verify));
    assert!(matches!(intact(site.back_up(&disk, 2)), Ok(Err(Fault::Shared(_)))));
    assert_eq!(site.repository.damaged("vm").unwrap().len(), 2);
    assert!(site.night(&mut disk, 3) < PIECE + 1000);
    assert!(site.restore(&site.newest()).unwrap() == disk.blocks);
}

#[test]
fn the_search_for_lost_files_reports_progress() {
    let (site, _) = saved();
    let before = site.repository.meter.progress().done;
    site.repository.begin(header("vm", 2)).unwrap();
    assert!(site.repository.meter.progress().done > before);
}

#[test]
fn a_file_that_times_out_is_damage_only_while_a_large_one_arrives() {
    let (site, mut disk) = saved();
    site.control.silent.lock().unwrap().insert(site.file("/0/index-"));
    assert!(intact(site.repository.verify(Some(2))).is_err());
    site.back_up_as("aa", &Disk::full(1), 1).unwrap();
    assert_eq!(damaged(&site, 3), [1]);
    let site = Site { repository: site.open("key").unwrap(), ..site };
    site.night(&mut disk, 4);
    assert!(site.restore(&site.newest()).unwrap() == disk.blocks);
}

#[test]
fn a_salvage_reports_its_total() {
    let (site, _) = saved();
    let repository = site.open("key").unwrap();
    let seal = repository.seal(&site.newest()).unwrap();
    repository.reader(&seal, "disk0").unwrap().salvage(|_, _| Ok(())).unwrap();
    let progress = repository.meter.progress();
    assert_eq!([progress.done, progress.total], [4 * BLOCK as u64; 2]);
}
