use trilith_types::yaml;

use super::*;
use crate::networks::sample::Sample;
use crate::records::Key;

const APEX: &str = "example.net";
const WEB: &str = "web.vms.example.net";
const FIRST: &str = "e8d58606b5dc4a39";

fn address(last: u8) -> Data {
    Data::Address([10, 0, 0, last].into())
}

fn only(name: &str, data: Data) -> Zone {
    [(name.to_owned(), BTreeSet::from([data]))].into()
}

/// An installation with the VM `web` at this address, or without it.
fn cluster(owner: &str, last: Option<u8>) -> Desired {
    let records = last.map_or_default(|it| only(WEB, address(it)));
    Desired { owner: owner.to_owned(), records, ..Desired::default() }
}

/// Carries out a plan, which must be the last one. Returns the remaining problems.
fn settle(desired: &Desired, zone: &mut Zone) -> String {
    let mut needed = zone.clone();
    for (name, all) in &mut needed {
        all.retain(|data| desired.needs(name, data));
    }
    assert_eq!(desired.plan(APEX, &needed), desired.plan(APEX, zone));
    for (name, update) in desired.plan(APEX, zone).updates {
        assert!(update.apply(zone), "{name}");
    }
    let plan = desired.plan(APEX, zone);
    assert!(plan.updates.is_empty(), "{plan:?}");
    plan.problems.concat()
}

#[test]
fn own_records_are_changed_repaired_and_removed() {
    let mut zone = only(APEX, Data::Redirect(NS));
    for last in [1, 2] {
        assert_eq!(settle(&cluster(FIRST, Some(last)), &mut zone), "");
        assert_eq!(lookup(&zone, WEB, A), [address(last)]);
    }
    let complete = zone.clone();
    assert_eq!(
        zone["_trilith.web.vms.example.net"].first(),
        Some(&Data::Text(format!("{FIRST} 10.0.0.2")))
    );
    zone.remove(WEB);
    settle(&cluster(FIRST, Some(2)), &mut zone);
    settle(&Desired { is_partial: true, ..cluster(FIRST, None) }, &mut zone);
    assert_eq!(zone, complete);
    settle(&cluster(FIRST, None), &mut zone);
    assert_eq!(zone, only(APEX, Data::Redirect(NS)));
}

#[test]
fn foreign_records_block_a_name_and_stay() {
    for (before, is_problem) in [
        (only(WEB, address(9)), true),
        (only(WEB, address(1)), false),
        (only(WEB, Data::Redirect(CNAME)), true),
        (only("vms.example.net", Data::Redirect(NS)), true),
    ] {
        let mut zone = before.clone();
        assert_ne!(settle(&cluster(FIRST, Some(1)), &mut zone).is_empty(), is_problem);
        assert_eq!(zone, before);
        assert_eq!(settle(&cluster(FIRST, None), &mut zone), "");
        assert_eq!(zone, before);
    }
}

#[test]
fn other_hosts_of_the_site_take_no_memory() {
    assert!(!cluster(FIRST, Some(1)).needs("printer.example.net", &address(9)));
}

#[test]
fn a_record_that_is_added_to_an_own_name_outlasts_the_vm() {
    let mut zone = Zone::new();
    settle(&cluster(FIRST, Some(1)), &mut zone);
    zone.get_mut(WEB).unwrap().insert(address(9));
    assert!(settle(&cluster(FIRST, Some(1)), &mut zone).contains("foreign"));
    assert_eq!(zone[WEB].len(), 2);
    settle(&cluster(FIRST, None), &mut zone);
    assert_eq!(zone, only(WEB, address(9)));
}

#[test]
fn the_first_of_two_clusters_keeps_a_name_until_it_is_inherited() {
    let (mut zone, mut second) = (Zone::new(), cluster("second", Some(2)));
    let (_, late) = second.plan(APEX, &zone).updates.remove(0);
    assert!(!late.apply(&mut only(WEB, address(9))), "a person was faster");
    settle(&cluster(FIRST, Some(1)), &mut zone);
    assert!(!late.apply(&mut zone));
    assert!(settle(&second, &mut zone).contains(FIRST));
    assert_eq!(settle(&cluster("second", None), &mut zone), "");
    assert_eq!(lookup(&zone, WEB, A), [address(1)]);
    second.inherit.insert(FIRST.to_owned().try_into().unwrap());
    assert_eq!(settle(&second, &mut zone), "");
    assert_eq!(lookup(&zone, WEB, A), [address(2)]);
    settle(&cluster("second", None), &mut zone);
    assert!(zone.is_empty(), "{zone:?}");
}

#[test]
fn names_of_chosen_networks_go_to_their_innermost_zones() {
    let text = "
server: {address: 192.0.2.53, port: 53, key: a, algorithm: hmac-sha256, secret: a}
zones: [0.0.d.f.ip6.arpa, 10.in-addr.arpa, example.net, vms.example.net]
networks: {front: vms.example.net, office: example.net, typo: example.net}
inherit: []";
    let publish: Publish = yaml::from_str(text).unwrap();
    let Sample { records: networks, vms, .. } = Sample::full();
    let mut records = Snapshot { networks: networks.into(), ..Snapshot::default() };
    for vm in &vms {
        records.set(&Key::of(vm), vm, 0, 1);
    }
    let all: Vec<Desired> = desired(&publish, &records, FIRST).into_values().collect();
    assert_eq!(all.iter().map(|it| it.records.len()).collect::<Vec<_>>(), [2, 2, 0, 2]);
    assert_eq!(all[3].records["web1.vms.example.net"].len(), 2);
    assert!(all[2].is_empty());
    assert_eq!(unusable(&publish, &records).len(), 2);
    records.set_unreadable(&Key::of(&vms[0]));
    assert!(desired(&publish, &records, FIRST).values().all(|it| it.is_partial));
}
