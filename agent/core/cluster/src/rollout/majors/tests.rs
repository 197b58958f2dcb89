//! A simulated cluster with late reports, failures and power cuts, which follows the real decisions.

use std::collections::BTreeMap;

use proptest::prelude::*;
use serde_json::json;
use trilith_lifecycle::release::formats;
use trilith_lifecycle::versions::{self, Daemon, Installed, Major};
use trilith_node::ceph::pools::answer::Reply;
use trilith_node::render::rollout::settings::Commits;

use super::command::{Command, Refusal, command};
use super::*;
use crate::rollout::Health;
use crate::rollout::health::{Ceph, Database};

const POSTGRES: Command = Command::Upgrade(Service::Postgresql);
const CEPH: Command = Command::Upgrade(Service::Ceph);

struct Node {
    state: State,
    request: Option<Setup>,
    /// The number of writes in each of its databases.
    writes: BTreeMap<Major, u32>,
}

struct World {
    /// The records in ZooKeeper.
    view: View,
    nodes: BTreeMap<NodeId, Node>,
    leader: Option<NodeId>,
    /// The version of the database that Patroni accepts, and the number of confirmed writes.
    adopted: Major,
    written: u32,
    restarts: Vec<(Daemon, u16)>,
}

#[derive(Debug, Clone, Copy)]
enum Event {
    Decide,
    Work,
    Fail,
    Write,
    Elect,
    PowerCut,
    Say(Command),
}

fn id(number: u16) -> NodeId {
    number.try_into().unwrap()
}

impl World {
    /// Three coordinators and a hypervisor, each with an OSD.
    fn new() -> Self {
        let report = json!({"running": "2", "proven": true, "boot": "b"});
        let member =
            |n: u16| (n, json!({"name": format!("n{n}"), "coordinator": n < 4, "word": report}));
        let members: BTreeMap<_, _> = (1..=4).map(member).collect();
        let view = serde_json::from_value(json!({ "nodes": members })).unwrap();
        let node = |n| {
            let installed = Installed { ceph: [18, 20].into(), postgresql: [17, 18].into() };
            let state = State {
                installed,
                setup: Setup::UNRECORDED,
                pending: None,
                failed: None,
                databases: [].into(),
            };
            (id(n), Node { state, request: None, writes: [(17, 0)].into() })
        };
        let nodes = (1..=4).map(node).collect();
        let mut world = Self {
            view,
            nodes,
            leader: Some(id(2)),
            adopted: 17,
            written: 0,
            restarts: Vec::new(),
        };
        (1..=4).for_each(|n| world.report(id(n)));
        world
    }

    fn runs(&self, node: NodeId) -> bool {
        let State { setup, pending, .. } = &self.nodes[&node].state;
        let is_held = setup.hold.or(pending.and_then(|it| it.hold)).is_some();
        node != id(4) && !is_held && setup.postgresql == self.adopted
    }

    fn report(&mut self, me: NodeId) {
        let role = match self.leader {
            Some(leader) if leader == me => Database::Leader,
            Some(_) if self.runs(me) => Database::Synchronous,
            _ => Database::Away,
        };
        let node = &self.nodes[&me];
        let databases = node.writes.keys().map(|it| (*it, it.to_string())).collect();
        let report = self.view.nodes.get_mut(&me).unwrap().report.as_mut().unwrap();
        report.versions = Some(State { databases, ..node.state.clone() });
        report.parts.database = (me != id(4)).then_some(role);
        let running = |daemon| {
            let hosts = self.nodes.iter().take(if daemon == Daemon::Osd { 4 } else { 3 });
            (daemon, hosts.map(|(id, it)| (*id, it.state.setup.ceph(daemon))).collect())
        };
        let names = [(20, "tentacle".into())].into();
        let ceph = Ceph {
            quorum: (1..=3).map(id).collect(),
            stop: (1..=4).map(|n| (id(n), String::new())).collect(),
            versions: Some(ceph::Versions { daemons: Daemon::ALL.map(running).into(), names }),
            ..Ceph::default()
        };
        self.view.health = Health::of(&self.view.nodes, Some(ceph), Commits::default());
    }

