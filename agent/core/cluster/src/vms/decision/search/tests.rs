//! Moves during which nodes fail or cannot report.

use std::collections::BTreeMap;

use trilith_protocol::drain::Move;
use trilith_types::status::hosting::Hosting;
use trilith_types::vms::Seen;
use trilith_types::yaml;

use super::*;
use crate::records::Table;
use crate::records::format::NINTH;
use crate::shutdown::Stopping;
use crate::vms::Volumes;
use crate::vms::api::view::{Nodes, Revision};
use crate::vms::api::{ViewState, VmView};
use crate::vms::decision::steps::DISKS_OPEN;
use crate::vms::decision::tests::{ID, id, node, started, view, written};
use crate::vms::decision::{Step, next};
use crate::vms::moves::requested;
use crate::vms::targets::{Permits, confirmed, inquiries, outdated, surplus};

const LEFT: RunState = RunState::Ended { why: Ended::Moved };

/// A VM that runs on n1. n2 answers, and n3 is off.
struct Site(View);

impl Site {
    fn new() -> Self {
        let own = node(1, "boot1", Some(RunState::Running));
        let mut site =
            Self(view(&started(Power::On), [own, node(2, "b", None), node(3, "c", None)]));
        site.node(3).alive = false;
        site
    }

    /// The same while a rollout moves the VM to n2.
    fn moving() -> Self {
        let mut site = Self::new();
        let vm = site.vm().id;
        site.report(1).leaving.insert(vm, id(2));
        site.settle();
        site
    }

    /// The same after the VM, which is suspended, has arrived on n2. It is still on n1 too.
    fn twins() -> Self {
        let mut site = Self::moving();
        site.suspend(true);
        site.sees_suspended(1);
        site.sees_suspended(2);
        site.settle();
        site
    }

    fn suspend(&mut self, is_suspended: bool) {
        let mut vm = self.vm();
        vm.control.suspended = is_suspended;
        self.store(vm);
    }

    fn sees_suspended(&mut self, number: u16) {
        self.sees(number, RunState::Running);
        self.report(number).vms.values_mut().for_each(|it| it.live.done.control.suspended = true);
    }

    /// The nodes that would end a suspended QEMU of the VM.
    fn cutting(&self) -> Vec<u16> {
        let mut seen = Seen::new(3, RunState::Running);
        seen.live.done.control.suspended = true;
        let seen = BTreeMap::from([(self.vm().id, seen)]);
        let report = |node: NodeId| self.0.nodes[&node].report.as_ref();
        (1..=3).filter(|it| !surplus(&self.0.vms, id(*it), &seen, report).is_empty()).collect()
    }

    fn node(&mut self, number: u16) -> &mut NodeView {
        self.0.nodes.get_mut(&id(number)).unwrap()
    }

    fn report(&mut self, number: u16) -> &mut NodeVms {
        self.node(number).report.as_mut().unwrap()
    }

    /// n1 reports a new boot.
    fn restart(&mut self) {
        self.report(1).boot = "boot2".into();
        self.report(1).vms.clear();
    }

    fn vm(&self) -> Vm {
        self.0.vms.values().next().unwrap().clone()
    }

    fn store(&mut self, vm: Vm) {
        self.0.transaction += 1;
        self.0.vms.insert(vm.id.clone(), vm);
    }

    /// A node reports a state of the third start, and answers its open question.
    fn sees(&mut self, number: u16, state: RunState) {
        let (vm, mut seen) = (self.vm().id, Seen::new(3, state));
        seen.live.answered = inquiries(&self.0.vms, id(number), true).get(&vm).map(|it| it.number);
        self.report(number).vms.insert(vm, seen);
    }

    /// The record after all steps that are due.
    fn settle(&mut self) -> Vm {
        for _ in 0..10 {
            let Some(Step::Write(vm)) = next(&self.0).pop() else { return self.vm() };
            self.store(*vm);
        }
        panic!("the record keeps changing: {:?}", self.vm());
    }

