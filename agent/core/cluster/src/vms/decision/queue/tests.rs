//! VMs that all should start on one node, as after a power failure.

use proptest::prelude::*;

use super::*;
use crate::vms::decision::tests::{id, node, vm};
use crate::vms::decision::{Step, next};

fn name(number: usize) -> VmName {
    format!("vm{number}").try_into().unwrap()
}

/// VMs with these classes, each after the VMs with these numbers.
fn site(vms: &[(u8, &[usize])]) -> View {
    let record = |(number, (class, after)): (usize, &(u8, &[usize]))| {
        let id = VmId::try_from(format!("00000000-0000-4000-8000-{number:012}")).unwrap();
        let mut vm = Vm { id, name: name(number), ..vm(Power::On) };
        (vm.spec.startup.class, vm.spec.startup.after) =
            (*class, after.iter().copied().map(name).collect());
        (vm.id.clone(), vm)
    };
    let vms: BTreeMap<_, _> = vms.iter().enumerate().map(record).collect();
    let open = vms.keys().map(|id| (id.clone(), 0)).collect();
    View { vms, open, nodes: [node(1, "boot", None)].into(), ..View::default() }
}

/// Decides until nothing changes, and returns the numbers of the VMs that start. Afterwards they run.
fn starts(view: &mut View) -> Vec<usize> {
    loop {
        view.leading = view.next_leading();
        let steps = next(view);
        if steps.is_empty() {
            break;
        }
        for step in steps {
            let Step::Write(vm) = step else { panic!("{step:?}") };
            view.vms.insert(vm.id.clone(), *vm);
        }
    }
    let seen = &mut view.nodes.get_mut(&id(1)).unwrap().report.as_mut().unwrap().vms;
    let mut is_new = |vm: &Vm| {
        !seen.contains_key(&vm.id)
            && seen.insert(vm.id.clone(), Seen::new(1, RunState::Running)).is_none()
    };
    view.vms
        .values()
        .enumerate()
        .filter(|(_, vm)| vm.place.start.is_some() && is_new(vm))
        .map(|(number, _)| number)
        .collect()
}

fn all_starts(view: &mut View) -> Vec<Vec<usize>> {
    std::iter::repeat_with(|| starts(view)).take_while(|some| !some.is_empty()).collect()
}

#[test]
fn classes_start_one_after_the_other_and_four_vms_at_a_time() {
    let mut vms = [(5, &[][..]); 8];
    (vms[0].0, vms[7].0) = (9, 0);
    assert_eq!(all_starts(&mut site(&vms)), [&[7][..], &[1, 2, 3, 4], &[5, 6], &[0]]);
}

#[test]
fn a_vm_without_its_agent_delays_a_class_for_a_minute_and_its_dependents_until_it_is_ready() {
    let mut view = site(&[(0, &[]), (5, &[]), (5, &[0])]);
    view.vms.values_mut().next().unwrap().spec.startup.ready = Ready::Agent;
    assert_eq!(all_starts(&mut view), [[0]]);
    view.now += CLASS_TIMEOUT_SECONDS;
    assert_eq!(all_starts(&mut view), [[1]]);
    let problem = view.vms.values().last().unwrap().problem.clone();
    assert_eq!(problem.as_deref(), Some("it starts when vm0 is ready"));
    let report = view.nodes.get_mut(&id(1)).unwrap().report.as_mut().unwrap();
    report.vms.values_mut().next().unwrap().live.agent = true;
    assert_eq!(all_starts(&mut view), [[2]]);
    assert!(view.vms.values().all(|vm| vm.problem.is_none()));
}

#[test]
fn a_vm_with_a_port_is_ready_when_that_was_open_in_its_present_start() {
    let mut view = site(&[(5, &[]), (5, &[0])]);
    view.vms.values_mut().next().unwrap().spec.startup.port = "192.0.2.1:22".parse().ok();
    assert_eq!(all_starts(&mut view), [[0]]);
    let first = view.vms.values().next().unwrap().clone();
    for (start, started) in [(first.place.starts - 1, 0), (first.place.starts, 1)] {
        let report = view.nodes.get_mut(&id(1)).unwrap().report.as_mut().unwrap();
        report.ready.insert(first.id.clone(), start);
        assert_eq!(all_starts(&mut view).len(), started);
    }
}

#[test]
fn a_vm_waits_for_one_that_is_off_only_for_its_restart() {
    let mut view = site(&[(5, &[]), (5, &[0])]);
    let first = view.vms.values_mut().next().unwrap();
    *first = crate::vms::decision::restarted(first);
    assert_eq!(all_starts(&mut view), [[0], [1]]);
}

#[test]
fn nothing_waits_for_a_vm_that_is_off_or_gone() {
    let mut view = site(&[(0, &[]), (5, &[0, 7])]);
    view.vms.values_mut().next().unwrap().power = Power::Off;
    assert_eq!(all_starts(&mut view), [[1]]);
}

proptest! {
    #[test]
    fn all_vms_start_without_a_pause_and_after_those_that_they_name(
        vms in prop::collection::vec((0_u8..3, prop::collection::vec(0_usize..9, 0..3)), 1..9),
    ) {
        let mut view = site(&vms.iter().map(|(class, after)| (*class, &after[..])).collect::<Vec<_>>());
        let rounds = all_starts(&mut view);
        let round = |vm: usize| rounds.iter().position(|round| round.contains(&vm));
        prop_assert!((0..vms.len()).all(|vm| round(vm).is_some()), "{rounds:?}");
        prop_assert!(rounds.iter().all(|round| round.len() <= PARALLEL_STARTS_PER_NODE));
        let links = || vms.iter().enumerate().flat_map(|(vm, (_, after))| after.iter().map(move |other| (vm, *other)));
        // Without a link to a higher number there is no circle.
        if links().all(|(vm, other)| other < vm) {
            prop_assert!(links().all(|(vm, other)| round(other) < round(vm)), "{rounds:?}");
        }
    }
}

#[test]
fn vms_whose_disks_do_not_answer_keep_no_other_from_starting() {
    let mut view = site(&[(5, &[][..]); PARALLEL_STARTS_PER_NODE + 1]);
    for vm in view.vms.values_mut().take(PARALLEL_STARTS_PER_NODE) {
        vm.problem = Some(STALLED.into());
    }
    assert_eq!(Queue::of(&view).wait(view.vms.values().last().unwrap()), None);
}
