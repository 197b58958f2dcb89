use std::fs;

use fastrand::Rng;
use trilith_types::backups::Keep;

use super::site::{Disk, Site, count, header};
use crate::cipher::Cipher;
use crate::{Fault, SECTOR, intact};

/// A disk that has changed in one sector since its first backup.
fn changed() -> (Site, Disk) {
    let (site, mut disk) = (Site::new(), Disk::with(0..2, 16));
    site.night(&mut disk, 1);
    disk.write(&mut Rng::with_seed(9), 0, 3..4);
    (site, disk)
}

fn is_replaced<T>(result: anyhow::Result<T>) -> bool {
    intact(result).is_err_and(|it| format!("{it:#}").contains("was replaced"))
}

#[test]
fn the_newest_key_opens_all_backups_and_former_ones_open_nothing_new() {
    let (mut site, mut disk) = changed();
    let old = site.files("data");
    let written = count(&site.control.bytes_written, || {
        assert_eq!(site.open("key b c").unwrap().verify(None).unwrap(), []);
    });
    assert_eq!((written, site.repository.load::<u32>("format").unwrap()), (0, 1));
    site.repository = site.open("key b c").unwrap();
    disk.base = None;
    assert!(site.night(&mut disk, 2) < 2 * SECTOR as u64, "only the change is sent");
    assert_eq!(site.repository.load::<u32>("format").unwrap(), 2);
    let thief = Cipher::new("key b");
    for path in site.files("data").into_keys() {
        let content = thief.decrypt(&path, fs::read(site.at(&path)).unwrap());
        assert_eq!(content.is_some(), old.contains_key(&path));
        assert!(!thief.matches(&disk.blocks[&0], path.rsplit('-').next().unwrap()));
    }
    assert!(is_replaced(site.open("key")) && is_replaced(site.open("key b")));
    assert!(matches!(intact(site.open("key b other")), Ok(Err(Fault::Key))));
    site.repository = site.open("key b c d\n").unwrap();
    assert_eq!(site.repository.verify(Some(3)).unwrap(), []);
    site.repository.prune("vm", None, Keep::default()).unwrap();
    assert!(site.restore(&site.newest()).unwrap() == disk.blocks && site.unused().is_empty());
}

#[test]
fn an_interrupted_change_of_the_key_never_looks_like_damage() {
    for after in 0..14 {
        let (site, _) = changed();
        let new = site.open("key b c").unwrap();
        let _ = site.failing(after, || new.verify(Some(2)));
        let seen = site.repository.list(&[]);
        assert!(seen.as_ref().is_ok_and(|it| it[0].problem.is_none()) || is_replaced(seen));
        assert_eq!(site.open("key b c").unwrap().verify(Some(3)).unwrap(), []);
        assert!(is_replaced(site.repository.verify(Some(4))));
    }
}

#[test]
fn a_running_backup_stops_and_continues_with_the_new_key() {
    let (mut site, mut disk) = (Site::new(), Disk::with(0..2, 16));
    let new = site.open("key b").unwrap();
    let mut round = site.repository.begin(header("vm", 1)).unwrap();
    new.prepare().unwrap();
    assert!(is_replaced(round.copy("disk0", &disk)));
    drop(round);
    assert!(is_replaced(site.back_up(&disk, 1)));
    site.repository = new;
    assert!(count(&site.control.bytes_written, || site.night(&mut disk, 2)) < SECTOR as u64);
    assert!(site.restore(&site.newest()).unwrap() == disk.blocks);
}

#[test]
fn a_new_key_keeps_the_changes_of_an_unfinished_backup() {
    for job in [2, 3] {
        let (mut site, mut disk) = changed();
        site.repository.begin(header("vm", 2)).unwrap().copy("disk0", &disk).unwrap();
        site.repository = site.open("key b").unwrap();
        assert!(count(&site.control.bytes_written, || site.night(&mut disk, job)) < SECTOR as u64);
        assert!(site.restore(&site.newest()).unwrap() == disk.blocks);
    }
}

#[test]
fn a_target_that_an_earlier_release_has_begun_with_a_new_key_is_continued() {
    let (mut site, mut disk) = (Site::new(), Disk::with([0], 1));
    site.repository.cipher = Cipher { former: Vec::new(), ..Cipher::new("key b") };
    site.night(&mut disk, 1);
    site.repository = site.open("key b c").unwrap();
    assert_eq!(site.night(&mut disk, 2), 0);
    assert!(site.restore(&site.newest()).unwrap() == disk.blocks);
}

#[test]
fn a_backup_does_not_write_the_marker_again() {
    let (site, mut disk) = changed();
    let marker = fs::read(site.at("format")).unwrap();
    site.night(&mut disk, 2);
    assert_eq!(fs::read(site.at("format")).unwrap(), marker);
}

#[test]
fn only_a_missing_file_means_no_owner() {
    let site = Site::new();
    assert_eq!(site.repository.owner().unwrap(), None);
    site.repository.set_owner("one").unwrap();
    assert!(site.at("format").exists());
    assert_eq!(site.open("key b").unwrap().owner().unwrap().as_deref(), Some("one"));
    fs::write(site.at("owner"), "").unwrap();
    assert!(matches!(intact(site.repository.owner()), Ok(Err(Fault::Damaged(_)))));
}