    /// The VM as the API shows it.
    fn shown(&self) -> VmView {
        let report = |it: &NodeView| NodeVms {
            hosting: Some(Hosting::default()),
            ..it.report.clone().unwrap()
        };
        let reports: Table<_, _> = self.0.nodes.iter().map(|(id, it)| (*id, report(it))).collect();
        let alive = self.0.nodes.iter().filter(|(_, it)| it.alive).map(|(id, _)| *id).collect();
        let nodes = Nodes { names: &BTreeMap::new(), reports: &reports, alive: &alive };
        VmView::new(&self.vm(), Revision::default(), nodes)
    }

    fn may_move(&self) -> bool {
        let it: Move = yaml::from_str(&format!("{{machine: {ID}, name: a, to: n2}}")).unwrap();
        Permits::of(&self.0.vms, id(1), &[(id(2), it.to.clone())].into()).allow(&it)
    }
}

#[test]
fn a_migration_begins_only_after_its_target_is_in_the_record() {
    let mut site = Site::new();
    site.store(requested(&site.vm(), id(2), 7));
    assert!(!site.may_move());
    assert_eq!(site.settle().format, NINTH);
    assert!(site.may_move() && Site::moving().may_move());
    site.sees(1, LEFT);
    site.sees(2, RunState::Running);
    let vm = site.settle();
    assert_eq!((vm.place.node, vm.targets, vm.format), (id(2), Targets::default(), 1));
}

#[test]
fn a_move_to_a_silent_node_fails_and_leaves_no_target() {
    let mut site = Site::new();
    site.store(requested(&site.vm(), id(3), 7));
    let vm = site.settle();
    assert!(vm.targets.nodes.is_empty() && vm.moving.unwrap().failed.is_some());
}

#[test]
fn a_vm_without_watchers_waits_for_the_fence_of_its_silent_target() {
    let restarts: fn(&mut Site) = Site::restart;
    let crashes: fn(&mut Site) = |site| site.sees(1, RunState::Ended { why: Ended::Crashed });
    for end in [restarts, crashes, |site| site.sees(1, LEFT)] {
        let mut site = Site::moving();
        site.node(2).alive = false;
        end(&mut site);
        assert!(!site.settle().place.is_over(3));
        assert_eq!(site.0.awaited(), [id(2)].into());
        site.node(2).fenced = Some("b".into());
        assert!(site.settle().place.is_over(3));
    }
}

#[test]
fn only_a_report_after_the_question_is_a_denial_and_no_other_node_is_fenced() {
    let mut site = Site::moving();
    site.sees(2, LEFT);
    site.sees(1, LEFT);
    assert!(!site.settle().place.is_over(3) && site.0.awaited().is_empty());
    site.sees(2, RunState::Paused);
    assert!(!site.settle().place.is_over(3));
    site.sees(2, LEFT);
    assert_eq!(site.settle().place.starts, 4);
}

#[test]
fn a_vm_that_is_lost_in_a_move_is_not_shown_as_running_while_its_disks_are_open() {
    let mut site = Site::moving();
    site.0.open.insert(site.vm().id, 1);
    site.sees(1, LEFT);
    site.settle();
    let shown = site.shown();
    assert_eq!((shown.state, shown.problem), (ViewState::Running, None), "it may have arrived");
    site.sees(2, LEFT);
    assert!(!site.settle().place.is_over(3));
    let shown = site.shown();
    assert_eq!((shown.state, shown.problem.as_deref()), (ViewState::Starting, Some(DISKS_OPEN)));
    site.sees(2, RunState::Running);
    site.settle();
    let shown = site.shown();
    assert_eq!((shown.state, shown.problem), (ViewState::Running, None));
}

#[test]
fn the_target_of_a_failed_move_is_forgotten_when_the_vm_is_seen_to_stay() {
    let mut site = Site::moving();
    site.report(1).leaving.clear();
    assert!(!site.settle().targets.nodes.is_empty() && !site.may_move());
    assert!(inquiries(&site.0.vms, id(1), false).is_empty(), "a migration may be under way");
    site.sees(1, RunState::Running);
    assert_eq!(site.settle(), started(Power::On));
}

