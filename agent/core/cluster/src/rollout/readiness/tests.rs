use serde_json::json;
use trilith_types::names::NodeId;
use trilith_types::vms::startup::Ready;
use trilith_types::vms::{Power, RunState};

use super::verdict::{BOOT_SECONDS, MOVE_SECONDS, STEADY_SECONDS};
use super::*;
use crate::networks::sample::Sample;
use crate::records::Versioned;
use crate::records::stored::vms::Stop;
use crate::rollout::command::{Command, Operator, command};
use crate::rollout::{NodeUpgrade, Phase, Step, next};
use crate::vms::decision::tests::{id, node, started};
use crate::vms::placement::rollout::Records;
use crate::vms::{NodeVms, Start, Vm, Volumes};

/// Node 1 is being upgraded and has the VM `web1`. Node 2 is a coordinator with the new release, and node 3 is next.
struct Site {
    view: View,
    vm: Vm,
    /// The report of the VM's node.
    report: NodeVms,
    records: Records,
    probes: BTreeMap<NodeId, Probes>,
    timers: Timers,
}

/// A change of the VM or of its checks.
type Change = fn(&mut Site);

impl Site {
    /// The VM passes `--ready agent` and the check of its port.
    fn new() -> Self {
        let member = |name: &str, running: &str| {
            let report = json!({"running": running, "proven": true, "boot": "b", "staged": "2"});
            json!({"name": name, "word": report})
        };
        let view = json!({
            "wish": {"number": 1, "version": "2", "state": "running", "who": "me", "at": 0},
            "nodes": {"1": member("n1", "1"), "2": member("n2", "2"), "3": member("n3", "1")},
        });
        let mut view: View = serde_json::from_str(&view.to_string()).unwrap();
        view.upgrading = Some(NodeUpgrade {
            node: id(1),
            request: 1,
            version: Version::number(2),
            again: false,
            noout: false,
            phase: Phase::Prepares,
        });
        let mut vm = started(Power::On);
        vm.spec.startup.ready = Ready::Agent;
        vm.spec.startup.port = Some("192.0.2.10:80".parse().unwrap());
        let mut site = Self {
            view,
            vm,
            report: node(1, "boot1", Some(RunState::Running)).1.report.unwrap(),
            records: Records::default(),
            probes: BTreeMap::new(),
            timers: Timers::default(),
        };
        site.set_agent(true);
        site.probe(true);
        site
    }

    fn set_agent(&mut self, runs: bool) {
        self.report.vms.get_mut(&self.vm.id).unwrap().live.agent = runs;
    }

    fn probe(&mut self, is_open: bool) {
        let probe = Probe { node: self.vm.place.node, start: self.vm.place.starts, is_open };
        self.probes.insert(id(2), [(self.vm.id.clone(), probe)].into());
    }

    /// Gives the VM its next start, in which its port is not open yet.
    fn restart(&mut self) {
        let number = self.vm.place.starts + 1;
        self.vm.place.starts = number;
        self.vm.place.start = Some(Start { boot: "boot1".into(), number });
        self.report.vms.get_mut(&self.vm.id).unwrap().start = number;
        self.probe(false);
    }

    fn store(&mut self) {
        let vm = Versioned { value: self.vm.clone(), version: 0, created: 0 };
        self.records.vms.insert(self.vm.id.clone(), vm);
        self.records.reports.insert(self.vm.place.node, self.report.clone());
        self.records.alive.insert(self.vm.place.node);
    }

    fn baseline(&mut self, step: &Step) -> Baseline {
        self.store();
        let evidence = Evidence::new(&self.view, &self.records, &self.probes);
        baseline(id(1), step, &self.view, Some(&evidence))
    }

    fn record(&mut self, step: &Step) {
        if let Baseline::Record(watch) = self.baseline(step) {
            self.view.health.watch = Some(watch);
        }
        assert_eq!(self.baseline(step), Baseline::Recorded);
    }

