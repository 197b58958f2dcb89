//! Keepers on a simulated network, with the kernel's timers. Each millisecond is checked for two primaries.

use super::*;

mod model; // every order of messages and times

pub(super) fn id(number: u16) -> NodeId {
    NodeId::try_from(number).unwrap()
}

/// A keeper with its kernel.
struct Node {
    keeper: Keeper,
    /// The end of the kernel's timer for the floating addresses.
    open: Millis,
    /// Whether its process gets no time.
    stopped: bool,
}

enum Message {
    Request(Peer, Request),
    Answer(Answer),
}

struct World {
    nodes: BTreeMap<u16, Node>,
    /// Messages from a node to a node.
    sent: Vec<(u16, u16, Message)>,
    /// The directions in which messages are lost.
    cuts: BTreeSet<(u16, u16)>,
    /// The nodes that have the network `path` besides the other one.
    connected: BTreeSet<u16>,
    path: Path,
    now: Millis,
}

fn peer(node: u16, voters: u16) -> Peer {
    Peer { node: id(node), boot: format!("b{node}"), voters: (1..=voters).map(id).collect() }
}

fn protecting() -> Orders {
    Orders { protected: Some(BTreeMap::new()), ..Orders::default() }
}

impl World {
    /// A cluster whose first coordinator is the primary.
    fn new(voters: u16, nodes: u16) -> Self {
        let all: Vec<_> = (1..=nodes).map(id).collect();
        let node = |number| {
            let mut keeper = Keeper::new(peer(number, voters), &all, None, 0);
            keeper.fit = true;
            keeper.obey(protecting(), 0);
            (number, Node { keeper, open: 0, stopped: false })
        };
        let nodes = (1..=nodes).map(node).collect();
        let mut world = Self {
            nodes,
            sent: Vec::new(),
            cuts: BTreeSet::new(),
            connected: BTreeSet::new(),
            path: Path::Storage,
            now: 0,
        };
        world.run(6000);
        assert_eq!(world.primary(), Some(1));
        world
    }

    fn node(&mut self, number: u16) -> &mut Node {
        self.nodes.get_mut(&number).unwrap()
    }

    fn primary(&self) -> Option<u16> {
        let mut open = self.nodes.iter().filter(|(_, node)| self.now < node.open);
        let first = open.next().map(|(number, _)| *number);
        assert!(open.next().is_none(), "two primaries at {}", self.now);
        first
    }

    fn carry_out(&mut self, from: u16, actions: Vec<Action>) {
        for action in actions {
            let node = self.node(from);
            match action {
                Action::Confirm(Lease::Primary, round) => {
                    node.open = round + Lease::Primary.lasts();
                }
                Action::Close => node.open = 0,
                Action::Send(request) => {
                    let me = node.keeper.identity.clone();
                    let to = me.voters.iter().map(|voter| u16::from(*voter));
                    self.sent
                        .extend(to.map(|to| (from, to, Message::Request(me.clone(), request))));
                }
                Action::Arm(..) | Action::Confirm(Lease::Node, _) | Action::Exclude(_) => {}
            }
        }
    }

    fn deliver(&mut self, (from, to, message): (u16, u16, Message)) {
        let now = self.now;
        if self.cuts.contains(&(from, to)) || self.node(to).stopped {
            return;
        }
        let keeper = &mut self.nodes.get_mut(&to).unwrap().keeper;
        let mut actions = Vec::new();
        match message {
            Message::Request(peer, request) => {
                if from != to && self.connected.is_superset(&[from, to].into()) {
                    keeper.note_path(peer.node, self.path, now);
                }
                let answer = keeper.answer(&peer, request, now);
                self.sent.extend(answer.map(|answer| (to, from, Message::Answer(answer))));
            }
            Message::Answer(answer) => actions.extend(keeper.count(id(from), answer, now)),
        }
        actions.extend(keeper.next(now));
        self.carry_out(to, actions);
    }

    /// Lets time pass. Returns for how long no node had the floating addresses.
    fn run(&mut self, time: Millis) -> Millis {
        let mut gap = 0;
        for _ in 0..time {
            self.now += 1;
            for sent in std::mem::take(&mut self.sent) {
                self.deliver(sent);
            }
            let (now, numbers) = (self.now, self.nodes.keys().copied().collect::<Vec<_>>());
            for number in numbers.into_iter().filter(|it| (now + u64::from(*it) * 7) % 50 == 0) {
                let node = self.node(number);
                let actions = (!node.stopped).then(|| node.keeper.next(now));
                self.carry_out(number, actions.unwrap_or_default());
            }
            gap += u64::from(self.primary().is_none());
        }
        gap
    }

    fn isolate(&mut self, number: u16) {
        let others = self.nodes.keys().filter(|other| **other != number);
        self.cuts.extend(others.flat_map(|other| [(number, *other), (*other, number)]));
    }

    fn order(&mut self, orders: &Orders) {
        for number in self.nodes.keys().copied().collect::<Vec<_>>() {
            let now = self.now;
            let actions = self.node(number).keeper.obey(orders.clone(), now);
            self.carry_out(number, actions);
        }
    }

