//! Restart locks in a simulation: agents receive each other's reports late, and services restart when they may.

use proptest::prelude::*;
use trilith_types::status::Details;

use super::*;

/// One coordinator: its service, the stored state of its agent, its last report, and the reports that it has received.
#[derive(Debug, Clone)]
struct Coordinator {
    service: Service,
    stand: LockState,
    said: Details,
    heard: Others,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Service {
    Works,
    /// The service works with an outdated configuration.
    Old,
    /// The old process has ended, and the restart is still due.
    Restarts,
    /// The new process runs, but does not work yet.
    Begins,
    /// The process was killed and will be started again; a due restart stays due.
    Dead {
        due: bool,
    },
}

struct World {
    members: BTreeMap<NodeId, NodeName>,
    coordinators: BTreeMap<NodeId, Coordinator>,
    leader: NodeId,
    last_request: RequestId,
    restarts: BTreeMap<NodeId, usize>,
}

impl World {
    fn new(count: u16, leader: u16) -> Self {
        let id = |n: u16| NodeId::try_from(n).unwrap();
        let name = |n: u16| NodeName::try_from(format!("n{n}")).unwrap();
        let one = Coordinator {
            service: Service::Works,
            stand: LockState::default(),
            said: Details::default(),
            heard: Others::new(),
        };
        Self {
            members: (1..=count).map(|n| (id(n), name(n))).collect(),
            coordinators: (1..=count).map(|n| (id(n), one.clone())).collect(),
            leader: id(leader),
            last_request: 0,
            restarts: BTreeMap::new(),
        }
    }

    fn ids(&self) -> Vec<NodeId> {
        self.members.keys().copied().collect()
    }

    fn role(&self, id: NodeId) -> Option<ServiceRole> {
        match self.coordinators[&id].service {
            Service::Works | Service::Old if id == self.leader => Some(ServiceRole::Leader),
            Service::Works | Service::Old => Some(ServiceRole::Follower),
            Service::Restarts | Service::Begins | Service::Dead { .. } => None,
        }
    }

    /// One pass of an agent: observe, report, plan and apply.
    fn pass(&mut self, id: NodeId) {
        let role = self.role(id);
        self.last_request += 1;
        let mut own = self.coordinators[&id].clone();
        own.said =
            Details { role: role.clone(), restart_lock: Some(own.stand), ..Details::default() };
        let due = match own.service {
            Service::Old | Service::Restarts | Service::Dead { due: true } => true,
            Service::Works | Service::Begins | Service::Dead { due: false } => false,
        };
        let seen = Seen { stand: own.stand, due, fresh: self.last_request };
        let table = Coordinators {
            members: &self.members,
            me: id,
            role: role.as_ref(),
            others: &own.heard,
        };
        for step in plan(table, &seen).steps {
            match step {
                Step::Say { asks, vote } => (own.stand.asks, own.stand.vote) = (asks, vote),
                Step::Permit => own.stand.holds = true,
                Step::Revoke => own.stand.holds = false,
            }
        }
        self.coordinators.insert(id, own);
    }

    fn hear(&mut self, id: NodeId, other: NodeId) {
        let said = self.coordinators[&other].said.clone();
        if id != other && said.restart_lock.is_some() {
            let own = self.coordinators.get_mut(&id).unwrap();
            own.heard.insert(other, PeerReport::Says(Box::new(said)));
        }
    }

    /// Moves a service to its next state.
    fn serve(&mut self, id: NodeId) {
        let own = self.coordinators.get_mut(&id).unwrap();
        own.service = match own.service {
            Service::Old if own.stand.holds => {
                *self.restarts.entry(id).or_default() += 1;
                Service::Restarts
            }
            Service::Restarts => Service::Begins,
            Service::Begins | Service::Dead { due: false } => Service::Works,
            Service::Dead { due: true } => Service::Old,
            service @ (Service::Works | Service::Old) => service,
        };
    }

    fn give_new_configuration(&mut self, id: NodeId) {
        let own = self.coordinators.get_mut(&id).unwrap();
        if own.service == Service::Works {
            own.service = Service::Old;
        }
    }

    fn kill(&mut self, id: NodeId) {
        let own = self.coordinators.get_mut(&id).unwrap();
        own.service = match own.service {
            Service::Works => Service::Dead { due: false },
            Service::Old => Service::Dead { due: true },
            service => service,
        };
    }

