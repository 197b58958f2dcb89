use trilith_types::names::{VmId, VmName};

use super::*;
use crate::shutdown::Stopping;
use crate::vms::decision::tests::{id, node, started};

/// Three coordinators with VMs on the first one.
#[derive(Clone)]
struct Site {
    view: View,
    ups: Option<Reading>,
    record: Option<Shutdown>,
    steady: u64,
}

impl Site {
    /// Each VM has a class and the numbers of the VMs after which it starts.
    fn new(vms: &[(u8, &[usize])]) -> Self {
        let name = |number: &usize| VmName::try_from(format!("v{number}")).unwrap();
        let vms = vms.iter().enumerate().map(|(number, (class, after))| {
            let id = VmId::try_from(format!("00000000-0000-4000-8000-{number:012}")).unwrap();
            let mut vm = Vm { id: id.clone(), name: name(&number), ..started(Power::On) };
            (vm.spec.startup.class, vm.spec.startup.after) =
                (*class, after.iter().map(name).collect());
            (id, vm)
        });
        let nodes = [1, 2, 3].map(|number| node(number, "boot1", None)).into();
        let view = View { vms: vms.collect(), nodes, now: 1000, ..View::default() };
        Self { view, ups: None, record: None, steady: u64::MAX }
    }

    fn requested(mut self) -> Self {
        self.record = Some(Shutdown::new(Some("alice".into()), &self.view.nodes, self.view.now));
        self
    }

    fn supply(&mut self, supply: Supply, runtime: Option<u64>) -> &mut Reading {
        let (charge, problem) = (None, None);
        self.ups.insert(Reading {
            supply,
            runtime,
            charge,
            can_cycle: true,
            will_cycle: false,
            problem,
            full_runtime: None,
            flaws: BTreeSet::new(),
        })
    }

    /// Lets time pass, and takes all steps. Returns the phase, and the VMs that are asked now.
    fn after(&mut self, seconds: u64) -> (Option<Phase>, String) {
        self.view.now += seconds;
        let (coordinators, mut asked) = ([1, 2, 3].map(id).into(), Vec::new());
        for _ in 0..4 {
            let (view, ups, policy) = (&self.view, self.ups.as_ref(), Policy::default());
            let facts =
                Facts { view, coordinators: &coordinators, ups, policy, steady: self.steady };
            self.record = next(self.record.as_ref(), facts);
            for vm in requests(self.record.as_ref(), facts) {
                assert!(vm.history.stop.as_ref().unwrap().restart, "it must start again");
                asked.push(vm.name.to_string());
                self.view.vms.insert(vm.id.clone(), vm);
            }
        }
        (self.record.as_ref().map(|it| it.phase), asked.join(" "))
    }

    fn end_asked(&mut self) {
        for vm in self.view.vms.values_mut().filter(|vm| vm.power != Power::On) {
            vm.place.start = None;
        }
    }

    fn node(&mut self, number: u16) -> &mut NodeView {
        self.view.nodes.get_mut(&id(number)).unwrap()
    }

    fn boot(&mut self, number: u16) {
        *self.node(number) = node(number, "boot2", None).1;
    }

    fn switch_off(&mut self) {
        for node in self.view.nodes.values_mut() {
            (node.alive, node.report.as_mut().unwrap().stopping) =
                (false, Some(Stopping::default()));
        }
    }
}

fn turns(vms: &[(u8, &[usize])]) -> Vec<String> {
    let mut site = Site::new(vms).requested();
    let turn = || {
        let (phase, asked) = site.after(10);
        assert_eq!(site.after(10).1, "", "the next ones wait");
        site.end_asked();
        (phase == Some(Phase::Vms)).then_some(asked)
    };
    std::iter::from_fn(turn).take(9).collect()
}

#[test]
fn vms_shut_down_in_the_reverse_order_of_their_starts() {
    assert_eq!(turns(&[(1, &[]), (9, &[]), (5, &[]), (5, &[])]), ["v1", "v2 v3", "v0"]);
    assert_eq!(turns(&[(5, &[]), (5, &[0]), (5, &[1])]), ["v2", "v1", "v0"]);
    assert_eq!(turns(&[(9, &[]), (1, &[0]), (5, &[])]), ["v1", "v0", "v2"], "against its class");
    assert_eq!(turns(&[(5, &[1]), (7, &[0, 2]), (5, &[])]), ["v0 v1", "v2"], "a circle");
}