    fn status(&self, number: u16) -> Status {
        self.nodes[&number].keeper.status(self.now)
    }
}

fn handover(to: u16) -> Orders {
    Orders { handover: Some(Handover { to: id(to), number: 1 }), ..protecting() }
}

#[test]
fn two_coordinators_that_lose_their_links_together_leave_the_lease_to_the_third() {
    for delay in (0..1000).step_by(200) {
        let mut world = World::new(3, 3);
        world.run(delay);
        (world.node(1).keeper.fit, world.node(2).keeper.fit) = (false, false);
        let step = |_| {
            world.run(1);
            world.primary()
        };
        let mut primaries: Vec<u16> = (0..1500).filter_map(step).collect();
        primaries.dedup();
        assert_eq!(primaries, [1, 3], "after {delay} ms");
    }
}

#[test]
fn another_coordinator_takes_over_from_a_primary_that_stops_or_is_cut_off() {
    let faults: [fn(&mut World); 3] = [
        |world| world.node(1).stopped = true,
        |world| world.isolate(1),
        |world| world.cuts.extend((2..=5).map(|other| (other, 1))),
    ];
    for (voters, fault) in [3, 5].into_iter().flat_map(|voters| faults.map(|it| (voters, it))) {
        let mut world = World::new(voters, 5);
        fault(&mut world);
        world.run(2500);
        let new = world.primary().unwrap();
        (world.node(1).stopped, world.cuts) = (false, BTreeSet::new());
        assert_eq!((world.run(3000), world.primary()), (0, Some(new)), "the old one is back");
        assert!(new != 1 && !world.status(1).primary);
    }
}

#[test]
fn primary_stays_while_it_has_a_majority() {
    let mut world = World::new(3, 3);
    world.cuts.extend([(1, 3), (3, 1)]);
    assert_eq!(world.run(5000), 0);
    world.isolate(2);
    world.run(1000);
    assert_eq!((world.run(5000), world.primary()), (5000, None));
}

#[test]
fn handover_takes_milliseconds_and_fails_back() {
    for voters in [3, 5] {
        let mut world = World::new(voters, 5);
        world.order(&handover(3));
        assert!(world.run(2000) < 10 && world.primary() == Some(3));
        let mut world = World::new(voters, 5);
        world.node(3).stopped = true;
        world.order(&handover(3));
        assert!(world.run(2000) < 500 && world.primary() == Some(1));
    }
}

#[test]
fn primary_hands_over_when_its_link_fails_or_it_ends() {
    let mut world = World::new(3, 3);
    world.node(1).keeper.fit = false;
    assert!(world.run(2000) < 10 && world.primary() == Some(2));
    let now = world.now;
    let actions = world.node(2).keeper.leave(now);
    world.carry_out(2, actions);
    assert!(world.run(2000) < 10 && world.primary() == Some(3));
}

#[test]
fn ill_primary_hands_over_only_to_a_coordinator_that_stays_well() {
    let set = |world: &mut World, number, ill: bool| {
        let (orders, now) = (Orders { ill: ill.then(|| "why".into()), ..protecting() }, world.now);
        world.node(number).keeper.obey(orders, now);
    };
    let mut world = World::new(3, 3);
    world.order(&Orders { ill: Some("why".into()), ..protecting() });
    assert_eq!((world.run(20_000), world.primary()), (0, Some(1)), "all are ill");
    set(&mut world, 3, false);
    world.run(health::PERIOD + 1000);
    set(&mut world, 1, false);
    assert_eq!((world.run(20_000), world.primary()), (0, Some(1)), "it has recovered as well");
    set(&mut world, 1, true);
    assert!(world.run(6000) < 10 && world.primary() == Some(3));
    assert_eq!(world.status(1).ill.as_deref(), Some("why"));
    set(&mut world, 2, false);
    world.node(3).stopped = true;
    world.run(2500);
    assert_eq!(world.primary(), Some(2), "after a crash, the ill one comes last");
}

#[test]
fn coordinators_with_different_lists_have_no_primary() {
    let mut world = World::new(3, 5);
    let mut keeper = Keeper::new(peer(3, 5), &[], None, world.now);
    keeper.fit = true;
    world.node(3).keeper = keeper;
    world.run(100);
    assert_eq!(world.run(5000), 5000);
}

#[test]
fn node_stands_still_before_it_is_missed_and_continues_unless_it_is_fenced() {
    let mut world = World::new(3, 4);
    let is_cut_off = |world: &World| world.nodes[&4].keeper.is_cut_off(world.now);
    world.isolate(4);
    world.run(3000);
    assert!(!is_cut_off(&world));
    world.run(1000);
    assert!(is_cut_off(&world) && world.status(1).silent.is_empty());
    world.run(1000);
    assert_eq!(world.status(1).silent, [id(4)].into());
    world.cuts.clear();
    world.run(600);
    assert!(!is_cut_off(&world) && world.status(1).silent.is_empty());

    world.order(&Orders { fenced: [(id(4), "b4".into())].into(), ..protecting() });
    world.run(4000);
    assert!(is_cut_off(&world) && world.nodes[&4].keeper.is_fenced());
    assert!(world.status(1).refused.is_empty(), "the last lease has not ended for certain");
    world.run(1000);
    assert_eq!(world.status(1).refused, [(id(4), "b4".to_owned())].into());
}

