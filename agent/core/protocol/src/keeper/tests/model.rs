//! Checks every order of requests, answers, restarts and times for two holders of the primary's lease.
//!
//! Two candidates ask and give up at any moment. Each message can arrive at any later time, several times, or never.

use stateright::{Checker as _, Model, Property};

use super::super::claim::Claim;
use super::super::vote::Voter;
use super::super::{Millis, Round};
use super::id;

/// The limits of a check.
struct Limits {
    voters: u16,
    /// The number of requests for votes and of give-backs.
    messages: usize,
    /// The last time.
    end: Millis,
    /// The time for which a lease lasts.
    lasts: Millis,
    /// The time for which a voter is bound.
    binds: Millis,
}

/// A request for a vote (`true`) or a give-back, by its candidate and round.
type Message = (usize, bool, Round);

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct State {
    now: Millis,
    claims: [Claim; 2],
    /// The end of the kernel's timer for each request.
    timers: Vec<(Message, Millis)>,
    /// Each voter with the requests that it has granted. Voters are interchangeable, so they are sorted.
    voters: Vec<(Voter<usize>, Vec<Message>)>,
}

#[derive(Debug, Clone, PartialEq)]
enum Event {
    Time,
    Ask(usize),
    GiveUp(usize),
    Arrives(Message, usize),
    /// All votes for a request arrive. An earlier arrival of some of them changes nothing.
    Answered(Message),
    Reboots(usize),
}

impl State {
    fn holds(&self, candidate: usize) -> bool {
        let confirmed = self.claims[candidate].confirmed().map(|round| (candidate, true, round));
        self.timers.iter().any(|(request, end)| Some(*request) == confirmed && self.now < *end)
    }
}

impl Model for Limits {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        let voters = (0..self.voters).map(|_| (Voter::bound(0), Vec::new())).collect();
        vec![State { now: 0, claims: Default::default(), timers: Vec::new(), voters }]
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        events.extend((state.now < self.end).then_some(Event::Time));
        if state.timers.len() < self.messages {
            events.extend([Event::Ask(0), Event::Ask(1)]);
            events.extend((!state.timers.is_empty()).then_some(Event::GiveUp(0)));
        }
        let voters = 0..state.voters.len();
        for (message, _) in &state.timers {
            events.extend(voters.clone().map(|voter| Event::Arrives(*message, voter)));
            events.push(Event::Answered(*message));
        }
        events.extend(voters.map(Event::Reboots));
    }

    fn next_state(&self, state: &State, event: Event) -> Option<State> {
        let (mut next, now) = (state.clone(), state.now);
        match event {
            Event::Time => next.now += 1,
            Event::Ask(who) => {
                let round = next.claims[who].begin_request(now, self.lasts);
                next.timers.push(((who, true, round), now + self.lasts));
            }
            Event::GiveUp(who) => next.timers.push(((who, false, next.claims[who].give_up()), 0)),
            Event::Arrives((who, false, round), at) => {
                next.voters[at].0.take_back(&who, round, now);
            }
            Event::Arrives(request @ (who, true, round), at) => {
                let (voter, granted) = &mut next.voters[at];
                granted.extend(voter.vote_for(&who, round, now, self.binds).then_some(request));
                granted.sort_unstable();
                granted.dedup();
            }
            Event::Answered(request @ (who, _, round)) => {
                let votes = state.voters.iter().filter(|(_, granted)| granted.contains(&request));
                let majority = usize::from(self.voters / 2 + 1);
                let mut from = votes.zip(1..).map(|(_, number)| id(number));
                from.any(|from| next.claims[who].count_grant(from, round, majority))
                    .then_some(())?;
            }
            Event::Reboots(at) => next.voters[at].0 = Voter::bound(now + self.binds),
        }
        next.timers.sort_unstable();
        next.voters.sort_unstable();
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one holder", |_, state: &State| !(state.holds(0) && state.holds(1))),
            Property::sometimes("takeover", |_, state: &State| {
                state.claims[0].confirmed().is_some() && state.holds(1)
            }),
        ]
    }
}

fn check(limits: Limits) {
    limits.checker().spawn_dfs().join().assert_properties();
}

#[test]
fn three_coordinators_never_have_two_primaries() {
    check(Limits { voters: 3, messages: 3, end: 1, lasts: 1, binds: 1 });
}

#[test]
fn five_coordinators_never_have_two_primaries() {
    check(Limits { voters: 5, messages: 2, end: 1, lasts: 1, binds: 1 });
}

#[test]
fn a_lease_that_outlasts_the_votes_is_found() {
    let limits = Limits { voters: 3, messages: 2, end: 1, lasts: 2, binds: 1 };
    limits.checker().spawn_bfs().join().assert_any_discovery("one holder");
}
