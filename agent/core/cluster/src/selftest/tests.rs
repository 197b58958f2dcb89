use serde_json::json;
use trilith_config::cluster_file::{Config, NetworkName, load};
use trilith_protocol::clock;
use trilith_types::names::NodeId;
use trilith_types::vms::Spec;

use super::probes::{Host, Link, Writes, link_lines, routes};
use super::{Check, Fault, Outcome, Reason, guest};

fn id(number: u16) -> NodeId {
    number.try_into().unwrap()
}

fn lab() -> Config {
    load(include_str!("../../../../../tests/clusters/valid/lab.yaml")).unwrap()
}

fn outcomes(host: &Host, is_coordinator: bool) -> [Outcome; 4] {
    host.lines(&lab().nodes[&id(1)], is_coordinator).map(|line| line.outcome)
}

fn link(peer: u16) -> Link {
    let (network, peer) = (NetworkName::Cluster, id(peer));
    Link { network, peer, mtu: 9000, passes_mtu: true, sent: 200, lost: 0, speed: None }
}

#[test]
fn missing_hardware_fails_on_a_server_and_is_not_tested_in_a_container() {
    let bare = Host { kvm: Some(false), is_clock_confirmed: true, ..Host::default() };
    let expected = [
        Outcome::Failed(Fault::NoKvm),
        Outcome::NotTested(Reason::IommuUnused),
        Outcome::Failed(Fault::NoWatchdog),
        Outcome::Passed,
    ];
    assert_eq!(outcomes(&bare, true), expected);
    let functions = Host { has_functions: true, ..bare.clone() };
    assert_eq!(outcomes(&functions, true)[1], Outcome::Failed(Fault::NoIommu));
    let container = Host { is_container: true, ..bare.clone() };
    assert_eq!(outcomes(&container, true)[..3], [Outcome::NotTested(Reason::Container); 3]);
    let full = Host { kvm: Some(true), has_iommu: true, has_watchdog: true, ..bare };
    assert_eq!(outcomes(&full, true), [Outcome::Passed; 4]);
}

#[test]
fn only_coordinators_need_a_time_server() {
    let host = |fault| Host { clock: Some(fault), is_clock_confirmed: true, ..Host::default() };
    let silent = Host { are_time_servers_silent: true, ..host(clock::Fault::NoServer) };
    assert_eq!(outcomes(&silent, true)[3], Outcome::Failed(Fault::NoTimeServer));
    assert_eq!(outcomes(&silent, false)[3], Outcome::Passed);
    let just_booted = Host { clock: None, ..silent };
    assert_eq!(outcomes(&just_booted, true)[3], Outcome::Failed(Fault::NoTimeServer));
    let wrong = host(clock::Fault::Unconfirmed);
    assert_eq!(outcomes(&wrong, false)[3], Outcome::Failed(Fault::ClockDiffers));
    assert_eq!(outcomes(&Host::default(), true)[3], Outcome::NotTested(Reason::NotYet));
}

#[test]
fn an_osd_that_is_down_or_missing_fails() {
    let absent = |host: Host| -> Vec<_> {
        let lines = host.absent_osds(&lab().nodes[&id(1)]);
        lines.iter().map(|it| (it.number, it.outcome)).collect()
    };
    let whole = Host { osds: [0].into(), osd_disks: 1, ..Host::default() };
    assert!(absent(whole.clone()).is_empty());
    let down = Host { osds_down: [4].into(), ..whole };
    assert_eq!(absent(down), [(Some(4), Outcome::Failed(Fault::OsdDown))]);
    assert_eq!(absent(Host::default()), [(None, Outcome::Failed(Fault::NoOsd))]);
}

#[test]
fn writes_fail_by_their_median_by_one_stall_or_by_an_error() {
    let outcome = |ms: &[u64], osd| {
        Writes { times: ms.iter().map(|it| it * 1000).collect(), error: None }.line(osd).outcome
    };
    let slow = Outcome::Failed(Fault::SlowWrites);
    assert_eq!(outcome(&[30, 400, 25], None), Outcome::Passed, "a hard disk");
    assert_eq!(outcome(&[150, 1, 150], Some(0)), slow);
    assert_eq!(outcome(&[1, 1500, 1], None), slow);
    assert_eq!(outcome(&[1, 1500, 1], Some(0)), Outcome::Passed, "an OSD has no lease");
    assert_eq!(outcome(&[], None), Outcome::Failed(Fault::CannotWrite));
    let broken = Writes { times: vec![1], error: Some("I/O error".into()) };
    assert_eq!(broken.line(None).outcome, Outcome::Failed(Fault::CannotWrite));
}

#[test]
fn a_node_tries_all_others_and_loads_only_the_inner_link_to_the_next() {
    let all = routes(&lab(), id(4));
    assert_eq!(all.len(), 6);
    let loaded = all.iter().filter(|it| it.is_loaded).map(|it| (it.network, it.peer, it.mtu));
    assert_eq!(loaded.collect::<Vec<_>>(), [(NetworkName::Cluster, id(1), 9000)]);
}

#[test]
fn each_fault_of_a_link_fails_one_check_and_names_the_peer() {
    let failed = |bad: Link| -> Vec<_> {
        let lines = link_lines(&[link(2), bad]).into_iter().filter(super::Line::has_failed);
        lines.map(|it| (it.check, it.peer, it.outcome)).collect()
    };
    let one = |check, fault| vec![(check, Some(id(3)), Outcome::Failed(fault))];
    assert!(failed(Link { lost: 2, speed: Some(600), ..link(3) }).is_empty());
    let narrow = Link { passes_mtu: false, speed: Some(0), ..link(3) };
    assert_eq!(failed(narrow), one(Check::Mtu, Fault::LargePacketsLost));
    assert_eq!(failed(Link { lost: 200, ..narrow }), one(Check::Loss, Fault::Unreachable));
    assert_eq!(failed(Link { lost: 3, ..link(3) }), one(Check::Loss, Fault::PacketsLost));
    let slow = Link { speed: Some(94), ..link(3) };
    assert_eq!(failed(slow), one(Check::Throughput, Fault::SlowLink));
    assert_eq!(link_lines(&[link(2), link(3)]).len(), 2);
    assert!(link_lines(&[]).iter().all(|it| it.outcome == Outcome::NotTested(Reason::OneNode)));
}

#[test]
fn a_line_in_json_has_numbers_and_fixed_words() {
    let writes = Writes { times: vec![250_000], error: Some("hv1.example.net".into()) };
    let expected = json!({
        "check": "osd", "node": 2, "number": 7, "result": "failed", "reason": "slow-writes",
        "measured": {"median_us": 250_000, "worst_us": 250_000},
    });
    assert_eq!(serde_json::to_value(writes.line(Some(7)).on(id(2))).unwrap(), expected);
}

#[test]
fn a_vm_belongs_to_a_run_only_with_its_name_and_its_label() {
    let spec = |labels| -> Spec {
        serde_json::from_value(json!({"memory": 1 << 24, "labels": labels})).unwrap()
    };
    let labelled = spec(json!({"trilith-test": "0123abcd"}));
    for name in ["trilith-test-0123abcd", "trilith-test-0123abcd-copy"] {
        assert_eq!(guest::run_of(name, &labelled), Some("0123abcd"));
        assert_eq!(guest::run_of(name, &spec(json!({}))), None);
    }
    for name in ["web1", "trilith-test", "trilith-test-0123abce", "trilith-test-0123abcd-2"] {
        assert_eq!(guest::run_of(name, &labelled), None, "{name}");
    }
}
