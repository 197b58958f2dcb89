use std::collections::BTreeSet;

use trilith_protocol::drain::Progress;
use trilith_protocol::shutdown::wait::{IDLE, MOMENT, SILENCE, STALLED, Wait};
use trilith_protocol::shutdown::{Answer, WHILE_WRITING};
use trilith_types::networks::Named;
use trilith_types::status::hosting::Hosting;
use trilith_types::vms::features::Features;
use trilith_types::vms::{Ended, RunState};

use super::*;
use crate::vms::decision::tests::{id, node, started, view};
use crate::vms::decision::{self, Step, View};

const MOVES: Stopping = Stopping { moves_after: Some(7) };
const ENDS: Stopping = Stopping { moves_after: None };

/// Three nodes, of which these shut down. The VM runs on the first.
fn site(vm: &Vm, stopping: [Option<Stopping>; 3]) -> View {
    let nodes = (1..).zip(stopping).map(|(number, stopping)| {
        let (id, mut it) = node(number, "boot1", (number == 1).then_some(RunState::Running));
        it.report.as_mut().unwrap().stopping = stopping;
        (id, it)
    });
    view(vm, nodes)
}

/// The new requests, and the advice for a node.
fn decide(view: &View, me: u16, is_upgraded: bool) -> (Vec<Vm>, Advice) {
    let hosting = Hosting { cpus: 8, room: 8 << 30, ..Hosting::default() };
    let (labels, devices, networks) = (&BTreeMap::new(), &BTreeSet::new(), &Named::new());
    let places = view.nodes.iter().map(|(id, it)| {
        let (name, hosting) = (&it.report.as_ref().unwrap().name, Some(&hosting));
        let (drained, without_vms, load) = (!it.stays(), false, 0);
        (
            *id,
            placement::Node {
                name,
                labels,
                devices,
                networks,
                hosting,
                drained,
                without_vms,
                load,
            },
        )
    });
    let cluster = Cluster { vms: &view.vms, nodes: &view.nodes, places: &places.collect() };
    (moves(cluster, 8), advise(id(me), is_upgraded, cluster))
}

fn answer(advice: Option<Advice>) -> Answer {
    Answer { has_vms: true, advice }
}

#[test]
fn a_vm_gets_one_try_to_move_to_a_node_that_stays() {
    let look = |vm: &Vm, third| {
        let (mut planned, advice) = decide(&site(vm, [Some(MOVES), Some(ENDS), third]), 1, false);
        (planned.pop(), advice.moving)
    };
    let (Some(mut vm), 1) = look(&started(Power::On), None) else { panic!("it does not move") };
    assert_eq!((vm.destination(), look(&vm, None)), (id(3), (None, 1)));
    assert_eq!(look(&vm, Some(ENDS)), (None, 0), "its target shuts down as well");
    vm.moving.as_mut().unwrap().failed = Some("refused".into());
    assert_eq!(look(&vm, None), (None, 0));
    vm.moving.as_mut().unwrap().number = 7;
    assert_eq!(look(&vm, None).1, 1, "a failure before the shutdown does not count");
    assert_eq!(look(&started(Power::On), Some(ENDS)), (None, 0));
    assert_eq!(look(&started(Power::Off), None), (None, 0));
}

#[test]
fn a_vm_that_was_asked_to_shut_down_does_not_move() {
    assert_eq!(decide(&site(&started(Power::On), [Some(ENDS), None, None]), 1, false).0, []);
}

/// The record of the only VM when the controller has no more steps.
fn settled(view: &mut View) -> Vm {
    while let Some(Step::Write(vm)) = decision::next(view).pop() {
        view.vms.insert(vm.id.clone(), *vm);
    }
    view.vms.values().next().unwrap().clone()
}

#[test]
fn a_move_to_a_node_that_shuts_down_fails() {
    let vm = requested(&started(Power::On), id(2), 7);
    let failure = |target| settled(&mut site(&vm, [None, target, None])).moving.unwrap().failed;
    assert_eq!(failure(None), None);
    for stopping in [MOVES, ENDS] {
        assert_eq!(failure(Some(stopping)).as_deref(), Some("that node shuts down"));
    }
}

#[test]
fn a_vm_gets_another_target_if_its_first_one_shuts_down() {
    let mut vm = requested(&started(Power::On), id(2), 8);
    for failed in [None, Some("refused".to_owned())] {
        vm.moving.as_mut().unwrap().failed = failed;
        let (planned, advice) = decide(&site(&vm, [Some(MOVES), Some(ENDS), None]), 1, false);
        assert_eq!((planned[0].destination(), advice.moving), (id(3), 1));
    }
}