    fn decide(&mut self, me: NodeId) {
        self.report(me);
        match next(me, &self.view) {
            Some(Step::Request(setup)) => self.nodes.get_mut(&me).unwrap().request = Some(setup),
            Some(Step::Advance(Some(Action::Adopt(identifier)), majors)) => {
                assert!(self.nodes.keys().all(|it| !self.runs(*it)), "a member still runs");
                self.adopted = identifier.parse().unwrap();
                let kept = self.nodes[&me].writes[&self.adopted];
                assert!(self.adopted == 17 || kept == self.written, "writes are lost");
                (self.written, self.view.majors) = (kept, majors);
            }
            Some(Step::Advance(_, majors)) => self.view.majors = majors,
            None => {}
        }
    }

    fn work(&mut self, me: NodeId, fails: bool) {
        let node = self.nodes.get_mut(&me).unwrap();
        let Some(wanted) = node.request.take() else { return };
        (node.state.pending, node.state.failed) = (Some(wanted), Some("no room".into()));
        for step in node.state.plan(&wanted).unwrap() {
            match step {
                versions::Step::Convert(..) if fails => return,
                versions::Step::Convert(from, to) => _ = node.writes.insert(to, node.writes[&from]),
                versions::Step::Stop => _ = self.leader.take_if(|it| *it == me),
                versions::Step::SetAside(version) => _ = node.writes.remove(&version),
                versions::Step::RemoveOlder(version) => node.writes.retain(|it, _| *it >= version),
                versions::Step::Restart(daemon) => self.restarts.push((daemon, me.into())),
                versions::Step::CheckSpace(_) | versions::Step::Record => {}
            }
        }
        (node.state.setup, node.state.pending, node.state.failed) = (wanted, None, None);
    }

    fn is_complete(&self, node: NodeId) -> bool {
        self.nodes[&node].writes.get(&self.adopted) == Some(&self.written)
    }

    fn happen(&mut self, event: Event, me: NodeId) {
        match event {
            Event::Decide => self.decide(me),
            Event::Work | Event::Fail => self.work(me, matches!(event, Event::Fail)),
            Event::Write if self.leader.is_some() => {
                self.written += 1;
                for node in (1..=3).map(id).filter(|it| self.runs(*it)).collect::<Vec<_>>() {
                    self.nodes.get_mut(&node).unwrap().writes.insert(self.adopted, self.written);
                }
            }
            Event::Elect if self.runs(me) && self.is_complete(me) => {
                _ = self.leader.get_or_insert(me);
            }
            Event::PowerCut => {
                let node = self.nodes.get_mut(&me).unwrap();
                (node.request, node.state.pending, node.state.failed) = (None, None, None);
                self.leader.take_if(|it| *it == me);
            }
            Event::Say(said) => _ = self.say(said),
            Event::Write | Event::Elect => {}
        }
        let gives_up = self.adopted == 18
            && self.view.majors.postgresql.as_ref().is_some_and(postgres::Upgrade::goes_back);
        assert!(gives_up || (1..=3).any(|n| self.is_complete(id(n))), "no node has all writes");
    }

    fn say(&mut self, said: Command) -> Result<(), Refusal> {
        self.view.majors = command(&self.view, said)?;
        Ok(())
    }

    fn settle(&mut self) {
        for node in (1..=4).cycle().take(80) {
            for event in [Event::Decide, Event::Work, Event::Elect, Event::Write] {
                self.happen(event, id(node));
            }
        }
    }

    fn after(&mut self, said: Command, service: Service) -> String {
        self.say(said).unwrap();
        self.settle();
        progress(&self.view, service).unwrap().to_string()
    }
}

#[test]
fn postgres_can_go_back_until_it_is_confirmed() {
    let mut world = World::new();
    assert_eq!(world.say(Command::Back), Err(Refusal::NothingToConfirm));
    assert!(world.after(POSTGRES, Service::Postgresql).starts_with("runs 18, and keeps"));
    assert_eq!(world.after(Command::Back, Service::Postgresql), "runs 17 again");
    world.after(POSTGRES, Service::Postgresql);
    assert_eq!(world.after(Command::Confirm, Service::Postgresql), "runs 18");
    assert!(world.nodes.values().all(|it| !it.writes.contains_key(&17)));
    assert_eq!(world.say(Command::Back), Err(Refusal::NothingToConfirm));
    assert_eq!(world.say(POSTGRES), Err(Refusal::Newest(Service::Postgresql)));
}

