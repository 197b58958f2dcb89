//! Rollouts with the records of VMs, and the comparison of all purposes of placement.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use trilith_types::names::NodeName;
use trilith_types::vms::Power;
use trilith_types::yaml;

use super::super::tests::{Cluster, GIB, spec};
use super::super::{balance, moves, place, recovery, takes};
use super::*;
use crate::rollout::{Member, View};
use crate::vms::Start;
use crate::vms::decision::tests::{id, vm};
use crate::vms::moves::requested;

/// A cluster with records. Its nodes with even numbers have the label `rack: a`.
struct Site {
    cluster: Cluster,
    /// The memory of each node without any VM, in GiB.
    rooms: Vec<u64>,
    vms: BTreeMap<VmId, Vm>,
    labels: BTreeMap<NodeId, BTreeMap<LabelKey, LabelValue>>,
}

fn rack() -> BTreeMap<LabelKey, LabelValue> {
    [("rack".to_owned().try_into().unwrap(), "a".to_owned().try_into().unwrap())].into()
}

fn name(node: u16) -> NodeName {
    format!("n{node}").try_into().unwrap()
}

/// The description of a VM with this memory in GiB that may run only on these nodes.
fn pinned(memory: u64, nodes: &[u16]) -> Spec {
    let mut spec = spec(memory, false);
    spec.placement.nodes = nodes.iter().copied().map(name).collect();
    spec
}

impl Site {
    fn new(rooms: &[u64]) -> Self {
        let labels = [2, 4].map(|node| (id(node), rack())).into();
        Self { cluster: Cluster::new(rooms), rooms: rooms.to_vec(), vms: BTreeMap::new(), labels }
    }

