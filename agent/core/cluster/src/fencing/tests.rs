//! The steps of a fence for node 4 of three coordinators and one hypervisor.

use std::assert_matches;

use trilith_types::names::Period;

use super::*;
use crate::vms::decision::tests::{id, node};

struct Cluster {
    reports: BTreeMap<NodeId, NodeVms>,
    fences: BTreeMap<NodeId, Fence>,
    facts: Facts,
    patience: Patience,
    /// The address of node 3 is that of node 4, which is removed.
    replaced: bool,
}

impl Cluster {
    fn new() -> Self {
        let report = |number| {
            let keeper = Some(Status { protects: true, ..Status::default() });
            (id(number), NodeVms { keeper, ..node(number, "b", None).1.report.unwrap() })
        };
        let reports = (1..=4).map(report).collect();
        let (awaited, useful) = ([id(4)].into(), [id(4)].into());
        let facts =
            Facts { awaited, useful, storage: Storage::Available, now: 9, ..Facts::default() };
        Self {
            reports,
            fences: BTreeMap::new(),
            facts,
            patience: Patience::default(),
            replaced: false,
        }
    }

    /// Lets seconds pass on the monotonic clock only.
    fn wait(&mut self, seconds: usize) -> Option<Step> {
        let silent = silent(&self.nodes());
        for passed in std::iter::once(0).chain(std::iter::repeat_n(1000, seconds)) {
            self.patience.observe(passed, &silent, &self.fences, self.facts.is_held);
        }
        self.next()
    }

    fn miss(&mut self, nodes: &[u16]) {
        (1..=2).for_each(|it| self.keeper(it).silent = nodes.iter().copied().map(id).collect());
    }

    /// A cluster 5 s after its last contact with the node.
    fn missing() -> Self {
        let mut cluster = Self::new();
        cluster.miss(&[4]);
        cluster
    }

    fn keeper(&mut self, number: u16) -> &mut Status {
        self.reports.get_mut(&id(number)).unwrap().keeper.as_mut().unwrap()
    }

    fn nodes(&self) -> Nodes<'_> {
        let node = |(at, report)| {
            (at, Node { coordinator: at != id(4), alive: true, report: Some(report) })
        };
        self.reports.iter().map(|(at, report)| (*at, report)).map(node).collect()
    }

    fn next(&self) -> Option<Step> {
        let (nodes, address) = (&self.nodes(), [IpAddr::from([10, 0, 0, 4])]);
        let owner = id(if self.replaced { 3 } else { 4 });
        let addresses =
            nodes.contains_key(&owner).then_some((owner, &address[..])).into_iter().collect();
        let Self { fences, facts, patience, .. } = self;
        next(&View { nodes, addresses, fences, patience, facts }).remove(&id(4))
    }

    fn fence(&mut self) -> &mut Fence {
        self.fences.get_mut(&id(4)).unwrap()
    }

    /// A cluster whose Ceph blocks the node.
    fn blocked() -> Self {
        let mut cluster = Self::fenced();
        (cluster.fence().network, cluster.fence().storage) = (Some(9), Some(9));
        cluster
    }

    /// A cluster that has just written the record.
    fn fenced() -> Self {
        let mut cluster = Self::new();
        cluster.keeper(1).silent.insert(id(4));
        assert_eq!(cluster.wait(99), None, "one coordinator may be cut off itself");
        cluster.keeper(2).silent.insert(id(4));
        let Some(Step::Write(fence)) = cluster.wait(55) else { panic!("no fence") };
        cluster.fences.insert(id(4), fence);
        cluster
    }
}

#[test]
fn ceph_is_closed_only_after_the_leases_and_opened_only_for_another_boot() {
    let mut cluster = Cluster::fenced();
    cluster.keeper(1).refused.insert(id(4), "b".into());
    cluster.keeper(2).refused.insert(id(4), "earlier".into());
    assert_eq!(cluster.next(), None);
    cluster.keeper(3).refused.insert(id(4), "b".into());
    let Some(Step::Write(fence @ Fence { network: Some(9), .. })) = cluster.next() else {
        panic!()
    };
    cluster.fences.insert(id(4), fence.clone());
    assert_eq!(cluster.next(), Some(Step::Block));
    cluster.fences.insert(id(4), Fence { storage: Some(9), ..fence });
    (1..=2).for_each(|number| cluster.keeper(number).silent.clear());
    assert_eq!(cluster.next(), None, "it answers again in the same boot");
    cluster.reports.get_mut(&id(4)).unwrap().boot = "next".into();
    assert_eq!(cluster.next(), Some(Step::Release));
}

