//! Single situations, and a simulated cluster with random faults.

use trilith_protocol::drain::Progress;
use trilith_types::vms::{Disk, Ended, Firmware, RunState, Seen, Spec};
use trilith_types::yaml;

use super::history::FAILURES_EXPIRE_SECONDS;
use super::steps::DISKS_OPEN;
use super::*;
use crate::records::format;
use crate::vms::moves::{self, Fallback};
use crate::vms::snapshots::Action;
use crate::vms::{NodeVms, Origin, PURGED, Place, Start};

mod world; // the simulated cluster

/// The ID of [`vm`].
pub(crate) const ID: &str = "00000000-0000-4000-8000-000000000001";

pub(crate) fn id(number: u16) -> NodeId {
    NodeId::try_from(number).unwrap()
}

/// A VM on node 1 with its volumes, which has never started.
pub(crate) fn vm(power: Power) -> Vm {
    let disks = vec![Disk::new(1 << 30)];
    let spec = Spec { disks, firmware: Firmware::Bios, ..Spec::new(1, 1 << 30) };
    let name = "web1".to_owned().try_into().unwrap();
    let new = Vm::new(VmId::try_from(ID.to_owned()).unwrap(), name, spec, id(1));
    Vm { power, volumes: Volumes::Ready, creator: "me".into(), ..new }
}

/// The same VM after its permission for start 3 on node 1.
pub(crate) fn started(power: Power) -> Vm {
    let mut vm = vm(power);
    let start = Some(Start { boot: "boot1".into(), number: 3 });
    vm.place = Place { node: id(1), start, starts: 3 };
    vm
}

/// A node that answers, in this boot, and the state of the VM's third start there.
pub(crate) fn node(number: u16, boot: &str, state: Option<RunState>) -> (NodeId, NodeView) {
    let vm = VmId::try_from(ID.to_owned()).unwrap();
    let report = NodeVms {
        networks: trilith_types::networks::catalog::Report::default(),
        on_trial: false,
        format: 2,
        name: format!("n{number}").try_into().unwrap(),
        boot: boot.into(),
        hosting: None,
        features: Features::default(),
        load: 0,
        usage: None,
        balancing_waits: None,
        vms: state.into_iter().map(|state| (vm.clone(), Seen::new(3, state))).collect(),
        moving: BTreeMap::new(),
        leaving: BTreeMap::new(),
        ready: BTreeMap::new(),
        keeper: None,
        server: crate::fencing::bmc::Server::default(),
        stopping: None,
        upstream: crate::upstream::Upstream::default(),
    };
    (id(number), NodeView { report: Some(report), alive: true, ..NodeView::default() })
}

/// Node 1, which has delivered the request to shut down to its running VM.
pub(crate) fn node_after_delivery() -> (NodeId, NodeView) {
    let (id, mut node) = node(1, "boot1", Some(RunState::Running));
    node.report.as_mut().unwrap().vms.values_mut().for_each(|seen| seen.live.asked = true);
    (id, node)
}

fn over(why: Ended) -> RunState {
    RunState::Ended { why }
}

/// The state of one VM at the time 1000. No program has its volumes open.
pub(crate) fn view(vm: &Vm, nodes: impl IntoIterator<Item = (NodeId, NodeView)>) -> View {
    View {
        vms: [(vm.id.clone(), vm.clone())].into(),
        nodes: nodes.into_iter().collect(),
        open: [(vm.id.clone(), 0)].into(),
        now: 1000,
        ..View::default()
    }
}

