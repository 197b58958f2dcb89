//! The way of the records into the copy, and back into a new ZooKeeper.

use std::assert_matches;

use super::*;

fn at(kind: Kind, name: &str) -> Location {
    Location { kind, name: name.into() }
}

fn records(entries: &[(Location, &str)]) -> Snapshot {
    let all = entries.iter().map(|(at, data)| at.write(data.as_bytes().into(), None));
    Snapshot::default().after(&all.collect()).unwrap()
}

fn step(is_marked: bool, stored: &str, records: &Snapshot) -> Result<Option<Step>, String> {
    next(State { is_wanted: true, is_marked, stored: Some(stored) }, records)
}

fn copy_of(records: &Snapshot) -> String {
    let Ok(Some(Step::Write(_, content))) = step(true, "", records) else { panic!("no write") };
    content
}

fn restored(copy: &str, new: Snapshot) -> Snapshot {
    let Ok(Some(Step::Restore(all))) = step(false, copy, &new) else { panic!("no restore") };
    assert!(all.iter().all(|it| it.check_size().is_ok()));
    all.iter().fold(new, |records, change| records.after(change).unwrap())
}

#[test]
fn a_new_zookeeper_gets_the_records_and_the_identity_but_no_tokens() {
    let identity = at(Kind::Installation, "");
    let (vm, token, fence) = (at(Kind::Vm, "1"), at(Kind::Token, "t"), at(Kind::Fence, "1"));
    let entries = [&identity, &vm, &token, &fence].map(|at| (at.clone(), "former"));
    let copy = copy_of(&records(&entries));
    let new = restored(&copy, records(&[(identity.clone(), "new")]));
    assert_eq!(&*new.entry(&identity).unwrap().data, b"former");
    assert!(new.contains(&vm) && !new.contains(&token) && !new.contains(&fence));
    assert_eq!(step(true, &copy, &new), Ok(None), "the copy is up to date");
}

#[test]
fn a_repeated_restore_takes_no_change_back() {
    let vm = at(Kind::Vm, "1");
    let copy = copy_of(&records(&[(vm.clone(), "former")]));
    let new = restored(&copy, records(&[(vm.clone(), "changed")]));
    assert_eq!(&*new.entry(&vm).unwrap().data, b"changed");
}

#[test]
fn a_copy_that_cannot_be_used_is_never_overwritten() {
    let newer = r#"{"format":1,"entries":{"/trilith/vms/unknown/1":"{}"}}"#;
    for content in ["damaged", r#"{"format":2,"entries":{}}"#, newer] {
        step(false, &BASE64_STANDARD.encode(content), &Snapshot::default()).unwrap_err();
    }
    assert_eq!(step(false, "", &Snapshot::default()), Ok(Some(Step::Restore(Vec::new()))));
}

#[test]
fn many_records_return_in_several_transactions() {
    let data = "x".repeat(3000);
    let vms = |count| {
        (0..count).map(|id: u32| (at(Kind::Vm, &id.to_string()), &*data)).collect::<Vec<_>>()
    };
    let copy = copy_of(&records(&vms(1000)));
    assert_eq!(restored(&copy, Snapshot::default()).names_of(Kind::Vm).len(), 1000);
    assert!(step(true, &copy, &records(&vms(1500))).unwrap_err().contains("4 MiB"));
}

#[test]
fn a_cluster_with_more_coordinators_removes_its_copy() {
    let step =
        |is_marked| next(State { is_wanted: false, is_marked, stored: None }, &Snapshot::default());
    assert_matches!(step(true), Ok(Some(Step::Remove(_))));
    assert_eq!(step(false), Ok(None));
}

#[test]
fn a_copy_that_is_damaged_behind_or_full_has_a_flaw() {
    let data = "x".repeat(3000);
    let vms = |count| {
        let all = (0..count).map(|id: u32| (at(Kind::Vm, &id.to_string()), &*data));
        records(&all.collect::<Vec<_>>())
    };
    let (few, many) = (vms(2), vms(1300));
    assert_eq!(flaw(&copy_of(&few), &few), None);
    assert_eq!(flaw(&copy_of(&few), &vms(3)), Some(Flaw::Behind));
    assert_eq!(flaw("", &few), Some(Flaw::Behind));
    assert_eq!(flaw(&BASE64_STANDARD.encode("damaged"), &vms(0)), Some(Flaw::Damaged));
    assert_eq!(flaw(&copy_of(&many), &many), Some(Flaw::NearlyFull));
    assert_eq!(flaw(&copy_of(&many), &vms(1500)), Some(Flaw::Full));
}