#[test]
fn a_node_waits_for_the_move_of_another_as_long_as_that_one_does() {
    let end = |first| {
        let vm = requested(&started(Power::On), id(2), 8);
        let mut view = site(&vm, [Some(first), None, Some(ENDS)]);
        let report = view.nodes.get_mut(&id(1)).unwrap().report.as_mut().unwrap();
        report.moving.insert(vm.id, Progress { number: 8, percent: 90, failed: None });
        let (answer, mut wait) = (answer(Some(decide(&view, 3, false).1)), Wait::default());
        (0..10_000).find(|now| wait.for_cluster(&answer, *now).is_none())
    };
    assert_eq!((end(MOVES), end(ENDS)), (None, Some(WHILE_WRITING + STALLED)));
}

#[test]
fn a_vm_that_shuts_down_with_its_node_starts_in_the_next_boot() {
    let (first, mut it) = node(1, "boot1", Some(RunState::Ended { why: Ended::Shutdown }));
    assert!(settled(&mut view(&started(Power::On), [(first, it.clone())])).is_off());
    let report = it.report.as_mut().unwrap();
    report.stopping = Some(ENDS);
    ENDS.explain(&mut report.vms);
    let mut view = view(&started(Power::On), [(first, it)]);
    let vm = settled(&mut view);
    assert_eq!((vm.power, vm.place.start, vm.history.failures), (Power::On, None, 0));
    view.nodes.extend([node(1, "boot2", None)]);
    let vm = settled(&mut view);
    assert_eq!((vm.place.start.unwrap().boot.as_str(), vm.problem), ("boot2", None));
}

#[test]
fn no_vm_starts_and_a_suspended_one_continues_for_its_shutdown() {
    let mut vm = started(Power::On);
    vm.control.suspended = true;
    let order = |stopping: Stopping, state| {
        let mut orders = decision::orders(&view(&vm, []).vms, id(1), "boot1", Features::default());
        stopping.restrict(&mut orders, Some(&node(1, "boot1", state).1.report.unwrap().vms));
        assert!(orders.is_closed);
        (orders.vms[&vm.id].power, orders.vms[&vm.id].control.suspended)
    };
    assert_eq!(order(MOVES, None).0, Power::On, "it may have started since the last report");
    assert_eq!(order(ENDS, None).0, Power::Off);
    assert_eq!(order(MOVES, Some(RunState::Running)), (Power::On, true));
    assert_eq!(order(ENDS, Some(RunState::Running)), (Power::On, false));
}

#[test]
fn the_orders_stay_restricted_while_the_agent_does_not_answer() {
    let mut vm = started(Power::On);
    vm.control.suspended = true;
    let mut orders = decision::orders(&view(&vm, []).vms, id(1), "boot1", Features::default());
    ENDS.restrict(&mut orders, None);
    let order = &orders.vms[&vm.id];
    assert_eq!((orders.is_closed, order.power, order.control.suspended), (true, Power::On, false));
}

#[test]
fn a_node_without_vms_waits_for_others_that_may_shut_down_as_well() {
    let end = |answer: Answer| {
        let mut wait = Wait::default();
        (0..10_000).find(|now| wait.for_cluster(&answer, *now).is_none()).unwrap()
    };
    let mut vm = started(Power::On);
    vm.spec.shutdown_timeout = Some(3000);
    let third = |one, two, is_upgraded| {
        end(answer(Some(decide(&site(&vm, [one, two, Some(ENDS)]), 3, is_upgraded).1)))
    };
    assert_eq!(third(None, None, false), MOMENT, "it is the first of all");
    assert_eq!(third(None, None, true), 0);
    assert_eq!(third(None, Some(ENDS), true), MOMENT);
    assert_eq!(third(Some(ENDS), None, false), 3000 + STALLED);
    assert_eq!((end(answer(None)), end(Answer::default())), (SILENCE, 0));
}

#[test]
fn moves_are_awaited_as_long_as_they_make_progress() {
    let end = |moving: Option<usize>, doing: fn(u64) -> Option<u64>| {
        let answer = answer(moving.map(|moving| Advice { moving, ..Advice::default() }));
        let (mut wait, text) = (Wait::default(), |now| doing(now).map(|it| format!("{it} %")));
        (0..10_000).find(|now| !wait.for_moves(&answer, text(*now).as_deref(), *now))
    };
    assert_eq!(end(Some(0), |_| None), Some(0));
    assert_eq!(end(None, |_| None), Some(SILENCE));
    assert_eq!(end(Some(1), |_| None), Some(IDLE));
    assert_eq!(end(Some(1), |now| Some(now / 100)), None);
    assert_eq!(end(Some(1), |now| Some(now % 10)), Some(9 + STALLED));
}