    fn nodes(&self) -> BTreeMap<NodeId, Node<'_>> {
        let mut nodes = self.cluster.nodes();
        for (id, node) in &mut nodes {
            node.labels = self.labels.get(id).unwrap_or(node.labels);
        }
        nodes
    }

    /// Adds a VM, named `vm0` and so on.
    fn add(&mut self, node: u16, spec: Spec, power: Power) -> VmId {
        let number = self.vms.len();
        let mut new = Vm { spec, ..vm(power) };
        new.id = format!("00000000-0000-4000-8000-{number:012}").try_into().unwrap();
        (new.name, new.place.node) = (format!("vm{number}").try_into().unwrap(), id(node));
        if power == Power::On {
            new.place.start = Some(Start { boot: "b".into(), number: 1 });
            self.run(node, &new);
        }
        self.vms.insert(new.id.clone(), new.clone());
        new.id
    }

    /// Adds a VM to the report of a node.
    fn run(&mut self, node: u16, vm: &Vm) {
        let (name, memory) = (vm.name.to_string(), vm.spec.memory);
        let hosting = &mut self.cluster.hostings[usize::from(node) - 1];
        let seen = hosting::Vm { name, memory, cpus: 1, ..hosting::Vm::default() };
        hosting.room -= seen.takes();
        hosting.vms.insert(vm.id.to_string(), seen);
    }

    /// The plan of a rollout for node 1. Asserts that no plan depends on the others that are computed with it.
    fn rollout(&self) -> Vms {
        let mut view: View = yaml::from_str("nodes: {}").unwrap();
        for (hosting, node) in self.cluster.hostings.iter().zip(1_u16..) {
            let text = format!("{{name: n{node}, word: {{running: '1', proven: true, boot: b}}}}");
            let mut member: Member = yaml::from_str(&text).unwrap();
            member.report.as_mut().unwrap().parts.hosting = Some(hosting.clone());
            view.nodes.insert(id(node), member);
        }
        let stored =
            |vm: &Vm| (vm.id.clone(), Versioned { value: vm.clone(), version: 0, created: 0 });
        let (vms, labels) = (self.vms.values().map(stored).collect(), self.labels.clone());
        let records = Records { vms, labels, ..Records::default() };
        let mut all = view.clone().with_all_vms(&records).health.vms;
        for (node, plan) in &all {
            assert_eq!(view.clone().with_vms([*node], &records).health.vms[node], *plan);
        }
        all.remove(&id(1)).unwrap()
    }

    /// Asserts the targets of that plan, and the rules that it breaks.
    fn expect(&self, targets: &[&str], broken: &[&str]) {
        let plan = self.rollout();
        assert_eq!(plan.moves.iter().map(|it| it.to.as_str()).collect::<Vec<_>>(), targets);
        assert_eq!(plan.broken, broken);
        assert!(plan.stuck.is_empty(), "{:?}", plan.stuck);
    }

    /// The nodes from `first` on that permit a VM and have room for it, each with the number of its rivals there. This uses
    /// neither the reports nor the code under test.
    fn options(
        &self,
        spec: &Spec,
        first: u16,
        vms: &BTreeMap<VmId, Vm>,
    ) -> BTreeMap<NodeId, usize> {
        let (rules, mut options) = (&spec.placement, BTreeMap::new());
        for (room, node) in self.rooms.iter().zip(1_u16..).filter(|(_, node)| *node >= first) {
            let here = || vms.values().filter(move |vm| vm.destination() == id(node));
            let taken: u64 = here().map(|vm| takes(&vm.spec)).sum();
            let is_permitted = (rules.nodes.is_empty() || rules.nodes.contains(&name(node)))
                && (rules.labels.is_empty() || self.labels.contains_key(&id(node)));
            if is_permitted && taken + takes(spec) <= room * GIB {
                let rivals = here().filter(|vm| vm.spec.placement.spread.is_some());
                options.insert(id(node), rules.spread.as_ref().map_or(0, |_| rivals.count()));
            }
        }
        options
    }

    /// Asserts that a VM gets one of its options with the fewest rivals, if it has any.
    fn check_choice(&self, spec: &Spec, first: u16, chosen: Option<NodeId>) {
        let options = self.options(spec, first, &self.vms);
        assert_eq!(chosen.map(|node| options[&node]), options.values().copied().min());
    }

    /// Asserts that moves from node 1 keep rules and reservations. Returns the records after them, and the number of VMs that
    /// have joined a rival.
    fn follow(&self, targets: Vec<(VmId, NodeId)>) -> (BTreeMap<VmId, Vm>, usize) {
        let (mut vms, mut crowded) = (self.vms.clone(), 0);
        for (vm, to) in targets {
            crowded += usize::from(self.options(&vms[&vm].spec, 2, &vms)[&to] > 0);
            vms.get_mut(&vm).unwrap().place.node = to;
        }
        (vms, crowded)
    }

    /// Checks the drain, the recovery and the rollout of node 1, whose VMs all run.
    fn check_departures(&self) {
        let (mut nodes, mut vms) = (self.nodes(), self.vms.clone());
        let drain = moves::drain(id(1), &nodes, &vms);
        self.follow(drain.targets.into_iter().collect());

        nodes.get_mut(&id(1)).unwrap().hosting = None;
        for vm in vms.values_mut().filter(|vm| vm.place.node == id(1)) {
            vm.place.start = None;
        }
        let recovery = recovery::plan(&[id(1)].into(), &nodes, &vms);
        let placed = recovery.placed.iter().map(|vm| (vm.id.clone(), vm.place.node));
        let (after, fewest) = self.follow(placed.collect());
        assert!(recovery.stuck.keys().all(|vm| self.options(&vms[vm].spec, 2, &after).is_empty()));
        assert!(drain.stuck.len() <= recovery.stuck.len());

        let rollout = self.rollout();
        if drain.stuck.is_empty() {
            let target = |it: &Move| {
                let (node, _) = nodes.iter().find(|(_, node)| *node.name == it.to).unwrap();
                (VmId::try_from(it.vm.clone()).unwrap(), *node)
            };
            let (_, crowded) = self.follow(rollout.moves.iter().map(target).collect());
            assert_eq!((rollout.stuck.len(), rollout.broken.len()), (0, crowded));
            assert!(!recovery.stuck.is_empty() || crowded <= fewest);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn every_purpose_keeps_reservations_and_rules_whenever_there_is_room(
        rooms in prop::collection::vec(2_u64..20, 3..6),
        requests in prop::collection::vec((1_u64..5, any::<bool>(), 0_u16..12, any::<bool>()), 1..14),
    ) {
        let mut site = Site::new(&rooms);
        for (memory, spread, rule, is_off) in requests {
            let mut spec = spec(memory, spread);
            match rule {
                0 => spec.placement.labels = rack(),
                1..=4 => spec.placement.nodes = vec![name(1), name(rule)],
                _ => {}
            }
            let chosen = place(&spec, 1, &site.nodes(), &site.vms).ok().map(|it| it[0]);
            site.check_choice(&spec, 1, chosen);
            if let Some(node) = chosen.map(u16::from) {
                site.add(node, spec, if is_off && node != 1 { Power::Off } else { Power::On });
            }
        }
        for vm in site.vms.values().filter(|vm| vm.place.node == id(1)) {
            let chosen = moves::one(vm, None, &site.nodes(), &site.vms).ok();
            site.check_choice(&vm.spec, 2, chosen);
        }
        site.check_departures();
    }
}

#[test]
fn rollout_keeps_a_group_spread() {
    let mut site = Site::new(&[9, 5, 9, 9]);
    for node in [1, 1, 2] {
        site.add(node, spec(1, true), Power::On);
    }
    site.expect(&["n3", "n4"], &[]);
}

#[test]
fn rollout_counts_a_moved_vm_on_its_new_node_before_its_record_does() {
    let mut site = Site::new(&[9, 5, 9]);
    let [first, _] = [1, 1].map(|node| site.add(node, spec(1, true), Power::On));
    let record = site.vms[&first].clone();
    site.run(2, &record);
    site.expect(&["n2", "n3"], &[]);
    site.cluster.hostings[0].vms.remove(first.as_str());
    site.expect(&["n3"], &[]);
}

#[test]
fn rollout_keeps_a_group_together() {
    let (mut site, mut spec) = (Site::new(&[9, 2, 9]), spec(1, false));
    spec.placement.together = Some("shop".into());
    site.add(1, spec.clone(), Power::On);
    site.add(1, spec, Power::On);
    site.expect(&["n3", "n3"], &[]);
}

#[test]
fn rollout_keeps_to_requested_nodes_and_labels() {
    let (mut site, mut labelled) = (Site::new(&[9, 1, 5, 9, 20]), spec(1, false));
    labelled.placement.labels = rack();
    site.add(1, pinned(1, &[1, 5]), Power::On);
    site.add(1, labelled, Power::On);
    site.expect(&["n5", "n4"], &[]);
}

#[test]
fn rollout_leaves_the_memory_of_stopped_vms_alone_also_for_vms_without_a_record() {
    let mut site = Site::new(&[9, 5, 9]);
    site.add(2, spec(4, false), Power::Off);
    let leaving = site.add(1, spec(2, false), Power::On);
    site.expect(&["n3"], &[]);
    site.vms.remove(&leaving);
    site.expect(&["n3"], &[]);
    site.vms.clear();
    site.expect(&["n2"], &[]);
}

#[test]
fn requested_move_of_a_vm_does_not_take_the_room_for_its_move_in_a_rollout() {
    let mut site = Site::new(&[9, 3]);
    let leaving = site.add(1, spec(2, true), Power::On);
    let record = requested(&site.vms[&leaving], id(2), 7);
    site.vms.insert(leaving, record);
    site.expect(&["n2"], &[]);
}

#[test]
fn rollout_without_a_better_node_moves_the_vm_and_names_each_broken_rule() {
    let (mut site, mut bound) = (Site::new(&[9, 0, 5]), pinned(2, &[1]));
    (bound.placement.labels, bound.placement.spread) = (rack(), Some("web".into()));
    site.add(1, bound, Power::On);
    site.add(3, spec(4, true), Power::Off);
    let broken = [
        "vm0 moves to n3, which is not one of the requested nodes",
        "vm0 moves to n3, which does not have the label rack: a",
        "vm0 moves to n3, which has only 768.0 MiB that is not reserved",
        "vm0 moves to n3, which has another VM with `--spread web`",
    ];
    site.expect(&["n3"], &broken);
}

#[test]
fn rollout_breaks_a_rule_rather_than_leave_another_vm_behind() {
    let mut site = Site::new(&[20, 7, 6]);
    for spec in [pinned(5, &[1, 2]), spec(3, false), spec(3, false)] {
        site.add(1, spec, Power::On);
    }
    site.expect(&["n3", "n2", "n2"], &["vm0 moves to n3, which is not one of the requested nodes"]);
}

#[test]
fn room_for_the_whole_overhead_is_preferred_but_not_required() {
    let expect = |sizes: &[u64], rooms: &[u64], targets: &[&str]| {
        let mut site = Site::new(rooms);
        for memory in sizes {
            site.add(1, spec(*memory, false), Power::On);
        }
        site.vms.clear();
        site.expect(targets, &[]);
    };
    expect(&[1024], &[3000, 1025, 1030], &["n3"]);
    expect(&[1024], &[3000, 1025, 1], &["n2"]);
    expect(&[1024, 601, 600], &[3000, 1025, 1210], &["n2", "n3", "n3"]);
}

#[test]
fn vm_that_may_restart_leaves_the_room_to_others_and_blocks_nothing() {
    let mut site = Site::new(&[64, 9]);
    site.add(1, Spec { upgrade_restart: true, ..spec(8, false) }, Power::On);
    site.add(1, spec(4, false), Power::On);
    let plan = site.rollout();
    assert_eq!(plan.moves.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(), ["vm1"]);
    assert!(plan.restarts.keys().eq(["vm0"]) && plan.stuck.is_empty(), "{plan:?}");
}

#[test]
fn only_vms_with_broken_rules_move_back_after_a_rollout() {
    let mut site = Site::new(&[64, 64]);
    let back = site.add(1, pinned(4, &[2]), Power::On);
    site.add(1, pinned(4, &[1, 2]), Power::On);
    site.add(1, spec(16, false), Power::On);
    assert!(balance::repairs(&site.nodes(), &site.vms, &[back.clone()].into()).is_empty());
    assert_eq!(repairs(&site), [(back.clone(), id(2))].into());
    let mut failed = requested(&site.vms[&back], id(2), 1);
    failed.moving.as_mut().unwrap().failed = Some("no".into());
    site.vms.insert(back, failed);
    assert!(repairs(&site).is_empty());
}

fn repairs(site: &Site) -> BTreeMap<VmId, NodeId> {
    balance::repairs(&site.nodes(), &site.vms, &BTreeSet::new())
}

#[test]
fn a_group_is_spread_again_and_other_vms_make_room_for_a_pinned_one() {
    let mut site = Site::new(&[64, 64, 64]);
    for node in [1, 1, 2] {
        site.add(node, spec(1, true), Power::On);
    }
    assert!(repairs(&site).into_values().eq([id(3)]));
    let mut site = Site::new(&[64, 64, 64]);
    let others = [24, 24].map(|memory| site.add(1, spec(memory, false), Power::On));
    site.add(2, pinned(24, &[1]), Power::On);
    assert_eq!(repairs(&site), [(others[0].clone(), id(3))].into());
}