    fn give_release(&mut self, node: u16) {
        let member = self.view.nodes.get_mut(&id(node)).unwrap();
        member.report.as_mut().unwrap().running = Version::number(2);
    }

    /// Records the VM before this step, puts it on another node, and ends the upgrade.
    fn upgrade(&mut self, step: &Step, to: u16) {
        self.record(step);
        self.vm.place.node = id(to);
        self.give_release(1);
        self.view.upgrading = None;
    }

    fn look(&mut self, now: u64) {
        self.store();
        let evidence = Evidence::new(&self.view, &self.records, &self.probes);
        if let Some(watch) = verdict(id(2), &self.view, &evidence, &mut self.timers, now) {
            self.view.health.watch = Some(watch);
        }
    }

    fn request(&self) -> &Request {
        self.view.request.as_ref().unwrap()
    }

    /// Looks each second until the rollout no longer waits. Returns that time, and the failures.
    fn result(&mut self) -> (u64, String) {
        let has_ended = |now: &u64| {
            self.look(*now);
            self.view.awaited_vms(self.request()).is_none()
        };
        let end = (0..2 * BOOT_SECONDS).find(has_ended).unwrap();
        (end, self.view.failures(self.request()).iter().map(Problem::to_string).collect())
    }
}

fn drain() -> Step {
    Step::Move(Vec::new())
}

fn commit() -> Step {
    Step::Commit { boot: "b".into() }
}

fn halt(seconds: u64, why: &str) -> (u64, String) {
    (seconds, format!("web1: was ready before the upgrade, but not on n2: {why}"))
}

fn goes_on(seconds: u64) -> (u64, String) {
    (seconds, String::new())
}

const CLOSED: &str = "no coordinator can connect to 192.0.2.10:80";

#[test]
fn moved_vm_halts_the_rollout_only_if_it_fails_a_check_by_itself() {
    let cases: [(&str, Change, (u64, String)); 13] = [
        ("ready", |_| {}, goes_on(STEADY_SECONDS)),
        ("port", |it| it.probe(false), halt(MOVE_SECONDS, CLOSED)),
        ("agent", |it| it.set_agent(false), halt(MOVE_SECONDS, "its guest agent does not run")),
        ("no QEMU", |it| it.report.vms.clear(), halt(BOOT_SECONDS, "it does not run")),
        (
            "probe from before the move",
            |it| it.probes.values_mut().flatten().for_each(|(_, probe)| probe.node = id(1)),
            halt(MOVE_SECONDS, CLOSED),
        ),
        (
            "crashed",
            |it| {
                it.restart();
                it.vm.history.failures = 1;
            },
            halt(BOOT_SECONDS, CLOSED),
        ),
        ("restarted", Site::restart, goes_on(0)),
        (
            "about to restart",
            |it| it.vm.history.stop = Some(Stop { restart: true, ..Stop::default() }),
            goes_on(0),
        ),
        ("reset", |it| it.vm.control.resets += 1, goes_on(0)),
        ("stopped", |it| it.vm.power = Power::Off, goes_on(0)),
        ("suspended", |it| it.vm.control.suspended = true, goes_on(0)),
        ("deleted", |it| it.vm.volumes = Volumes::Deleted, goes_on(0)),
        ("on the old release", |it| it.vm.place.node = id(3), goes_on(0)),
    ];
    for (name, change, expected) in cases {
        let mut site = Site::new();
        site.upgrade(&drain(), 2);
        site.probe(true);
        change(&mut site);
        assert_eq!(site.result(), expected, "{name}");
    }
}

#[test]
fn vm_that_is_not_ready_before_its_move_is_not_watched() {
    let changes: [Change; 4] = [
        |it| it.probe(false),
        |it| it.set_agent(false),
        |it| it.report.vms.clear(),
        |it| it.vm.power = Power::Off,
    ];
    for change in changes {
        let mut site = Site::new();
        site.record(&drain());
        change(&mut site);
        site.upgrade(&drain(), 2);
        assert_eq!(site.view.awaited_vms(site.request()), None);
    }
}