#[test]
fn a_new_coordinator_takes_the_version_of_the_leader() {
    let mut world = World::new();
    world.nodes.get_mut(&id(3)).unwrap().state.setup = Setup::of(20, 18);
    world.settle();
    assert_eq!(world.nodes[&id(3)].state.setup, Setup::of(20, 17));
}

#[test]
fn ceph_restarts_monitors_then_managers_then_osds() {
    let mut world = World::new();
    assert_eq!(world.after(CEPH, Service::Ceph), "runs 20");
    let order: Vec<String> =
        world.restarts[..10].iter().map(|(it, n)| format!("{}{n}", it.name())).collect();
    assert_eq!(order.join(" "), "mon1 mon2 mon3 mgr1 mgr2 mgr3 osd1 osd2 osd3 osd4");
}

#[test]
fn ceph_waits_for_its_quorum_and_for_the_release_on_all_nodes() {
    let mut world = World::new();
    world.view.nodes.get_mut(&id(4)).unwrap().report.as_mut().unwrap().versions = None;
    assert!(
        world
            .say(CEPH)
            .unwrap_err()
            .to_string()
            .starts_with("the release on n4 does not have Ceph 20")
    );
    world.report(id(4));
    world.say(CEPH).unwrap();
    assert_eq!(world.say(POSTGRES), Err(Refusal::UnderWay(Service::Ceph)));
    assert!(next(id(1), &world.view).is_some());
    world.view.health.ceph.as_mut().unwrap().quorum.remove(&id(3));
    assert_eq!(next(id(1), &world.view), None);
    let shown = progress(&world.view, Service::Ceph).unwrap().to_string();
    assert!(shown.contains("cannot restart the monitor on n1 (9 more to follow) yet"), "{shown}");
}

#[test]
fn a_node_has_the_version_of_its_oldest_osd() {
    let osd = |id: u8, version: &str| json!({"id": id, "ceph_version_short": version, "ceph_release": "a"});
    let monitors = json!([{"name": "n1", "ceph_version_short": "20.2.4", "ceph_release": "a"}]);
    let replies = [monitors, json!([]), json!([osd(0, "18.2.7"), osd(1, "20.2.4"), {"id": 2}])];
    let names = [("n1".to_owned().try_into().unwrap(), id(1))].into();
    let read = ceph::Versions::read(
        replies.map(Reply::Answer).into(),
        &names,
        &[(id(1), [0, 1, 2].into())].into(),
    );
    assert_eq!(json!(read.unwrap().daemons), json!({"mon": {"1": 20}, "osd": {"1": 18}}));
}

#[test]
fn the_plan_of_a_release_names_each_major_version() {
    let of =
        |more: &str| formats(&format!("libvirt-daemon 11.3 a\nzookeeper 3.9.3 a\n{more}")).unwrap();
    let old = of("ceph-mon 18.2 a\npostgresql-17 17 a\nqemu-system-x86 10.0 a");
    let new =
        of("ceph-mon 20.2 a\ndebian13/ceph-mon 18.2 a\npostgresql-18 18 a\nqemu-system-x86 11.1 a");
    let view = World::new().view;
    assert_eq!(plan::release(&view, &old, &old), "");
    let text = plan::release(&view, &old, &new);
    for part in
        ["QEMU 10.0 to 11.1", "PostgreSQL 17 is not in the new", "after the rollout: Ceph 18 to 20"]
    {
        assert!(text.contains(part), "{text}");
    }
}

fn event() -> impl Strategy<Value = Event> {
    let commands =
        [POSTGRES, POSTGRES, Command::Back, Command::Confirm, Command::Abort(Service::Postgresql)];
    prop_oneof![
        12 => Just(Event::Decide),
        8 => Just(Event::Work),
        1 => Just(Event::Fail),
        4 => Just(Event::Write),
        6 => Just(Event::Elect),
        1 => Just(Event::PowerCut),
        1 => proptest::sample::select(commands.to_vec()).prop_map(Event::Say),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn postgres_loses_no_write_and_runs_again(events in proptest::collection::vec((event(), 1..=3_u16), 0..400)) {
        let mut world = World::new();
        world.say(POSTGRES).unwrap();
        for (event, node) in events {
            world.happen(event, id(node));
        }
        world.settle();
        prop_assert_eq!(world.view.majors.under_way(), None, "{:?}", world.view.majors);
        prop_assert!(world.leader.is_some() && (1..=3).all(|n| world.runs(id(n))));
    }
}
