//! Rollouts in the simulated cluster with random disturbances, and the guarantees that hold all the same.

use proptest::prelude::*;

use super::world::{ALL, COORDINATORS, NEW, OLD, World, id};
use super::*;

#[derive(Debug, Clone)]
enum Event {
    Decide(u16),
    Act(u16),
    Start(u16),
    CheckHealth(u16),
    Update(u16, bool),
    Crash(u16),
    See(u16, bool),
    LoseSession(u16),
    Wait(u64),
    PowerCut,
    BeginMove(u16),
    EndMove(u16),
    Say(Command),
}

fn event() -> impl Strategy<Value = Event> {
    let node = 1..=ALL;
    let said = prop_oneof![
        Just(Command::Pause),
        Just(Command::Resume),
        Just(Command::Resume),
        Just(Command::Abort),
        any::<bool>().prop_map(|again| upgrade(NEW, again)),
    ];
    prop_oneof![
        20 => node.clone().prop_map(Event::Decide),
        20 => node.clone().prop_map(Event::Act),
        8 => node.clone().prop_map(Event::Start),
        6 => node.clone().prop_map(Event::CheckHealth),
        12 => (node.clone(), any::<bool>()).prop_map(|(n, late)| Event::Update(n, late)),
        1 => node.clone().prop_map(Event::Crash),
        2 => (node.clone(), any::<bool>()).prop_map(|(n, sees)| Event::See(n, sees)),
        1 => node.clone().prop_map(Event::LoseSession),
        2 => node.clone().prop_map(Event::BeginMove),
        2 => node.prop_map(Event::EndMove),
        2 => (0_u64..400).prop_map(Event::Wait),
        1 => Just(Event::PowerCut),
        1 => said.prop_map(Event::Say),
    ]
}

fn happen(world: &mut World, event: Event) {
    match event {
        Event::Decide(n) => world.decide(id(n)),
        Event::Act(n) => world.act(id(n)),
        Event::Start(n) => world.start(id(n)),
        Event::CheckHealth(n) => world.check_health(id(n)),
        Event::Update(n, late) => world.update(id(n), late),
        Event::Crash(n) => world.stop(id(n)),
        Event::See(n, sees) => world.see(id(n), sees),
        Event::LoseSession(n) => world.lose_session(id(n)),
        Event::Wait(seconds) => world.wait(seconds),
        Event::PowerCut => (1..=ALL).for_each(|n| world.stop(id(n))),
        Event::BeginMove(n) => world.begin_move(id(n)),
        Event::EndMove(n) => world.end_move(id(n)),
        Event::Say(said) => world.say(&said),
    }
    world.check();
}

/// A node that was slow to act has the request of the first rollout, and the second one is aborted.
#[test]
fn a_request_of_an_earlier_rollout_is_withdrawn() {
    let mut world = World::new();
    for event in [
        Event::Decide(5),
        Event::Say(Command::Abort),
        Event::Say(upgrade(NEW, false)),
        Event::Act(5),
        Event::Say(Command::Abort),
    ] {
        happen(&mut world, event);
    }
    world.settle();
    assert!(world.nodes.values().all(|it| it.report.told_for.is_none()), "{world:#?}");
}

