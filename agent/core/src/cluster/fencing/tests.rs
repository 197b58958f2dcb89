//! The steps of a fence for node 4 of three coordinators and one hypervisor.

use super::*;
use crate::cluster::vms::decision::tests::{id, node};

struct Cluster {
    reports: BTreeMap<NodeId, NodeVms>,
    fences: BTreeMap<NodeId, Fence>,
    awaited: BTreeSet<NodeId>,
    stalling: BTreeSet<NodeId>,
    switchable: BTreeSet<NodeId>,
    overdue: BTreeSet<NodeId>,
    synchronous: bool,
    now: u64,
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
        let (fences, stalling, switchable, overdue) = Default::default();
        let (awaited, synchronous) = ([id(4)].into(), false);
        Self {
            reports,
            fences,
            awaited,
            stalling,
            switchable,
            overdue,
            synchronous,
            now: 9,
            replaced: false,
        }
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
        let [awaited, stalling, switchable, overdue] =
            [&self.awaited, &self.stalling, &self.switchable, &self.overdue].map(Clone::clone);
        let (fences, synchronous, now) = (&self.fences, self.synchronous, self.now);
        next(&View {
            nodes,
            addresses,
            fences,
            awaited,
            stalling,
            switchable,
            overdue,
            synchronous,
            now,
        })
        .remove(&id(4))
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
        assert_eq!(cluster.next(), None, "one coordinator may be cut off itself");
        cluster.keeper(2).silent.insert(id(4));
        let Some(Step::Write(fence)) = cluster.next() else { panic!("no fence") };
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
    let changes: [fn(&mut Cluster); 3] = [
        |cluster| cluster.awaited.clear(),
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
fn server_is_switched_off_once_and_only_for_a_vm_or_because_it_hangs() {
    let mut cluster = Cluster { switchable: [id(4)].into(), ..Cluster::fenced() };
    let mut fence = Fence { network: Some(9), storage: Some(9), ..cluster.fences[&id(4)].clone() };
    cluster.fences.insert(id(4), fence.clone());
    assert_eq!(cluster.next(), Some(Step::SwitchOff));
    cluster.awaited.clear();
    for (age, step) in [(59, None), (600, None), (60, Some(Step::SwitchOff))] {
        cluster.now = fence.since + age;
        assert_eq!(cluster.next(), step);
    }
    (fence.power, fence.database) = (Some(cluster.now), Some(cluster.now));
    cluster.fences.insert(id(4), fence.clone());
    assert_eq!(cluster.next(), None, "it was off already");
    cluster.fences.insert(id(4), Fence { restart: true, ..fence });
    cluster.reports.get_mut(&id(4)).unwrap().boot = "next".into();
    assert_eq!(cluster.next(), Some(Step::SwitchOn), "it had returned just before");
}

#[test]
fn node_without_vms_is_fenced_while_ceph_waits_for_its_osds() {
    let (fences, awaited) = Default::default();
    let cluster = Cluster { fences, awaited, stalling: [id(4)].into(), ..Cluster::fenced() };
    assert!(matches!(cluster.next(), Some(Step::Write(_))));
    let states = |status: &str| json!({ "nodes": [{ "type": "host" }, { "type": "osd", "status": status }] });
    assert_eq!(
        [states("up"), states("down"), Value::Null].each_ref().map(has_osds_up),
        [true, false, false]
    );
}

#[test]
fn postgres_elects_early_only_with_synchronous_commits_or_without_power() {
    let mut cluster = Cluster::blocked();
    assert_eq!(cluster.next(), None);
    cluster.fence().power = Some(9);
    assert_eq!(cluster.next(), Some(Step::Elect));
    assert_eq!(Cluster { synchronous: true, ..Cluster::fenced() }.next(), None);
    let mut cluster = Cluster { synchronous: true, ..Cluster::blocked() };
    assert_eq!(cluster.next(), Some(Step::Elect));
    cluster.fence().database = Some(9);
    assert_eq!(cluster.next(), None);
}

#[test]
fn time_ends_vms_with_devices_only_on_a_node_with_a_watchdog() {
    let mut cluster = Cluster { overdue: [id(4)].into(), ..Cluster::blocked() };
    assert_eq!(cluster.next(), None);
    cluster.fence().watchdog = true;
    assert!(matches!(cluster.next(), Some(Step::Write(fence)) if fence.has_ended_all()));
    cluster.overdue.clear();
    assert_eq!(cluster.next(), None);
    cluster.fences.clear();
    cluster.keeper(4).watchdog = true;
    assert!(matches!(cluster.next(), Some(Step::Write(Fence { watchdog: true, .. }))));
}

#[test]
fn fence_of_a_person_switches_the_server_off_for_good_and_blocks_its_addresses() {
    let mut cluster = Cluster { switchable: [id(4)].into(), ..Cluster::new() };
    let fence = Fence { boot: "b".into(), power: Some(9), unchecked: true, ..Fence::default() };
    cluster.fences.insert(id(4), fence);
    assert_eq!(cluster.next(), Some(Step::KeepOff));
    cluster.fence().unchecked = false;
    assert!(matches!(cluster.next(), Some(Step::Write(fence)) if fence.addresses.len() == 1));
}
