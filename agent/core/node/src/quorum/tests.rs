//! Form, join or wait, for every combination of reports.

use std::assert_matches;

use super::*;

fn id(number: u16) -> NodeId {
    NodeId::try_from(number).unwrap()
}

fn members(count: u16) -> BTreeMap<NodeId, NodeName> {
    (1..=count)
        .map(|number| (id(number), NodeName::try_from(format!("node{number}")).unwrap()))
        .collect()
}

/// One letter for each other coordinator: `e` empty, `f` founding, `p` present, `s` present and in a quorum, `x`
/// foreign, `?` not checked yet, `-` no answer.
fn others(letters: &str) -> Others {
    let says =
        |data: Option<Data>| PeerReport::Says(Box::new(Details { data, ..Details::default() }));
    let witness = |letter: char| match letter {
        'e' => says(Some(Data::Empty)),
        'f' => says(Some(Data::Founding)),
        'p' => says(Some(Data::Present { cluster: "c".into() })),
        's' => {
            let data = Some(Data::Present { cluster: "c".into() });
            let role = Some("leader".into());
            PeerReport::Says(Box::new(Details { data, role, ..Details::default() }))
        }
        'x' => says(Some(Data::Foreign { reason: "it belongs to server 9".into() })),
        '?' => says(None),
        _ => PeerReport::Silent("no route".into()),
    };
    (2..).map(id).zip(letters.chars().map(witness)).collect()
}

fn decision(letters: &str) -> Decision {
    let count = u16::try_from(letters.len() + 1).unwrap();
    decide(&members(count), id(1), &others(letters))
}

#[test]
fn a_quorum_is_formed_only_if_no_coordinator_has_data() {
    for all in ["", "ee", "ef", "ff", "eeee", "eeff"] {
        assert_eq!(decision(all), Decision::Form, "{all:?}");
    }
}

#[test]
fn a_quorum_is_joined_only_if_a_majority_has_data() {
    for enough in ["pp", "pppp", "pppe", "ppp-", "pppx"] {
        assert_eq!(decision(enough), Decision::Join, "{enough:?}");
    }
}

#[test]
fn half_of_an_even_number_of_coordinators_is_enough_if_one_of_them_is_in_a_quorum() {
    for (letters, joins) in
        [("s", true), ("p", false), ("sp-", true), ("pp-", false), ("s--", false), ("s-", false)]
    {
        assert_eq!(decision(letters) == Decision::Join, joins, "{letters:?}");
    }
}

/// There is a reason for each coordinator that prevents forming or joining.
#[test]
fn a_coordinator_waits_if_it_may_neither_form_nor_join() {
    for (letters, reasons) in
        [("e-", 1), ("--", 2), ("ex", 1), ("e?", 1), ("pe", 1), ("p-", 2), ("ppe-", 2), ("eee-", 1)]
    {
        match decision(letters) {
            Decision::Wait(given) => assert_eq!(given.len(), reasons, "{letters:?}: {given:?}"),
            other => panic!("{letters:?}: {other:?}"),
        }
    }
}

#[test]
fn a_coordinator_without_a_report_counts_as_not_answering() {
    assert_matches!(decide(&members(3), id(1), &others("e")), Decision::Wait(_));
}

#[test]
fn a_lost_majority_is_reported() {
    let Decision::Wait(reasons) = decision("pe") else { panic!() };
    assert!(reasons[0].reason.contains("a majority is lost"), "{reasons:?}");
    let Decision::Wait(reasons) = decision("p-") else { panic!() };
    assert!(!reasons[0].reason.contains("a majority is lost"), "{reasons:?}");
}
