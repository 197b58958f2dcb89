use std::sync::atomic::Ordering::Relaxed;

use fastrand::Rng;
use trilith_types::backups::{DAY, Keep};

use super::site::{Disk, Site, count, header};
use crate::{BLOCK, Fault, SECTOR, intact};

#[test]
fn a_backup_reads_the_changed_blocks_and_a_thirtieth_and_adds_little_more_than_the_changed_sectors()
{
    let (site, mut disk, mut random) = (Site::new(), Disk::with(0..30, 300), Rng::with_seed(99));
    site.night(&mut disk, 1);
    for night in 2..30 {
        let at = usize::try_from(night).unwrap() * 16;
        disk.write(&mut random, 0, at..at + 16);
        disk.reads.store(0, Relaxed);
        let (added, changed) = (site.night(&mut disk, night), 16 * SECTOR as u64);
        assert!((changed..changed * 11 / 10).contains(&added), "night {night}: {added}");
        assert_eq!(disk.reads.load(Relaxed), 2);
    }
    assert!(site.restore(&site.newest()).unwrap() == disk.blocks);
}

#[test]
fn changes_that_the_source_has_missed_are_found_within_thirty_backups() {
    let (site, mut disk) = (Site::new(), Disk::with([3, 4, 300], 1));
    site.night(&mut disk, 1);
    disk.write(&mut Rng::with_seed(9), 3, 1..2);
    disk.blocks.remove(&300);
    disk.base = Some(disk.blocks.clone());
    for night in 2..32 {
        site.night(&mut disk, night);
    }
    assert!(site.restore(&site.newest()).unwrap() == disk.blocks);
}

#[test]
fn an_interrupted_backup_cannot_be_restored_and_continues_with_the_missing_blocks() {
    let (site, disk) = (Site::new(), Disk::with(0..12, 1));
    assert!(site.failing(18, || site.back_up(&disk, 1)).is_err() && site.ids().is_empty());
    let (id, sent) = ("vm.1.1.1".to_owned().try_into().unwrap(), site.files("data/vm/1/1-1").len());
    assert!(matches!(intact(site.restore(&id)), Ok(Err(Fault::Unsealed))) && sent > 6);
    assert_eq!(count(&disk.reads, || site.back_up(&disk, 1).unwrap()), 12 - sent as u64);
    assert!(site.restore(&id).unwrap() == disk.blocks);
}

#[test]
fn the_next_job_sends_only_what_a_failed_one_lacks_or_what_has_changed_since() {
    let (site, mut disk) = (Site::new(), Disk::full(10));
    let last = disk.blocks.remove(&9).unwrap();
    site.repository.begin(header("vm", 1)).unwrap().copy("disk0", &disk).unwrap();
    disk.blocks.insert(9, last);
    disk.write(&mut Rng::with_seed(99), 0, 0..1);
    let sent = count(&site.control.bytes_written, || site.night(&mut disk, 2));
    assert_eq!(sent / BLOCK as u64, 2);
    assert!(site.restore(&site.newest()).unwrap() == disk.blocks && site.unused().is_empty());
}

/// `TRILITH_NIGHTS` sets the age.
#[test]
fn old_targets_restore_and_verify_nearly_like_new_ones() {
    let nights = std::env::var("TRILITH_NIGHTS").map_or(100, |it| it.parse().unwrap());
    let (site, mut disk, mut random) = (Site::new(), Disk::full(40), Rng::with_seed(99));
    let restore = || count(&site.control.requests, || site.restore(&site.newest()).unwrap());
    site.night(&mut disk, 0);
    let (first, mut sent) = (restore(), 0);
    for night in 1..=nights {
        for block in random.choose_multiple(0..40, 2) {
            let at = random.usize(..1016);
            disk.write(&mut random, block, at..at + 8);
        }
        sent += site.night(&mut disk, night * DAY);
        site.repository.prune("vm", None, Keep::DEFAULT).unwrap();
    }
    assert!(site.restore(&site.newest()).unwrap() == disk.blocks && site.unused().is_empty());
    let stored: u64 = site.files(".").values().sum();
    let read =
        count(&site.control.bytes_read, || assert_eq!(site.repository.verify(None).unwrap(), []));
    let percent = [
        (restore(), first),
        (read, stored),
        (sent, nights * 16 * SECTOR as u64),
        (stored, 40 * BLOCK as u64),
    ];
    let [requests, read, sent, stored] = percent.map(|(part, all)| (100 * part).div_ceil(all));
    eprintln!(
        "after {nights} nights: requests of a restore {requests} % of the first day; read by a verification {read} % of the stored bytes"
    );
    eprintln!("sent {sent} % of the changed bytes; stored {stored} % of the disk");
    assert!(requests <= 300 && read <= 110);
}