fn config() -> ProptestConfig {
    ProptestConfig { cases: 100, failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(config())]

    /// Events in any order never bring two nodes on trial or take away a majority, and no node begins while the rollout
    /// is paused. In the end all nodes have the release, or its failure is reported.
    #[test]
    fn rollout_is_safe_and_completes_after_any_disturbance(
        bad in prop::option::of(1..=ALL),
        events in prop::collection::vec(event(), 0..250),
    ) {
        let mut world = World::new();
        if let Some(bad) = bad {
            world.get(id(bad)).sound = false;
        }
        for event in events {
            happen(&mut world, event);
        }
        world.settle();
        if world.request.as_ref().is_some_and(|request| request.state == RequestState::Aborted) {
            prop_assert!(world.nodes.values().all(|it| it.report.told_for.is_none()), "{world:#?}");
        }
        world.say(&Command::Resume);
        world.say(&upgrade(NEW, true));
        world.settle();
        prop_assert!(world.upgrading.is_none() && world.noout.is_empty(), "{world:#?}");
        let view = world.view();
        let request = world.request.clone().unwrap();
        prop_assert_eq!(request.state, RequestState::Running);
        if bad.is_some() {
            let failed = !view.failures(&request).is_empty();
            prop_assert!(!view.is_over(&request) && failed, "{world:#?}");
        } else {
            prop_assert!(view.is_over(&request), "{world:#?}");
        }
    }

    /// After a node is lost, or hangs with an open session, `noout` is taken back and no other node begins.
    #[test]
    fn lost_node_leaves_no_flag_set_and_stops_the_rollout(
        lost in 1..=ALL,
        hangs in any::<bool>(),
        events in prop::collection::vec(event(), 0..250),
    ) {
        let mut world = World::new();
        for event in events {
            happen(&mut world, event);
        }
        if hangs {
            world.start(id(lost));
            world.see(id(lost), false);
        } else {
            world.stop(id(lost));
        }
        world.get(id(lost)).dead = true;
        world.settle();
        prop_assert!(world.noout.is_empty(), "{world:#?}");
        let before = world.activations.len();
        world.say(&Command::Resume);
        world.settle();
        prop_assert_eq!(world.activations.len(), before, "a node began although node {} is lost", lost);
    }
}

/// Without disturbances, every node activates once, in the intended order.
#[test]
fn hypervisors_activate_first_and_the_leader_last() {
    for leader in 1..=COORDINATORS {
        let mut world = World::new();
        world.leader = id(leader);
        world.settle();
        let order: Vec<u16> = world.activations.iter().map(|(_, node)| u16::from(*node)).collect();
        let mut expected = vec![4, 5];
        expected.extend((1..=COORDINATORS).filter(|n| *n != leader));
        expected.push(leader);
        assert_eq!(order, expected);
        assert_ne!(world.leader, id(leader), "the leadership was switched over");
    }
}

/// The rollout stops at the first node on which the release fails. That node is back on the old release, and the nodes
/// after it have not begun.
#[test]
fn failure_on_one_node_stops_the_rollout() {
    let mut world = World::new();
    world.get(id(5)).sound = false;
    world.settle();
    let running = |world: &World, n: u16| world.nodes[&id(n)].report.running.to_string();
    assert_eq!([4, 5, 1, 2, 3].map(|n| running(&world, n)), [NEW, OLD, OLD, OLD, OLD]);
    assert_eq!(world.activations.len(), 2);
    world.get(id(5)).sound = true;
    world.say(&upgrade(NEW, false));
    world.settle();
    assert_eq!(world.activations.len(), 2, "a second try needs `again`");
    world.say(&upgrade(NEW, true));
    world.settle();
    assert_eq!([4, 5, 1, 2, 3].map(|n| running(&world, n)), [NEW; 5]);
}

/// Its open session would keep the lock, so that no other node could take back `noout`.
#[test]
fn other_nodes_take_back_noout_of_a_node_that_hangs_in_its_upgrade() {
    let mut world = World::new();
    world.until(|world| !world.noout.is_empty());
    world.see(id(4), false);
    world.get(id(4)).dead = true;
    world.settle();
    assert!(world.noout.is_empty() && world.upgrading.is_none(), "{world:#?}");
}

/// An updater that has read its request activates, even if it has not confirmed the request yet.
#[test]
fn aborted_upgrade_ends_when_the_updater_has_confirmed_the_withdrawal() {
    for late in [false, true] {
        let mut world = World::new();
        world.until(|world| world.nodes[&id(4)].report.activates == Some(true));
        world.update(id(4), false);
        world.say(&Command::Abort);
        let go_on = |world: &mut World| {
            for _ in 0..9 {
                world.decide(id(4));
                world.act(id(4));
            }
        };
        go_on(&mut world);
        assert!(world.upgrading.is_some(), "it may activate at any moment");
        world.update(id(4), false);
        go_on(&mut world);
        world.update(id(4), late);
        go_on(&mut world);
        assert_eq!(world.upgrading.is_some(), late, "{world:#?}");
        world.settle();
        assert!(world.upgrading.is_none() && world.noout.is_empty(), "{world:#?}");
    }
}