#[test]
fn drain_waits_for_the_probes_and_keeps_a_vm_that_migrates() {
    let mut site = Site::new();
    site.probes.insert(id(2), Probes::new());
    assert!(matches!(site.baseline(&drain()), Baseline::Wait(_)));
    assert_eq!(site.baseline(&Step::Lock), Baseline::Recorded);
    site.probes.clear();
    assert_eq!(site.baseline(&drain()), Baseline::Recorded, "older coordinators do not probe");

    site.probe(true);
    site.record(&drain());
    site.vm.targets.nodes.insert(id(2));
    site.report.vms.clear();
    assert_eq!(site.baseline(&commit()), Baseline::Recorded);
    site.view.upgrading = None;
    site.look(0);
    assert!(site.view.awaited_vms(site.request()).is_some(), "it may still arrive");
}

#[test]
fn vm_that_restarts_with_its_node_has_the_time_for_a_boot() {
    let mut site = Site::new();
    site.vm.spec.upgrade_restart = true;
    site.upgrade(&commit(), 2);
    site.restart();
    assert_eq!(site.result(), halt(BOOT_SECONDS, CLOSED));
    assert!(site.view.is_excused(site.request(), &site.vm.name));
}

#[test]
fn result_that_a_load_balancer_has_kept_from_the_former_node_does_not_pass() {
    for is_member in [true, false] {
        let (mut site, sample) = (Site::new(), Sample::full());
        let web1 = sample.vms.iter().find(|vm| vm.name.as_str() == "web1").unwrap();
        let seen = site.report.vms[&site.vm.id].clone();
        site.vm = Vm { place: site.vm.place.clone(), power: Power::On, ..web1.clone() };
        site.report.vms.insert(site.vm.id.clone(), seen);
        site.report.networks = sample.report;
        site.records.networks = sample.records.into();
        site.upgrade(&drain(), 2);
        site.look(0);
        site.report.networks.healthy.clear();
        site.vm.spec.nics[0].no_balancer = !is_member;
        let failure = halt(MOVE_SECONDS, "it fails the health check of the load balancer site");
        assert_eq!(site.result(), if is_member { failure } else { goes_on(STEADY_SECONDS) });
    }
}

#[test]
fn rollout_waits_then_halts_and_is_resumed_also_after_its_last_node() {
    for is_last in [false, true] {
        let mut site = Site::new();
        site.upgrade(&drain(), 2);
        if is_last {
            site.give_release(3);
        }
        let state = |site: &Site| next(id(3), &site.view).to_string();
        assert_eq!(state(&site), "waits: VMs: web1 must be ready again");
        assert_eq!(site.result(), halt(MOVE_SECONDS, CLOSED));
        // The halt outlasts its cause.
        site.probe(true);
        site.look(BOOT_SECONDS);
        assert!(state(&site).starts_with("halted: web1") && state(&site).contains("--resume"));
        assert_eq!(site.view.completed(), None);

        let operator = Operator { who: "you".into(), at: 1 };
        site.view.request = Some(command(&site.view, &Command::Resume, operator).unwrap());
        assert_eq!(site.result(), goes_on(0));
        assert!(!state(&site).contains("web1"), "{}", state(&site));
        assert_eq!(site.view.is_over(site.request()), is_last);
    }
}

#[test]
fn stored_watch_of_format_1_is_read_whole() {
    let stored = json!({
        "format": 1,
        "version": "2",
        "vms": {"00000000-0000-4000-8000-000000000001": {
            "name": "web1", "start": 4, "boots": true, "resets": 1, "agent": true, "port": true,
            "balancers": ["site"],
        }},
        "halt": {"request": 1, "reasons": [{"object": "db", "reason": "it does not run"}]},
        "excused": ["db"],
    });
    let watch: Watch = serde_json::from_value(stored.clone()).unwrap();
    assert!(watch.holds(Site::new().request()));
    assert_eq!(serde_json::to_value(watch).unwrap(), stored);
}
