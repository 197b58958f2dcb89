use trilith_types::status::hosting::Hosting;
use trilith_types::vms::Power;

use super::*;
use crate::vms::decision::tests::{id, node, vm};

const NEW: &str = "vendor:Intel avx2 fma sse2";
const OLD: &str = "vendor:Intel sse2";

fn of(names: &str) -> Features {
    names.split_whitespace().collect()
}

/// Lets a node report these features, and the controller follow.
fn report(records: &mut Snapshot, number: u16, features: &str, on_trial: bool) {
    let plain = node(number, "boot1", None).1.report.unwrap();
    let report = NodeVms { features: of(features), on_trial, ..plain };
    records.set(&Key::report(id(number)), &report, 0, 1);
    follow(records, 3);
}

/// Applies the controller's change in a cluster of so many nodes. No second one may follow.
fn follow(records: &mut Snapshot, nodes: u16) {
    if let Some(change) = update(records, (1..=nodes).map(id)) {
        *records = records.after(&change).unwrap();
    }
    assert!(update(records, (1..=nodes).map(id)).is_none());
}

fn with_a_vm(features: &str) -> Snapshot {
    let (mut records, vm) = (Snapshot::default(), vm(Power::On));
    report(&mut records, 1, features, false);
    records.set(&Key::of(&vm), &vm, 0, 1);
    records
}

#[test]
fn an_older_node_lowers_the_features_only_after_their_confirmation() {
    let mut records = with_a_vm(NEW);
    report(&mut records, 2, OLD, false);
    assert_eq!(records.cpus.hidden(&of(NEW)), Some(of("")));
    assert_eq!((missing(&records, id(1)), missing(&records, id(2))), (of(""), of("avx2 fma")));
    let confirm = |names| accept(&records, id(2), &AcceptCpu { features: of(names) });
    assert!(format!("{:?}", confirm("avx2").unwrap_err()).contains("lacks avx2, fma"));
    let mut records = records.after(&confirm("fma avx2").unwrap()).unwrap();
    follow(&mut records, 3);
    assert_eq!(records.cpus.hidden(&of(NEW)), Some(of("avx2 fma")));
    assert_eq!(missing(&records, id(2)), of(""));
    follow(&mut records, 1);
    assert_eq!(records.cpus.hidden(&of(NEW)), Some(of("")), "the older node was removed");
}

#[test]
fn the_nodes_of_a_cluster_without_vms_need_no_confirmation() {
    let mut records = Snapshot::default();
    report(&mut records, 1, NEW, false);
    report(&mut records, 2, OLD, false);
    assert_eq!(records.cpus.hidden(&of(NEW)), Some(of("avx2 fma")));
}

#[test]
fn other_vendors_and_nodes_without_features_change_nothing() {
    let mut records = with_a_vm(NEW);
    report(&mut records, 2, "vendor:AMD sse2", false);
    report(&mut records, 3, "", false);
    assert!((1..=3).all(|number| missing(&records, id(number)).is_empty()));
    assert_eq!(records.cpus.hidden(&of(NEW)), Some(of("")));
}

#[test]
fn the_features_do_not_grow_while_a_node_reports_none() {
    let mut records = with_a_vm(OLD);
    report(&mut records, 2, NEW, false);
    report(&mut records, 1, "", false);
    report(&mut records, 1, OLD, false);
    assert_eq!(missing(&records, id(1)), of(""));
}

#[test]
fn a_release_on_trial_adds_no_features_and_its_loss_of_one_shows() {
    let mut records = with_a_vm(OLD);
    report(&mut records, 1, NEW, true);
    assert_eq!(records.cpus.hidden(&of(NEW)), Some(of("avx2 fma")));
    report(&mut records, 1, NEW, false);
    report(&mut records, 1, OLD, true);
    assert_eq!(missing(&records, id(1)), of("avx2 fma"));
}

#[test]
fn a_node_without_kvm_offers_no_features_once_all_nodes_can_allow_emulation() {
    let common = with_a_vm(NEW).cpus;
    let assess = |without_kvm: Option<&str>, has_older| {
        let without_kvm = without_kvm.map(str::to_owned);
        let mut hosting = Hosting { features: of(OLD), without_kvm, ..Hosting::default() };
        let offered = common.assess(&mut hosting, || has_older);
        (offered, hosting.without_kvm.is_some(), hosting.missing_features)
    };
    assert_eq!(assess(Some("off"), false), (of(""), true, of("")));
    assert_eq!(assess(None, false), (of(OLD), false, of("avx2 fma")));
    assert_eq!(assess(Some("off"), true), assess(None, false));
}
