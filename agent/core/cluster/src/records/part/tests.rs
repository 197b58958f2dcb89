use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use trilith_protocol::keeper::Status;
use trilith_types::names::NodeName;
use trilith_types::vms::{Power, RunState, Seen};

use super::*;
use crate::vms::decision::tests::{id, started};
use crate::vms::targets::{self, Permits, Question, Targets};
use crate::vms::{decision, moves};

/// The hypervisor whose part is tested, among six nodes of which the first is the coordinator.
const ME: u16 = 2;

fn publisher() -> Publisher {
    Publisher { me: id(1), members: (1..=6).map(|it| (id(it), it == 1)).collect(), is_large: true }
}

fn interest() -> Interest {
    Interest::new(id(ME), [id(1)].into())
}

fn report(feature: &str) -> NodeVms {
    let text = include_str!("../../../../../../tests/released/b9c1961/node.json");
    let (old, keeper) = (serde_json::from_str(text).unwrap(), Some(Status::default()));
    NodeVms { keeper, features: [feature].into_iter().collect(), ..old }
}

fn vm(number: usize, node: u16) -> Vm {
    let mut vm = started(Power::On);
    vm.id = format!("00000000-0000-4000-8000-{number:012}").try_into().unwrap();
    vm.place.node = id(node);
    vm
}

fn apply(records: &Snapshot, changes: impl IntoIterator<Item = Transaction>) -> Snapshot {
    records.after(&changes.into_iter().collect()).unwrap()
}

/// The records after the coordinator has taken the lock and has written the shares.
fn cluster(vms: &[Vm]) -> Snapshot {
    let reports = (1..=6).map(|it| Key::report(id(it)).put(&report("sse"), None));
    let all = apply(&Snapshot::default(), reports.chain(vms.iter().map(Transaction::create)));
    let all = apply(&all, [Key::lock().create_ephemeral(&id(1)), publisher().with_lock(&all)]);
    apply(&all, publisher().changes(&all))
}

/// The part, after as many reads as a node needs.
fn follow(interest: &mut Interest, whole: &Snapshot, seen: &[VmId]) -> Snapshot {
    let (paths, mut part) = (interest.paths(), Snapshot::default());
    for kind in Kind::all() {
        for name in whole.names_of(kind) {
            let at = crate::records::Location { kind, name: name.to_owned() };
            let path = at.path();
            if paths.iter().any(|it| path == *it || path.starts_with(&format!("{it}/"))) {
                part.store(&at, whole.entry(&at).cloned());
            }
        }
    }
    interest.note(&part, seen.iter().cloned());
    if interest.paths() == paths { part } else { follow(interest, whole, seen) }
}

/// All decisions of the node that follow from the records of VMs.
fn decisions(records: &Snapshot, seen: &BTreeMap<VmId, Seen>) -> String {
    let vms: BTreeMap<_, _> =
        records.all_vms().into_iter().map(|it| (it.id.clone(), it.clone())).collect();
    let name = |it: u16| NodeName::try_from(format!("n{it}")).unwrap();
    let names = (1..=6).map(|it| (id(it), name(it))).collect();
    let (me, boot) = (id(ME), started(Power::On).place.start.unwrap().boot);
    let permits = Permits::of(&vms, me, &names);
    let allows = |vm: &VmId, to| {
        let (vm, to) = (vm.to_string(), name(to));
        let it = trilith_protocol::drain::Move {
            vm,
            name: String::new(),
            to,
            number: None,
            steady: false,
            optional: false,
        };
        permits.allow(&it)
    };
    let allowed: Vec<bool> =
        seen.keys().flat_map(|vm| [1, 3, 4].map(|to| allows(vm, to))).collect();
    let all = (
        decision::orders(&vms, me, &boot, Features::default()),
        moves::of_node(&vms, (me, &boot), &names),
        targets::inquiries(&vms, me, true),
        targets::outdated(&vms, seen),
        targets::confirmed(&vms, me, Some(seen)),
        targets::confirmed(&vms, me, None),
        allowed,
    );
    format!("{all:?}")
}

proptest! {
    #[test]
    fn a_node_decides_the_same_from_its_part_as_from_all_records(
        cases in vec((1..=6_u16, btree_set(1..=6_u16, 0..3), 0..5_usize, 0..6_u64), 0..12),
    ) {
        let (mut vms, mut seen) = (Vec::new(), BTreeMap::new());
        for (number, (node, others, state, start)) in cases.into_iter().enumerate() {
            let mut vm = vm(number, node);
            let question = [Question::Stayed(7), Question::Arrived(7)].get(state).copied();
            vm.targets = Targets { nodes: others.into_iter().map(id).collect(), question };
            vm.place.start.take_if(|_| state == 2);
            seen.extend((start < 3).then(|| (vm.id.clone(), Seen::new(start, RunState::Running))));
            vms.push(vm);
        }
        let (whole, mut interest) = (cluster(&vms), interest());
        let part = follow(&mut interest, &whole, &seen.keys().cloned().collect::<Vec<_>>());
        prop_assert!(interest.is_enough(&part) && publisher().changes(&whole).is_empty());
        prop_assert_eq!(decisions(&part, &seen), decisions(&whole, &seen));
    }
}

#[test]
fn a_node_follows_only_its_vms_and_each_until_it_is_gone() {
    let (whole, mut interest) = (cluster(&[vm(1, ME), vm(2, 3)]), interest());
    let part = follow(&mut interest, &whole, &[]);
    assert_eq!((part.vms.len(), part.nodes.len()), (1, 1));
    let moved = apply(&whole, [whole.put(&vm(1, 4))]);
    let moved = apply(&moved, publisher().changes(&moved));
    assert!(!moved.shares.contains_key(&id(ME)));
    assert_eq!(follow(&mut interest, &moved, &[]).vms[&vm(1, 4).id].value.place.node, id(4));
    follow(&mut interest, &apply(&moved, [moved.delete(&Key::of(&vm(1, 4)))]), &[]);
    assert!(interest.vms.is_empty());
}

#[test]
fn the_part_is_not_enough_while_an_older_release_has_the_lock() {
    let whole = cluster(&[]);
    let free = apply(&whole, [whole.delete(&Key::lock())]);
    assert!(interest().is_enough(&free));
    for holder in [1, 3] {
        let taken = apply(&free, [Key::lock().create_ephemeral(&id(holder))]);
        assert!(!interest().is_enough(&taken), "node {holder}");
    }
    let taken = apply(&free, [Key::lock().create_ephemeral(&id(1)), publisher().with_lock(&free)]);
    assert!(interest().is_enough(&taken));
}

#[test]
fn the_summary_follows_the_reports() {
    let after = |node: u16, report: NodeVms| {
        let whole = cluster(&[]);
        let whole = apply(&whole, [whole.put_at(&Key::report(id(node)), &report)]);
        apply(&whole, publisher().changes(&whole))
    };
    assert_eq!(after(5, report("avx")).summary.unwrap().value.features.len(), 2);
    assert!(!interest().is_enough(&after(1, NodeVms { keeper: None, ..report("sse") })));
}

#[test]
fn a_small_cluster_has_neither_shares_nor_a_summary() {
    let (whole, small) = (cluster(&[vm(1, ME)]), Publisher { is_large: false, ..publisher() });
    let after = apply(&whole, small.changes(&whole));
    assert!(after.shares.is_empty() && after.summary.is_none());
    assert!(small.with_lock(&after).is_empty() && small.changes(&after).is_empty());
}
