//! Each rule fires on a planted state, and not on the nearest state that the product allows.

use std::sync::Arc;

use trilith_cluster::fencing::Fence;
use trilith_cluster::vms::{NodeVms, Start, Vm};
use trilith_protocol::keeper::Status;
use trilith_types::vms::Spec;

use super::*;
use crate::node::{End, Why};
use crate::truth::{Node, Reach, Records};

fn id(node: u16) -> NodeId {
    node.try_into().unwrap()
}

fn vm_id() -> VmId {
    "00000000-0000-4000-8000-000000000001".to_owned().try_into().unwrap()
}

fn rule(violation: Option<String>) -> String {
    violation.and_then(|it| Some(it.split_once(':')?.0.to_owned())).unwrap_or_default()
}

/// Five nodes, with vm1 on n5.
struct Planted {
    truth: Truth,
    failures: Failures,
    progress: Progress,
    violations: Vec<String>,
}

impl Planted {
    fn new() -> Self {
        let shape = Shape::plain(5);
        let mut vm =
            Vm::new(vm_id(), "vm1".to_owned().try_into().unwrap(), Spec::new(1, 1 << 20), id(5));
        vm.place.start = Some(Start { boot: "boot5".into(), number: 1 });
        let report = serde_json::json!({"name": "n", "boot": "boot", "vms": {}});
        let keeper = Some(Status { protects: true, ..Status::default() });
        let report = NodeVms { keeper, ..serde_json::from_value(report).unwrap() };
        let reports = (1..=5).map(|node| (id(node), report.clone())).collect();
        let node =
            |node| (id(node), Node { reach: Reach::Good, boot: Some(format!("boot{node}")) });
        let truth = Truth {
            nodes: (1..=5).map(node).collect(),
            records: Arc::new(Records {
                vms: [(vm_id(), vm)].into(),
                reports,
                ..Records::default()
            }),
            executing: [(vm_id(), id(5))].into(),
            has_primary: true,
            has_quorums: true,
            ..Truth::default()
        };
        let (failures, progress) = (Failures::new(&shape), Progress::new(&shape));
        let mut new = Self { truth, failures, progress, violations: Vec::new() };
        new.pass(100);
        new
    }

    fn pass(&mut self, seconds: u64) -> &mut Self {
        for _ in 0..seconds {
            self.truth.now += SECOND;
            self.violations.extend(self.failures.look(&self.truth));
            self.violations.extend(self.progress.look(&self.truth));
        }
        self
    }

    fn set(&mut self, node: u16, reach: Reach) -> &mut Self {
        self.truth.nodes.get_mut(&id(node)).unwrap().reach = reach;
        self
    }

    fn cut(&mut self, node: u16) -> &mut Self {
        self.set(node, Reach::Isolated)
    }

    fn records(&mut self) -> &mut Records {
        Arc::make_mut(&mut self.truth.records)
    }

    /// The first rule that is violated.
    fn rule(&self) -> String {
        rule(self.violations.first().cloned())
    }

    fn fence(&mut self, node: u16, power: Option<u64>) -> String {
        self.records()
            .fences
            .insert(id(node), Fence { boot: format!("boot{node}"), power, ..Fence::default() });
        self.pass(1).rule()
    }

    fn power_cut(&self, node: u16) -> String {
        rule(self.failures.cut(id(node), &self.truth))
    }

    fn end(&mut self, why: Why, stops: usize) -> String {
        let end = End { vm: vm_id(), node: id(5), time: self.truth.now, why };
        rule(self.failures.end(&end, |_| stops))
    }

    /// The state in which vm1 does not execute.
    fn idle() -> Self {
        let mut new = Self::new();
        new.truth.executing.clear();
        new
    }
}

#[test]
fn two_qemus_of_a_vm_must_not_both_have_an_effect() {
    let writes = Qemu {
        node: id(1),
        vm: vm_id(),
        start: 1,
        executes: true,
        can_write: true,
        can_send: false,
    };
    let mute = Qemu { node: id(2), can_write: false, ..writes.clone() };
    let sends = Qemu { can_send: true, ..mute.clone() };
    assert_eq!(two_qemus(&[writes.clone(), mute]), None);
    assert_eq!(rule(two_qemus(&[writes, sends])), "two-qemus");
}