#[test]
fn nobody_is_missed_while_a_switch_restarts() {
    for cut_off in [1..=8, 4..=8] {
        let mut world = World::new(3, 8);
        cut_off.for_each(|node| world.isolate(node));
        for time in [5000, 15_000, 0, 600] {
            world.cuts.retain(|_| time > 0);
            world.run(time);
            assert!((1..=3).all(|node| world.status(node).silent.is_empty()), "at {}", world.now);
        }
    }
}

#[test]
fn coordinator_grants_no_lease_before_it_knows_the_fences() {
    let mut keeper = Keeper::new(peer(1, 3), &[], None, 0);
    let answer = keeper.answer(&peer(4, 3), Request::Renew { round: 7, apart: false }, 10);
    assert_eq!(answer, Some(Answer::Lease { round: 7, granted: false, fenced: false, fit: false }));
}

#[test]
fn coordinator_that_has_booted_without_zookeeper_keeps_its_stored_fences() {
    let mut keeper = Keeper::new(peer(1, 3), &[], None, 0);
    keeper.stored = Some([(id(4), "b4".into())].into());
    let grants = |keeper: &mut Keeper| {
        [4, 5]
            .map(|node| {
                keeper.answer(&peer(node, 3), Request::Renew { round: 7, apart: false }, 10)
            })
            .map(|answer| matches!(answer, Some(Answer::Lease { granted: true, .. })))
    };
    assert_eq!(grants(&mut keeper), [false, true]);
    keeper.obey(Orders { fenced: [(id(5), "b5".into())].into(), ..protecting() }, 10);
    assert_eq!(grants(&mut keeper), [true, false], "the records replace them");
}

#[test]
fn refusal_is_reported_only_after_its_fence_is_stored() {
    let fence = |boot: &str| Fenced::from([(id(4), boot.to_owned())]);
    let status = Status { refused: fence("new"), ..Status::default() };
    assert_eq!(status.clone().lasting(&fence("old")), Status::default());
    assert_eq!(status.clone().lasting(&fence("new")), status);
}

#[test]
fn messages_of_later_releases_are_skipped() {
    assert_eq!(serde_json::from_str::<Request>(r#"{"type":"a","b":1}"#).unwrap(), Request::Unknown);
    let vote = serde_json::from_str::<Answer>(r#"{"type":"vote","round":3,"b":1}"#).unwrap();
    assert_eq!(vote, Answer::Vote { round: 3 });
}

#[test]
fn node_without_one_network_is_missed_only_while_most_coordinators_have_theirs() {
    let cases = [(&[1, 2, 3][..], &[4][..]), (&[1, 2, 4], &[3]), (&[1, 4], &[]), (&[], &[])];
    for ((connected, lost), path) in
        cases.into_iter().flat_map(|it| [(it, Path::Storage), (it, Path::Cluster)])
    {
        let mut world = World { path, ..World::new(3, 4) };
        world.connected = (1..=4).collect();
        world.run(1000);
        world.connected = connected.iter().copied().collect();
        world.run(29_000);
        assert_eq!(world.status(1).silent, [].into());
        world.run(2000);
        assert_eq!(world.status(1).silent, lost.iter().copied().map(id).collect());
        world.connected = (1..=4).collect();
        world.run(1000);
        assert_eq!(world.status(1).silent, [].into());
    }
}

#[test]
fn silence_of_a_node_without_one_network_begins_again_when_it_learns_of_its_fence() {
    let mut world = World::new(3, 4);
    world.connected = (1..=3).collect();
    world.run(32_000);
    assert_eq!(world.status(1).silent, [id(4)].into());
    world.order(&Orders { fenced: [(id(4), "b4".into())].into(), ..protecting() });
    world.run(1000);
    assert_eq!(world.status(1).silent, [].into());
    world.run(31_000);
    assert_eq!(world.status(1).silent, [id(4)].into(), "it has not restarted");
}

#[test]
fn node_with_an_unreadable_fence_gets_no_lease_and_does_not_restart() {
    let peer = |node| Peer { node: id(node), boot: "b".into(), voters: vec![id(1)] };
    let mut keeper = Keeper::new(peer(1), &[id(1), id(2), id(3)], None, 0);
    keeper.obey(Orders { fenced: [(id(2), UNKNOWN_BOOT.into())].into(), ..Orders::default() }, 0);
    for (node, granted) in [(2, false), (3, true)] {
        let answer = keeper.answer(&peer(node), Request::Renew { round: 1, apart: false }, 1);
        assert_eq!(answer, Some(Answer::Lease { round: 1, granted, fenced: false, fit: false }));
    }
}