/// The record that the next step writes.
pub(super) fn written(view: &View) -> Vm {
    match next(view).as_slice() {
        [Step::Write(vm)] => Vm::clone(vm),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_new_vm_gets_its_volumes_and_then_a_start() {
    let vm = Vm { volumes: Volumes::Wanted, ..vm(Power::On) };
    let nodes = || [node(1, "boot1", None)];
    assert_eq!(next(&view(&vm, nodes())), [Step::Create(vm.id.clone())]);
    let failure = failed(&vm, "no image debian-13", 999);
    assert_eq!(failure.problem.as_deref(), Some("no image debian-13"));
    assert_eq!(next(&view(&failure, nodes())), [], "it pauses");
    let vm = created(&failure);
    let unknown = View { open: BTreeMap::new(), ..view(&vm, nodes()) };
    assert_eq!(next(&unknown), [Step::Ask(vm.id.clone())]);
    let vm = written(&view(&vm, nodes()));
    assert_eq!(vm.place.start, Some(Start { boot: "boot1".into(), number: 1 }));
    assert_eq!(next(&view(&vm, nodes())), [], "its node starts it");
    let orders = |node, boot| {
        orders(&[(vm.id.clone(), vm.clone())].into(), id(node), boot, Features::default()).vms
    };
    assert_eq!(orders(1, "boot1")[&vm.id].start, 1);
    assert!(orders(1, "boot2").is_empty() && orders(2, "boot1").is_empty());
}

#[test]
fn a_node_without_kvm_starts_no_vm_and_keeps_those_that_run() {
    let without_kvm = |state| {
        let (id, mut node) = node(1, "boot1", state);
        let hosting = yaml::from_str("{cpus: 1, room: 0, qemu: 0, without_kvm: none}");
        node.report.as_mut().unwrap().hosting = Some(hosting.unwrap());
        [(id, node)]
    };
    let waiting = written(&view(&vm(Power::On), without_kvm(None)));
    assert!(waiting.place.start.is_none() && waiting.problem.unwrap().starts_with("n1 has no KVM"));
    assert_eq!(next(&view(&started(Power::On), without_kvm(Some(RunState::Running)))), []);
}

#[test]
fn a_vm_does_not_start_while_its_volumes_are_open() {
    let vm = vm(Power::On);
    let mut view = view(&vm, [node(1, "boot1", None)]);
    view.open.insert(vm.id.clone(), 1);
    let vm = written(&view);
    assert_eq!((vm.problem.as_deref(), &vm.place.start), (Some(DISKS_OPEN), &None));
    view.vms.insert(vm.id.clone(), vm.clone());
    assert_eq!(next(&view), [Step::Ask(vm.id)]);
}

#[test]
fn a_vm_that_does_not_shut_down_is_switched_off_after_its_limit() {
    let nodes = || [node_after_delivery()];
    let vm = written(&view(&started(Power::Off), nodes()));
    assert_eq!(vm.power, Power::Off);
    let later = |seconds: u64| View { now: 1000 + seconds, ..view(&vm, nodes()) };
    assert_eq!(next(&later(PATIENCE - 1)), []);
    assert_eq!(written(&later(PATIENCE)).power, Power::Cut);
    let mut patient = started(Power::Off);
    patient.history.stop = Some(Stop { since: Some(1), limit: None, restart: false });
    assert_eq!(next(&view(&patient, nodes())), []);
}

#[test]
fn a_step_back_of_the_clock_suspends_neither_a_shutdown_nor_a_start() {
    let nodes = || [node_after_delivery()];
    let mut stops = started(Power::Off);
    stops.history.stop = Some(Stop { since: Some(900_000), ..Stop::default() });
    let later = View { now: 1000 + PATIENCE, ..view(&written(&view(&stops, nodes())), nodes()) };
    assert_eq!(written(&later).power, Power::Cut);
    let crashed = failed(&vm(Power::On), "crashed", 900_000);
    assert!(written(&view(&crashed, [node(1, "boot1", None)])).place.start.is_some());
}

#[test]
fn a_vm_that_shuts_down_by_itself_stays_off() {
    let nodes = || [node(1, "boot1", Some(over(Ended::Shutdown)))];
    let vm = written(&view(&started(Power::On), nodes()));
    assert_eq!((vm.power, &vm.place.start), (Power::Off, &None));
    assert_eq!(next(&view(&vm, nodes())), []);
}

#[test]
fn a_restart_is_a_shutdown_and_a_new_start() {
    let vm = restarted(&started(Power::On));
    assert_eq!(vm.power, Power::Off);
    let nodes = || [node(1, "boot1", Some(over(Ended::Shutdown)))];
    let vm = written(&view(&vm, nodes()));
    let vm = written(&view(&vm, nodes()));
    assert_eq!((vm.power, vm.history.is_empty()), (Power::On, true));
    assert_eq!(written(&view(&vm, nodes())).place.starts, 4);
}

#[test]
fn a_vm_that_crashes_starts_again_after_growing_pauses() {
    let mut vm = started(Power::On);
    let nodes = || [node(1, "boot1", Some(over(Ended::Crashed)))];
    for pause in [5, 10, 20, 40] {
        vm = written(&view(&vm, nodes()));
        let later = |seconds: u64| View { now: 1000 + seconds, ..view(&vm, nodes()) };
        assert_eq!(next(&later(pause - 1)), []);
        assert_eq!(written(&later(pause)).place.starts, 4);
        let again = started(Power::On).place;
        vm.place = again;
    }
    assert!(vm.problem.as_ref().is_some_and(|it| it.contains("crashed 4 times")), "{vm:?}");
    let running = [node(1, "boot1", Some(RunState::Running))];
    let calm = View { now: 1000 + FAILURES_EXPIRE_SECONDS, ..view(&vm, running) };
    assert_eq!(written(&calm).problem, None);
}

#[test]
fn a_failed_start_shows_its_error() {
    let failure = RunState::Failed { error: "no such network".into() };
    let vm = written(&view(&started(Power::On), [node(1, "boot1", Some(failure))]));
    assert_eq!(vm.problem.as_deref(), Some("QEMU could not start: no such network"));
    assert_eq!(vm.place.start, None);
}

#[test]
fn a_vm_starts_again_after_a_restart_of_its_node() {
    let nodes = || [node(1, "boot2", None)];
    let unknown = View { open: BTreeMap::new(), ..view(&started(Power::On), nodes()) };
    assert_eq!(next(&unknown), [Step::Ask(started(Power::On).id)]);
    let vm = written(&view(&started(Power::On), nodes()));
    let start = written(&view(&vm, nodes())).place.start;
    assert_eq!(start, Some(Start { boot: "boot2".into(), number: 4 }));
}

#[test]
fn a_vm_stays_as_it_is_while_its_node_does_not_answer() {
    let silent = |state| {
        let (first, there) = node(1, "boot1", state);
        [(first, NodeView { alive: false, ..there }), node(2, "boot9", None)]
    };
    for state in [None, Some(RunState::Running)] {
        let vm = written(&view(&started(Power::On), silent(state.clone())));
        assert!(vm.problem.as_ref().is_some_and(|it| it.starts_with("n1 does not")), "{vm:?}");
        assert_eq!(vm.place, started(Power::On).place);
        assert_eq!(next(&view(&vm, silent(state))), []);
        let back = [node(1, "boot1", Some(RunState::Running))];
        assert_eq!(written(&view(&vm, back)), started(Power::On));
    }
}

#[test]
fn the_record_follows_a_vm_that_has_moved() {
    for left in [None, Some(over(Ended::Moved))] {
        let nodes = [node(1, "boot1", left), node(2, "boot9", Some(RunState::Running))];
        let place = written(&view(&started(Power::On), nodes)).place;
        let start = Some(Start { boot: "boot9".into(), number: 3 });
        assert_eq!(place, Place { node: id(2), start, starts: 3 });
    }
    let left = || node(1, "boot1", Some(over(Ended::Moved)));
    let arrives = [left(), node(2, "boot9", Some(RunState::Paused))];
    let sought = written(&view(&started(Power::On), arrives.clone()));
    assert_eq!(sought.place, started(Power::On).place);
    assert_eq!(sought.targets.nodes, [id(2)].into());
    assert_eq!(next(&view(&sought, arrives)), []);
    let (second, there) = node(2, "boot9", None);
    let silent = [left(), (second, NodeView { alive: false, ..there })];
    let vm = written(&view(&sought, silent));
    assert!(vm.place.start.is_some(), "it may run on the silent node");
}

#[test]
fn a_requested_move_ends_on_the_new_node_or_with_the_reason_why_not() {
    let vm = moves::requested(&started(Power::On), id(2), 7);
    let (first, there) = node(1, "boot1", Some(RunState::Running));
    let nodes = || [(first, there.clone()), node(2, "boot9", None)];
    let vm = written(&view(&vm, nodes()));
    assert_eq!(vm.targets.nodes, [id(2)].into());
    assert_eq!(next(&view(&vm, nodes())), [], "its node moves it");
    let arrived = [node(1, "boot1", None), node(2, "boot9", Some(RunState::Running))];
    let moved = written(&view(&vm, arrived));
    assert_eq!((moved.place.node, moved.moving), (id(2), None));
    let mut failed = view(&vm, nodes());
    let report = failed.nodes.get_mut(&first).and_then(|node| node.report.as_mut()).unwrap();
    let progress = Progress { number: 7, percent: 10, failed: Some("no route to host".into()) };
    report.moving.insert(vm.id.clone(), progress);
    let stays = written(&failed);
    assert_eq!((stays.place.node, stays.destination()), (id(1), id(1)));
    assert_eq!(stays.moving.unwrap().failed.as_deref(), Some("no route to host"));
}

#[test]
fn after_a_failed_move_a_vm_with_this_fallback_restarts_on_the_new_node_if_that_answers() {
    let vm = moves::requested(&started(Power::On), id(2), 7).with_fallback(Fallback::Restart);
    let failed = |vm: &Vm, state, alive| {
        let (first, mut own) = node(1, "boot1", Some(state));
        let progress = Progress { number: 7, percent: 10, failed: Some("too slow".into()) };
        own.report.as_mut().unwrap().moving.insert(vm.id.clone(), progress);
        // The new node denies that the VM has arrived, once the record asks.
        let (second, mut other) = node(2, "boot9", Some(over(Ended::Moved)));
        other.report.as_mut().unwrap().vms.values_mut().for_each(|it| it.live.answered = Some(0));
        written(&view(vm, [(first, own), (second, NodeView { alive, ..other })]))
    };
    let stays = failed(&vm, RunState::Running, false);
    assert_eq!((stays.power, stays.destination()), (Power::On, id(1)));
    let mut vm = failed(&vm, RunState::Running, true);
    assert_eq!((vm.power, vm.destination(), vm.format), (Power::Off, id(2), format::NINTH));
    for _ in 0..4 {
        vm = failed(&vm, over(Ended::Shutdown), true);
    }
    assert_eq!((vm.place.node, vm.power, vm.moving), (id(2), Power::On, None));
    assert_eq!(vm.place.start, Some(Start { boot: "boot9".into(), number: 4 }));
}

#[test]
fn a_vm_that_ends_before_its_move_starts_again_on_the_new_node() {
    let vm = moves::requested(&started(Power::On), id(2), 7);
    let nodes = || [node(1, "boot1", Some(over(Ended::Crashed))), node(2, "boot9", None)];
    let vm = written(&view(&vm, nodes()));
    assert_eq!((vm.place.node, &vm.place.start), (id(1), &None));
    let vm = written(&view(&vm, nodes()));
    assert_eq!((vm.place.node, &vm.moving), (id(2), &None));
    let later = View { now: 2000, ..view(&vm, nodes()) };
    assert_eq!(written(&later).place.start, Some(Start { boot: "boot9".into(), number: 4 }));
}

#[test]
fn a_deleted_vm_is_switched_off_and_removed() {
    let vm = Vm { volumes: Volumes::Deleted, ..started(Power::On) };
    let vm = written(&view(&vm, [node(1, "boot1", Some(RunState::Running))]));
    assert_eq!(vm.power, Power::Cut);
    let nodes = || [node(1, "boot1", Some(over(Ended::Stopped)))];
    let vm = written(&view(&vm, nodes()));
    assert_eq!(next(&view(&vm, nodes())), [Step::Remove(vm.id)]);
}

#[test]
fn a_snapshot_is_taken_while_the_vm_runs_and_its_node_answers() {
    let snapshot = vm(Power::On).new_snapshot("monday".to_owned().try_into().unwrap(), 7);
    let begun = snapshots::begun(&started(Power::On), Action::Take, snapshot);
    let (first, there) = node(1, "boot1", Some(RunState::Running));
    // The result of the freeze is recorded first.
    let taken = written(&view(&begun, [(first, there.clone())]));
    let step = [Step::Snapshot(taken.id.clone())];
    assert_eq!(next(&view(&taken, [(first, there.clone())])), step);
    let misses = |number| {
        let (id, mut node) = node(number, "b", None);
        node.report.as_mut().unwrap().keeper = yaml::from_str("late: [1]").unwrap();
        (id, node)
    };
    let without_storage = view(&taken, [(first, there.clone()), misses(2), misses(3)]);
    assert!(next(&without_storage).is_empty() && !snapshots::is_safe(&taken, &without_storage));
    let doubted = view(&taken, [(first, there.clone()), misses(2)]);
    assert_eq!(next(&doubted), step);
    assert_eq!(next(&View { witnesses: snapshots::Witnesses::One, ..doubted }), []);
    let silent = view(&taken, [(first, NodeView { alive: false, ..there })]);
    assert!(!next(&silent).contains(&step[0]));
}

#[test]
fn a_vm_starts_only_after_its_disks_have_returned_to_a_snapshot() {
    let snapshot = vm(Power::On).new_snapshot("monday".to_owned().try_into().unwrap(), 7);
    let vm = snapshots::begun(&vm(Power::On), Action::Rollback, snapshot);
    let nodes = || [node(1, "boot1", None)];
    let unknown = View { open: BTreeMap::new(), ..view(&vm, nodes()) };
    assert_eq!(next(&unknown), [Step::Ask(vm.id.clone())]);
    assert_eq!(next(&view(&vm, nodes())), [Step::Snapshot(vm.id.clone())]);
    let vm = snapshots::done(&vm);
    assert_eq!(next(&view(&vm, nodes())), [Step::Create(vm.id.clone())], "disks may be too small");
    assert!(written(&view(&created(&vm), nodes())).place.start.is_some());
}

#[test]
fn records_of_a_newer_release_are_left_alone() {
    let vm = Vm { format: NEWEST + 1, volumes: Volumes::Wanted, ..vm(Power::On) };
    assert_eq!(next(&view(&vm, [node(1, "boot1", None)])), []);
}

#[test]
fn a_vm_in_the_trash_is_marked_when_its_time_is_over_and_only_then_removed() {
    let kept = |until| Vm { volumes: Volumes::Deleted, kept_until: Some(until), ..vm(Power::On) };
    let nodes = || [node(1, "boot1", None)];
    assert_eq!(next(&view(&kept(1001), nodes())), []);
    let purged = written(&view(&kept(1000), nodes()));
    assert_eq!(purged.kept_until, Some(PURGED));
    assert_eq!(next(&view(&purged, nodes())), [Step::Remove(purged.id.clone())]);
}

#[test]
fn a_vm_does_not_start_before_its_clone_has_its_disks() {
    let origin = vm(Power::On);
    let mut view = view(&origin, [node(1, "boot1", None)]);
    let id = VmId::try_from(ID.replace('1', "2")).unwrap();
    let origin = Some(Origin { vm: origin.id, disks: 1, snapshot: None });
    let clone = Vm { id: id.clone(), origin, volumes: Volumes::Wanted, ..vm(Power::Off) };
    view.vms.insert(id.clone(), clone.clone());
    assert_eq!(next(&view), [Step::Create(id.clone())]);
    view.vms.insert(id, created(&clone));
    assert!(written(&view).place.start.is_some());
}

#[test]
fn a_running_vm_gets_new_disks_after_they_exist_and_its_requests_end_with_it() {
    let mut vm = Vm { format: format::SECOND, volumes: Volumes::Wanted, ..started(Power::On) };
    vm.control.changes = 1;
    let running = view(&vm, [node(1, "boot1", Some(RunState::Running))]);
    assert_eq!(next(&running), [Step::Create(vm.id.clone())]);
    let changes = |vm: &Vm| {
        orders(&view(vm, []).vms, id(1), "boot1", Features::default()).vms[&vm.id].control.changes
    };
    assert_eq!((changes(&vm), changes(&created(&vm))), (0, 1));
    let ended = written(&view(&vm, [node(1, "boot1", Some(over(Ended::Shutdown)))]));
    assert_eq!((ended.control, ended.format), (Control::default(), 1));
}

#[test]
fn a_snapshot_waits_for_the_guest_agent_but_not_for_ever() {
    let vm = started(Power::On);
    let snapshot = vm.new_snapshot("monday".to_owned().try_into().unwrap(), 1000);
    let vm = snapshots::begun(&vm, Action::Take, snapshot);
    for (freeze, now, steps) in
        [(None, 1000, 0), (snapshots::freeze(&vm), 1000, 1), (None, 1015, 1)]
    {
        let (id, mut node) = node(1, "boot1", Some(RunState::Running));
        let live = &mut node.report.as_mut().unwrap().vms.get_mut(&vm.id).unwrap().live;
        (live.agent, live.done.freeze) = (true, freeze);
        assert_eq!(next(&View { now, ..view(&vm, [(id, node)]) }).len(), steps);
    }
}

#[test]
fn vm_of_a_silent_node_ends_only_with_the_fence_of_its_boot() {
    let with = |vm: &Vm, fenced: Option<&str>| {
        let (first, own) = node(1, "boot1", Some(RunState::Running));
        let own = NodeView { alive: false, fenced: fenced.map(Into::into), ..own };
        view(vm, [(first, own), node(2, "boot9", None)])
    };
    let has_ended =
        |view: &View| matches!(&next(view)[..], [Step::Write(vm)] if vm.place.start.is_none());
    let vm = started(Power::On);
    assert_eq!(with(&vm, None).awaited(), [id(1)].into());
    assert!(!has_ended(&with(&vm, None)) && !has_ended(&with(&vm, Some("boot0"))));
    let fenced = with(&vm, Some("boot1"));
    assert!(has_ended(&fenced) && fenced.awaited().is_empty());
    assert!(
        !has_ended(&View { open: [(vm.id.clone(), 1)].into(), ..fenced }),
        "its disks are open"
    );

    let mut other = vm;
    other.spec.devices.insert("gpu".to_owned().try_into().unwrap());
    let mut fenced = with(&other, Some("boot1"));
    assert!(!has_ended(&fenced) && !fenced.awaited().is_empty(), "its device passes no filter");
    fenced.nodes.get_mut(&id(1)).unwrap().was_off = true;
    assert!(has_ended(&fenced));

    other.spec.ha = false;
    assert!(with(&other, None).awaited().is_empty());
    assert!(!has_ended(&View { nodes: fenced.nodes, ..with(&other, None) }));
}
