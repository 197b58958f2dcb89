use std::assert_matches;

use trilith_lifecycle::netboot::proof;
use trilith_types::names::MacAddr;

use super::*;

const HOMELAB: &str = include_str!("../../../../../tests/clusters/valid/homelab.yaml");

/// Creates the list of requests for a cluster of three nodes. The bundle of the third is not sent.
fn desk(rule: Rule, again: bool) -> Desk {
    let config = trilith_config::cluster_file::load(HOMELAB).unwrap();
    let id = |number: u16| NodeId::try_from(number).unwrap();
    Desk::new(&config, &[1, 2].map(id).into(), rule, again, BTreeMap::new())
}

fn asking(key: &str, nodes: &[u8]) -> Asking {
    let macs = nodes.iter().map(|node| MacAddr([0x52, 0x54, 0, 0, *node, 0])).collect();
    Asking { key: key.into(), macs, serial: None, uuid: None }
}

fn ask(desk: &mut Desk, key: &str, nodes: &[u8]) -> Verdict {
    desk.ask(asking(key, nodes), IpAddr::from([10, 9, 0, 7])).0
}

fn no(verdict: &Verdict, words: &str) {
    let (Verdict::No(reason) | Verdict::Unknown(reason)) = verdict else { panic!("{verdict:?}") };
    assert!(reason.contains(words), "{reason}");
}

#[test]
fn an_approval_is_valid_for_one_key_only() {
    let mut desk = desk(Rule::Ask, false);
    assert_eq!(ask(&mut desk, "a", &[1]), Verdict::Wait);
    assert_eq!(ask(&mut desk, "b", &[1]), Verdict::Wait);
    assert!(desk.decide(1, true).contains("approved: bundle of node 1 (hv1)"));
    assert_matches!(ask(&mut desk, "a", &[1]), Verdict::Give(_));
    assert_eq!(ask(&mut desk, "b", &[1]), Verdict::Wait);
    desk.decide(2, false);
    no(&ask(&mut desk, "b", &[1]), "the operator refused the request");
    assert!(
        desk.decide(3, true).contains("no request") && desk.decide(0, true).contains("no request")
    );
}

#[test]
fn a_server_that_matches_no_node_or_two_gets_no_bundle() {
    let mut desk = desk(Rule::Auto, false);
    no(&ask(&mut desk, "a", &[9]), "no `match` in the cluster file");
    no(&ask(&mut desk, "b", &[1, 2]), "more than one node matches this server: 1 (hv1), 2 (hv2)");
    no(&ask(&mut desk, "c", &[3]), "not in the list of --nodes");
    assert!(desk.decide(1, true).contains("cannot be approved"));
    no(&ask(&mut desk, "a", &[9]), "no `match` in the cluster file");
    assert_matches!(ask(&mut desk, "d", &[2]), Verdict::Give(_));
}

#[test]
fn a_late_nic_can_make_a_server_match_a_node_once() {
    let mut desk = desk(Rule::Auto, false);
    no(&ask(&mut desk, "a", &[]), "no `match` in the cluster file");
    let mut news = |nodes: &[u8]| desk.ask(asking("a", nodes), IpAddr::from([10, 9, 0, 7]));
    assert!(!news(&[9]).1, "it is no node, as before");
    let (verdict, is_news) = news(&[9, 1]);
    assert!(matches!(verdict, Verdict::Give(id) if u16::from(id) == 1) && is_news);
    let (verdict, is_news) = news(&[2]);
    assert!(matches!(verdict, Verdict::Give(id) if u16::from(id) == 1) && !is_news);
    assert_eq!(desk.visits().len(), 1);
}

#[test]
fn a_node_gets_its_bundle_once_unless_again_is_set() {
    for again in [false, true] {
        let mut desk = desk(Rule::Auto, again);
        assert_matches!(ask(&mut desk, "a", &[1]), Verdict::Give(_));
        let report = |key: &str, bundle| Report { key: key.into(), proof: proof(bundle) };
        assert!(desk.report(&report("a", "a bundle")).is_err(), "it was not given yet");
        desk.gave("a", proof("a bundle"));
        assert!(desk.report(&report("a", "another")).is_err());
        assert!(desk.report(&report("b", "a bundle")).is_err());
        let (node, print) = desk.report(&report("a", "a bundle")).unwrap();
        assert_eq!((u16::from(node), print), (1, fingerprint("a")));
        let later = ask(&mut desk, "c", &[1]);
        // The newest request is closed as well.
        let stage = &desk.visits().last().unwrap().stage;
        assert_eq!(*stage, if again { Stage::Approved } else { Stage::Late });
        if again {
            assert_matches!(later, Verdict::Give(_));
        } else {
            no(&later, "already has its bundle");
        }
    }
}

#[test]
fn the_number_of_requests_is_limited() {
    let mut desk = desk(Rule::Ask, false);
    for number in 0..MOST {
        ask(&mut desk, &number.to_string(), &[9]);
    }
    no(&ask(&mut desk, "one more", &[1]), "too many requests");
    assert_eq!(desk.visits().len(), MOST);
}
