//! Tests of DNS.

use simple_dns::{QTYPE, TYPE};

use super::*;
use crate::example::{query, summary};

fn decide(data: &Data, message: &[u8], transport: Transport) -> Decision {
    dns::decide(data.client("vrf1", [10, 1, 0, 5].into()).unwrap(), message, transport)
}

fn outcome(data: &Data, message: &[u8], transport: Transport) -> String {
    match decide(data, message, transport) {
        Decision::Reply(answer) => summary(&answer),
        Decision::Forward(_) => "forward".to_owned(),
        Decision::Ignore => "ignore".to_owned(),
    }
}

#[test]
fn names_of_the_tenant_are_answered_and_others_are_forwarded() {
    let data = Data::new(example::answers());
    let reverse = |last| format!("{last}.{}1.0.d.f.ip6.arpa", "0.".repeat(27));
    for (name, kind, expected) in [
        ("WEB.Front.internal", TYPE::A, "NoError 10.1.0.5"),
        ("web", TYPE::AAAA, "NoError fd01::5"),
        ("db.back.internal", TYPE::AAAA, "NoError"),
        ("db.front.internal", TYPE::A, "NameError"),
        ("back.internal", TYPE::A, "NoError"),
        ("internal", TYPE::SOA, "NoError"),
        ("empty.internal", TYPE::A, "NoError"),
        ("web.empty.internal", TYPE::A, "NameError"),
        ("ack.internal", TYPE::A, "forward"),
        ("dc1.corp.internal", TYPE::A, "forward"),
        ("web", TYPE::DS, "forward"),
        ("web.front.internal", TYPE::DS, "NoError"),
        ("6.0.2.10.in-addr.arpa", TYPE::PTR, "NoError db.back.internal"),
        ("7.0.2.10.in-addr.arpa", TYPE::PTR, "NameError"),
        ("0.2.10.in-addr.arpa", TYPE::PTR, "NoError"),
        (&reverse(5), TYPE::PTR, "NoError web.front.internal"),
        (&reverse(9), TYPE::PTR, "NameError"),
        ("7.0.3.10.in-addr.arpa", TYPE::PTR, "forward"),
        ("db", TYPE::A, "forward"),
        ("", TYPE::NS, "forward"),
        ("notinternal", TYPE::A, "forward"),
        ("example.org", TYPE::Unknown(65000), "forward"),
    ] {
        assert_eq!(outcome(&data, &query(name, kind, None), Transport::Udp), expected, "{name}");
    }
}

#[test]
fn only_standard_queries_are_forwarded() {
    let data = Data::new(example::answers());
    for (place, value, expected) in [
        (2, 0x80, "ignore"),
        (2, 0x28, "NotImplemented"),
        (5, 2, "FormatError"),
        (12, 0xc0, "FormatError"),
    ] {
        let mut message = query("example.org", TYPE::A, None);
        message[place] = value;
        assert_eq!(outcome(&data, &message, Transport::Udp), expected, "{place} {value}");
    }
    assert_eq!(outcome(&data, &query("example.org", QTYPE::AXFR, None), Transport::Tcp), "Refused");
}

#[test]
fn an_unknown_edns_version_is_refused() {
    let mut message = query("web", TYPE::A, Some(1400));
    let version = message.len() - 5;
    message[version] = 1;
    let decision = decide(&Data::new(example::answers()), &message, Transport::Udp);
    let Decision::Reply(answer) = decision else { panic!("{decision:?}") };
    assert!(answer.ends_with(&[0, 0, 41, 4, 208, 1, 0, 0, 0, 0, 0]), "{answer:?}");
}

#[test]
fn an_answer_that_is_too_large_for_the_client_is_truncated() {
    let mut answers = example::answers();
    let many = (0..40).map(|last| [10, 1, 0, last].into()).collect();
    answers.tenants.get_mut("vrf1").unwrap().names.insert("many.internal".to_owned(), many);
    let data = Data::new(answers);
    for (size, transport, words) in
        [(None, Transport::Udp, 2), (Some(1400), Transport::Udp, 41), (None, Transport::Tcp, 41)]
    {
        let found = outcome(&data, &query("many.internal", TYPE::A, size), transport);
        assert_eq!(found.split(' ').count(), words, "{found}");
    }
}

#[test]
fn the_answer_of_a_resolver_must_match_the_query() {
    let message = query("example.org", TYPE::A, None);
    let decision = decide(&Data::new(example::answers()), &message, Transport::Udp);
    let Decision::Forward(query) = decision else { panic!("{decision:?}") };
    let answer = query.reply(dns::Code::NoError, &[]);
    assert!(query.is_answered_by(&answer));
    for place in [1, 13] {
        let mut other = answer.clone();
        other[place] ^= 1;
        assert!(!query.is_answered_by(&other), "{place}");
    }
    assert_eq!(query.relay(query.reply(dns::Code::Refused, &[])), None);
    assert_eq!(
        summary(&query.relay([answer, vec![0; 512]].concat()).unwrap()),
        "NoError truncated"
    );
}
