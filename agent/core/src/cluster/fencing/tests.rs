//! The steps of a fence for node 4 of three coordinators and one hypervisor.

use super::*;
use crate::cluster::vms::decision::tests::{id, node};

struct Cluster {
    reports: BTreeMap<NodeId, NodeVms>,
    fences: BTreeMap<NodeId, Fence>,
    awaited: BTreeSet<NodeId>,
    switchable: BTreeSet<NodeId>,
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
        let (fences, switchable) = Default::default();
        Self { reports, fences, awaited: [id(4)].into(), switchable, now: 9, replaced: false }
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
        let (awaited, switchable) = (self.awaited.clone(), self.switchable.clone());
        next(&View { nodes, addresses, fences: &self.fences, awaited, switchable, now: self.now })
            .remove(&id(4))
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
    fence.power = Some(cluster.now);
    cluster.fences.insert(id(4), fence.clone());
    assert_eq!(cluster.next(), None, "it was off already");
    cluster.fences.insert(id(4), Fence { restart: true, ..fence });
    cluster.reports.get_mut(&id(4)).unwrap().boot = "next".into();
    assert_eq!(cluster.next(), Some(Step::SwitchOn), "it had returned just before");
}