#[test]
fn node_is_not_fenced_without_need_or_without_protection() {
    let changes: [fn(&mut Cluster); 6] = [
        |cluster| cluster.facts.useful.clear(),
        |cluster| cluster.facts.is_held = true,
        |cluster| cluster.facts.storage = Storage::Unknown,
        |cluster| cluster.patience.policy.fencing = false,
        |cluster| cluster.keeper(4).protects = false,
        |cluster| cluster.reports.get_mut(&id(4)).unwrap().keeper = None,
    ];
    for change in changes {
        let mut cluster = Cluster { fences: BTreeMap::new(), ..Cluster::fenced() };
        change(&mut cluster);
        assert_eq!(cluster.next(), None);
    }
}

#[test]
fn removed_node_is_released_when_another_gets_its_address() {
    let mut cluster = Cluster::fenced();
    cluster.reports.remove(&id(4));
    assert_eq!(cluster.next(), None);
    assert_eq!(Cluster { replaced: true, ..cluster }.next(), Some(Step::Release));
}

#[test]
fn report_of_a_silent_primary_does_not_count() {
    let mut cluster = Cluster::new();
    (1..=2).for_each(|number| cluster.keeper(number).primary = true);
    assert_eq!(primary(&cluster.nodes()), None);
    (2..=3).for_each(|number| _ = cluster.keeper(number).silent.insert(id(1)));
    assert_eq!(primary(&cluster.nodes()), Some(id(2)));
}

#[test]
fn short_silences_are_no_reason_for_a_fence_and_do_not_add_up() {
    let mut cluster = Cluster::new();
    for seconds in [8, 20, 45, 59] {
        cluster.miss(&[4]);
        cluster.facts.now += 86_400;
        assert_eq!(cluster.wait(seconds - 5), None, "{seconds} s");
        cluster.miss(&[]);
        cluster.wait(1);
    }
    cluster.patience.policy.fence_after = Period::seconds(5);
    cluster.miss(&[4]);
    assert_matches!(cluster.wait(0), Some(Step::Write(_)));
}

#[test]
fn delay_of_a_node_that_is_long_gone_begins_when_a_vm_waits_for_it() {
    let mut cluster = Cluster::missing();
    cluster.wait(3600);
    cluster.patience.count_only(&BTreeSet::new());
    assert_eq!(cluster.wait(54), None);
    cluster.patience.count_only(&[id(4)].into());
    assert_matches!(cluster.wait(1), Some(Step::Write(_)));
}

#[test]
fn server_that_is_off_is_fenced_at_once_and_stays_off() {
    let mut cluster = Cluster::missing();
    cluster.facts.off.insert(id(4), Device::Bmc);
    assert_matches!(
        cluster.wait(0),
        Some(Step::Write(Fence { power: Some(9), network: None, restart: false, .. }))
    );
    cluster.miss(&[]);
    assert_eq!(cluster.wait(0), None, "the BMC is wrong");
}

#[test]
fn nodes_without_which_data_is_unavailable_get_the_boot_time() {
    let mut cluster = Cluster::missing();
    cluster.facts.storage = Storage::Partial;
    assert!(cluster.wait(55).is_some());
    cluster.miss(&[3, 4]);
    assert_eq!(cluster.wait(839), None);
    assert!(cluster.wait(1).is_some());
}

#[test]
fn server_is_switched_off_only_for_a_vm_or_after_its_boot_time_and_never_if_drained() {
    let mut cluster = Cluster::blocked();
    cluster.facts.switchable.insert(id(4));
    assert_eq!(cluster.next(), Some(Step::SwitchOff));
    cluster.facts.useful.clear();
    cluster.facts.now += 90;
    assert_eq!(cluster.wait(90), None);
    // It returns, learns of its fence, and restarts.
    cluster.miss(&[]);
    cluster.wait(1);
    cluster.miss(&[4]);
    cluster.facts.on.insert(id(4), Duration::from_mins(15));
    assert_eq!(cluster.wait(894), None);
    assert_eq!(cluster.wait(1), Some(Step::SwitchOff));
    cluster.facts.now += 1500;
    assert_eq!(cluster.next(), None, "a person may be working on it");
    (cluster.facts.useful, cluster.facts.drained) = ([id(4)].into(), [id(4)].into());
    assert_eq!(cluster.next(), None);
}

