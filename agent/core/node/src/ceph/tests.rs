//! Golden plans.

use trilith_lifecycle::versions::CLUSTER_EXISTS;

use super::*;

#[test]
fn golden_plans() {
    trilith_golden::check_plans::<Ceph>("ceph", 16);
}

/// The permit has the addresses in the form of `monmaptool --addv`.
#[test]
fn the_permit_lists_monitors_with_ipv4_and_ipv6_addresses() {
    let id = |number: u16| NodeId::try_from(number).unwrap();
    let name = |number: u16| NodeName::try_from(format!("n{number}")).unwrap();
    let desired = Desired {
        node: id(1),
        members: [(id(1), name(1)), (id(2), name(2))].into(),
        addresses: [(id(1), "10.0.0.1".parse().unwrap()), (id(2), "fd00::2".parse().unwrap())]
            .into(),
        cluster: "F".into(),
        is_alone: false,
    };
    let expected = "FSID=F\nMONITORS=\"n1=[v2:10.0.0.1:3300/0] n2=[v2:[fd00::2]:3300/0]\"\n";
    assert_eq!(permission(&desired, MakeStore::No), expected);
    let forms = format!("{expected}MAKE_STORE=yes\n");
    assert_eq!(permission(&desired, MakeStore::ToForm), forms);
    assert_eq!(permission(&desired, MakeStore::ToJoin), format!("{forms}{CLUSTER_EXISTS}=yes\n"));
}