    fn restarting(&self) -> usize {
        let restarts =
            |it: &&Coordinator| matches!(it.service, Service::Restarts | Service::Begins);
        self.coordinators.values().filter(restarts).count()
    }

    /// Delivers all reports and runs all agents until no restart is due.
    fn settle(&mut self) -> bool {
        for _ in 0..60 {
            for id in self.ids() {
                self.ids().into_iter().for_each(|other| self.hear(id, other));
                self.pass(id);
                self.serve(id);
                assert!(self.restarting() <= 1);
            }
        }
        let rests = |it: &Coordinator| {
            it.service == Service::Works && !it.stand.holds && it.stand.asks.is_none()
        };
        self.coordinators.values().all(rests)
    }
}

#[derive(Debug, Clone, Copy)]
enum Event {
    Pass(u16),
    Hear(u16, u16),
    Serve(u16),
    Due(u16),
    Kill(u16),
    Elect(u16),
}

fn event() -> impl Strategy<Value = Event> {
    let node = 1_u16..=3;
    prop_oneof![
        6 => node.clone().prop_map(Event::Pass),
        8 => (node.clone(), node.clone()).prop_map(|(a, b)| Event::Hear(a, b)),
        4 => node.clone().prop_map(Event::Serve),
        2 => node.clone().prop_map(Event::Due),
        1 => node.clone().prop_map(Event::Elect),
        1 => node.prop_map(Event::Kill),
    ]
}

fn happen(world: &mut World, event: Event) {
    let id = |n: u16| NodeId::try_from(n).unwrap();
    match event {
        Event::Pass(n) => world.pass(id(n)),
        Event::Hear(n, other) => world.hear(id(n), id(other)),
        Event::Serve(n) => world.serve(id(n)),
        Event::Due(n) => world.give_new_configuration(id(n)),
        Event::Elect(n) => world.leader = id(n),
        Event::Kill(n) => world.kill(id(n)),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    /// With any delay of reports, two nodes never restart at once, and in the end all have restarted and no request is
    /// left.
    #[test]
    fn nodes_restart_one_at_a_time_until_all_have_restarted(events in prop::collection::vec(event(), 0..200)) {
        let mut world = World::new(3, 1);
        for event in events {
            // Kills are left out here: they are no restarts, and if all services are dead, several may restart at once.
            happen(&mut world, if let Event::Kill(_) = event { Event::Serve(1) } else { event });
            prop_assert!(world.restarting() <= 1);
        }
        prop_assert!(world.settle(), "{:#?}", world.coordinators);
    }

    /// All restarts also finish if services are killed in between.
    #[test]
    fn all_restarts_finish_even_if_services_are_killed(events in prop::collection::vec(event(), 0..200)) {
        let mut world = World::new(3, 1);
        for event in events {
            happen(&mut world, event);
        }
        for _ in 0..60 {
            for id in world.ids() {
                world.ids().into_iter().for_each(|other| world.hear(id, other));
                world.pass(id);
                world.serve(id);
            }
        }
        prop_assert!(world.settle(), "{:#?}", world.coordinators);
    }
}

#[test]
fn the_leader_is_last_and_each_restarts_once() {
    for (count, leader) in [(1, 1), (3, 1), (3, 2), (5, 3), (7, 1)] {
        let mut world = World::new(count, leader);
        world.ids().into_iter().for_each(|id| world.give_new_configuration(id));
        let mut order = Vec::new();
        for _ in 0..200 {
            for id in world.ids() {
                world.ids().into_iter().for_each(|other| world.hear(id, other));
                world.pass(id);
            }
            let before = world.restarts.clone();
            world.ids().into_iter().for_each(|id| world.serve(id));
            order.extend(world.restarts.keys().filter(|id| !before.contains_key(*id)).copied());
            assert!(world.restarting() <= 1);
        }
        assert!(world.settle() && world.restarts.values().all(|times| *times == 1));
        let mut expected: Vec<u16> = (1..=count).filter(|n| *n != leader).collect();
        expected.push(leader);
        assert_eq!(order.iter().map(|id| u16::from(*id)).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn nodes_do_not_wait_for_each_other_if_no_service_works() {
    let mut world = World::new(3, 1);
    for id in world.ids() {
        world.coordinators.get_mut(&id).unwrap().service = Service::Dead { due: true };
        world.pass(id);
    }
    for id in world.ids() {
        world.ids().into_iter().for_each(|other| world.hear(id, other));
        world.pass(id);
        assert!(world.coordinators[&id].stand.holds);
    }
}