#[test]
fn the_site_returns_and_waits_for_its_nodes_only_for_the_time_of_a_boot() {
    for is_complete in [true, false] {
        let mut site = Site::new(&[]).requested();
        assert_eq!(site.after(0).0, Some(Phase::Nodes));
        site.switch_off();
        assert_eq!(site.after(86_400).0, Some(Phase::Nodes));
        site.boot(1);
        site.boot(2);
        assert_eq!(site.after(0).0, Some(Phase::Return));
        assert_eq!(site.after(899).0, Some(Phase::Return));
        if is_complete {
            site.boot(3);
        }
        assert_eq!(site.after((!is_complete).into()).0, None);
    }
}

#[test]
fn a_shutdown_outlasts_the_restart_of_one_coordinator_but_not_a_power_cut() {
    let mut site = Site::new(&[(5, &[])]).requested();
    site.boot(2);
    assert_eq!(site.after(1).0, Some(Phase::Vms));
    site.boot(3);
    assert_eq!(site.after(1).0, None);
}

#[test]
fn a_stuck_vm_does_not_keep_the_site_on_and_leaves_the_others_their_time() {
    let mut site = Site::new(&[(9, &[]), (1, &[])]).requested();
    assert_eq!([0, 5].map(|it| site.after(it).1), ["v0", ""]);
    assert_eq!(site.after(689), (Some(Phase::Vms), String::new()));
    assert_eq!(site.after(1), (Some(Phase::Vms), "v1".into()));
    assert_eq!([689, 1].map(|it| site.after(it).0), [Some(Phase::Vms), Some(Phase::Nodes)]);
}

#[test]
fn a_vm_keeps_its_turn_and_its_time_while_its_node_is_silent_or_the_clock_steps() {
    let mut site = Site::new(&[(9, &[]), (1, &[])]).requested();
    site.view.vms.values_mut().last().unwrap().place.node = id(2);
    site.after(0);
    let slow = site.view.vms.values_mut().next().unwrap();
    (slow.spec.shutdown_timeout, slow.history.stop.as_mut().unwrap().since) =
        (Some(600), Some(1000));
    site.after(5);
    site.node(1).alive = false;
    let mut stepped = Site { steady: 3, ..site.clone() };
    assert_eq!([site.after(654), stepped.after(86_400)].map(|it| it.1), ["", ""]);
    assert_eq!(site.after(1), (Some(Phase::Vms), "v1".into()));
    site.view.vms.values_mut().last().unwrap().place.start = None;
    assert_eq!([5, 660].map(|it| site.after(it).0), [Some(Phase::Vms), Some(Phase::Nodes)]);
}

#[test]
fn after_a_power_failure_vms_wait_for_the_ups_and_for_a_battery_that_charges() {
    let mut site = Site::new(&[]);
    site.supply(Supply::Critical, None).will_cycle = true;
    assert_eq!(site.after(1).0, Some(Phase::Nodes));
    site.ups = None;
    site.boot(1);
    assert_eq!([0, 899].map(|it| site.after(it).0), [Some(Phase::Charging); 2]);
    assert_eq!(site.clone().after(1).0, None);
    for charge in [5, 10, 15] {
        site.supply(Supply::Charging, None).charge = Some(charge);
        assert_eq!(site.after(2000).0, Some(Phase::Charging));
    }
    assert_eq!(site.after(CHARGING).0, None);
}

#[test]
fn the_shutdown_begins_when_the_battery_is_just_enough_and_then_skips_the_order() {
    let mut site = Site::new(&[(9, &[]), (1, &[])]);
    for (supply, runtime) in [(Supply::Unsteady, 10), (Supply::Battery, 301)] {
        site.supply(supply, Some(runtime));
        assert_eq!(site.after(1).0, None);
    }
    site.supply(Supply::Battery, Some(300));
    assert_eq!(site.after(1), (Some(Phase::Vms), "v0".into()));
    site.supply(Supply::Battery, Some(210));
    assert_eq!(site.after(1).1, "v1");
    for (supply, asked) in
        [(Supply::Overdue, "v0"), (Supply::Critical, "v0 v1"), (Supply::Lost, "v0 v1")]
    {
        let mut site = Site::new(&[(9, &[]), (1, &[])]);
        site.supply(supply, None);
        assert_eq!(site.after(1).1, asked);
    }
}