#[test]
fn a_later_move_waits_for_a_moment_for_the_silent_target_of_a_failed_one() {
    let mut site = Site::moving();
    site.sees(2, RunState::Paused);
    site.node(2).alive = false;
    site.report(1).leaving.clear();
    site.settle();
    site.sees(1, RunState::Running);
    let vm = site.settle();
    assert!(vm.targets.nodes.is_empty() && site.0.awaited().is_empty());

    site.node(3).alive = true;
    site.report(1).leaving.insert(vm.id, id(3));
    site.settle();
    site.sees(1, LEFT);
    assert_eq!(site.0.awaited(), [id(2)].into());
    site.sees(3, RunState::Running);
    assert!(site.0.awaited().is_empty());
}

#[test]
fn the_record_does_not_alternate_between_two_silent_nodes() {
    let mut site = Site::moving();
    site.sees(2, RunState::Running);
    (site.node(1).alive, site.node(2).alive) = (false, false);
    assert_eq!(site.settle().targets.nodes, [id(2)].into());
}

#[test]
fn a_vm_leaves_a_removed_node_after_a_person_has_confirmed_that_it_is_off() {
    let (mut site, mut vm) = (Site::new(), started(Power::On));
    vm.spec.ha = false;
    site.store(vm);
    (site.node(1).alive, site.node(1).is_removed) = (false, true);
    assert!(site.settle().problem.unwrap().contains("`trilith cluster confirm-off n1`"));
    (site.node(1).fenced, site.node(1).is_confirmed_off) = (Some("boot1".into()), true);
    assert!(site.settle().problem.unwrap().contains("`trilith vm move web1`"));
    site.store(requested(&site.vm(), id(2), 7));
    assert_eq!(site.settle().place.start, Some(Start { boot: "b".into(), number: 4 }));
}

#[test]
fn a_vm_that_ceph_has_cut_off_is_restarted_with_the_reason() {
    let mut site = Site::new();
    site.sees(1, RunState::Paused);
    site.report(1).vms.values_mut().for_each(|seen| seen.live.disk_error = true);
    assert_eq!(written(&site.0).power, Power::Cut);
    site.settle();
    site.sees(1, RunState::Ended { why: Ended::Stopped });
    site.0.now += 5;
    let vm = site.settle();
    assert!(vm.place.starts == 4 && vm.problem.unwrap().contains("Ceph has refused"));
}

#[test]
fn a_qemu_is_outdated_only_if_the_record_has_ended_its_start() {
    let mut vm = started(Power::On);
    let count = |vm: &Vm, start| {
        let seen = [(vm.id.clone(), Seen::new(start, RunState::Running))].into();
        assert!(outdated(&BTreeMap::new(), &seen).is_empty());
        outdated(&view(vm, []).vms, &seen).len()
    };
    assert_eq!([2, 3, 4].map(|start| count(&vm, start)), [1, 0, 0]);
    vm.place.start = None;
    assert_eq!([2, 3, 4].map(|start| count(&vm, start)), [1, 1, 0]);
}

#[test]
fn a_frozen_qemu_continues_only_if_the_records_know_it() {
    let site = Site::moving();
    assert_eq!([1, 2, 3].map(|node| confirmed(&site.0.vms, id(node), None).len()), [1, 1, 0]);
    let old = [(site.vm().id, Seen::new(2, RunState::Running))].into();
    assert!(confirmed(&site.0.vms, id(1), Some(&old)).is_empty());
}

#[test]
fn a_vm_whose_disk_fails_on_its_arrival_is_restarted_there() {
    let mut site = Site::moving();
    site.sees(1, LEFT);
    site.sees(2, RunState::Paused);
    site.report(2).vms.values_mut().for_each(|seen| seen.live.disk_error = true);
    let vm = site.settle();
    assert_eq!((vm.place.node, vm.power), (id(2), Power::Cut));
}

