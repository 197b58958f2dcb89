use std::collections::{BTreeMap, BTreeSet};

use trilith_types::networks::Named;
use trilith_types::status::hosting::Hosting;
use trilith_types::vms::{Nic, Power, RunState};

use super::*;
use crate::vms::decision::tests::{id, node, started, view};
use crate::vms::moves::requested;
use crate::vms::placement::Node;

const WORKS: Upstream = Upstream { works: true, lost_after: None };
const UNSURE: Upstream = Upstream { works: false, lost_after: None };
const LOST: Upstream = Upstream { works: false, lost_after: Some(7) };

fn connected(power: Power) -> Vm {
    let mut vm = started(power);
    vm.spec.nics = vec![Nic::new("upstream")];
    vm
}

/// The new record of a VM on the first of these nodes.
fn moved(vm: &Vm, reports: &[Upstream], is_held: bool) -> Option<Vm> {
    let nodes = (1..).zip(reports).map(|(number, upstream)| {
        let (id, mut it) = node(number, "boot1", (number == 1).then_some(RunState::Running));
        it.report.as_mut().unwrap().upstream = *upstream;
        (id, it)
    });
    let view = view(vm, nodes);
    let hosting = Hosting { cpus: 8, room: 8 << 30, ..Hosting::default() };
    let (labels, devices, networks) = (&BTreeMap::new(), &BTreeSet::new(), &Named::new());
    let places = view.nodes.iter().map(|(id, it)| {
        let (name, hosting) = (&it.report.as_ref().unwrap().name, Some(&hosting));
        let (drained, without_vms, load) = (false, false, 0);
        (*id, Node { name, labels, devices, networks, hosting, drained, without_vms, load })
    });
    let cluster = Cluster { vms: &view.vms, nodes: &view.nodes, places: &places.collect() };
    moves(cluster, is_held, 8).pop()
}

#[test]
fn a_vm_gets_one_try_to_move_to_a_node_with_upstream() {
    let look = |vm: &Vm| moved(vm, &[LOST, UNSURE, WORKS, WORKS], false);
    let mut vm = look(&connected(Power::On)).unwrap();
    assert!([3, 4].map(|to| requested(&connected(Power::On), id(to), 8)).contains(&vm));
    assert_eq!(look(&vm), None);
    vm.moving.as_mut().unwrap().failed = Some("refused".into());
    assert_eq!(look(&vm), None);
    vm.moving.as_mut().unwrap().number = 7;
    assert!(look(&vm).is_some(), "a failure before the loss does not count");
    assert_eq!(look(&connected(Power::Off)), None);
    vm.spec.nics.clear();
    assert_eq!(look(&vm), None);
}

#[test]
fn nothing_moves_during_a_hold_or_if_most_nodes_lack_upstream() {
    let vm = connected(Power::On);
    assert!(moved(&vm, &[LOST, WORKS, WORKS], false).is_some());
    assert_eq!(moved(&vm, &[LOST, WORKS, WORKS], true), None);
    for reports in [[LOST; 3], [LOST, LOST, WORKS], [LOST, UNSURE, WORKS], [UNSURE, WORKS, WORKS]] {
        assert_eq!(moved(&vm, &reports, false), None, "{reports:?}");
    }
}

#[test]
fn only_a_gateway_that_has_answered_can_be_lost() {
    for (fence_after, wait) in [(5, 50), (90, 90)] {
        let mut watch = Watch::default();
        for (now, answers, expected) in [
            (0, false, Contact::Never),
            (100, false, Contact::Never),
            (101, true, Contact::Unsure),
            (151, true, Contact::Unsure),
            (161, true, Contact::Works),
            (200, false, Contact::Unsure),
            (199 + wait, false, Contact::Unsure),
            (200 + wait, false, Contact::Lost),
            (300, true, Contact::Unsure),
        ] {
            let [now, limit] = [now, fence_after].map(Duration::from_secs);
            assert_eq!(watch.note(answers, now, limit), expected, "{now:?}");
        }
    }
}

#[test]
fn a_loss_keeps_its_number_until_the_gateway_answers() {
    assert_eq!(Contact::Lost.report(UNSURE, 7), LOST);
    assert_eq!(Contact::Lost.report(LOST, 9), LOST);
    assert_eq!(Contact::Never.report(LOST, 9), LOST, "the controller has restarted");
    assert_eq!(Contact::Unsure.report(LOST, 9), UNSURE);
}

#[test]
fn an_incomplete_arp_entry_is_no_answer() {
    let table =
        "10.0.0.1 0x1 0x0 52:54:00:00:00:01 * wan\n10.0.0.12 0x1 0x2 52:54:00:00:00:02 * wan";
    let found = [1_u8, 12, 3].map(|host| is_resolved(table, IpAddr::from([10, 0, 0, host])));
    assert_eq!(found, [false, true, false]);
}