#[test]
fn two_nodes_must_not_answer_at_the_floating_address() {
    assert_eq!(two_primaries(&[id(1)]), None);
    assert_eq!(rule(two_primaries(&[id(1), id(3)])), "two-primaries");
}

#[test]
fn a_backup_must_equal_its_snapshot() {
    let part = Part { volume: "disk".into(), size: 1, content: 7, in_snapshot: 7 };
    assert_eq!(backup_differs("one", &part), None);
    assert_eq!(rule(backup_differs("one", &Part { content: 6, ..part })), "backup-differs");
}

#[test]
fn a_fence_needs_the_whole_delay_or_a_server_that_is_off() {
    assert_eq!(Planted::new().cut(5).pass(59).fence(5, None), "");
    assert_eq!(Planted::new().cut(5).pass(50).fence(5, None), "fence-early");
    assert_eq!(
        Planted::new().cut(5).pass(45).set(5, Reach::Good).pass(14).fence(5, None),
        "fence-early"
    );
    assert_eq!(Planted::new().cut(5).pass(6).fence(5, Some(1)), "fence-early");
    let mut off = Planted::new();
    off.truth.nodes.get_mut(&id(5)).unwrap().boot = None;
    assert_eq!(off.cut(5).pass(6).fence(5, Some(1)), "");
}

#[test]
fn the_delay_begins_again_when_a_neighbour_returns() {
    let after = |lead: u64, seconds: u64| {
        Planted::new()
            .cut(5)
            .pass(lead)
            .cut(4)
            .pass(30)
            .set(4, Reach::Good)
            .pass(seconds)
            .fence(5, None)
    };
    assert_eq!(after(0, 30), "fence-storm");
    assert_eq!(after(0, 55), "");
    assert_eq!(after(20, 20), "", "the nodes have different faults");
}

#[test]
fn a_node_without_a_vm_gets_no_fence() {
    assert_eq!(Planted::new().cut(4).pass(60).fence(4, None), "fence-needless");
}

#[test]
fn a_server_keeps_its_power_while_it_may_boot_or_is_drained() {
    assert_eq!(Planted::new().cut(5).pass(900).power_cut(5), "");
    assert_eq!(Planted::new().cut(5).pass(120).power_cut(5), "power-early");
    let mut drained = Planted::new();
    drained.records().drained.insert(id(5));
    assert_eq!(drained.cut(5).pass(900).power_cut(5), "power-drained");
}

#[test]
fn a_guest_ends_only_on_request_or_after_a_long_fault() {
    assert_eq!(Planted::new().cut(5).pass(30).end(Why::ServerDown, 1), "vm-ended");
    assert_eq!(Planted::new().cut(5).pass(60).end(Why::ServerDown, 0), "");
    let mut asked = Planted::new();
    assert_eq!([asked.end(Why::Shutdown, 1), asked.end(Why::Destroyed, 1)], ["", "vm-ended"]);
}

#[test]
fn a_vm_must_start_beside_one_dead_node_or_another_stalled_disk() {
    assert_eq!(Planted::idle().cut(5).pass(260).rule(), "");
    assert_eq!(Planted::idle().cut(5).pass(280).rule(), "vm-stuck");
    assert_eq!(Planted::idle().cut(1).cut(2).pass(280).rule(), "");
    for (stalled, expected) in [("vm1", ""), ("vm2", "vm-stuck")] {
        let mut planted = Planted::idle();
        planted.truth.faults.stalled.insert(stalled.into());
        assert_eq!(planted.pass(280).rule(), expected);
    }
}

#[test]
fn the_overview_must_show_a_vm_that_does_not_run_after_its_grace() {
    assert_eq!(Planted::new().pass(300).progress.lasting_problem(), None);
    assert_eq!(Planted::idle().pass(200).progress.lasting_problem(), None);
    assert!(Planted::idle().pass(300).progress.lasting_problem().unwrap().starts_with("vm1"));
}

#[test]
fn all_well_during_a_problem_is_a_violation() {
    let work = async || {
        crate::run::set_up(1).await?;
        for _ in 0..60 {
            sleep(10 * SECOND).await;
            all_well(Some("a problem is planted".into())).await.map_or(Ok(()), Err)?;
        }
        Ok(())
    };
    assert_eq!(crate::run::checked(&Shape::plain(3), 1, work).unwrap().rule(), Some("all-well"));
}