#[test]
fn a_disk_grows_only_while_each_node_that_may_have_its_lock_answers() {
    let mut site = Site::moving();
    site.store(Vm { volumes: Volumes::Wanted, ..site.vm() });
    assert_eq!(next(&site.0), [Step::Create(site.vm().id)]);
    site.node(2).alive = false;
    assert_eq!(next(&site.0), []);
}

#[test]
fn a_move_does_not_raise_the_format_of_a_copy() {
    let mut vm = Site::moving().vm();
    vm.forget_targets();
    assert_eq!(vm, started(Power::On));
}

#[test]
fn a_twin_ends_after_the_vm_is_seen_to_stay_and_then_the_move_begins_again() {
    let mut site = Site::twins();
    assert!(site.cutting().is_empty() && !site.may_move());
    site.sees_suspended(1);
    site.settle();
    assert_eq!((site.cutting(), site.may_move()), (vec![2], false));
    site.report(2).vms.clear();
    assert!(site.cutting().is_empty(), "these records may be older than the next arrival");
    site.settle();
    assert!(site.may_move());
}

#[test]
fn a_twin_ends_also_if_its_node_was_silent_when_the_vm_was_seen_to_stay() {
    let mut site = Site::twins();
    site.node(2).alive = false;
    site.report(1).leaving.clear();
    site.sees_suspended(1);
    assert_eq!(site.settle().targets, Targets::default());
    site.node(2).alive = true;
    site.settle();
    assert!(site.cutting().is_empty(), "a person may have moved it with `virsh`");
    site.sees_suspended(1);
    assert_eq!(site.cutting(), [2]);
    site.report(2).vms.clear();
    assert_eq!(site.settle().targets, Targets::default());
}

#[test]
fn a_twin_is_not_adopted_if_the_vm_may_have_continued() {
    let mut site = Site::twins();
    site.suspend(false);
    site.restart();
    site.settle();
    site.sees_suspended(2);
    let (vm, seen) = (site.settle(), site.report(2).vms.clone());
    assert_eq!((vm.place.node, outdated(&site.0.vms, &seen).len()), (id(1), 1));
}

#[test]
fn a_twin_is_not_adopted_after_the_vm_has_shut_down_with_its_node() {
    let mut site = Site::twins();
    site.report(1).stopping = Some(Stopping { moves_after: None });
    site.sees(1, RunState::Ended { why: Ended::Stopped });
    site.settle();
    site.sees_suspended(2);
    let (vm, seen) = (site.settle(), site.report(2).vms.clone());
    assert_eq!((vm.place.node, outdated(&site.0.vms, &seen).len()), (id(1), 1));
}

#[test]
fn the_only_copy_of_a_suspended_vm_is_adopted() {
    let mut site = Site::twins();
    site.restart();
    assert_eq!(site.settle().place.node, id(2));
    for end in [LEFT, RunState::Ended { why: Ended::Stopped }] {
        let mut site = Site::twins();
        site.suspend(false);
        site.sees(1, end);
        assert_eq!((site.settle().place.node, site.cutting().len()), (id(2), 0));
    }
}

#[test]
fn a_twin_that_the_record_has_dropped_is_not_adopted() {
    let mut site = Site::twins();
    site.node(2).alive = false;
    site.report(1).leaving.clear();
    site.sees_suspended(1);
    assert_eq!(site.settle().targets, Targets::default());
    // The record is the same if the VM has continued, and was suspended again.
    site.restart();
    site.node(2).alive = true;
    let (vm, seen) = (site.settle(), site.report(2).vms.clone());
    assert_eq!((vm.place.node, outdated(&site.0.vms, &seen).len()), (id(1), 1));
}

#[test]
fn a_suspended_vm_is_adopted_after_a_move_with_virsh() {
    let mut site = Site::new();
    site.suspend(true);
    site.sees(1, LEFT);
    site.sees_suspended(2);
    assert_eq!(site.settle().place.node, id(2));
}
