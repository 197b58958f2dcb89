//! The stored form of the records of this crate.

use serde::de::DeserializeOwned;
use trilith_cluster::records::{Action, Entry, Record, Snapshot, Table, Transaction};

use crate::imports::{Import, Round};
use crate::objects::Object;

const IMPORT: &str = r#"{"format":1,"name":"web01","round":{"id":"c7453ec8-ba63-47fc-b2bd-7cc688c96c41","spec":{"cpus":1,"memory":1073741824,"disks":[],"nics":[],"firmware":"uefi"},"sources":["vms/web01_disk0"],"snapshot":"second","base":"first","taken":7},"round_id":"ab12","disks":["sealed"]}"#;

/// Reads an entry, and checks that its record is written to the same path with the same bytes.
fn rewritten<T: Record + DeserializeOwned + Clone>(path: &str, text: &str) -> T {
    let (mut snapshot, mut records) = (Snapshot::default(), Table::default());
    let entry = Entry { data: text.as_bytes().into(), version: 0, created: 1, changed: 1 };
    snapshot.apply(path, Some(entry)).unwrap();
    assert_eq!(snapshot.follow::<T>(&Snapshot::default(), &mut records), []);
    let record = records.values().next().unwrap().value.clone();
    let written = Transaction::create(&record).operations()[0].clone();
    assert_eq!(written.at.path(), path);
    assert_eq!(written.action, Action::Create { data: text.into(), ephemeral: false });
    record
}

/// The patterns name all fields, so that a new one needs a new sample.
#[test]
fn records_keep_their_paths_bytes_and_fields() {
    let Import { format: _, name: _, round, round_id: _, disks: _ } =
        rewritten::<Import>("/trilith/vms/imports/web01", IMPORT);
    let Round { id: _, spec: _, sources: _, snapshot: _, base, taken: _ } = round;
    assert_eq!(base.as_deref(), Some("first"));
    let text = r#"{"name":"lan","content":{"network":["100"]}}"#;
    let Object { name, content: _ } = rewritten::<Object>("/trilith/vms/pvc/network.lan", text);
    assert_eq!(name.as_str(), "lan");
}

#[test]
fn unreadable_record_is_logged_once_and_reported_until_it_goes() {
    let (path, mut stored, mut records) =
        ("/trilith/vms/imports/web01", Snapshot::default(), Table::default());
    let entry = Entry { data: b"[]".as_slice().into(), version: 0, created: 1, changed: 1 };
    stored.apply(path, Some(entry)).unwrap();
    let (mut first, mut second) = (stored.clone(), stored.clone());
    assert_eq!(first.follow::<Import>(&Snapshot::default(), &mut records).len(), 1);
    assert_eq!(second.follow(&first, &mut records), []);
    assert!(second.unreadable().contains(path));
    stored.apply(path, None).unwrap();
    assert_eq!(stored.follow(&second, &mut records), []);
    assert!(stored.unreadable().is_empty());
}
