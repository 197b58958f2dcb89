use std::collections::BTreeMap;
use std::fs;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use fastrand::Rng;
use trilith_cluster::backups::Header;
use trilith_protocol::volumes::snapshots::Freeze;
use trilith_types::backups::Keep;

use self::site::{Disk, Site};
use super::*;

mod cost; // the work follows the change
mod crashes; // a server loses the content of confirmed files
mod damage; // damage is found, salvaged and repaired
mod deletions; // deletions free all unused data, and no other
mod keys; // replaced keys, and the owner
mod s3; // faults of S3 stores
mod site; // disks in memory, and a folder that fails

#[test]
fn each_seal_equals_its_source_after_500_rounds_with_random_failures() {
    let (site, mut disk, mut random) = (Site::new(), Disk::default(), Rng::with_seed(1));
    let mut sources = BTreeMap::new();
    for round in 0..500 {
        (0..random.u8(..3)).for_each(|_| disk.change(&mut random));
        disk.next = disk.blocks.clone();
        (0..random.u8(..2)).for_each(|_| disk.change(&mut random));
        sources.insert(round, disk.blocks.clone());
        let _is_sealed =
            (0..3).any(|_| site.failing(random.i64(0..60), || site.back_up(&disk, round)).is_ok());
        if site.ids().last().is_some_and(|id| id.created == round) {
            disk.base = (random.u8(..10) > 0).then(|| disk.next.clone());
        }
        let keep = Keep { last: 2, ..Keep::default() };
        let _ = site.failing(random.i64(0..60), || site.repository.prune("vm", None, keep));
        let ids = site.ids();
        assert!(
            ids.iter().all(|id| site.restore(id).unwrap() == sources[&id.created]),
            "round {round}"
        );
        sources.retain(|created, _| ids.iter().any(|id| id.created == *created));
    }
    site.back_up(&disk, 500).unwrap();
    assert!((300..490).contains(&site.ids()[0].number));
    site.ids().iter().for_each(|id| site.repository.delete(id).unwrap());
    for folder in ["data", "catalogs", "deletions"] {
        assert_eq!(site.files(folder), [].into());
    }
}

#[test]
fn files_show_no_content_and_another_key_is_refused() {
    let (site, disk) = (Site::new(), Disk::full(1));
    site.back_up(&disk, 1).unwrap();
    let (piece, _) = site.files("data").pop_first().unwrap();
    let file = fs::read(site.folder.path().join(piece)).unwrap();
    assert!(file[..1000].windows(16).all(|it| *it != disk.blocks[&0][..16]));
    let other =
        Repository::open(Box::new(Folder(site.folder.path().into())), "other", Meter::default());
    assert!(matches!(intact(other), Ok(Err(Fault::Key))));
}

#[test]
fn the_rate_limit_holds_for_all_threads_together() {
    let (site, disk) = (Site::new(), Disk::full(4));
    let begin = Instant::now();
    site.repository.meter.limit(Some(16 << 20));
    site.back_up(&disk, 1).unwrap();
    assert!(begin.elapsed() >= Duration::from_secs(1));
}

#[test]
fn an_interrupted_restore_writes_only_missing_and_wrong_blocks() {
    let (site, disk, written) = (Site::new(), Disk::full(3), AtomicUsize::new(0));
    let seal = site.back_up(&disk, 1).unwrap();
    let write = |at: u64, _: &[u8]| {
        written.fetch_or(1 << (at / BLOCK as u64), Relaxed);
        Ok(())
    };
    let present = |block| (block < 2).then(|| disk.blocks[&0].to_vec());
    site.repository.reader(&seal, "disk0").unwrap().copy(present, write).unwrap();
    assert_eq!(written.into_inner(), 0b110);
}

#[test]
fn the_result_of_a_freeze_is_listed_and_deleted_with_its_backup() {
    let site = Site::new();
    let (repository, first) = (&site.repository, site.back_up(&Disk::default(), 1).unwrap());
    let mut round =
        repository.begin(Header { created: 2, job: "2".into(), ..first.header }).unwrap();
    round.note(Freeze::Failed).unwrap();
    round.seal().unwrap();
    let all = repository.list(&["vm".into()]).unwrap();
    assert_eq!([all[0].freeze, all[1].freeze], [None, Some(Freeze::Failed)]);
    repository.delete(&all[1].id).unwrap();
    assert!(site.files("freezes").is_empty());
}