#[test]
fn a_vm_that_writes_on_is_switched_off_when_the_nodes_need_the_battery() {
    let mut site = Site::new(&[(9, &[])]);
    site.supply(Supply::Battery, Some(200));
    assert_eq!(site.after(0).1, "v0");
    site.view.vms.values_mut().next().unwrap().history.stop.as_mut().unwrap().since = Some(1000);
    for (waited, runtime, power) in
        [(89, NODES, Power::Off), (90, NODES + 1, Power::Off), (90, NODES, Power::Cut)]
    {
        let mut site = site.clone();
        site.supply(Supply::Battery, Some(runtime));
        site.after(waited);
        assert_eq!(site.view.vms.values().next().unwrap().power, power, "{waited} {runtime}");
    }
}

#[test]
fn nodes_go_off_only_when_the_ups_will_switch_them_on_again() {
    let mut site = Site::new(&[]);
    site.supply(Supply::Critical, None).can_cycle = false;
    assert_eq!(site.after(3600).0, Some(Phase::Vms));
    site.supply(Supply::Critical, None);
    assert_eq!([1, 3600].map(|it| site.after(it).0), [Some(Phase::Ups); 2]);
    site.supply(Supply::Mains, None);
    assert_eq!(site.after(PENDING - 1).0, Some(Phase::Ups), "its answer may have been lost");
    let mut other = site.clone();
    assert_eq!(other.after(1).0, None);
    site.supply(Supply::Mains, None).will_cycle = true;
    assert_eq!(site.after(1).0, Some(Phase::Nodes));
}

#[test]
fn mains_power_ends_only_a_shutdown_that_the_ups_has_begun() {
    let mut site = Site::new(&[(5, &[])]).requested();
    site.supply(Supply::Mains, None);
    assert_eq!(site.after(1).0, Some(Phase::Vms));
    for (last, seconds) in [(Supply::Mains, 1), (Supply::Charging, CHARGING)] {
        let mut site = Site::new(&[(5, &[])]);
        for (supply, phase) in [
            (Supply::Critical, Phase::Vms),
            (Supply::Unknown, Phase::Vms),
            (Supply::Charging, Phase::Charging),
        ] {
            site.supply(supply, None);
            assert_eq!(site.after(1).0, Some(phase));
        }
        site.supply(last, None);
        assert_eq!(site.after(seconds).0, None);
    }
}

#[test]
fn a_node_that_has_missed_the_signal_stays_on_when_the_others_return() {
    let mut site = Site::new(&[]).requested();
    site.after(0);
    let stored = |site: &Site, version| Versioned {
        value: site.record.clone().unwrap(),
        version,
        created: 1,
    };
    let (before, mut signal) = (stored(&site, 1), Signal::default());
    assert!(!signal.look(Some(&before), id(3), "boot1"));
    (site.node(1).alive, site.node(2).alive) = (false, false);
    site.after(60);
    assert_eq!(site.record.as_ref(), Some(&before.value), "it does not confirm the phase alone");
    site.node(1).alive = true;
    site.after(60);
    assert_ne!(site.record.as_ref(), Some(&before.value));
    assert!(signal.look(Some(&stored(&site, 2)), id(3), "boot1"));
    assert!(!signal.look(Some(&stored(&site, 2)), id(3), "boot2"));
}

#[test]
fn a_shutdown_can_be_cancelled_until_the_nodes_go_off() {
    let records = Snapshot::default();
    let mut records = records.after(&request(&records, "alice", 7).unwrap()).unwrap();
    assert!(records.after(&cancel(&records).unwrap()).unwrap().shutdown.is_none());
    let last = Shutdown { phase: Phase::Nodes, ..records.shutdown.clone().unwrap().value };
    records.set(&Key::shutdown(), &last, 1, 1);
    assert!(cancel(&records).is_err() && request(&records, "bob", 9).is_err());
}
