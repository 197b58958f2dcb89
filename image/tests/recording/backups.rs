//! The recorded target of backups.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use tempfile::TempDir;
use trilith_cluster::backups::{RECORDS, STATE, State};
use trilith_cluster::records::Kind;
use trilith_repository::{Folder, Meter, Repository, Seal};
use trilith_types::names::sha256_hex;

use crate::records::snapshot;
use crate::{fault, json_again, unpack};

/// The entries of a target that opening, listing and verifying it read.
const ENTRIES: [&str; 7] = ["catalogs", "checks", "data", "format", "freezes", "owner", "seals"];

/// Opens the target with the key in the operator's folder.
fn open(target: &TempDir) -> Repository {
    let operator = unpack("operator.tar");
    let key = fs::read_to_string(operator.path().join("backup-key")).unwrap();
    Repository::open(Box::new(Folder(target.path().join("lab"))), &key, Meter::default()).unwrap()
}

/// The seal of the newest backup with this name.
fn newest(repository: &Repository, name: &str) -> Seal {
    let backup = repository.list(&[name.to_owned()]).unwrap().pop().unwrap();
    repository.seal(&backup.id).unwrap()
}

#[test]
fn all_backups_are_listed_and_intact() {
    let target = unpack("backups.tar");
    for entry in target.path().join("lab").read_dir().unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        assert!(ENTRIES.contains(&name.as_str()), "the test has no reader for {name}");
    }
    let repository = open(&target);
    let all = repository.list(&repository.series().unwrap()).unwrap();
    assert!(all.iter().all(|backup| backup.problem.is_none()), "{all:#?}");
    let count = |name: &str| all.iter().filter(|backup| backup.name == name).count();
    assert_eq!(["c1", "c3", STATE, "shop1", "store"].map(count), [2, 2, 2, 1, 1], "{all:#?}");
    assert_eq!(repository.verify(None).unwrap(), []);
    let owner = repository.owner().unwrap().unwrap();
    assert!(snapshot().mentions(Kind::Installation, &owner));
}

#[test]
fn disks_have_the_digests_of_their_sources() {
    let target = unpack("backups.tar");
    let repository = open(&target);
    let digests = fs::read(target.path().join("digests.json")).unwrap();
    let digests: BTreeMap<String, BTreeSet<String>> = serde_json::from_slice(&digests).unwrap();
    // c3 has a volume besides its disk.
    assert_eq!((digests["c2"].len(), digests["c3"].len()), (1, 2));
    for (name, expected) in &digests {
        let seal = newest(&repository, name);
        let readers = seal.parts.keys().map(|part| repository.reader(&seal, part).unwrap());
        let found: BTreeSet<String> =
            readers.map(|reader| sha256_hex(&reader.content().unwrap())).collect();
        assert!(found.is_superset(expected), "{name} has {found:?} instead of {expected:?}");
    }
}

#[test]
fn saved_records_are_parsed_without_loss() {
    let target = unpack("backups.tar");
    let repository = open(&target);
    let seal = newest(&repository, STATE);
    let content = repository.reader(&seal, RECORDS).unwrap().content().unwrap();
    let text = String::from_utf8(content).unwrap();
    assert_eq!(fault(RECORDS, &text, json_again::<State>(&text)), None);
    let saved = newest(&repository, "shop1").header.vm.unwrap();
    assert_eq!(saved.record.spec, snapshot().vm_named("shop1").unwrap().value.spec);
    assert_eq!(saved.ports.len(), 1);
}
