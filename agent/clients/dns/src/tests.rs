//! `knot.txt` has a transfer and an update that Knot 3.4.6 has accepted, each followed by its answer.

use std::assert_matches;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use trilith_config::cluster_file::dns::TsigAlgorithm;
use trilith_types::dns::{CNAME, NS, TXT};

use super::*;

const NOW: u64 = 1_798_773_314;
const ZONE: &str = "example.net";

fn recorded(line: usize) -> Vec<u8> {
    BASE64_STANDARD.decode(include_str!("knot.txt").lines().nth(line).unwrap()).unwrap()
}

/// Signs a request, which must give the recorded one.
fn sent(request: Option<Message>, line: usize) -> Signer {
    let server = Server {
        address: "192.0.2.53".to_owned().try_into().unwrap(),
        port: 53,
        key: "Trilith.".to_owned().try_into().unwrap(),
        algorithm: TsigAlgorithm::Sha256,
        secret: "dns".to_owned().try_into().unwrap(),
    };
    let secret = BASE64_STANDARD.encode("a key that only these tests use.").into();
    let mut signer = Signer::new(&Client { server, secret }).unwrap();
    assert_eq!(signer.sign(request.unwrap(), NOW), Some(recorded(line)));
    signer
}

fn transfer() -> Signer {
    sent(wire::transfer(7, ZONE), 0)
}

#[test]
fn a_transfer_is_verified_and_parsed() {
    let mut signer = transfer();
    let answer = signer.read(&recorded(1), NOW).unwrap();
    signer.finish().unwrap();
    let expected = [
        ("", Data::Redirect(NS)),
        ("ns.", Data::Address([192_u8, 0, 2, 1].into())),
        ("p.", Data::Pointer("ns.example.net".into())),
        ("t.", Data::Text("ab".into())),
        ("www.", Data::Redirect(CNAME)),
    ];
    assert_eq!(answer.records, expected.map(|(name, data)| (format!("{name}{ZONE}"), data)));
    assert_eq!(answer.borders, 2);
}

#[test]
fn an_update_has_its_prerequisites_and_changes() {
    let (web, mark) = (format!("web.{ZONE}"), Data::Text("me 10.0.0.5".into()));
    let update = Update {
        expected: vec![(format!("_trilith.{web}"), TXT, vec![mark]), (web.clone(), CNAME, vec![])],
        remove: vec![(web.clone(), Data::Address([10_u8, 0, 0, 5].into()))],
        add: vec![(web, Data::Pointer("ns.example.net".into()))],
    };
    sent(wire::update(7, ZONE, &update, 60), 2).read(&recorded(3), NOW).unwrap();
}

#[test]
fn changed_cut_old_and_unrelated_answers_are_refused() {
    let good = recorded(1);
    let end = Answer::parse(&good).unwrap().signature.unwrap().message.len();
    for at in 2..end {
        let mut bad = good.clone();
        bad[at] ^= 1;
        assert!(transfer().read(&bad, NOW).is_err(), "{at}");
        assert!(transfer().read(&good[..at], NOW).is_err(), "{at}");
    }
    assert_matches!(transfer().read(&good, NOW + 301), Err(DnsError::Time));
    assert_matches!(transfer().read(&recorded(3), NOW), Err(DnsError::Unverified));
    let endless = [7, 0x8000, 1, 0, 0, 0, 0xc00c, 1, 1].map(u16::to_be_bytes).concat();
    assert_matches!(transfer().read(&endless, NOW), Err(DnsError::Malformed));
}

#[test]
fn the_first_and_the_last_message_must_be_signed() {
    let bare = Answer::parse(&recorded(1)).unwrap().signature.unwrap().message;
    assert_matches!(transfer().read(&bare, NOW), Err(DnsError::Unverified));
    let mut signer = transfer();
    signer.read(&recorded(1), NOW).unwrap();
    signer.read(&bare, NOW).unwrap();
    assert!(signer.finish().is_err());
}

#[test]
fn an_update_that_does_not_fit_is_not_cut() {
    let add = vec![(format!("web.{ZONE}"), Data::Text("x".repeat(255))); 300];
    let request = wire::update(7, ZONE, &Update { add, ..Update::default() }, 60).unwrap();
    assert_eq!(wire::encode(&request), None);
}

#[test]
fn a_record_of_another_type_is_skipped_without_being_decoded() {
    // An APL record of the root, with an empty list.
    let header = [7, 0x8000, 0, 1, 0, 0].map(u16::to_be_bytes).concat();
    let record = [42, 1, 0, 60, 0].map(u16::to_be_bytes).concat();
    assert!(Answer::parse(&[header, vec![0], record].concat()).unwrap().records.is_empty());
}