#[test]
fn server_whose_power_has_just_returned_gets_its_boot_time() {
    let mut cluster = Cluster::blocked();
    cluster.facts.switchable.insert(id(4));
    cluster.facts.useful.clear();
    assert_eq!(cluster.wait(900), None, "its BMC has no power either");
    cluster.facts.on.insert(id(4), Duration::from_mins(3));
    assert_eq!(cluster.next(), None);
}

#[test]
fn server_is_switched_on_until_it_is_on_or_back() {
    let mut cluster = Cluster::blocked();
    cluster.facts.switchable.insert(id(4));
    // Another controller has ended just after its command.
    cluster.fence().was_on = true;
    cluster.facts.off.insert(id(4), Device::Bmc);
    let Some(Step::Write(fence)) = cluster.next() else { panic!("it stays off") };
    *cluster.fence() = fence;
    cluster.facts.unanswered.insert(id(4));
    assert_eq!(cluster.next(), Some(Step::SwitchOn));
    cluster.facts.is_held = true;
    assert_eq!(cluster.next(), None);
    cluster.reports.get_mut(&id(4)).unwrap().boot = "next".into();
    assert_eq!(cluster.next(), Some(Step::Release), "a person has switched it on");
    cluster.facts.unanswered.clear();
    assert_eq!(cluster.next(), Some(Step::SwitchOn), "it had returned just before");
}

#[test]
fn late_commands_of_a_former_controller_are_undone() {
    let listed = BTreeSet::from([IpAddr::from([10, 0, 0, 4])]);
    for (mut cluster, [right, wrong], step) in [
        (Cluster::new(), [BTreeSet::new(), listed.clone()], Step::Release),
        (Cluster::blocked(), [listed, BTreeSet::new()], Step::Block),
    ] {
        cluster.facts.blocked = Some(right);
        assert_eq!(cluster.next(), None);
        cluster.facts.blocked = Some(wrong);
        let Some(Step::Write(fence)) = cluster.next() else { panic!("no {step:?}") };
        cluster.fences.insert(id(4), fence);
        assert_eq!(cluster.next(), Some(step));
    }
}

#[test]
fn nodes_without_fencing_are_missed_and_those_with_it_are_named() {
    let mut cluster = Cluster::missing();
    assert_eq!(unconfirmed(&cluster.nodes()), None);
    *cluster.keeper(4) = Status { fencing_off: true, ..Status::default() };
    assert_eq!(unconfirmed(&cluster.nodes()), Some([1, 2, 3].map(id).into()));
    assert_eq!((cluster.wait(99), missed(&cluster.nodes())), (None, [id(4)].into()));
}

#[test]
fn postgres_elects_early_only_with_synchronous_commits_or_without_power() {
    let mut cluster = Cluster::blocked();
    assert_eq!(cluster.next(), None);
    cluster.fence().power = Some(9);
    assert_eq!(cluster.next(), Some(Step::Elect));
    (cluster.facts.synchronous, cluster.fence().power) = (true, None);
    assert_eq!(cluster.next(), Some(Step::Elect));
    cluster.fence().database = Some(9);
    assert_eq!(cluster.next(), None);
}

#[test]
fn time_ends_vms_with_devices_only_on_a_node_with_a_watchdog() {
    let mut cluster = Cluster::blocked();
    assert_eq!(cluster.wait(55), None);
    cluster.fence().watchdog = true;
    assert_matches!(cluster.next(), Some(Step::Write(fence)) if fence.has_ended_all());
    (cluster.fence().watchdog, cluster.fence().guard) = (false, Some(65_000));
    assert_eq!(cluster.wait(54), None);
    assert_matches!(cluster.wait(1), Some(Step::Write(fence)) if fence.has_ended_all());
    cluster.fences.clear();
    cluster.keeper(4).watchdog = true;
    assert_matches!(cluster.next(), Some(Step::Write(Fence { watchdog: true, .. })));
}

#[test]
fn fence_of_a_person_switches_the_server_off_for_good_and_blocks_its_addresses() {
    let mut cluster = Cluster::new();
    cluster.facts.switchable.insert(id(4));
    let fence = Fence { boot: "b".into(), power: Some(9), unchecked: true, ..Fence::default() };
    cluster.fences.insert(id(4), fence);
    assert_eq!(cluster.next(), Some(Step::KeepOff));
    cluster.fence().unchecked = false;
    assert_matches!(cluster.next(), Some(Step::Write(fence)) if fence.addresses.len() == 1);
}
